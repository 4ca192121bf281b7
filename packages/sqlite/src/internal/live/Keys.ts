/**
 * Reports the rows that a statement writes, so that `ReadTracker` can find the live queries that have read
 * them.
 *
 * The _key columns_ of a table are its rowid and the first column of each index. A _key_ is a value of such a
 * column, in the normalized form that `toKey` gives it. Temporary triggers report the keys of each written
 * row. They also count the row, and add it to the `Checksum` of its statement. They don't see a row that
 * REPLACE deletes, which `Analysis` makes up for.
 *
 * A trigger changes the order in which a statement visits rows. So these triggers belong to the `Guards`, and
 * are the same on every node, with or without subscribers. They are also the same when the leader first runs
 * a command (its _evaluation_) and when the nodes _replay_ the command's statements from the log. The only
 * difference is in what the triggers' JavaScript functions do, and a handler's SQL cannot observe that.
 */
import * as Arr from "effect/Array"
import * as Hash from "effect/Hash"
import type { DatabaseSync, SQLInputValue } from "node:sqlite"
import * as Catalog from "../sql/Catalog.ts"
import * as Checksum from "../sql/Checksum.ts"
import * as Rules from "../sql/Rules.ts"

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
 * Describes the ordinary tables. Their ids depend only on the schema, so `createTriggers` and `Analysis`,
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

/** Is told about written rows. `table` is the id of a `Table`, and `column` is the number of a key column. */
export interface Listener {
  /** A row was written. Returns whether `onKey` should be called with its keys. */
  readonly onRow: (table: number) => boolean
  /** A written row has this key, or had it before the write. */
  readonly onKey: (table: number, column: number, key: string) => void
}

/** The state that the triggers' functions share with the code that runs a statement. */
export interface Capture {
  /**
   * Set only during a replay. The connection holds its functions, and so this object, outside the JavaScript
   * heap. The listener refers to the connection, so if it stayed set, the connection would never be garbage
   * collected.
   */
  listener: Listener | undefined
  /**
   * The number of written rows, including those of triggers and cascades. `Database` sets it to 0 before it
   * evaluates a statement that writes.
   */
  rows: number
  /** The checksum of the written rows. It is set to 0 before each statement that writes. */
  checksum: number
  /**
   * Its `onRow` throws when the command has taken too long, which ends the statement. It is set only during
   * an evaluation, because a replay must run to its end, however long it takes.
   */
  deadline?: { onRow(): void } | undefined
}

/** The name of the SQL function that reports a key. The names of the triggers begin with it too. */
const reportKey = `${Rules.reservedPrefix}key`

/** Defines the two SQL functions that the triggers call. */
export const install = (db: DatabaseSync, capture: Capture): void => {
  // Takes the table's id, followed by the _terms_ that describe the row (see `Checksum.listTerms`). Returns 1
  // if the listener wants the row's keys.
  db.function(Rules.onRow, { varargs: true, useBigIntArguments: true }, (...values) => {
    capture.deadline?.onRow()
    capture.checksum = values.reduce(Checksum.add, capture.checksum)
    const termCount = values.length - 1
    const isLastCallForRow = termCount < maxTermsPerCall
    if (isLastCallForRow) capture.rows += 1
    return capture.listener?.onRow(Number(values[0])) === true ? 1 : 0
  })
  // Takes the value of one key column before and after the write.
  db.function(reportKey, { useBigIntArguments: true }, (table, column, before, after) => {
    capture.listener?.onKey(Number(table), Number(column), toKey(before))
    if (after !== before) capture.listener?.onKey(Number(table), Number(column), toKey(after))
    return null
  })
}

/** A SQL function takes at most 1,000 arguments, so the row of a wide table needs several calls. */
const maxTermsPerCall = 900

/**
 * Splits the terms of a row into calls. The last call, and no other, has fewer than `maxTermsPerCall` terms.
 * That is how the function in `install` counts the row only once. If the last call would be full, we add a
 * call with a dummy term.
 */
const splitIntoCalls = (terms: ReadonlyArray<string>) =>
  Arr.chunksOf(terms.length % maxTermsPerCall === 0 ? [...terms, "0"] : terms, maxTermsPerCall)

/**
 * Each event, with the rows from which its trigger takes the keys before and after the write. An INSERT or a
 * DELETE has only one row, which serves as both.
 */
const events = [
  ["INSERT", "new", "new"],
  ["UPDATE", "old", "new"],
  ["DELETE", "old", "old"]
] as const

/**
 * Creates a trigger for each table with key columns and each event. Its WHEN clause passes every written row
 * to `Rules.onRow`. Its body reports the row's keys, and so runs only if the listener wants them.
 *
 * Temporary triggers run before those of the schema, so a RAISE(IGNORE) in one of the application's triggers
 * cannot skip them.
 */
export const createTriggers = (db: DatabaseSync): void => {
  for (const { id, keys, name } of readTables(db)) {
    if (keys.size === 0) continue
    const terms = Checksum.listTerms(db, name, keys.has(rowid))
    for (const [event, before, after] of events) {
      const keyReports = Array.from(keys, ([column, columnName]) => {
        const quoted = Catalog.quote(columnName)
        return `${reportKey}(${id}, ${column}, ${before}.${quoted}, ${after}.${quoted})`
      })
      // Unlike OR, the operator | makes all of the calls, which the checksum needs.
      const wantsKeys = splitIntoCalls(terms[event])
        .map((termsOfCall) => `${Rules.onRow}(${id}, ${termsOfCall.join()})`)
        .join(" | ")
      db.exec(
        `CREATE TEMP TRIGGER ${reportKey}_${id}_${event} AFTER ${event} ON main.${Catalog.quote(name)}
         WHEN ${wantsKeys} BEGIN SELECT ${keyReports.join()}; END`
      )
    }
  }
}

/** A key depends only on this many characters or bytes at the start of a value. */
const maxComparedLength = 1024

/** A longer key is replaced with its hash. */
const maxKeyChars = 64

/**
 * Turns a value into a key. Values that are equal under any of SQLite's collations must get the same key, or
 * a live query would miss a write. Different values may get the same key too, which only makes a query run
 * again without need.
 */
const toKey = (value: SQLInputValue): string => {
  if (typeof value === "string") {
    // The collation NOCASE ignores case and stops at a NUL, and RTRIM ignores trailing spaces. A lone
    // surrogate is stored as U+FFFD, which `toWellFormed` does too.
    const [start] = value.slice(0, maxComparedLength).split("\0", 1)
    return shorten(start!.toWellFormed().trimEnd().toLowerCase())
  }
  if (value instanceof Uint8Array) return shorten(value.subarray(0, maxComparedLength).join())
  // The integer 1 equals the real 1.0, so both become the same number.
  return value === null ? "null" : String(Number(value))
}

const shorten = (key: string): string => (key.length > maxKeyChars ? String(Hash.string(key)) : key)

/**
 * Returns a function that lists the keys of all rows that a search for a value may find.
 *
 * Before SQLite compares the value with a column, it may convert the value to the type that the column
 * prefers (its _affinity_). For example, the text '1.0' finds the number 1 in an INTEGER column. So the
 * result also has the keys of the value as a text and as a number, where those may differ.
 */
export const makeSearchKeys = (db: DatabaseSync): ((value: SQLInputValue) => ReadonlyArray<string>) => {
  // SQLite does the conversions, because it rounds and prints numbers differently from JavaScript.
  const convert = db.prepare("SELECT CAST(?1 AS TEXT), CAST(?1 AS TEXT) + 0", { readBigInts: true })
  return (value) => {
    const key = toKey(value)
    const mayBecomeNumber = typeof value === "string" && /^[\s\d.e+-]+(\0|$)/i.test(value)
    // As a text, an integer has the same key, unless `toKey` has rounded it.
    const mayBecomeOtherText =
      typeof value === "number" || (typeof value === "bigint" && key !== String(value))
    if (!mayBecomeNumber && !mayBecomeOtherText) return [key]
    return [key, ...Object.values(convert.get(value)!).map(toKey)]
  }
}
