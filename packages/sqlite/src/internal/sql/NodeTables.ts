/**
 * The tables in which the node keeps replicated rows of its own: the schedule and the idempotency keys. Their
 * names are reserved, so handlers cannot reach them. SQLite does not notice a changed byte inside a row, so
 * each has a checksum.
 *
 * A table is created with its first row, and thus at the same entry on all nodes.
 */
import type { DatabaseSync } from "node:sqlite"
import { reservedPrefix } from "./Rules.ts"
import type { Transaction } from "./Transaction.ts"

export const prefix = `${reservedPrefix}rows_`

export const list = (db: DatabaseSync): ReadonlyArray<string> =>
  db
    .prepare(`SELECT name FROM sqlite_schema WHERE type = 'table' AND name GLOB '${prefix}*' ORDER BY name`)
    .all()
    .map(({ name }) => String(name))

/** A query whose column `script` drops them all, and overwrites their pages. */
export const selectDropScript = `SELECT 'PRAGMA secure_delete = ON;' || ifnull(group_concat(format('DROP TABLE "%w"', name), ';'), '') AS script
  FROM sqlite_schema WHERE type = 'table' AND name GLOB '${prefix}*'`

const corruptCode = 11

/** Has the form of SQLite's own report of damage, which stops the node. */
export const toDamageError = (table: string, sequence: number): Error =>
  Object.assign(new Error(`row ${sequence} of ${table} does not match its checksum`), {
    code: "ERR_SQLITE_ERROR",
    errcode: corruptCode
  })

export interface Connection {
  readonly db: DatabaseSync
  readonly transaction: Transaction
  maintain<A>(work: (db: DatabaseSync) => A): A
}

/** Access to a table that may not exist yet. Valid for as long as `connection` has the same `db`. */
export const open = <Statements>(
  connection: Connection,
  table: string,
  createScript: string,
  prepare: (db: DatabaseSync) => Statements
) => {
  const { db, transaction } = connection
  let statements: Statements | undefined
  const find = () => (statements ??= list(db).includes(table) ? prepare(db) : undefined)
  return {
    /**
     * Returns `undefined` if there is no table. The status of a node can also be read after its files were
     * closed.
     */
    read: <A>(query: (statements: Statements) => A): A | undefined =>
      connection.maintain(() => (db.isOpen && find() !== undefined ? query(statements!) : undefined)),
    write: <A>(change: (statements: Statements) => A): A =>
      connection.maintain(() => {
        transaction.begin()
        if (find() === undefined) {
          db.exec(createScript)
          // Until a change of the schema is committed, each rollback makes SQLite read the schema again.
          if (!transaction.isFile) transaction.commit()
        }
        return change(find()!)
      })
  }
}
