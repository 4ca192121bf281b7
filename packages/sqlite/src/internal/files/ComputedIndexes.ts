/**
 * Rebuilds the _computed indexes_ of a database. These are the indexes for which SQLite evaluates an
 * expression: those on an expression or a virtual generated column, and partial ones.
 *
 * A different version of SQLite may compute different entries, for example for a float in `json_object`. A
 * search would then miss rows, and a change of such a row would be reported as damage. So these indexes are
 * rebuilt before a node uses a database that another version has written. That happens at a start after
 * Node.js was changed, and when a snapshot is installed.
 */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { type EngineVersion, ErrorText } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type { DatabaseSync } from "node:sqlite"
import { reservedPrefix } from "../sql/Rules.ts"
import * as Sqlite from "../sql/Sqlite.ts"
import { ioFailed } from "./FileErrors.ts"
import type { Thread } from "./Thread.ts"

/**
 * A query whose column `script` has a `REINDEX` for each computed index of the application's tables, and is
 * empty if there are none. In SQLite's pragmas, `cid = -2` marks an expression in an index, and `hidden = 2`
 * a virtual generated column.
 */
const selectRebuildScript = `
  SELECT ifnull(group_concat(format('REINDEX main."%w"', i.name), ';'), '') AS script
  FROM sqlite_schema t, pragma_index_list(t.name) i
  WHERE t.type = 'table' AND t.name NOT GLOB '${reservedPrefix}*' AND (i.partial OR EXISTS (
    SELECT 1 FROM pragma_index_xinfo(i.name)
    WHERE cid = -2 OR cid IN (SELECT cid FROM pragma_table_xinfo(t.name) WHERE hidden = 2)))`

/** An in-memory database is small, so its indexes are rebuilt without asking which version has written it. */
export const rebuildInMemory = (db: DatabaseSync): void =>
  db.exec(String(db.prepare(selectRebuildScript).get()?.["script"]))

/** The version of SQLite that has written a database. A snapshot does not name the version of Node.js. */
interface WrittenBy {
  readonly name: string
  readonly runtime?: string
}

/**
 * Rebuilds the computed indexes of the thread's database, unless it has none or this process has the version
 * of SQLite that wrote it. `recordVersion` runs in the same transaction, and can store the new version, so
 * that the next start does not rebuild the indexes again.
 *
 * After a failure, the caller must close the thread's connection, which rolls the transaction back.
 */
export const rebuild = Effect.fnUntraced(function* (
  thread: Thread,
  writtenBy: WrittenBy,
  recordVersion: Effect.Effect<unknown, StorageError> = Effect.void
) {
  const own = Sqlite.describeEngine()
  if (writtenBy.name === own.name) return
  const row = yield* thread.get(selectRebuildScript)
  const script = String(row?.["script"])
  if (script === "") return
  yield* Effect.logInfo(
    `Rebuilding the partial and expression indexes, because the database was written by ${writtenBy.name}, and this is ${own.name}`
  )
  // `secure_delete` overwrites the old entries, which would otherwise stay in free pages.
  yield* thread.exec(`PRAGMA secure_delete = ON; BEGIN IMMEDIATE; ${script}`).pipe(
    Effect.andThen(recordVersion),
    Effect.andThen(thread.exec("COMMIT")),
    Effect.catchReason("StorageError", "IoFailed", ({ detail, location }) =>
      ioFailed("REINDEX", location, explainFailure(writtenBy, own, detail))
    )
  )
})

const explainFailure = (writtenBy: WrittenBy, own: EngineVersion, detail: string): string =>
  ErrorText.withSteps(
    `the database was written by ${writtenBy.name}, and ${own.name} (${own.runtime}) cannot rebuild its indexes: ${detail}`,
    `Start this node with ${writtenBy.runtime ?? `a version of Node.js that has ${writtenBy.name}`}; nothing was changed`,
    "Remove the cause: correct the rows, replace the index in a migration, or free disk space",
    "Change the version of Node.js again"
  )
