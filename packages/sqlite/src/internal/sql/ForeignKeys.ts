/**
 * Checks foreign keys after a migration, which runs with their enforcement switched off, and in an imported
 * database. A check throws if it finds an _orphan_: a row of a child table that refers to no row of its
 * parent table.
 *
 * SQLite's check reads the whole child table, while all writes wait for the migration. So it runs only for
 * the tables that are _at risk_, because a statement of the script may have left an orphan in them. We learn
 * what a statement may write from SQLite's authorizer, a callback that SQLite asks about each action when it
 * prepares the statement.
 *
 * A table may have had an orphan before the migration. Whether the migration fails then depends on whether
 * that table is checked, so all nodes, whatever their release, must choose the same tables. The choice
 * depends only on the schema and the script, and not on which rows a statement really changes.
 *
 * The names of tables and columns are compared in lower case (see `foldCase`). A `masked` text has its
 * strings, quoted names and comments blanked out (see `SqlText.mask`).
 */
import type { DatabaseSync } from "node:sqlite"
import type * as Authorizer from "./Authorizer.ts"
import * as Catalog from "./Catalog.ts"
import * as Rules from "./Rules.ts"
import * as SqlText from "./SqlText.ts"
import * as Sqlite from "./Sqlite.ts"

/**
 * Throws if `onlyTable` has an orphan. Without `onlyTable`, it checks all tables. `advice` is appended to the
 * message.
 */
export const check = (db: DatabaseSync, onlyTable?: string, advice = ""): void => {
  const orphan = prepareCheck(db, onlyTable).get()
  if (orphan === undefined) return
  const table = String(orphan["table"])
  const parent = String(orphan["parent"])
  // It is NULL for a table WITHOUT ROWID.
  const rowid = orphan["rowid"]
  const row = typeof rowid === "bigint" ? `the row of ${table} with rowid ${rowid}` : `a row of ${table}`
  throw new Error(`FOREIGN KEY constraint failed: ${row} refers to no row of ${parent}${advice}`)
}

/**
 * Prepares SQLite's check, without reading any rows. Even that throws if a foreign key refers to columns that
 * have no unique index.
 */
const prepareCheck = (db: DatabaseSync, onlyTable: string | undefined) => {
  const argument = onlyTable === undefined ? "" : `(${Catalog.quote(onlyTable)})`
  return db.prepare(`PRAGMA main.foreign_key_check${argument}`, { readBigInts: true })
}

/** Follows the statements of one script, and checks the foreign keys at its end. */
export interface MigrationCheck {
  /**
   * Call it before each statement runs, with its masked text and the actions that the authorizer has
   * reported.
   */
  readonly beforeStatement: (masked: string, actions: ReadonlyArray<Authorizer.Action>) => void
  /**
   * Throws if a table at risk has an orphan, or if any foreign key refers to columns without a unique index.
   */
  readonly finish: () => void
}

export const makeMigrationCheck = (db: DatabaseSync): MigrationCheck => {
  /**
   * The ids of the tables at risk (see `readTableIds`). A write to a view may add `undefined`, which matches
   * no table.
   */
  const atRisk = new Set<number | undefined>()
  /** It is read when a statement writes, and forgotten when one changes the schema. */
  let cachedSchema: SchemaInfo | undefined
  /** Whether any statement so far `requiresCheck`. If none does, `finish` checks nothing. */
  let isCheckRequired = false

  const addTablesAtRisk = (masked: string, writes: ReadonlyArray<Write>): void => {
    cachedSchema ??= readSchema(db)
    const { keyColumns, shadowTables, tableIds, tablesWithReplace } = cachedSchema
    const mayReplace = hasReplace(masked) || writes.some(({ table }) => tablesWithReplace.has(table))
    for (const { column, kind, table } of writes) {
      // A new row may refer to a parent that does not exist.
      if (kind === "Insert") atRisk.add(tableIds.get(table))
      const mayLoseRows = kind === "Delete" || mayReplace
      const updatedColumns = column === undefined ? [] : listUpdatedColumns(db, table, column)
      for (const { child, childColumn, parent, parentColumn } of keyColumns) {
        const mayChangeReference = child === table && updatedColumns.includes(childColumn)
        const mayLoseParent = parent === table && (mayLoseRows || updatedColumns.includes(parentColumn))
        // The authorizer does not report what a virtual table writes into its shadow tables, so any write may
        // change those.
        const hasShadowParent = shadowTables.has(parent)
        if (mayChangeReference || mayLoseParent || hasShadowParent) atRisk.add(tableIds.get(child))
      }
    }
  }

  return {
    beforeStatement: (masked, actions) => {
      const keyword = SqlText.keywordOf(masked)
      isCheckRequired ||= requiresCheck(keyword, masked)
      const writes = actions
        .flatMap((action) => toWrite(masked, action) ?? [])
        .filter(({ table }) => !table.startsWith("sqlite_"))
      if (writes.length > 0) addTablesAtRisk(masked, writes)
      // The cached schema survives a DROP TABLE. What it says about the dropped table does no harm, and a
      // script that drops hundreds of tables would otherwise read the schema again for each.
      const dropsTable = /^[\s;]*DROP\s+TABLE\b/i.test(masked)
      if (Rules.schemaKeywords.includes(keyword) && !dropsTable) cachedSchema = undefined
    },
    finish: () => {
      if (!isCheckRequired) return
      for (const [table, id] of readTableIds(db)) {
        // A table that is not at risk is checked only for a missing unique index, which reads no rows.
        if (atRisk.has(id)) check(db, table, nothingCascadesAdvice)
        else prepareCheck(db, table)
      }
    }
  }
}

const nothingCascadesAdvice =
  ". Foreign keys are off in a migration, so nothing cascades: delete or update such rows in the script"

/**
 * Whether this statement makes its script subject to the check. A script that only creates or alters things
 * is exempt, unless it gives existing rows a new reference. So such a script may declare a foreign key, and
 * leave the unique index for it to the next script.
 */
const requiresCheck = (keyword: string, masked: string): boolean => {
  if (keyword === "ALTER") return addsKeyWithValue(masked)
  return keyword !== "CREATE" && keyword !== "REINDEX"
}

/** What a statement or one of its triggers may do to the rows of a table. */
interface Write {
  readonly kind: "Insert" | "Update" | "Delete"
  readonly table: string
  /** Only an update has one. */
  readonly column?: string
}

/**
 * The write that an action of the authorizer stands for, if any. The meaning of its three arguments depends
 * on the action (see https://sqlite.org/c3ref/c_alter_table.html).
 */
const toWrite = (masked: string, [action, first, second, third]: Authorizer.Action): Write | undefined => {
  const { constants } = Sqlite.load()
  switch (action) {
    case constants.SQLITE_INSERT:
      return { kind: "Insert", table: foldCase(first) }
    // SQLite also reports this for DROP TABLE.
    case constants.SQLITE_DELETE:
      return { kind: "Delete", table: foldCase(first) }
    case constants.SQLITE_UPDATE:
      return { kind: "Update", table: foldCase(first), column: foldCase(second) }
    case constants.SQLITE_ALTER_TABLE: {
      const table = foldCase(second)
      const droppedColumn = third
      // DROP COLUMN loses the values, even if the script then adds a column with the same name.
      if (droppedColumn !== null) return { kind: "Update", table, column: foldCase(droppedColumn) }
      // If every row gets a new reference, the rows must be checked as if they were new.
      return addsKeyWithValue(masked) ? { kind: "Insert", table } : undefined
    }
    default:
      return undefined
  }
}

/**
 * Whether an ALTER TABLE may add a column that is a foreign key, and has a default or a generated value. Any
 * other new column is NULL in the existing rows, and so refers to nothing.
 */
const addsKeyWithValue = (masked: string): boolean =>
  /\bREFERENCES\b/i.test(masked) && /\b(DEFAULT|AS)\b/i.test(masked)

/**
 * Whether the text resolves conflicts with REPLACE, which deletes rows without the authorizer reporting it.
 * Before a parenthesis, the word is the string function `replace()` instead.
 */
const hasReplace = (masked: string): boolean => /\bREPLACE\b(?!\s*\()/i.test(masked)

/** Converts a name to lower case as SQLite does, which ignores the case of ASCII letters only. */
const foldCase = (name: unknown): string => String(name).replaceAll(/[A-Z]+/g, (part) => part.toLowerCase())

/**
 * The columns that may change when this one is updated: the column itself, all generated columns, and the
 * whole primary key if the column belongs to it or is the rowid. `null` stands for the primary key, as in
 * `KeyColumn.parentColumn`.
 */
const listUpdatedColumns = (
  db: DatabaseSync,
  table: string,
  column: string
): ReadonlyArray<string | null> => {
  const primaryKey = readColumns(db, table, "pk > 0")
  const changesPrimaryKey = column === "rowid" || primaryKey.includes(column)
  const generated = readColumns(db, table, "hidden > 0")
  return [column, ...generated, ...(changesPrimaryKey ? [null, ...primaryKey] : [])]
}

const readColumns = (db: DatabaseSync, table: string, condition: string): ReadonlyArray<string> =>
  db
    .prepare(`SELECT name FROM pragma_table_xinfo(?) WHERE ${condition}`)
    .all(table)
    .map(({ name }) => foldCase(name))

/**
 * Maps the name of each table to its id, which is its rowid in `sqlite_schema`. Unlike the name, the id stays
 * the same when the script renames the table. The map is ordered by name, so that all nodes report the same
 * orphan.
 */
const readTableIds = (db: DatabaseSync): ReadonlyMap<string, number> =>
  new Map(
    db
      .prepare("SELECT name, rowid FROM sqlite_schema WHERE type = 'table' ORDER BY name")
      .all()
      .map(({ name, rowid }) => [foldCase(name), Number(rowid)])
  )

/** One column of a foreign key. */
interface KeyColumn {
  readonly child: string
  readonly childColumn: string
  readonly parent: string
  /** It is `null` if the foreign key names no columns of the parent, and so refers to its primary key. */
  readonly parentColumn: string | null
}

interface SchemaInfo {
  readonly tableIds: ReadonlyMap<string, number>
  /** The columns of all foreign keys. */
  readonly keyColumns: ReadonlyArray<KeyColumn>
  /** The tables and views with REPLACE in a constraint or in a trigger. */
  readonly tablesWithReplace: ReadonlySet<string>
  /** The tables in which virtual tables keep their data. */
  readonly shadowTables: ReadonlySet<string>
}

const readSchema = (db: DatabaseSync): SchemaInfo => {
  const toNames = (tables: ReadonlyArray<{ name: string }>) =>
    new Set(tables.map(({ name }) => foldCase(name)))
  return {
    tableIds: readTableIds(db),
    keyColumns: db
      .prepare(
        "SELECT t.name, k.* FROM sqlite_schema t, pragma_foreign_key_list(t.name) k WHERE t.type = 'table'"
      )
      .all()
      .map(({ from, name, table, to }) => ({
        child: foldCase(name),
        childColumn: foldCase(from),
        parent: foldCase(table),
        parentColumn: to === null ? null : foldCase(to)
      })),
    tablesWithReplace: toNames(Catalog.definitionsOf(db).filter(({ sql }) => hasReplace(SqlText.mask(sql)))),
    shadowTables: toNames(Catalog.tablesOf(db).filter(({ type }) => type === "shadow"))
  }
}
