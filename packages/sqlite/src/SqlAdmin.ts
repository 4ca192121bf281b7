/**
 * Checks the database in a node's directory. `effect-raft inspect` calls it.
 *
 * @since 0.1.0
 */
import type { StorageError } from "@effect-raft/core/RaftStorage"
import * as Effect from "effect/Effect"
import * as Directory from "./internal/files/Directory.ts"
import * as Disk from "./internal/files/Disk.ts"
import { attempt } from "./internal/files/FileErrors.ts"
import * as Position from "./internal/files/Position.ts"
import * as Sqlite from "./internal/sql/Sqlite.ts"

/**
 * Verifies the checksum of the record in which a node's database stores its log position and its sessions. It
 * does not read the rows of the application or of the schedule. It changes no data, works while the node is
 * running, and succeeds if the directory has no database.
 *
 * Fails with `DamagedStore`, or with `IoFailed` if the file cannot be read or this runtime has no suitable
 * SQLite.
 *
 * **Example**
 *
 * ```ts
 * import { SqlAdmin } from "@effect-raft/sqlite"
 * import { FileAdmin } from "@effect-raft/storage-file"
 *
 * const report = FileAdmin.inspect("data/n1", { verifyState: SqlAdmin.verify("data/n1") })
 * ```
 *
 * @since 0.1.0
 * @category functions
 */
export const verify = (directory: string): Effect.Effect<void, StorageError> =>
  Effect.gen(function* () {
    const generations = Directory.findGenerations(yield* Disk.list(directory))
    if (generations.length === 0) return
    // A directory can have several database files, `state.N.db`. The node uses the one with the highest N.
    const highest = Math.max(...generations)
    const path = Directory.pathOf(directory, highest)
    const db = yield* Effect.acquireRelease(
      attempt("open", path, () => openReadOnly(path)),
      (opened) => Disk.orWarn(attempt("close", path, () => opened.close()))
    )
    yield* Position.load(db, path, highest)
  }).pipe(Effect.scoped)

/**
 * Opens a database with as few changes to its directory as possible. Even a read-only connection normally
 * creates a missing WAL, and rewrites the WAL's index, which is the `-shm` file. `immutable` prevents the
 * former, and `readonly_shm` the latter. If there is a WAL without an index, SQLite has to build one.
 */
const openReadOnly = (path: string) => {
  const url = process.getBuiltinModule("node:url").pathToFileURL(path)
  if (!Disk.exists(`${path}-wal`)) url.searchParams.set("immutable", "1")
  else if (Disk.exists(`${path}-shm`)) url.searchParams.set("readonly_shm", "1")
  return new (Sqlite.load().DatabaseSync)(url.href, { readOnly: true, timeout: 10_000 })
}
