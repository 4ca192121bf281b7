/**
 * The tables in which the node keeps replicated rows of its own, such as the schedule. Their names are reserved, so handlers
 * cannot reach them. SQLite does not notice a changed byte inside a row, so each has a checksum.
 *
 * A table is created with its first row, and thus at the same entry on all nodes.
 */
import type { Row, StoredRow, Table } from "@effect-raft/core/unstable"
import type { DatabaseSync, SQLInputValue } from "node:sqlite"
import { reservedPrefix } from "./Rules.ts"
import type { Transaction } from "./Transaction.ts"

const prefix = `${reservedPrefix}rows_`

export const list = (db: DatabaseSync): ReadonlyArray<string> =>
  db
    .prepare(`SELECT name FROM sqlite_schema WHERE type = 'table' AND name GLOB '${prefix}*' ORDER BY name`)
    .all()
    .map(({ name }) => String(name))

/** A query whose column `script` drops them all, and overwrites their pages. */
export const selectDropScript = `SELECT 'PRAGMA secure_delete = ON;' || ifnull(group_concat(format('DROP TABLE "%w"', name), ';'), '') AS script
  FROM sqlite_schema WHERE type = 'table' AND name GLOB '${prefix}*'`

const create = (table: string): string => `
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

const corruptCode = 11

const prepare = (db: DatabaseSync, table: string) => {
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
    // In the form of SQLite's own report of damage, which stops the node.
    throw Object.assign(new Error(`row ${sequence} of ${table} does not match its checksum`), {
      code: "ERR_SQLITE_ERROR",
      errcode: corruptCode
    })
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

type Statements = ReturnType<typeof prepare>

interface Connection {
  readonly db: DatabaseSync
  readonly transaction: Transaction
  maintain<A>(work: (db: DatabaseSync) => A): A
}

/** Valid for as long as `connection` has the same `db`. */
export const open = (connection: Connection, name: string): Table => {
  const { db, transaction } = connection
  const table = prefix + name
  let statements: Statements | undefined
  const find = () => (statements ??= list(db).includes(table) ? prepare(db, table) : undefined)

  // The status of a node can be read after its files were closed.
  const read = (query: (statements: Statements) => ReadonlyArray<StoredRow>) =>
    connection.maintain(() => (db.isOpen && find() !== undefined ? query(statements!) : []))

  const write = <A>(change: (statements: Statements) => A): A =>
    connection.maintain(() => {
      transaction.begin()
      if (find() === undefined) {
        db.exec(create(table))
        // Until a change of the schema is committed, each rollback makes SQLite read the schema again.
        if (!transaction.isFile) transaction.commit()
      }
      return change(find()!)
    })

  return {
    get: (id) => read(({ withId }) => withId(id))[0],
    withKey: (key) => read(({ withKey }) => withKey(key))[0],
    scan: (group, { dueMillis, sequence }, limit) =>
      read(({ dueAfter, dueAt }) => {
        const first = dueAt(group, dueMillis, sequence, limit)
        return first.concat(dueAfter(group, dueMillis, limit - first.length))
      }),
    insert: (row) => write(({ insert }) => Number(insert(row).lastInsertRowid)),
    delete: (sequence) => void write((prepared) => prepared.delete.run(sequence))
  }
}
