/**
 * Turns the backup of a `SqlMachine` into a plain SQLite file, for `sqlite3` or any other tool. On the command line:
 * `effect-raft inspect BACKUP --sqlite FILE`.
 *
 * Never open the files in a node's directory with such a tool: a write would make the replicas diverge, and a long read
 * lets the WAL grow.
 *
 * @since 0.1.0
 */
import { type Backup, type BackupError, stateBytes } from "@effect-raft/core/Backup"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import type { Digest } from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Copies from "./internal/files/Copies.ts"
import * as Disk from "./internal/files/Disk.ts"
import { ioFailed } from "./internal/files/FileErrors.ts"

/**
 * The backup is intact, but is not that of a `SqlMachine`, or has a newer format.
 *
 * @category errors
 * @since 0.1.0
 */
export class NotADatabase extends Schema.TaggedError<NotADatabase>()("NotADatabase", {
  machine: Schema.String,
  detail: Schema.String
}) {
  override get message() {
    return `the backup of ${this.machine} cannot be turned into a SQLite file: ${this.detail}`
  }
}

/**
 * Writes the database in a backup to the new file `path`, which only its owner can read. Memory use is bounded, and
 * `node:sqlite` is not needed. The file appears only when it is complete, verified and durable. Fails with
 * `StorageError` if it exists already or cannot be written, and with `BackupError` if the backup is damaged.
 *
 * @example
 * ```ts
 * import { Backup } from "@effect-raft/core"
 * import { SqlBackup } from "@effect-raft/sqlite"
 * import { Effect, FileSystem } from "effect"
 * import * as Digest from "effect/crypto/Digest"
 *
 * export const convert = Effect.gen(function* () {
 *   const fs = yield* FileSystem.FileSystem
 *   const backup = yield* Backup.open(fs.stream("shop.backup"))
 *   yield* SqlBackup.toFile(backup, "shop.db")
 * }).pipe(Effect.scoped, Effect.provide(Digest.layerWebCrypto))
 * ```
 *
 * @category functions
 * @since 0.1.0
 */
export const toFile = <E>(
  backup: Backup<E>,
  path: string
): Effect.Effect<void, NotADatabase | StorageError | BackupError | E, Digest> =>
  Effect.gen(function* () {
    // A state on disk comes last.
    const machine = backup.header.snapshot.machines?.at(-1)?.name
    if (machine === undefined)
      return yield* new NotADatabase({ machine: "an unused cluster", detail: "it has no data" })
    yield* refuseOverwriting(path)
    // A name of its own, because another conversion may be running.
    const part = `${path}.${crypto.randomUUID().slice(0, 8)}.part`
    yield* Effect.addFinalizer(() => Disk.orWarn(Disk.remove(part)))
    yield* Copies.writeImage(
      stateBytes(backup, machine),
      part,
      (detail) => new NotADatabase({ machine, detail })
    )
    yield* refuseOverwriting(path)
    yield* Disk.rename(part, path)
    return yield* Disk.sync(Disk.join(path, ".."))
  }).pipe(Effect.scoped)

/** SQLite would apply the WAL or the journal of an earlier database of that name to the new one. */
const refuseOverwriting = (path: string) =>
  Effect.suspend(() => {
    const found = [path, `${path}-wal`, `${path}-journal`].find(Disk.exists)
    if (found === undefined) return Effect.void
    return Effect.fail(ioFailed("create", found, "it exists already; nothing was changed. Use another name"))
  })
