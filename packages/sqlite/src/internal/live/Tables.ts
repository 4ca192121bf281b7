/**
 * Reads from the schema what the tracking of live queries must know about each table: its indexes, and its
 * _key columns_. Those are the rowid and the first column of each index. `Triggers` reports their values for
 * each written row, and `Searches` finds the statements that read only the rows with certain values in one.
 */
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "../sql/Catalog.ts"

/** The column number of the rowid. As in SQLite's pragmas, the declared columns of a table count from 0. */
export const rowid = -1

/** The value of `hidden` in `pragma_table_xinfo` for a generated column that is not stored. */
const virtualGeneratedColumn = 2

export interface Index {
  readonly name: string
  /**
   * The numbers of all columns in an entry: the declared ones, and then those that SQLite adds, such as the
   * rowid.
   */
  readonly columns: ReadonlyArray<number>
  /** The numbers of the columns that the index was declared with. An expression has the number -2. */
  readonly declared: ReadonlyArray<number>
  readonly isUnique: boolean
  readonly isPartial: boolean
  readonly isPrimary: boolean
}

export interface Table {
  /** The number by which the triggers and `ReadTracker` refer to the table. */
  readonly id: number
  readonly name: string
  readonly indexes: ReadonlyArray<Index>
  /** The names of the key columns, by their numbers. */
  readonly keys: ReadonlyMap<number, string>
  /** Whether the table has an INTEGER PRIMARY KEY, which is another name for its rowid. */
  readonly hasRowidAlias: boolean
}

/**
 * Describes the ordinary tables. Their ids depend only on the schema, so `Triggers.create` and `Analysis`,
 * which each call this function, agree on them.
 */
export const readTables = (db: DatabaseSync): ReadonlyArray<Table> => {
  const listColumns = db.prepare("SELECT name, pk, hidden FROM pragma_table_xinfo(?) ORDER BY cid")
  const listIndexes = db.prepare("SELECT * FROM pragma_index_list(?) ORDER BY name")
  const listIndexColumns = db.prepare("SELECT cid, key FROM pragma_index_xinfo(?) ORDER BY seqno")
  const readIndexes = (table: string) =>
    listIndexes.all(table).map(({ name, origin, partial, unique }): Index => {
      const columns = listIndexColumns.all(name!)
      return {
        name: String(name),
        columns: columns.map(({ cid }) => Number(cid)),
        declared: columns.filter(({ key }) => key === 1).map(({ cid }) => Number(cid)),
        isUnique: unique === 1,
        isPartial: partial === 1,
        isPrimary: origin === "pk"
      }
    })
  return Catalog.tablesOf(db)
    .filter(({ type }) => type === "table")
    .map(({ name, withoutRowid }, id) => {
      const columns = listColumns.all(name)
      const indexes = readIndexes(name)
      const keys = new Map<number, string>()
      // SQLite's own tables get no key column, because they cannot have a trigger.
      if (withoutRowid === 0 && !name.startsWith("sqlite_")) keys.set(rowid, "_rowid_")
      for (const { declared, isPartial } of indexes) {
        const firstColumn = declared[0]!
        const column = columns[firstColumn]
        // The index begins with an expression.
        if (column === undefined) continue
        // The triggers would compute this column for every row, and that may fail for a row that the partial
        // index leaves out.
        if (isPartial && column["hidden"] === virtualGeneratedColumn) continue
        keys.set(firstColumn, String(column["name"]))
      }
      // A primary key has an index, unless it is the rowid.
      const hasRowidAlias = columns.some(({ pk }) => pk === 1) && !indexes.some(({ isPrimary }) => isPrimary)
      return { id, name, indexes, keys, hasRowidAlias }
    })
}
