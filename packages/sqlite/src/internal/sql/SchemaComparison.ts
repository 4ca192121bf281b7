/**
 * Compares the schema of a database with the one that a machine's scripts create. Tools write the same table
 * in many ways, so tables are compared by what SQLite has understood, and all other text without case,
 * quotes, comments and spaces.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Rules from "./Rules.ts"

/** The definition of each part of a schema by its name, such as "the column users.id". */
type Parts = Map<string, { readonly definition: string; readonly table?: string }>

/** One sentence for each difference. */
export const compare = (database: DatabaseSync, machine: DatabaseSync): ReadonlyArray<string> => {
  const [found, expected] = [describeSchema(database), describeSchema(machine)]
  return Array.from(new Map([...expected, ...found])).flatMap(([name, { table }]) => {
    // A missing table is one difference.
    if (table !== undefined && !(found.has(table) && expected.has(table))) return []
    const [is, should] = [found.get(name)?.definition, expected.get(name)?.definition]
    if (is === undefined) return `${name} is only in the machine`
    if (should === undefined) return `${name} is only in the database`
    return is === should ? [] : `${name} is "${is}" in the database, but "${should}" in the machine`
  })
}

const describeSchema = (db: DatabaseSync): Parts => {
  const parts: Parts = new Map()
  const kinds = new Map(Catalog.tablesOf(db).map(({ name, type }) => [name, type]))
  for (const { name, sql, type } of Catalog.listObjects(db)) {
    if (type === "table" && kinds.get(name) === "table") describeTable(db, name, sql, parts)
    else parts.set(`the ${type} ${name.toLowerCase()}`, { definition: normalize(sql) })
  }
  return parts
}

const describeTable = (db: DatabaseSync, name: string, sql: string, parts: Parts): void => {
  const table = `the table ${name.toLowerCase()}`
  const add = (part: string, ...words: ReadonlyArray<string | false>) =>
    parts.set(part.toLowerCase(), { definition: words.filter(Boolean).join(" "), table })
  const select = (text: string) => db.prepare(text).all(name) as Array<Record<string, string | number | null>>
  const masked = Rules.mask(sql)

  const options = Array.from(
    masked.matchAll(/\b(AUTOINCREMENT|STRICT(?=[^)]*$)|WITHOUT\s+ROWID)\b/gi),
    ([word]) => word
  )
  const columns = select("SELECT * FROM pragma_table_xinfo(?)")
  const names = columns.map((column) => column["name"]).join(", ")
  parts.set(table, { definition: normalize(`(${names}) ${options.toSorted().join(" ")}`) })
  // Only a single INTEGER PRIMARY KEY has no index, because it is the rowid.
  const isRowid = select("SELECT 1 FROM pragma_index_list(?) WHERE origin = 'pk'").length === 0
  for (const { dflt_value: value, name: column, notnull, pk, type } of columns)
    add(
      `the column ${name}.${column}`,
      toAffinity(String(type)),
      notnull === 1 && !(isRowid && pk === 1) && "NOT NULL",
      value !== null && `DEFAULT ${normalize(String(value))}`,
      pk !== 0 && (isRowid ? "PRIMARY KEY (rowid)" : `PRIMARY KEY (column ${pk})`)
    )

  const uniques = select(`SELECT group_concat(c.name, ', ' ORDER BY c.seqno) AS key
    FROM pragma_index_list(?) i, pragma_index_info(i.name) c WHERE i.origin = 'u' GROUP BY i.name`)
  for (const { key } of uniques) add(`the unique constraint on ${name} (${key})`)

  const keys =
    select(`SELECT "table" AS parent, on_update, on_delete, group_concat("from", ', ' ORDER BY seq) AS key,
      group_concat(coalesce("to", (SELECT name FROM pragma_table_info(k."table") WHERE pk = k.seq + 1)), ', ' ORDER BY seq) AS target
    FROM pragma_foreign_key_list(?) k GROUP BY id`)
  for (const { key, on_delete: onDelete, on_update: onUpdate, parent, target } of keys)
    add(
      `the foreign key ${name} (${key})`,
      normalize(`${parent} (${target})`),
      `ON UPDATE ${onUpdate} ON DELETE ${onDelete}`
    )

  // No pragma shows these clauses.
  const clauses = /\b(?:(?:CHECK|AS)\s*(?=\()|COLLATE\s+[\w#]+|ON\s+CONFLICT\s+\w+|INITIALLY\s+DEFERRED)/gi
  for (const { 0: start, index } of masked.matchAll(clauses)) {
    const end = /^(CHECK|AS)/i.test(start) ? Rules.closingAfter(masked, index) + 1 : index + start.length
    add(`the clause ${normalize(sql.slice(index, end))} of ${name}`)
  }
}

/** By the rules in "Datatypes In SQLite", section 3.1. */
const affinities = [
  [/INT/i, "INTEGER"],
  [/CHAR|CLOB|TEXT/i, "TEXT"],
  [/BLOB|^$/i, "BLOB"],
  [/REAL|FLOA|DOUB/i, "REAL"]
] as const

const toAffinity = (type: string): string =>
  affinities.find(([pattern]) => pattern.test(type))?.[1] ?? "NUMERIC"

const tokens = /'[^']*'|--[^\n]*|\/\*[^]*?\*\/|[\w$\u0080-\uffff]+|[^\s"`[\]]/g

/** Strings stay as they are. */
const normalize = (text: string): string =>
  Array.from(text.matchAll(tokens), ([token]) => (token.startsWith("'") ? token : token.toLowerCase()))
    .filter((token) => !/^(--|\/\*)/.test(token))
    .join(" ")
    .replaceAll(/(?<=\() | (?=[,)])/g, "")
