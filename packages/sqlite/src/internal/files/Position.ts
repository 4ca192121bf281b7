/**
 * The table in which each commit stores its position in the log, with the sessions and the schedule's totals.
 * SQLite does not notice a changed byte inside a row, so the record has a checksum. Copies and databases in
 * memory need not have the table.
 *
 * The record also names the SQLite that has written the file, for `ComputedIndexes`.
 */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import type { DatabaseSync } from "node:sqlite"
import * as Sqlite from "../sql/Sqlite.ts"
import { checksum } from "./CopyFormat.ts"
import { attempt, damaged } from "./FileErrors.ts"

export const create =
  "CREATE TABLE IF NOT EXISTS raft_position (id INTEGER PRIMARY KEY, position BLOB NOT NULL, checksum INTEGER NOT NULL, engine TEXT, runtime TEXT)"
export const drop = "DROP TABLE IF EXISTS raft_position"
const exists = "SELECT 1 FROM sqlite_schema WHERE name = 'raft_position'"
export const read = "SELECT * FROM raft_position WHERE rowid = 1"
export const write = "REPLACE INTO raft_position VALUES (1, ?, ?, ?, ?)"
/** A write that changes nothing. */
export const rewrite = "REPLACE INTO raft_position SELECT * FROM raft_position"

/** The parameters of `write`. */
export const toValues = (position: Uint8Array) => {
  const { name, runtime } = Sqlite.describeEngine()
  return [position, checksum(position, 0), name, runtime] as const
}

/**
 * Returns the position in the result of `read`. Fails with `DamagedStore` if it is missing or has changed.
 */
export const verifyRow = (
  row: Readonly<Record<string, unknown>> | undefined,
  path: string
): Effect.Effect<Uint8Array, StorageError> => {
  const position = row?.["position"]
  return position instanceof Uint8Array && row?.["checksum"] === checksum(position, 0)
    ? Effect.succeed(position)
    : Effect.fail(
        damaged(path, "the record of its log position, sessions and schedule does not match its checksum")
      )
}

/**
 * Returns the verified position of the last commit, and its engine; `undefined` for the empty database with
 * which a node begins.
 */
export const load = Effect.fnUntraced(function* (db: DatabaseSync, path: string, generation: number) {
  const get = (text: string) => attempt("open", path, () => db.prepare(text).get())
  if (generation === 0 && (yield* get("SELECT 1 FROM sqlite_schema")) === undefined) return undefined
  if ((yield* get(exists)) === undefined)
    return yield* damaged(path, "it has no position in the log, so it was not written by a node")
  const row = yield* get(read)
  const position = yield* verifyRow(row, path)
  return { position, engine: { name: String(row!["engine"]), runtime: String(row!["runtime"]) } }
})
