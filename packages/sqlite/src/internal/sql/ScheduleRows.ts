/**
 * Stores the timers, jobs and crons of a SQL machine in a table of its database. It implements the core's
 * `Table`, so the core decides what the fields of a row mean. `NodeTables` creates the table when the first
 * row is written.
 *
 * SQLite does not notice a changed byte inside a row, so each row has a checksum. Reading a row that does not
 * match it stops the node.
 */
import type { Row, StoredRow, Table } from "@effect-raft/core/unstable"
import type { DatabaseSync, SQLInputValue } from "node:sqlite"
import * as NodeTables from "./NodeTables.ts"

const table = `${NodeTables.prefix}schedule`

/**
 * The column `grp` holds the field `group`, which is a keyword in SQL. `sequence` is the rowid, which ends
 * every index entry, so the last index is ordered by group, due time and sequence.
 */
const createScript = `
  CREATE TABLE ${table} (sequence INTEGER PRIMARY KEY, id TEXT, key TEXT, grp TEXT, due INTEGER, value BLOB, checksum INTEGER);
  CREATE UNIQUE INDEX ${table}_id ON ${table} (id);
  CREATE UNIQUE INDEX ${table}_key ON ${table} (key) WHERE key NOT NULL;
  CREATE INDEX ${table}_due ON ${table} (grp, due)`

/** A row as SQLite returns it. `value` is a blob, unless the row is damaged. */
type Columns = readonly [
  sequence: number,
  id: string,
  key: string | null,
  group: string,
  dueMillis: number,
  value: unknown,
  checksum: number
]

const prepare = (db: DatabaseSync) => {
  const { crc32 } = process.getBuiltinModule("node:zlib")
  const computeChecksum = ({ dueMillis, group, id, key = "", value }: Row): number =>
    crc32(`${id} ${key} ${group} ${dueMillis}`, crc32(value))

  const toVerifiedRow = ([sequence, id, key, group, dueMillis, value, checksum]: Columns): StoredRow => {
    if (!(value instanceof Uint8Array)) throw NodeTables.toDamageError(table, sequence)
    const row = { sequence, id, key: key ?? undefined, group, dueMillis, value }
    if (computeChecksum(row) !== checksum) throw NodeTables.toDamageError(table, sequence)
    return row
  }

  const select = (condition: string) => {
    const statement = db.prepare(`SELECT * FROM ${table} WHERE ${condition}`, { returnArrays: true })
    return (...values: Array<SQLInputValue>) =>
      (statement.all(...values) as unknown as Array<Columns>).map(toVerifiedRow)
  }

  const insert = db.prepare(`INSERT INTO ${table} VALUES (NULL, ?, ?, ?, ?, ?, ?)`)
  return {
    withId: select("id = ?"),
    withKey: select("key = ?"),
    // `scan` continues after a pair of due time and sequence. It uses two statements, so that each can seek
    // directly to its first row in the index, however many rows are due at the same time.
    dueAt: select("grp = ? AND due = ? AND sequence > ? ORDER BY sequence LIMIT ?"),
    dueAfter: select("grp = ? AND due > ? ORDER BY due, sequence LIMIT ?"),
    insert: (row: Row) =>
      insert.run(row.id, row.key ?? null, row.group, row.dueMillis, row.value, computeChecksum(row)),
    delete: db.prepare(`DELETE FROM ${table} WHERE sequence = ?`)
  }
}

/**
 * The result is valid for as long as `connection` has the same `db`. Until the table exists, reads find
 * nothing.
 */
export const open = (connection: NodeTables.Connection): Table => {
  const { read, write } = NodeTables.open(connection, table, createScript, prepare)
  return {
    get: (id) => read(({ withId }) => withId(id)[0]),
    withKey: (key) => read(({ withKey }) => withKey(key)[0]),
    scan: (group, { dueMillis, sequence }, limit) =>
      read(({ dueAfter, dueAt }) => {
        const sameTime = dueAt(group, dueMillis, sequence, limit)
        return sameTime.concat(dueAfter(group, dueMillis, limit - sameTime.length))
      }) ?? [],
    insert: (row) => write(({ insert }) => Number(insert(row).lastInsertRowid)),
    delete: (sequence) => void write((prepared) => prepared.delete.run(sequence))
  }
}
