/**
 * Computes the digest of a database, with which nodes check that their states are equal. It hashes the schema
 * and the rows, and not the file, because equal databases can have different pages.
 *
 * Hashing a large database would block the event loop for seconds, so rows are read in _slices_ of a limited
 * size. If all rows fit into one slice, `compute` hashes them all. A larger database is _scrubbed_: at the
 * same log entries, all nodes call `scrub`, which adds the next slice to a running hash. One _pass_ of the
 * scrub goes through the tables from the first row to the last, and then the next pass begins.
 *
 * The running hash, its cursor and the hash of the previous pass are stored in the database (see
 * `ScrubTable`), and the digest covers them. So after one pass the digest covers every row, and a difference
 * that the scrub has seen once stays in the digest until the end of the following pass.
 */
import type { DatabaseSync, SQLOutputValue } from "node:sqlite"
import { digestOf } from "@effect-raft/core/StateMachine"
import * as Iterable from "effect/Iterable"
import * as Catalog from "./Catalog.ts"
import * as KeyRows from "./KeyRows.ts"
import * as NodeTables from "./NodeTables.ts"
import { scrubTable } from "./ScrubTable.ts"
import { sizeOf } from "./Values.ts"

/**
 * A slice ends at whichever of these limits it reaches first, so hashing it takes only milliseconds. The
 * digest depends on where slices end, so all releases must use the same limits.
 */
const sliceRows = 2_000
const sliceBytes = 512 * 1024

type Value = SQLOutputValue
type Query = readonly [text: string, values: ReadonlyArray<Value>]

/** Identifies the last row of a slice. The next slice begins after that row. */
interface Cursor {
  readonly table: string
  readonly key: ReadonlyArray<Value>
}

/** How to read the rows of one table in the order of its key. */
interface Scan {
  readonly table: string
  /** Each row begins with this many values, which are its key. The stored columns follow. */
  readonly keyLength: number
  /** These run one after the other. */
  readonly queries: ReadonlyArray<Query>
}

interface HashedSlice {
  readonly digest: number
  /** It is `undefined` if the rows ran out before the slice was full. */
  readonly cursor: Cursor | undefined
}

/**
 * Hashes the schema, the progress of the scrub, and the first slice of rows. If there are more rows, it also
 * hashes the last ones of each table, which together make about one more slice.
 */
export const compute = (db: DatabaseSync): number => {
  let schemaDigest = 0
  for (const { name, sql } of Catalog.definitionsOf(db))
    if (!Catalog.isReserved(name)) schemaDigest = addText(schemaDigest, sql)
  const tables = listHashedTables(db)
  const digestWithScrub = addRow(schemaDigest, readScrubProgress(db))
  const firstSlice = hashNextSlice(db, tables, digestWithScrub)
  if (firstSlice.cursor === undefined) return firstSlice.digest

  // If nodes have begun to differ, that shows first in the newest rows, which mostly have the highest keys.
  // The scrub might take a long time to reach them.
  let { digest } = firstSlice
  const sharePerTable = 1 / tables.length
  for (const table of tables)
    digest = hashScans(db, digest, [planScan(db, table, "Last")], sharePerTable).digest
  return digest
}

/**
 * Adds the next slice to the running hash, and stores the progress. It calls `begin` before it writes, to
 * open a transaction if there is none. A database that fits into one slice, and has never been scrubbed, is
 * not changed.
 */
export const scrub = (db: DatabaseSync, begin: () => void): void => {
  const [previousPassHash, runningHash = 0n, cursorTable, ...cursorKey] = readScrubProgress(db)
  const storedCursor = typeof cursorTable === "string" ? { table: cursorTable, key: cursorKey } : undefined
  // Idempotency keys are left out. They can arrive faster than they would be hashed, and then a pass would
  // never end. Each of their rows has its own checksum instead.
  const tables = listHashedTables(db).filter(({ name }) => name !== KeyRows.table)
  const { cursor, digest } = hashNextSlice(db, tables, Number(runningHash), storedCursor)
  const isPassComplete = cursor === undefined
  const isFirstScrub = previousPassHash === undefined
  if (isFirstScrub && isPassComplete) return

  begin()
  db.exec(`CREATE TABLE IF NOT EXISTS ${scrubTable} (value); DELETE FROM ${scrubTable}`)
  const insert = db.prepare(`INSERT INTO ${scrubTable} VALUES (?)`)
  // After a complete pass, its hash becomes that of the previous pass, and the running hash starts again at
  // 0.
  const progress = isPassComplete
    ? [BigInt(digest), 0n]
    : [previousPassHash ?? 0n, BigInt(digest), cursor.table, ...cursor.key]
  for (const value of progress) insert.run(value)
}

/**
 * The values in the scrub table, which has one in each row: the hash of the previous pass, the running hash,
 * and, in the middle of a pass, the cursor's table and the columns of its key. The list is empty if the
 * database has never been scrubbed.
 */
const readScrubProgress = (db: DatabaseSync): ReadonlyArray<Value> => {
  if (db.prepare("SELECT 1 FROM sqlite_schema WHERE name = ?").get(scrubTable) === undefined) return []
  const rows = select(db, [`SELECT value FROM ${scrubTable} ORDER BY rowid`, []])
  return Array.from(rows, ([value]) => value!)
}

/**
 * The state machine's tables, followed by the `NodeTables`. Of the shadow tables, in which a virtual table
 * keeps its data, those with its index are left out, because their layout is not part of the state.
 */
const listHashedTables = (db: DatabaseSync) =>
  Catalog.tablesOf(db)
    .filter((table) => (table.type === "table" || table.type === "shadow") && !Catalog.isHidden(table))
    .concat(NodeTables.list(db).map((name) => ({ name, type: "table", withoutRowid: 0 })))

/** Adds to `digest` the slice that follows the cursor, or the first slice if there is no cursor. */
const hashNextSlice = (
  db: DatabaseSync,
  tables: ReadonlyArray<Catalog.Table>,
  digest: number,
  cursor?: Cursor
): HashedSlice => {
  const cursorTableIndex = tables.findIndex(({ name }) => name === cursor?.table)
  const remainingTables = tables.slice(Math.max(0, cursorTableIndex))
  // `Iterable.map` is lazy, so no scan is planned for a table that the slice does not reach.
  const scans = Iterable.map(remainingTables, (table) =>
    planScan(db, table, cursor !== undefined && table.name === cursor.table ? cursor.key : "First")
  )
  return hashScans(db, digest, scans)
}

/** Adds the rows of these scans to a digest, until they run out or fill the given share of a slice. */
const hashScans = (
  db: DatabaseSync,
  initialDigest: number,
  scans: Iterable<Scan>,
  sliceShare = 1
): HashedSlice => {
  let digest = initialDigest
  let rows = 0
  let bytes = 0
  for (const { keyLength, queries, table } of scans) {
    digest = addText(digest, table)
    for (const query of queries)
      for (const row of select(db, query)) {
        digest = addRow(digest, row)
        rows += 1
        for (const value of row) bytes += sizeOf(value)
        const isFull = rows >= sliceShare * sliceRows || bytes >= sliceShare * sliceBytes
        if (isFull) return { digest, cursor: { table, key: row.slice(0, keyLength) } }
      }
  }
  return { digest, cursor: undefined }
}

/**
 * Builds the queries that read a table forwards from its `"First"` row, backwards from its `"Last"` row, or
 * forwards from the row after a given key.
 */
const planScan = (
  db: DatabaseSync,
  table: Catalog.Table,
  from: ReadonlyArray<Value> | "First" | "Last"
): Scan => {
  const key = readKeyColumns(db, table)
  const columns = [...key.map(({ term }) => term), ...Catalog.storedColumnsOf(db, table.name)].join()
  const selectRows = `SELECT ${columns} FROM ${Catalog.quote(table.name)}`
  const orderTerms = key.map(({ isDescending, term }) => {
    const readsDescending = from === "Last" ? !isDescending : isDescending
    return `${term} ${readsDescending ? "DESC" : "ASC"}`
  })

  // The condition `(a, b) > (?, ?)` would be wrong for a key with both ascending and descending columns. So
  // each column gets a query of its own, beginning with the last: first `a = ? AND b > ?`, and then `a > ?`.
  const toQueriesAfter = (values: ReadonlyArray<Value>) =>
    key
      .map(({ isDescending, term }, index): Query => {
        const equalities = key.slice(0, index).map((earlier) => `${earlier.term} = ?`)
        const conditions = [...equalities, `${term} ${isDescending ? "<" : ">"} ?`].join(" AND ")
        return [
          `${selectRows} WHERE ${conditions} ORDER BY ${orderTerms.slice(index).join()}`,
          values.slice(0, index + 1)
        ]
      })
      .toReversed()

  const queries: ReadonlyArray<Query> =
    typeof from === "string" ? [[`${selectRows} ORDER BY ${orderTerms.join()}`, []]] : toQueriesAfter(from)
  return { table: table.name, keyLength: key.length, queries }
}

/**
 * The columns by which a table is stored: its rowid, or else its primary key. Each `term` names a column in
 * SQL. It includes the collation of the primary key, so that SQLite can use that key to search and sort.
 */
const readKeyColumns = (db: DatabaseSync, { name, withoutRowid }: Catalog.Table) => {
  if (withoutRowid === 0) return [{ term: "_rowid_", isDescending: false }]
  return db
    .prepare("SELECT name, coll, desc FROM pragma_index_xinfo(?) WHERE key ORDER BY seqno")
    .all(name)
    .map((column) => ({
      term: `${Catalog.quote(String(column["name"]))} COLLATE ${Catalog.quote(String(column["coll"]))}`,
      isDescending: column["desc"] === 1
    }))
}

const select = (db: DatabaseSync, [text, values]: Query) =>
  db.prepare(text, { readBigInts: true, returnArrays: true }).iterate(...values) as unknown as Iterable<
    Array<Value>
  >

/**
 * Hashes the bytes of the row's blobs, and then one text that describes all its values. That text has the
 * type and the size of each value, so that `1` differs from `'1'`, and `('ab', '')` from `('a', 'b')`.
 */
const addRow = (initialDigest: number, row: ReadonlyArray<Value>): number => {
  let digest = initialDigest
  let text = ""
  for (const value of row) {
    if (value instanceof Uint8Array) digest = digestOf(value, digest)
    text += `${typeof value}${sizeOf(value)}:${value instanceof Uint8Array ? "" : value}`
  }
  return addText(digest, text)
}

const addText = (digest: number, text: string): number => digestOf(Buffer.from(text), digest)
