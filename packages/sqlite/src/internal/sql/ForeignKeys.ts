/**
 * Checks the foreign keys that a migration may have broken. SQLite's check reads a whole table while all
 * writes wait, so it runs only for the tables that a statement has put at risk.
 *
 * A row can be an orphan from before, so the choice of tables is part of the verdict, and a replicated rule.
 * Only the schema and the script decide it: it does not matter which rows a statement really changes.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "./Catalog.ts"
import * as Rules from "./Rules.ts"
import * as Sqlite from "./Sqlite.ts"

/** Checks one table, or else all. */
export const check = (db: DatabaseSync, only?: string, advice = ""): void => {
  const found = prepareCheck(db, only).get()
  if (found === undefined) return
  const [table, rowid, parent] = [String(found["table"]), found["rowid"], String(found["parent"])]
  const row = typeof rowid === "bigint" ? `the row of ${table} with rowid ${rowid}` : `a row of ${table}`
  throw new Error(`FOREIGN KEY constraint failed: ${row} refers to no row of ${parent}${advice}`)
}

/** Throws if a key refers to columns without a unique index. That reads no rows. */
const prepareCheck = (db: DatabaseSync, only: string | undefined) =>
  db.prepare(`PRAGMA main.foreign_key_check${only === undefined ? "" : `(${Catalog.quote(only)})`}`, {
    readBigInts: true
  })

/** The check of one script. */
export interface MigrationCheck {
  readonly beforeStatement: (masked: string, actions: ReadonlyArray<Rules.Action>) => void
  /** Throws if a key is broken. */
  readonly finish: () => void
}

export const makeMigrationCheck = (db: DatabaseSync): MigrationCheck => {
  /** By the rowid in `sqlite_schema`, which stays when a table is renamed. */
  const atRisk = new Set<number | undefined>()
  let schema: ReturnType<typeof readSchema> | undefined
  /** A script that only creates things may leave the unique index for a key to the next script. */
  let isNeeded = false

  const addTablesAtRisk = (masked: string, writes: ReadonlyArray<Write>): void => {
    const { ids, keys, replacing, shadows } = (schema ??= readSchema(db))
    const mayReplace = hasReplace(masked) || writes.some(({ table }) => replacing.has(table))
    for (const { column, kind, table } of writes) {
      if (kind === "Insert") atRisk.add(ids.get(table))
      const losesRows = kind === "Delete" || mayReplace
      const updated = column === undefined ? [] : listUpdatedColumns(db, table, column)
      for (const { child, from, parent, to } of keys) {
        if (child === table && updated.includes(from)) atRisk.add(ids.get(child))
        if (parent === table && (losesRows || updated.includes(to))) atRisk.add(ids.get(child))
        // The authorizer does not report what a virtual table writes into its shadow tables.
        if (shadows.has(parent)) atRisk.add(ids.get(child))
      }
    }
  }

  return {
    beforeStatement: (masked, actions) => {
      const keyword = Rules.keywordOf(masked)
      isNeeded ||=
        keyword === "ALTER" ? addsKeyWithValue(masked) : keyword !== "CREATE" && keyword !== "REINDEX"
      const writes = actions
        .flatMap((action) => toWrite(masked, action) ?? [])
        .filter(({ table }) => !table.startsWith("sqlite_"))
      if (writes.length > 0) addTablesAtRisk(masked, writes)
      // What is known of a dropped table does no harm, and a script may drop hundreds of them.
      if (Rules.schemaKeywords.includes(keyword) && !/^[\s;]*DROP\s+TABLE\b/i.test(masked)) schema = undefined
    },
    finish: () => {
      if (!isNeeded) return
      for (const [table, id] of readIds(db))
        if (atRisk.has(id)) check(db, table, nothingCascades)
        else prepareCheck(db, table)
    }
  }
}

const nothingCascades =
  ". Foreign keys are off in a migration, so nothing cascades: delete or update such rows in the script"

/** What a statement or one of its triggers may do to the rows of a table. */
interface Write {
  readonly kind: "Insert" | "Update" | "Delete"
  readonly table: string
  /** Only an update has one. */
  readonly column?: string
}

const toWrite = (masked: string, [action, first, second, third]: Rules.Action): Write | undefined => {
  const { constants: c } = Sqlite.load()
  if (action === c.SQLITE_INSERT) return { kind: "Insert", table: foldCase(first) }
  // SQLite also reports this for DROP TABLE.
  if (action === c.SQLITE_DELETE) return { kind: "Delete", table: foldCase(first) }
  if (action === c.SQLITE_UPDATE) return { kind: "Update", table: foldCase(first), column: foldCase(second) }
  if (action !== c.SQLITE_ALTER_TABLE) return undefined
  // DROP COLUMN loses the values, even if the script then adds a column with the same name.
  if (third !== null) return { kind: "Update", table: foldCase(second), column: foldCase(third) }
  return addsKeyWithValue(masked) ? { kind: "Insert", table: foldCase(second) } : undefined
}

/** A new column without a value is NULL, and refers to nothing. */
const addsKeyWithValue = (masked: string): boolean =>
  /\bREFERENCES\b/i.test(masked) && /\b(DEFAULT|AS)\b/i.test(masked)

/** The authorizer does not report the rows that REPLACE deletes. Before a parenthesis, it is the function. */
const hasReplace = (masked: string): boolean => /\bREPLACE\b(?!\s*\()/i.test(masked)

/** SQLite ignores the case of ASCII letters only. */
const foldCase = (name: unknown): string => String(name).replaceAll(/[A-Z]+/g, (part) => part.toLowerCase())

/** The columns that may change with this one. `null` stands for the primary key, as in a foreign key. */
const listUpdatedColumns = (
  db: DatabaseSync,
  table: string,
  column: string
): ReadonlyArray<string | null> => {
  const keyColumns = readColumns(db, table, "pk > 0")
  const changesKey = column === "rowid" || keyColumns.includes(column)
  const generated = readColumns(db, table, "hidden > 0")
  return [column, ...generated, ...(changesKey ? [null, ...keyColumns] : [])]
}

const readColumns = (db: DatabaseSync, table: string, condition: string): ReadonlyArray<string> =>
  db
    .prepare(`SELECT name FROM pragma_table_xinfo(?) WHERE ${condition}`)
    .all(table)
    .map(({ name }) => foldCase(name))

/** Ordered by name, so that all nodes report the same orphan. */
const readIds = (db: DatabaseSync): ReadonlyMap<string, number> =>
  new Map(
    db
      .prepare("SELECT name, rowid FROM sqlite_schema WHERE type = 'table' ORDER BY name")
      .all()
      .map(({ name, rowid }) => [foldCase(name), Number(rowid)])
  )

const readSchema = (db: DatabaseSync) => {
  const toNames = (tables: ReadonlyArray<{ name: string }>) =>
    new Set(tables.map(({ name }) => foldCase(name)))
  return {
    ids: readIds(db),
    /** One for each column of each foreign key. */
    keys: db
      .prepare(
        "SELECT t.name, k.* FROM sqlite_schema t, pragma_foreign_key_list(t.name) k WHERE t.type = 'table'"
      )
      .all()
      .map(({ from, name, table, to }) => ({
        child: foldCase(name),
        from: foldCase(from),
        parent: foldCase(table),
        to: to === null ? null : foldCase(to)
      })),
    /** The tables and views with REPLACE in a constraint or in a trigger. */
    replacing: toNames(Catalog.definitionsOf(db).filter(({ sql }) => hasReplace(Rules.mask(sql)))),
    shadows: toNames(Catalog.tablesOf(db).filter(({ type }) => type === "shadow"))
  }
}
