/**
 * Reports the rows that a statement writes, so that `ReadTracker` can find the live queries that have read
 * them.
 *
 * Temporary triggers report the _keys_ of each written row, which are the normalized values of its key
 * columns (see `Keys` and `Tables`). They also count the row, and add it to the `Checksum` of its statement.
 * They don't see a row that REPLACE deletes, which `Analysis` makes up for.
 *
 * A trigger changes the order in which a statement visits rows. So these triggers belong to the `Guards`, and
 * are the same on every node, with or without subscribers. They are also the same when the leader first runs
 * a command (its evaluation) and when the nodes _replay_ the command's statements from the log. The only
 * difference is in what the triggers' JavaScript functions do, and a handler's SQL cannot observe that.
 */
import * as Arr from "effect/Array"
import type { DatabaseSync } from "node:sqlite"
import * as Catalog from "../sql/Catalog.ts"
import * as Checksum from "../sql/Checksum.ts"
import * as Rules from "../sql/Rules.ts"
import { toKey } from "./Keys.ts"
import * as Tables from "./Tables.ts"

/** Is told about written rows. `table` is the id of a `Table`, and `column` is the number of a key column. */
export interface Listener {
  /** A row was written. Returns whether `onKey` should be called with its keys. */
  readonly onRow: (table: number) => boolean
  /** A written row has this key, or had it before the write. */
  readonly onKey: (table: number, column: number, key: string) => void
}

/**
 * What a statement has written, including the rows of triggers and cascades. The code that runs a statement
 * sets the totals that it needs to 0 before it, and reads them afterwards.
 */
export interface Totals {
  rows: number
  checksum: number
}

/** Whom the triggers call. Each is set only in its own phase. */
export interface Hooks {
  /**
   * The connection holds its functions, and so this object, outside the JavaScript heap. The listener refers
   * to the connection, so if it stayed set after the replay, the connection would never be garbage
   * collected.
   */
  inReplay: Listener | undefined
  /**
   * `countWrittenRow` throws when the command has taken too long, which ends the statement. A replay has no
   * such hook, because it must run to its end, however long it takes.
   */
  inEvaluation?: { countWrittenRow(): void } | undefined
}

/** The name of the SQL function that reports a key. The names of the triggers begin with it too. */
const reportKeyFunction = `${Rules.reservedPrefix}key`

/**
 * A row is passed to `Rules.reportRowFunction` as a list of _terms_ (see `Checksum.listTerms`). A SQL
 * function takes at most 1,000 arguments, so the row of a wide table needs several calls.
 *
 * To count the row only once, `install` must recognize its last call. So that call, and no other, has fewer
 * than this many terms.
 */
const maxTermsPerCall = 900

/** If the last call would be full, this adds a call with a dummy term. */
const splitIntoCalls = (terms: ReadonlyArray<string>) =>
  Arr.chunksOf(terms.length % maxTermsPerCall === 0 ? [...terms, "0"] : terms, maxTermsPerCall)

/** Defines the two SQL functions that the triggers call. */
export const install = (db: DatabaseSync, totals: Totals, hooks: Hooks): void => {
  // Takes the table's id, followed by terms. Returns 1 if the listener wants the row's keys.
  db.function(Rules.reportRowFunction, { varargs: true, useBigIntArguments: true }, (...values) => {
    hooks.inEvaluation?.countWrittenRow()
    totals.checksum = values.reduce(Checksum.add, totals.checksum)
    const termCount = values.length - 1
    const isLastCallForRow = termCount < maxTermsPerCall
    if (isLastCallForRow) totals.rows += 1
    return hooks.inReplay?.onRow(Number(values[0])) === true ? 1 : 0
  })
  // Takes the value of one key column before and after the write.
  db.function(reportKeyFunction, { useBigIntArguments: true }, (table, column, before, after) => {
    hooks.inReplay?.onKey(Number(table), Number(column), toKey(before))
    if (after !== before) hooks.inReplay?.onKey(Number(table), Number(column), toKey(after))
    return null
  })
}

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
 * to `Rules.reportRowFunction`. Its body reports the row's keys, and so runs only if the listener wants
 * them.
 *
 * Temporary triggers run before those of the schema, so a RAISE(IGNORE) in one of the application's triggers
 * cannot skip them.
 */
export const create = (db: DatabaseSync): void => {
  for (const { id, keys, name } of Tables.readTables(db)) {
    if (keys.size === 0) continue
    const terms = Checksum.listTerms(db, name, keys.has(Tables.rowid))
    for (const [event, before, after] of events) {
      const keyReports = Array.from(keys, ([column, columnName]) => {
        const quoted = Catalog.quote(columnName)
        return `${reportKeyFunction}(${id}, ${column}, ${before}.${quoted}, ${after}.${quoted})`
      })
      // Unlike OR, the operator | makes all of the calls, which the checksum needs.
      const wantsKeys = splitIntoCalls(terms[event])
        .map((termsOfCall) => `${Rules.reportRowFunction}(${id}, ${termsOfCall.join()})`)
        .join(" | ")
      db.exec(
        `CREATE TEMP TRIGGER ${reportKeyFunction}_${id}_${event} AFTER ${event} ON main.${Catalog.quote(name)}
         WHEN ${wantsKeys} BEGIN SELECT ${keyReports.join()}; END`
      )
    }
  }
}
