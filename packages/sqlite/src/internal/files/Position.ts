/**
 * The table `raft_position`, which has one row. Each commit of a database file stores its position there, so
 * that the node knows after a restart where in the log to continue. The position is a blob that the core
 * encodes (see `DatabasePosition`). It names the last entry that the commit includes, and also has the
 * sessions and the schedule's totals.
 *
 * SQLite does not notice a changed byte inside a row, so the row has a checksum of the position. It also
 * names the versions of SQLite (`engine`) and of Node.js (`runtime`) that have written the file.
 * `ComputedIndexes` rebuilds some indexes when the version of SQLite changes.
 *
 * Copies for snapshots and backups, and databases in memory, need not have the table.
 */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import type { DatabaseSync } from "node:sqlite"
import * as Sqlite from "../sql/Sqlite.ts"
import { checksum } from "./CopyFormat.ts"
import { attempt, damaged } from "./FileErrors.ts"

// The SQL statements for the table. They are plain texts, because some run in a thread or a child process.

export const create =
  "CREATE TABLE IF NOT EXISTS raft_position (id INTEGER PRIMARY KEY, position BLOB NOT NULL, checksum INTEGER NOT NULL, engine TEXT, runtime TEXT)"
export const drop = "DROP TABLE IF EXISTS raft_position"
const exists = "SELECT 1 FROM sqlite_schema WHERE name = 'raft_position'"
export const read = "SELECT * FROM raft_position WHERE rowid = 1"
export const write = "REPLACE INTO raft_position VALUES (1, ?, ?, ?, ?)"
/** A write that changes nothing. `Wal` runs it to make SQLite reset the WAL after a checkpoint. */
export const rewrite = "REPLACE INTO raft_position SELECT * FROM raft_position"

/** The values for the placeholders of `write`. */
export const toValues = (position: Uint8Array) => {
  const { name, runtime } = Sqlite.describeEngine()
  return [position, checksum(position, 0), name, runtime] as const
}

/**
 * Returns the position in the row that `read` has selected. Fails with `DamagedStore` if the row is missing
 * or does not match its checksum.
 */
export const verifyRow = (
  row: Readonly<Record<string, unknown>> | undefined,
  path: string
): Effect.Effect<Uint8Array, StorageError> => {
  const position = row?.["position"]
  const isIntact = position instanceof Uint8Array && row?.["checksum"] === checksum(position, 0)
  return isIntact
    ? Effect.succeed(position)
    : Effect.fail(
        damaged(path, "the record of its log position, sessions and schedule does not match its checksum")
      )
}

/**
 * Returns the verified position of the last commit, and the versions of SQLite and Node.js that have written
 * it.
 *
 * `generation` is the N in the file's name, `state.N.db`. A new node begins with an empty file of generation
 * 0, for which the result is `undefined`. Any other file without a position fails with `DamagedStore`.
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
