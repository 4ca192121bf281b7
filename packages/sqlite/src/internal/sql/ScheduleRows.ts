/** The node's table of timers, jobs and crons. */
import type { Row, StoredRow, Table } from "@effect-raft/core/unstable"
import type { DatabaseSync, SQLInputValue } from "node:sqlite"
import * as NodeTables from "./NodeTables.ts"

const table = `${NodeTables.prefix}schedule`

const create = `
  CREATE TABLE ${table} (sequence INTEGER PRIMARY KEY, id TEXT, key TEXT, grp TEXT, due INTEGER, value BLOB, checksum INTEGER);
  CREATE UNIQUE INDEX ${table}_id ON ${table} (id);
  CREATE UNIQUE INDEX ${table}_key ON ${table} (key) WHERE key NOT NULL;
  CREATE INDEX ${table}_due ON ${table} (grp, due)`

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

  const verify = ([sequence, id, key, group, dueMillis, value, checksum]: Columns): StoredRow => {
    const row = value instanceof Uint8Array && {
      sequence,
      id,
      key: key ?? undefined,
      group,
      dueMillis,
      value
    }
    if (row && computeChecksum(row) === checksum) return row
    throw NodeTables.toDamageError(table, sequence)
  }

  const select = (condition: string) => {
    const statement = db.prepare(`SELECT * FROM ${table} WHERE ${condition}`, { returnArrays: true })
    return (...values: Array<SQLInputValue>) =>
      (statement.all(...values) as unknown as Array<Columns>).map(verify)
  }

  const insert = db.prepare(`INSERT INTO ${table} VALUES (NULL, ?, ?, ?, ?, ?, ?)`)
  return {
    withId: select("id = ?"),
    withKey: select("key = ?"),
    // Two statements, so that each seeks in the index, however many rows are due at one time.
    dueAt: select("grp = ? AND due = ? AND sequence > ? ORDER BY sequence LIMIT ?"),
    dueAfter: select("grp = ? AND due > ? ORDER BY due, sequence LIMIT ?"),
    insert: (row: Row) =>
      insert.run(row.id, row.key ?? null, row.group, row.dueMillis, row.value, computeChecksum(row)),
    delete: db.prepare(`DELETE FROM ${table} WHERE sequence = ?`)
  }
}

export const open = (connection: NodeTables.Connection): Table => {
  const { read, write } = NodeTables.open(connection, table, create, prepare)
  return {
    get: (id) => read(({ withId }) => withId(id)[0]),
    withKey: (key) => read(({ withKey }) => withKey(key)[0]),
    scan: (group, { dueMillis, sequence }, limit) =>
      read(({ dueAfter, dueAt }) => {
        const first = dueAt(group, dueMillis, sequence, limit)
        return first.concat(dueAfter(group, dueMillis, limit - first.length))
      }) ?? [],
    insert: (row) => write(({ insert }) => Number(insert(row).lastInsertRowid)),
    delete: (sequence) => void write((prepared) => prepared.delete.run(sequence))
  }
}
