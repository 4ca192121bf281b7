/**
 * The keys of a row are its rowid and the first column of each index. Temporary triggers report those of each
 * written row, and add the row to the `Checksum` of its statement.
 *
 * A trigger changes the order in which a statement visits rows. So these are among the `Guards`: the same on
 * every node, with or without subscribers, in an evaluation and in a replay. Only what their functions do
 * differs, which SQL cannot observe.
 */
import * as Arr from "effect/Array"
import * as Hash from "effect/Hash"
import type { DatabaseSync, SQLInputValue } from "node:sqlite"
import * as Catalog from "../sql/Catalog.ts"
import * as Checksum from "../sql/Checksum.ts"
import * as Rules from "../sql/Rules.ts"

/** Columns have the numbers that SQLite's pragmas give them. */
export const rowid = -1

export interface Index {
  readonly name: string
  /** All columns of an entry, including those that identify the row. */
  readonly columns: ReadonlyArray<number>
  readonly declared: ReadonlyArray<number>
  readonly isUnique: boolean
  readonly isPartial: boolean
  readonly isPrimary: boolean
}

export interface Table {
  readonly id: number
  readonly name: string
  readonly indexes: ReadonlyArray<Index>
  /** The names of the columns that the triggers report. */
  readonly keys: ReadonlyMap<number, string>
  /** Whether it has an INTEGER PRIMARY KEY. */
  readonly hasRowidAlias: boolean
}

/** The ordinary tables. Their ids follow from the schema alone. */
export const readTables = (db: DatabaseSync): ReadonlyArray<Table> => {
  const listColumns = db.prepare("SELECT name, pk, hidden FROM pragma_table_xinfo(?) ORDER BY cid")
  const listIndexes = db.prepare("SELECT * FROM pragma_index_list(?) ORDER BY name")
  const listIndexed = db.prepare("SELECT cid, key FROM pragma_index_xinfo(?) ORDER BY seqno")
  const readIndexes = (table: string) =>
    listIndexes.all(table).map(({ name, origin, partial, unique }): Index => {
      const indexed = listIndexed.all(name!)
      return {
        name: String(name),
        columns: indexed.map(({ cid }) => Number(cid)),
        declared: indexed.flatMap(({ cid, key }) => (key === 1 ? Number(cid) : [])),
        isUnique: unique === 1,
        isPartial: partial === 1,
        isPrimary: origin === "pk"
      }
    })
  return Catalog.tablesOf(db)
    .filter(({ type }) => type === "table")
    .map(({ name, withoutRowid }, id) => {
      const [columns, indexes] = [listColumns.all(name), readIndexes(name)]
      const keys = new Map<number, string>()
      // SQLite's own tables cannot have a trigger.
      if (withoutRowid === 0 && !name.startsWith("sqlite_")) keys.set(rowid, "_rowid_")
      for (const { declared, isPartial } of indexes) {
        const column = columns[declared[0]!]
        // An expression has no column. A virtual generated column may fail for a row that a partial index
        // leaves out.
        if (column !== undefined && !(isPartial && column["hidden"] === 2))
          keys.set(declared[0]!, String(column["name"]))
      }
      const hasRowidAlias = columns.some(({ pk }) => pk === 1) && !indexes.some(({ isPrimary }) => isPrimary)
      return { id, name, indexes, keys, hasRowidAlias }
    })
}

export interface Listener {
  /** A row was written. Returns whether its keys are wanted. */
  readonly onRow: (table: number) => boolean
  readonly onKey: (table: number, column: number, key: string) => void
}

/**
 * A connection holds its functions outside the heap, so the listener, which leads back to it, is set only
 * during a replay.
 */
export interface Capture {
  listener: Listener | undefined
  /** The number of rows that were written since it was set to 0, including those of triggers and cascades. */
  rows: number
  /** The checksum of the rows that were written since it was set to 0. */
  checksum: number
  /**
   * Set only while a statement is evaluated, which it ends by throwing. A replay must run to its end, however
   * long it takes.
   */
  deadline?: { onRow(): void } | undefined
}

const report = `${Rules.reservedPrefix}key`

export const install = (db: DatabaseSync, capture: Capture): void => {
  // Takes the table's id and the row's values, and returns whether the row's keys are wanted.
  db.function(Rules.onRow, { varargs: true, useBigIntArguments: true }, (...values) => {
    capture.deadline?.onRow()
    capture.checksum = values.reduce(Checksum.add, capture.checksum)
    if (values.length <= maxTermsPerCall) capture.rows += 1
    return capture.listener?.onRow(Number(values[0])) === true ? 1 : 0
  })
  db.function(report, { useBigIntArguments: true }, (table, column, before, after) => {
    capture.listener?.onKey(Number(table), Number(column), toKey(before))
    if (after !== before) capture.listener?.onKey(Number(table), Number(column), toKey(after))
    return null
  })
}

/** A function takes at most 1,000 arguments, so the row of a wide table needs several calls. */
const maxTermsPerCall = 900

/** Only the last call for a row has fewer than `maxTermsPerCall` terms, so that the row is counted once. */
const splitIntoCalls = (terms: ReadonlyArray<string>) =>
  Arr.chunksOf(terms.length % maxTermsPerCall === 0 ? [...terms, "0"] : terms, maxTermsPerCall)

const events = [
  ["INSERT", "new", "new"],
  ["UPDATE", "old", "new"],
  ["DELETE", "old", "old"]
] as const

/** Temporary triggers run before those of the schema, so a RAISE(IGNORE) there does not skip them. */
export const createTriggers = (db: DatabaseSync): void => {
  for (const { id, keys, name } of readTables(db)) {
    if (keys.size === 0) continue
    const terms = Checksum.listTerms(db, name, keys.has(rowid))
    for (const [event, before, after] of events) {
      const calls = Array.from(
        keys,
        ([at, key]) =>
          `${report}(${id}, ${at}, ${before}.${Catalog.quote(key)}, ${after}.${Catalog.quote(key)})`
      )
      const isWatched = splitIntoCalls(terms[event])
        .map((some) => `${Rules.onRow}(${id}, ${some.join()})`)
        .join(" | ")
      db.exec(
        `CREATE TEMP TRIGGER ${report}_${id}_${event} AFTER ${event} ON main.${Catalog.quote(name)}
         WHEN ${isWatched} BEGIN SELECT ${calls.join()}; END`
      )
    }
  }
}

const [maxComparedLength, maxKeyChars] = [1024, 64]

/**
 * Values that are equal by any of SQLite's collations have the same key. Others may too, which only costs a
 * run.
 */
const toKey = (value: SQLInputValue): string => {
  if (typeof value === "string") {
    // NOCASE stops at a NUL, and a lone surrogate is stored as U+FFFD.
    const [start] = value.slice(0, maxComparedLength).split("\0", 1)
    return shorten(start!.toWellFormed().trimEnd().toLowerCase())
  }
  if (value instanceof Uint8Array) return shorten(value.subarray(0, maxComparedLength).join())
  return value === null ? "null" : String(Number(value))
}

const shorten = (key: string): string => (key.length > maxKeyChars ? String(Hash.string(key)) : key)

/**
 * Returns a function that lists the keys which a searched value can have after the affinity of any column has
 * converted it.
 */
export const makeSearchKeys = (db: DatabaseSync): ((value: SQLInputValue) => ReadonlyArray<string>) => {
  // SQLite rounds and prints numbers in its own way.
  const convert = db.prepare("SELECT CAST(?1 AS TEXT), CAST(?1 AS TEXT) + 0", { readBigInts: true })
  return (value) => {
    const key = toKey(value)
    const mayChange =
      typeof value === "string"
        ? /^[\s\d.e+-]+(\0|$)/i.test(value)
        : typeof value === "number" || (typeof value === "bigint" && key !== String(value))
    return mayChange ? [key, ...Object.values(convert.get(value)!).map(toKey)] : [key]
  }
}
