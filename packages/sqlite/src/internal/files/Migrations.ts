/**
 * Runs the migrations of a database file in a child process, so that the node keeps sending heartbeats and
 * answering queries (see docs/decisions/slow-migrations.md). `Files` calls it in two steps:
 *
 * 1. Before the migration's log entry is applied, {@link prepare} runs the scripts on a second connection,
 *    the _writer_. The node's _main connection_ stays in a read transaction, so queries still see the old
 *    schema.
 * 2. When the entry is applied, {@link finish} ends that transaction.
 *
 * The writer commits the scripts together with the log position after the entry. So a crash leaves either the
 * old schema at the old position, or the new schema at the new one.
 */
import * as Effect from "effect/Effect"
import * as Child from "../child/Child.ts"
import * as Writer from "../child/Writer.ts"
import * as Catalog from "../sql/Catalog.ts"
import type { Database } from "../sql/Database.ts"
import type * as Functions from "../sql/Functions.ts"
import * as SqlText from "../sql/SqlText.ts"
import { attempt, ioFailed, toStorageError } from "./FileErrors.ts"
import type { Generation } from "./Generation.ts"
import * as Position from "./Position.ts"

/**
 * The smallest read. It pins an open transaction to the latest commit, and makes SQLite reload the schema if
 * another connection has changed it.
 */
const touchSchema = "SELECT 1 FROM sqlite_schema LIMIT 1"

/**
 * Implements `Files.prepareMigration`. If a script fails as it does on every node, nothing is committed, and
 * that failure is returned as a value. A `StorageError` is a fault of this node, and stops it.
 */
export const prepare = Effect.fnUntraced(function* (
  database: Database,
  generation: Generation,
  scripts: ReadonlyArray<string>,
  entry: Functions.Entry,
  position: Uint8Array
) {
  const { db, path, readers, writerSettings: settings } = generation
  // The main connection is about to stay at an earlier commit, which keeps SQLite from resetting the WAL. So
  // register it as a reader, which keeps new checkpoints from beginning, and wait for one that has begun.
  yield* readers.pin
  yield* generation.abandonCheckpoint
  const staysInProcess = yield* attempt("migrate", path, () => {
    database.beforeMigration()
    // Keep the main connection at the old schema. Otherwise a query that runs after the writer's commit would
    // get the new columns under the names that its statement had when it was prepared.
    db.exec(`BEGIN; ${touchSchema}`)
    return isQuick(database, scripts)
  })
  const writer = yield* staysInProcess ? openInProcess(path) : openPreferablyInChild(path)
  const failure = yield* writer.migrate({ path, settings, scripts, entry })
  if (failure === undefined) {
    // A slow query opens new connections, which would see the commit before its entry is applied. So such
    // queries wait from here until `finish`.
    yield* readers.isApplied.close
    yield* writer.commit([[Position.create], [Position.write, ...Position.toValues(position)]])
  }
  return failure
}, Effect.scoped)

/** Lets the main connection and slow queries see what {@link prepare} has committed. */
export const finish = ({ countFrames, db, readers }: Generation): void => {
  db.exec(`COMMIT; ${touchSchema}`)
  // The writer's commit has made the WAL longer.
  countFrames()
  // If the latch were opened at once, the waiting queries would run while the entry is only half applied.
  queueMicrotask(() => readers.isApplied.openUnsafe())
}

/**
 * Whether the scripts take less time than the start of a child process. That is so if the database is new and
 * no script has a FROM, because the scripts can then write only the rows that their text spells out.
 */
const isQuick = ({ db }: Database, scripts: ReadonlyArray<string>): boolean =>
  Catalog.tablesOf(db).length === 0 && !scripts.some((script) => /\bFROM\b/i.test(SqlText.mask(script)))

/** Opens a writer in the node's own process, where it blocks the event loop. */
const openInProcess = Effect.fnUntraced(function* (path: string) {
  const writer = yield* Effect.acquireRelease(Effect.sync(Writer.make), ({ close }) => Effect.sync(close))
  return {
    migrate: (request: Writer.Request) => attempt("migrate", path, () => writer.migrate(request)),
    commit: (statements: ReadonlyArray<Writer.Statement>) =>
      attempt("migrate", path, () => writer.commit(statements))
  }
})

/**
 * Opens a writer in a new child process. If a call throws there or the process dies, that is a fault of this
 * node. It must not count as a failed migration, because all nodes must agree on a migration's outcome.
 */
const openInChild = Effect.fnUntraced(function* (path: string) {
  const child = yield* Child.start
  const toFault = (error: Child.CallFailed | Child.ChildEnded) =>
    error._tag === "CallFailed"
      ? toStorageError("migrate", path)(error)
      : ioFailed(
          "migrate",
          path,
          `the child process was lost (${error.message}); check this host's memory, and start the node again`
        )
  return {
    migrate: (request: Writer.Request) => Effect.mapError(child.call("migrate", request), toFault),
    commit: (statements: ReadonlyArray<Writer.Statement>) =>
      Effect.mapError(child.call("commit", statements), toFault)
  }
})

/** Falls back to the node's own process if no child process can be started. */
const openPreferablyInChild = (path: string) =>
  Effect.catch(openInChild(path), ({ message }) =>
    Effect.andThen(
      Effect.logWarning(`This migration blocks the node, because the child process cannot start: ${message}`),
      openInProcess(path)
    )
  )
