/**
 * What `ScheduleRows` and `KeyRows` have in common. Their tables hold replicated rows that belong to the node
 * and not to the application: the schedule, and the idempotency keys. The names of these tables are reserved,
 * so handlers cannot reach them. SQLite does not notice a changed byte inside a row, so each row has a
 * checksum.
 *
 * A table is created when its first row is written, and thus at the same log entry on all nodes.
 */
import type { DatabaseSync } from "node:sqlite"
import { reservedPrefix } from "./Rules.ts"
import type { Transaction } from "./Transaction.ts"

export const prefix = `${reservedPrefix}rows_`

/** The names of those tables that exist, in alphabetical order. */
export const list = (db: DatabaseSync): ReadonlyArray<string> =>
  db
    .prepare(`SELECT name FROM sqlite_schema WHERE type = 'table' AND name GLOB '${prefix}*' ORDER BY name`)
    .all()
    .map(({ name }) => String(name))

/**
 * A query that returns, in its column `script`, the SQL that drops all these tables. That script also
 * overwrites their pages, so that no stored reply or payload remains in the file.
 */
export const selectDropScript = `SELECT 'PRAGMA secure_delete = ON;' || ifnull(group_concat(format('DROP TABLE "%w"', name), ';'), '') AS script
  FROM sqlite_schema WHERE type = 'table' AND name GLOB '${prefix}*'`

/** SQLITE_CORRUPT. */
const corruptCode = 11

/**
 * The error for a row that fails its checksum. It looks like SQLite's own report of a damaged file, so it
 * stops the node in the same way.
 */
export const toDamageError = (table: string, sequence: number): Error =>
  Object.assign(new Error(`row ${sequence} of ${table} does not match its checksum`), {
    code: "ERR_SQLITE_ERROR",
    errcode: corruptCode
  })

/** What these tables need of a `Database`. */
export interface Connection {
  readonly db: DatabaseSync
  readonly transaction: Transaction
  /** Runs the node's own statements. Whatever they throw counts as a fault of the node. */
  maintain<A>(work: (db: DatabaseSync) => A): A
}

/**
 * Gives access to a table that may not exist yet. `prepare` is called once, when the table is first found,
 * and `read` and `write` pass its result to their callbacks. Call `open` again if `connection` gets another
 * `db`.
 */
export const open = <Statements>(
  connection: Connection,
  table: string,
  createScript: string,
  prepare: (db: DatabaseSync) => Statements
) => {
  const { db, transaction } = connection
  let statements: Statements | undefined
  /** Returns `undefined` for as long as the table does not exist. */
  const findStatements = () => {
    statements ??= list(db).includes(table) ? prepare(db) : undefined
    return statements
  }
  return {
    /**
     * Returns `undefined` if the table does not exist, and also if the database is closed, because a node's
     * status can still be read after that.
     */
    read: <A>(query: (statements: Statements) => A): A | undefined =>
      connection.maintain(() => {
        if (!db.isOpen) return undefined
        const found = findStatements()
        return found === undefined ? undefined : query(found)
      }),
    /** Begins a transaction and creates the table, if necessary, and then runs `change`. */
    write: <A>(change: (statements: Statements) => A): A =>
      connection.maintain(() => {
        transaction.begin()
        if (findStatements() === undefined) {
          db.exec(createScript)
          // Until a change of the schema is committed, each rollback makes SQLite read the schema again. So a
          // database in memory commits now. A file must wait, because it is committed only together with its
          // log position.
          if (!transaction.isFile) transaction.commit()
        }
        return change(findStatements()!)
      })
  }
}
