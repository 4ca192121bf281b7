/**
 * A digest of the schema and the rows; equal databases can have different pages. A full digest costs 11 s of CPU time per
 * GB, so of a large table it covers one slice, which the log index chooses. A small state is covered in full, at any index.
 */
import type { DatabaseSync, SQLOutputValue } from "node:sqlite"
import { digestOf } from "@effect-raft/core/StateMachine"
import * as Catalog from "./Catalog.ts"
import { mix } from "./Functions.ts"
import { sizeOf } from "./Values.ts"

/** Shared by all tables. */
const sliceRows = 2_000
const sliceBytes = 2 ** 20
/** Of the search for the start of a slice, for each column of the key. */
const maxHalvings = 32

type Value = SQLOutputValue
type Query = readonly [text: string, values: ReadonlyArray<Value>]

interface KeyColumn {
  /** With its collation, so that SQLite uses the primary key. */
  readonly term: string
  readonly isDescending: boolean
}

const encoder = new TextEncoder()
const addText = (digest: number, text: string): number => digestOf(encoder.encode(text), digest)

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

export const at = (db: DatabaseSync, index: number): number => {
  const tables = Catalog.tablesOf(db).filter(
    (table) => (table.type === "table" || table.type === "shadow") && !Catalog.isHidden(table)
  )
  let draws = mix(index)
  const coin = () => (mix(++draws) & 1) === 1
  /** Continues a digest with the rows of these queries, up to one table's share. */
  const hash = (digest: number, queries: ReadonlyArray<Query>) => {
    let [rows, bytes] = [0, 0]
    for (const query of queries)
      for (const row of select(db, query)) {
        if (rows++ * tables.length >= sliceRows || bytes * tables.length >= sliceBytes)
          return { digest, isWhole: false }
        digest = addRow(digest, row)
        for (const value of row) bytes += sizeOf(value)
      }
    return { digest, isWhole: true }
  }

  let digest = 0
  for (const { name, sql } of Catalog.definitionsOf(db))
    if (!Catalog.isReserved(name)) digest = addText(digest, sql)
  for (const table of tables) {
    const key = keyOf(db, table)
    const from = `FROM ${Catalog.quote(table.name)}`
    const columns = Catalog.storedColumnsOf(db, table.name).join()
    const order = key.map(({ isDescending, term }) => `${term} ${isDescending ? "DESC" : "ASC"}`)
    const rowsWhere = (conditions: ReadonlyArray<string>, values: ReadonlyArray<Value>): Query => [
      `SELECT ${table.withoutRowid === 1 ? "" : "_rowid_,"} ${columns} ${from} ${where(conditions)}
       ORDER BY ${order.slice(Math.max(0, conditions.length - 1)).join()}`,
      values
    ]
    const fromFirst = rowsWhere([], [])
    const first = hash(addText(digest, table.name), [fromFirst])
    digest = first.digest
    if (first.isWhole) continue
    const start = randomKey(db, from, key, coin)
    // The rows after a key, for one column after the other: a row value could not mix ascending and descending ones.
    const following = key.map(({ isDescending, term }, column) => {
      const comparison = `${term} ${isDescending ? "<" : ">"}${column === key.length - 1 ? "=" : ""} ?`
      return rowsWhere([...equalities(key, column), comparison], start.slice(0, column + 1))
    })
    digest = hash(digest, following.toReversed()).digest
  }
  return digest
}

const where = (conditions: ReadonlyArray<string>): string =>
  conditions.length === 0 ? "" : `WHERE ${conditions.join(" AND ")}`

const equalities = (key: ReadonlyArray<KeyColumn>, columns: number): ReadonlyArray<string> =>
  key.slice(0, columns).map(({ term }) => `${term} = ?`)

const keyOf = (db: DatabaseSync, { name, withoutRowid }: Catalog.Table): ReadonlyArray<KeyColumn> =>
  withoutRowid === 0
    ? [{ term: "_rowid_", isDescending: false }]
    : db
        .prepare("SELECT name, coll, desc FROM pragma_index_xinfo(?) WHERE key ORDER BY seqno")
        .all(name)
        .map((column) => ({
          term: `${Catalog.quote(String(column["name"]))} COLLATE ${Catalog.quote(String(column["coll"]))}`,
          isDescending: column["desc"] === 1
        }))

/** Finds a key by halving the range of the existing ones. OFFSET would read all the rows before it. */
const randomKey = (db: DatabaseSync, from: string, key: ReadonlyArray<KeyColumn>, coin: () => boolean) => {
  const start: Array<Value> = []
  for (const [column, { term }] of key.entries()) {
    const seek = (direction: "ASC" | "DESC", ...conditions: ReadonlyArray<string>) => {
      const text = `SELECT ${term} AS value ${from} ${where([...equalities(key, column), ...conditions])}`
      const statement = db.prepare(`${text} ORDER BY ${term} ${direction} LIMIT 1`, { readBigInts: true })
      return (...values: ReadonlyArray<Value>) => statement.get(...start, ...values)?.["value"] ?? null
    }
    const [above, upTo] = [seek("ASC", `${term} > ?`), seek("DESC", `${term} <= ?`)]
    let [low, high] = [seek("ASC")(), seek("DESC")()]
    for (let halving = 0; halving < maxHalvings && low !== high; halving++) {
      const middle = between(low, high)
      if (coin()) low = above(middle) ?? low
      else high = upTo(middle) ?? high
    }
    start.push(low)
  }
  return start
}

/** A value from `low` to below `high`. */
const between = (low: Value, high: Value): Value => {
  if (typeof low === "bigint" && typeof high === "bigint") return (low + high) >> 1n
  if (typeof low === "number" && typeof high === "number") return low / 2 + high / 2
  if (low instanceof Uint8Array && high instanceof Uint8Array)
    return Uint8Array.from(splitAt(low, high, 0xff))
  if (typeof low !== "string" || typeof high !== "string") return low
  const points = (text: string) => Array.from(text.slice(0, 1024), (char) => char.codePointAt(0)!)
  return String.fromCodePoint(...splitAt(points(low), points(high), 0x10ffff))
}

/** The common prefix, the mean of the next elements, and then the `largest` ones. */
const splitAt = (low: ArrayLike<number>, high: ArrayLike<number>, largest: number): ReadonlyArray<number> => {
  const prefix: Array<number> = []
  while (prefix.length < low.length && low[prefix.length] === high[prefix.length])
    prefix.push(low[prefix.length]!)
  if (prefix.length === low.length) return prefix
  return [...prefix, (low[prefix.length]! + (high[prefix.length] ?? 0)) >> 1, largest, largest]
}
