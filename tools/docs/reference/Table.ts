/** Markdown helpers for the generated pages of docs/reference. */

/** A Markdown table. A `|` inside a cell is escaped, because it would otherwise end the cell. */
export const table = (header: ReadonlyArray<string>, rows: ReadonlyArray<ReadonlyArray<string>>): string =>
  [header, header.map(() => "---"), ...rows]
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`)
    .join("\n")

/** A Markdown code span. */
export const code = (text: string): string => `\`${text}\``
