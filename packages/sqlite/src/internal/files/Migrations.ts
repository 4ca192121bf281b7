/**
 * Runs the migrations of a database file in a child process, so that the node keeps sending heartbeats and
 * answering queries (see docs/decisions/slow-sql.md). The child commits them with their position, so a crash
 * leaves the old schema or the new one.
 */
import * as Effect from "effect/Effect"
import * as Child from "../child/Child.ts"
import * as Writer from "../child/Writer.ts"
import * as Catalog from "../sql/Catalog.ts"
import type { Database } from "../sql/Database.ts"
import type * as Functions from "../sql/Functions.ts"
import * as Rules from "../sql/Rules.ts"
import { attempt, ioFailed, toStorageError } from "./FileErrors.ts"
import type { Generation } from "./Generation.ts"
import * as Position from "./Position.ts"

/**
 * Takes a snapshot for the open transaction, and has SQLite load a schema that another connection has
 * changed.
 */
const touchSchema = "SELECT 1 FROM sqlite_schema LIMIT 1"

const openInPlace = Effect.fnUntraced(function* (path: string) {
  const writer = yield* Effect.acquireRelease(Effect.sync(Writer.make), ({ close }) => Effect.sync(close))
  return {
    migrate: (request: Writer.Request) => attempt("migrate", path, () => writer.migrate(request)),
    commit: (statements: ReadonlyArray<Writer.Statement>) =>
      attempt("migrate", path, () => writer.commit(statements))
  }
})

/**
 * Whatever happens to the child is a fault of this node. It is never the outcome of the migration, which all
 * nodes must share.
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

/**
 * In a new database, scripts that read no rows write only those in their text. That takes less time than the
 * start of a child.
 */
const isShort = ({ db }: Database, scripts: ReadonlyArray<string>): boolean =>
  Catalog.tablesOf(db).length === 0 && !scripts.some((script) => /\bFROM\b/i.test(Rules.mask(script)))

/** Implements `Files.prepareMigration`. */
export const prepare = Effect.fnUntraced(function* (
  database: Database,
  generation: Generation,
  scripts: ReadonlyArray<string>,
  entry: Functions.Entry,
  position: Uint8Array
) {
  const { db, path, readers, writerSettings: settings } = generation
  yield* readers.pin
  yield* generation.abandonCheckpoint
  const isInPlace = yield* attempt("migrate", path, () => {
    database.beforeMigration()
    // Otherwise a query after the child's commit would get the new columns under the names that its statement
    // had before.
    db.exec(`BEGIN; ${touchSchema}`)
    return isShort(database, scripts)
  })
  const writer = yield* isInPlace
    ? openInPlace(path)
    : Effect.catch(openInChild(path), ({ message }) =>
        Effect.andThen(
          Effect.logWarning(
            `This migration blocks the node, because the child process cannot start: ${message}`
          ),
          openInPlace(path)
        )
      )
  const failure = yield* writer.migrate({ path, settings, scripts, entry })
  if (failure === undefined) {
    yield* readers.isApplied.close
    yield* writer.commit([[Position.create], [Position.write, ...Position.toValues(position)]])
  }
  return failure
}, Effect.scoped)

/** Lets the main connection see what {@link prepare} has committed. */
export const finish = ({ countFrames, db, readers }: Generation): void => {
  db.exec(`COMMIT; ${touchSchema}`)
  countFrames()
  // Not at once, because the queries that wait would run in the middle of the entry.
  queueMicrotask(() => readers.isApplied.openUnsafe())
}
