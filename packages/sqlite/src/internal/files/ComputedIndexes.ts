/**
 * Indexes whose entries SQLite computes: those on an expression or a virtual generated column, and partial
 * ones.
 *
 * A different version of SQLite may compute different entries, for example for a float in `json_object`. It
 * would then miss rows in a search, and report damage when it changes one. So a database that comes from a
 * different version has these indexes rebuilt before it is used.
 */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { ErrorText } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type { DatabaseSync } from "node:sqlite"
import { reservedPrefix } from "../sql/Rules.ts"
import * as Sqlite from "../sql/Sqlite.ts"
import { ioFailed } from "./FileErrors.ts"
import type { Thread } from "./Thread.ts"

/**
 * A query whose column `script` rebuilds them all, and is empty if there are none. An expression is the
 * column -2.
 */
const selectScript = `
  SELECT ifnull(group_concat(format('REINDEX main."%w"', i.name), ';'), '') AS script
  FROM sqlite_schema t, pragma_index_list(t.name) i
  WHERE t.type = 'table' AND t.name NOT GLOB '${reservedPrefix}*' AND (i.partial OR EXISTS (
    SELECT 1 FROM pragma_index_xinfo(i.name)
    WHERE cid = -2 OR cid IN (SELECT cid FROM pragma_table_xinfo(t.name) WHERE hidden = 2)))`

/** A database in memory is small, so its indexes are rebuilt whichever version has written it. */
export const rebuildInMemory = (db: DatabaseSync): void =>
  db.exec(String(db.prepare(selectScript).get()?.["script"]))

/**
 * Rebuilds the indexes if `writtenBy` is not the version of this process, and runs `record` in the same
 * transaction. After a failure the caller closes the thread's connection, which undoes everything.
 */
export const rebuild = Effect.fnUntraced(function* (
  thread: Thread,
  writtenBy: { readonly name: string; readonly runtime?: string },
  record: Effect.Effect<unknown, StorageError> = Effect.void
) {
  const own = Sqlite.describeEngine()
  if (writtenBy.name === own.name) return
  const script = String((yield* thread.get(selectScript))?.["script"])
  if (script === "") return
  yield* Effect.logInfo(
    `Rebuilding the partial and expression indexes, because the database was written by ${writtenBy.name}, and this is ${own.name}`
  )
  yield* thread.exec(`PRAGMA secure_delete = ON; BEGIN IMMEDIATE; ${script}`).pipe(
    Effect.andThen(record),
    Effect.andThen(thread.exec("COMMIT")),
    Effect.catchReason("StorageError", "IoFailed", ({ detail, location }) =>
      ioFailed(
        "REINDEX",
        location,
        ErrorText.withSteps(
          `the database was written by ${writtenBy.name}, and ${own.name} (${own.runtime}) cannot rebuild its indexes: ${detail}`,
          `Start this node with ${writtenBy.runtime ?? `a version of Node.js that has ${writtenBy.name}`}; nothing was changed`,
          "Remove the cause: correct the rows, replace the index in a migration, or free disk space",
          "Change the version of Node.js again"
        )
      )
    )
  )
})
