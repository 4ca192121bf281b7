/**
 * Compares the schema of an imported database with the one that the state machine's migrations create. If
 * they differ, the node does not start.
 *
 * Different tools write the same table in different ways. So an ordinary table is split into _parts_, such as
 * its columns and constraints, which are compared as SQLite's pragmas report them. Indexes, views, triggers
 * and virtual tables are one part each, and are compared by their text, ignoring case, quotes, comments and
 * spaces.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as SqlText from "./SqlText.ts"

interface Part {
  /** Equal for equivalent parts. It is empty if the name says everything, as for a unique constraint. */
  readonly definition: string
  /** For a column or a constraint, the name of the part that is its table, such as "the table users". */
  readonly table?: string
}

/** The parts of a schema, by the names that messages use for them, such as "the column users.id". */
type Parts = Map<string, Part>

/** Returns one sentence for each difference. `machine` is a database that has run the migrations. */
export const compare = (database: DatabaseSync, machine: DatabaseSync): ReadonlyArray<string> => {
  const found = describeSchema(database)
  const expected = describeSchema(machine)
  const allParts = new Map([...expected, ...found])
  return Array.from(allParts).flatMap(([name, { table }]) => {
    // If one side lacks a whole table, report only the table, and not each of its columns and constraints.
    if (table !== undefined && !(found.has(table) && expected.has(table))) return []
    const inDatabase = found.get(name)?.definition
    const inMachine = expected.get(name)?.definition
    if (inDatabase === undefined) return `${name} is only in the migrations`
    if (inMachine === undefined) return `${name} is only in the database`
    if (inDatabase === inMachine) return []
    return `${name} is "${inDatabase}" in the database, but "${inMachine}" in the migrations`
  })
}

const describeSchema = (db: DatabaseSync): Parts => {
  const parts: Parts = new Map()
  // `listObjects` gives virtual tables the type "table" too, whereas `tablesOf` tells them apart.
  const tableTypes = new Map(Catalog.tablesOf(db).map(({ name, type }) => [name, type]))
  for (const { name, sql, type } of Catalog.listObjects(db)) {
    if (type === "table" && tableTypes.get(name) === "table") describeTable(db, name, sql, parts)
    else parts.set(`the ${type} ${name.toLowerCase()}`, { definition: normalize(sql) })
  }
  return parts
}

/** Adds the parts of the ordinary table `name`, whose CREATE statement is `sql`. */
const describeTable = (db: DatabaseSync, name: string, sql: string, parts: Parts): void => {
  const table = `the table ${name.toLowerCase()}`
  /** Adds a column or a constraint. Its definition consists of those `words` that are not `false`. */
  const add = (part: string, ...words: ReadonlyArray<string | false>) =>
    parts.set(part.toLowerCase(), { definition: words.filter(Boolean).join(" "), table })
  /** Runs a query whose placeholder is the table's name. */
  const select = (text: string) => db.prepare(text).all(name) as Array<Record<string, string | number | null>>
  const masked = SqlText.mask(sql)

  // The table itself is defined by the order of its columns, and by its options. STRICT is an option only
  // after the last parenthesis, because it could also be the name of a column.
  const options = Array.from(
    masked.matchAll(/\b(AUTOINCREMENT|STRICT(?=[^)]*$)|WITHOUT\s+ROWID)\b/gi),
    ([word]) => word
  )
  const columns = select("SELECT * FROM pragma_table_xinfo(?)")
  const columnNames = columns.map((column) => column["name"]).join(", ")
  parts.set(table, { definition: normalize(`(${columnNames}) ${options.toSorted().join(" ")}`) })

  // A primary key has an index, unless it is a single INTEGER PRIMARY KEY, which is the rowid. A rowid is
  // never NULL, so it does not matter whether it is declared NOT NULL. `pk` is the rank of a column in
  // the primary key, or 0.
  const isKeyRowid = select("SELECT 1 FROM pragma_index_list(?) WHERE origin = 'pk'").length === 0
  for (const { dflt_value: defaultValue, name: column, notnull, pk, type } of columns)
    add(
      `the column ${name}.${column}`,
      toAffinity(String(type)),
      notnull === 1 && !(isKeyRowid && pk === 1) && "NOT NULL",
      defaultValue !== null && `DEFAULT ${normalize(String(defaultValue))}`,
      pk !== 0 && (isKeyRowid ? "PRIMARY KEY (rowid)" : `PRIMARY KEY (column ${pk})`)
    )

  const uniques = select(`SELECT group_concat(c.name, ', ' ORDER BY c.seqno) AS key
    FROM pragma_index_list(?) i, pragma_index_info(i.name) c WHERE i.origin = 'u' GROUP BY i.name`)
  for (const { key } of uniques) add(`the unique constraint on ${name} (${key})`)

  // A foreign key that names no target columns refers to the parent's primary key, so `coalesce` fills that
  // in.
  const foreignKeys =
    select(`SELECT "table" AS parent, on_update, on_delete, group_concat("from", ', ' ORDER BY seq) AS key,
      group_concat(coalesce("to", (SELECT name FROM pragma_table_info(k."table") WHERE pk = k.seq + 1)), ', ' ORDER BY seq) AS target
    FROM pragma_foreign_key_list(?) k GROUP BY id`)
  for (const { key, on_delete: onDelete, on_update: onUpdate, parent, target } of foreignKeys)
    add(
      `the foreign key ${name} (${key})`,
      normalize(`${parent} (${target})`),
      `ON UPDATE ${onUpdate} ON DELETE ${onDelete}`
    )

  // No pragma shows these clauses, so they are taken from the text. `AS (…)` defines a generated column.
  const clauses = /\b(?:(?:CHECK|AS)\s*(?=\()|COLLATE\s+[\w#]+|ON\s+CONFLICT\s+\w+|INITIALLY\s+DEFERRED)/gi
  for (const { 0: matched, index } of masked.matchAll(clauses)) {
    const hasExpression = /^(CHECK|AS)/i.test(matched)
    const end = hasExpression ? SqlText.closingAfter(masked, index) + 1 : index + matched.length
    add(`the clause ${normalize(sql.slice(index, end))} of ${name}`)
  }
}

/**
 * Declared types are compared by their affinity, so that VARCHAR(255) equals TEXT. The first match applies,
 * as in section 3.1 of "Datatypes In SQLite".
 */
const affinities = [
  [/INT/i, "INTEGER"],
  [/CHAR|CLOB|TEXT/i, "TEXT"],
  [/BLOB|^$/i, "BLOB"],
  [/REAL|FLOA|DOUB/i, "REAL"]
] as const

const toAffinity = (type: string): string =>
  affinities.find(([pattern]) => pattern.test(type))?.[1] ?? "NUMERIC"

/**
 * Matches a string, a comment, a word, or any other character except spaces and the quotes around names.
 */
const tokens = /'[^']*'|--[^\n]*|\/\*[^]*?\*\/|[\w$\u0080-\uffff]+|[^\s"`[\]]/g

/**
 * Writes SQL in lower case, without comments and without quotes around names. Tokens are separated by one
 * space, except after `(` and before `,` or `)`. Strings keep their case.
 */
const normalize = (text: string): string =>
  Array.from(text.matchAll(tokens), ([token]) => (token.startsWith("'") ? token : token.toLowerCase()))
    .filter((token) => !/^(--|\/\*)/.test(token))
    .join(" ")
    .replaceAll(/(?<=\() | (?=[,)])/g, "")
