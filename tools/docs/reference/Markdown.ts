/** Markdown helpers for the generated pages of docs/reference. */

/** The cells of one row of a table. It may leave out its last cells, which are then empty. */
type Row = ReadonlyArray<string | undefined>

/** A table without those columns that are empty in all rows. */
export const table = (header: ReadonlyArray<string>, rows: ReadonlyArray<Row>): string => {
  const isUsed = (column: number) => rows.some((row) => (row[column] ?? "") !== "")
  const usedColumns = Array.from(header.keys()).filter(isUsed)
  const formatRow = (row: Row) => {
    // An unescaped `|` would end the cell.
    const cells = usedColumns.map((column) => (row[column] ?? "").replaceAll("|", "\\|"))
    return `| ${cells.join(" | ")} |`
  }
  const separator = header.map(() => "---")
  return [header, separator, ...rows].map(formatRow).join("\n")
}

/** Joins headings, paragraphs and tables, and skips those that are absent. */
export const joinBlocks = (blocks: ReadonlyArray<string | undefined>): string =>
  blocks.filter((block) => block !== undefined).join("\n\n")

/** A code span. */
export const code = (text: string): string => `\`${text}\``

/** Lists names in a sentence, as in "`a`, `b` and `c`". */
export const listNames = (names: ReadonlyArray<string>): string =>
  new Intl.ListFormat("en-GB").format(names.map(code))
