/**
 * A digest of the schema and the rows; equal databases can have different pages.
 *
 * Hashing costs 11 s of CPU time per GB, so a digest reads at most one _slice_ of rows. A larger database is
 * _scrubbed_: at the same entries, all nodes add the next slice to a running hash, which is stored with its
 * cursor in the database. The digest covers that hash, so after one pass it covers every row, and a
 * difference that was seen once is kept for a pass.
 */
import type { DatabaseSync, SQLOutputValue } from "node:sqlite"
import { digestOf } from "@effect-raft/core/StateMachine"
import * as Iterable from "effect/Iterable"
import * as Catalog from "./Catalog.ts"
import * as KeyRows from "./KeyRows.ts"
import * as NodeTables from "./NodeTables.ts"
import { scrubTable } from "./ScrubTable.ts"
import { sizeOf } from "./Values.ts"

/** About 5 ms. */
const sliceRows = 2_000
const sliceBytes = 512 * 1024

type Value = SQLOutputValue
type Query = readonly [text: string, values: ReadonlyArray<Value>]

/** The place after a row. */
interface Cursor {
  readonly table: string
  readonly key: ReadonlyArray<Value>
}

const addText = (digest: number, text: string): number => digestOf(Buffer.from(text), digest)

const addRow = (digest: number, row: ReadonlyArray<Value>): number => {
  let text = ""
  for (const value of row) {
    if (value instanceof Uint8Array) digest = digestOf(value, digest)
    text += `${typeof value}${sizeOf(value)}:${value instanceof Uint8Array ? "" : value}`
  }
  return addText(digest, text)
}

const select = (db: DatabaseSync, [text, values]: Query) =>
  db.prepare(text, { readBigInts: true, returnArrays: true }).iterate(...values) as unknown as Iterable<
    Array<Value>
  >

const tablesOf = (db: DatabaseSync) =>
  Catalog.tablesOf(db)
    .filter((table) => (table.type === "table" || table.type === "shadow") && !Catalog.isHidden(table))
    .concat(NodeTables.list(db).map((name) => ({ name, type: "table", withoutRowid: 0 })))

/** The terms of the primary key, with their collations, so that SQLite uses it. */
const keyOf = (db: DatabaseSync, { name, withoutRowid }: Catalog.Table) =>
  withoutRowid === 0
    ? [{ term: "_rowid_", isDescending: false }]
    : db
        .prepare("SELECT name, coll, desc FROM pragma_index_xinfo(?) WHERE key ORDER BY seqno")
        .all(name)
        .map((column) => ({
          term: `${Catalog.quote(String(column["name"]))} COLLATE ${Catalog.quote(String(column["coll"]))}`,
          isDescending: column["desc"] === 1
        }))

/**
 * The queries for the rows of a table: after a key, from the first, or backwards from the last. Each row
 * begins with its key.
 */
const scan = (db: DatabaseSync, table: Catalog.Table, from: ReadonlyArray<Value> | "First" | "Last") => {
  const key = keyOf(db, table)
  const columns = [...key.map(({ term }) => term), ...Catalog.storedColumnsOf(db, table.name)].join()
  const order = key.map(
    ({ isDescending, term }) => `${term} ${isDescending === (from === "Last") ? "ASC" : "DESC"}`
  )
  const rows = `SELECT ${columns} FROM ${Catalog.quote(table.name)}`
  // For one column after the other, because a row value could not mix ascending and descending ones.
  const after = (values: ReadonlyArray<Value>) =>
    key.map(({ isDescending, term }, column): Query => {
      const equal = key.slice(0, column).map((earlier) => `${earlier.term} = ?`)
      const conditions = [...equal, `${term} ${isDescending ? "<" : ">"} ?`].join(" AND ")
      return [
        `${rows} WHERE ${conditions} ORDER BY ${order.slice(column).join()}`,
        values.slice(0, column + 1)
      ]
    })
  const queries: ReadonlyArray<Query> =
    typeof from === "string" ? [[`${rows} ORDER BY ${order.join()}`, []]] : after(from).toReversed()
  return { name: table.name, keyLength: key.length, queries }
}

/** Continues a digest with rows, up to a share of a slice. Has no cursor if it has reached their end. */
const hash = (db: DatabaseSync, digest: number, scans: Iterable<ReturnType<typeof scan>>, share = 1) => {
  let [rows, bytes] = [0, 0]
  for (const { keyLength, name, queries } of scans) {
    digest = addText(digest, name)
    for (const query of queries)
      for (const row of select(db, query)) {
        digest = addRow(digest, row)
        for (const value of row) bytes += sizeOf(value)
        if (++rows >= share * sliceRows || bytes >= share * sliceBytes)
          return { digest, cursor: { table: name, key: row.slice(0, keyLength) } satisfies Cursor }
      }
  }
  return { digest, cursor: undefined }
}

const hashSlice = (
  db: DatabaseSync,
  tables: ReadonlyArray<Catalog.Table>,
  digest: number,
  cursor?: Cursor
) => {
  const first = tables.findIndex(({ name }) => name === cursor?.table)
  const scans = Iterable.map(tables.slice(Math.max(0, first)), (table) =>
    scan(db, table, cursor !== undefined && table.name === cursor.table ? cursor.key : "First")
  )
  return hash(db, digest, scans)
}

const readScrub = (db: DatabaseSync): ReadonlyArray<Value> =>
  db.prepare("SELECT 1 FROM sqlite_schema WHERE name = ?").get(scrubTable) === undefined
    ? []
    : Array.from(select(db, [`SELECT value FROM ${scrubTable} ORDER BY rowid`, []]), ([value]) => value!)

export const compute = (db: DatabaseSync): number => {
  let schema = 0
  for (const { name, sql } of Catalog.definitionsOf(db))
    if (!Catalog.isReserved(name)) schema = addText(schema, sql)
  const tables = tablesOf(db)
  const first = hashSlice(db, tables, addRow(schema, readScrub(db)))
  let { digest } = first
  if (first.cursor === undefined) return digest
  // An edited handler shows first in the newest rows, which mostly have the highest keys.
  for (const table of tables) digest = hash(db, digest, [scan(db, table, "Last")], 1 / tables.length).digest
  return digest
}

/**
 * Adds the next slice to the running hash. `begin` opens the transaction. A small database is not changed.
 */
export const scrub = (db: DatabaseSync, begin: () => void): void => {
  const [last, running = 0n, table, ...key] = readScrub(db)
  // Idempotency keys can arrive faster than they would be hashed, and then a pass would never end. Each has
  // its own checksum.
  const tables = tablesOf(db).filter(({ name }) => name !== KeyRows.table)
  const { cursor, digest } = hashSlice(
    db,
    tables,
    Number(running),
    typeof table === "string" ? { table, key } : undefined
  )
  if (last === undefined && cursor === undefined) return
  begin()
  db.exec(`CREATE TABLE IF NOT EXISTS ${scrubTable} (value); DELETE FROM ${scrubTable}`)
  const insert = db.prepare(`INSERT INTO ${scrubTable} VALUES (?)`)
  const values =
    cursor === undefined ? [BigInt(digest), 0n] : [last ?? 0n, BigInt(digest), cursor.table, ...cursor.key]
  for (const value of values) insert.run(value)
}
