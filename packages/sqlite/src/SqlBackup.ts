/**
 * Turns the backup of a `SqlMachine` into a plain SQLite file, for `sqlite3` or any other tool, and an
 * existing SQLite file into a backup. On the command line: `effect-raft inspect BACKUP --sqlite FILE` and
 * `effect-raft import --sqlite FILE`.
 *
 * Never open the files in a node's directory with such a tool: a write would make the replicas diverge, and a
 * long read lets the WAL grow.
 *
 * @since 0.1.0
 */
import { type Backup, type BackupError, BackupHeader, encode } from "@effect-raft/core/Backup"
import { ofVoters } from "@effect-raft/core/Membership"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { backupStateBytes, OptionSchema } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import type { Digest } from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Copies from "./internal/files/Copies.ts"
import * as Disk from "./internal/files/Disk.ts"
import { ioFailed, isFullDisk, messageOf, toStorageError } from "./internal/files/FileErrors.ts"
import * as Import from "./internal/files/Import.ts"

/**
 * The backup is intact, but does not come from a `SqlMachine`, or has a newer format.
 *
 * @since 0.1.0
 * @category errors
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
 * Extracts the database from a backup, and writes it to the new SQLite file `path`. The file has the
 * application's tables, but none of the node's own. Only its owner can read it, and it appears only when it
 * is complete, verified and durable. The backup is streamed, so it need not fit in memory.
 *
 * Fails with `StorageError` if the file already exists or cannot be written, with `BackupError` if the backup
 * is damaged, and with {@link NotADatabase} if the backup has no database that this release can read.
 *
 * **Example**
 *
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
 * @since 0.1.0
 * @category functions
 */
export const toFile = <E>(
  backup: Backup<E>,
  path: string
): Effect.Effect<void, NotADatabase | StorageError | BackupError | E, Digest> =>
  Effect.gen(function* () {
    // If one of a backup's state machines is a database, it is the last one.
    const machine = backup.header.snapshot.machines?.at(-1)?.name
    if (machine === undefined)
      return yield* new NotADatabase({ machine: "an unused cluster", detail: "it has no data" })
    yield* refuseOverwriting(path)

    // The file is written under a temporary name. That is random, because another conversion to the same path
    // may be running.
    const temporaryPath = `${path}.${crypto.randomUUID().slice(0, 8)}.part`
    yield* Effect.addFinalizer(() => Disk.orWarn(Disk.remove(temporaryPath)))
    yield* Copies.writeImage(
      backupStateBytes(backup, machine),
      temporaryPath,
      (detail) => new NotADatabase({ machine, detail })
    )
    yield* Copies.dropInternalTables(temporaryPath)

    // Someone may have created the file in the meantime, and the rename would silently replace it.
    yield* refuseOverwriting(path)
    yield* Disk.rename(temporaryPath, path)
    return yield* Disk.syncNames(Disk.join(path, ".."))
  }).pipe(Effect.scoped)

/**
 * Fails if `path` exists. It also fails if an earlier database of that name has left a WAL or a journal,
 * because SQLite would apply that to the new file.
 */
const refuseOverwriting = (path: string) =>
  Effect.suspend(() => {
    const found = [path, `${path}-wal`, `${path}-journal`].find(Disk.exists)
    if (found === undefined) return Effect.void
    return Effect.fail(ioFailed("create", found, "it already exists; nothing was changed. Use another name"))
  })

/**
 * The SQLite file cannot be imported: it cannot be read, is not a database, is damaged, or contains something
 * that would not be allowed in a migration. Invalid options are reported with this error too.
 *
 * @since 0.1.0
 * @category errors
 */
export class ImportRejected extends Schema.TaggedError<ImportRejected>()("ImportRejected", {
  path: Schema.String,
  detail: Schema.String
}) {
  override get message() {
    return `${this.path} cannot be imported: ${this.detail}`
  }
}

/**
 * Turns the SQLite file `path`, as of its last commit, into the bytes of a backup. The file and its WAL are
 * only read. A node that is restored from the backup compares the file's schema with the one that its
 * migrations create, and fails to start with `IncompatibleSchema` if they differ.
 *
 * It blocks the event loop while it checks the file and makes a temporary copy of it. Fails with
 * {@link ImportRejected} if the file is unsuitable, and with `StorageError` if the copy cannot be written.
 *
 * @since 0.1.0
 * @category functions
 */
export const fromFile = Effect.fnUntraced(function* (
  path: string,
  options: {
    /** The name of the `SqlMachine`. */
    readonly machine: string
    /**
     * How many of the machine's migrations have already been applied to the database, at least 1. They are
     * not run again.
     */
    readonly migrations: number
    /** The directory for the temporary copy of the database, which is removed when the Scope closes. */
    readonly directory: string
  }
): Effect.fn.Return<
  Stream.Stream<Uint8Array, StorageError, Digest>,
  ImportRejected | StorageError,
  Scope.Scope
> {
  const reject = (detail: string) => new ImportRejected({ path, detail })
  yield* Effect.mapError(OptionSchema.decode(importSchema, options), ({ message }) => reject(message))
  const nowMillis = yield* Clock.currentTimeMillis
  const header = yield* Effect.mapError(
    makeHeader(options.machine, options.migrations, nowMillis),
    ({ message }) => reject(message)
  )
  if (!Disk.exists(path)) return yield* reject("there is no such file")

  const copyPath = Disk.join(options.directory, `import.${crypto.randomUUID().slice(0, 8)}.part`)
  yield* Effect.acquireRelease(Disk.create(copyPath), () => Disk.orWarn(Disk.removeDatabase(copyPath)))
  yield* Effect.try({
    try: () => Import.copy(path, copyPath),
    catch: (cause) => (isFullDisk(cause) ? toStorageError("copy", copyPath)(cause) : reject(messageOf(cause)))
  })

  // An imported database has no position in any log. `serve` only passes this argument through.
  const noPosition = new Uint8Array()
  const { read, sizeBytes } = yield* Copies.serve(copyPath, noPosition)
  const contents = Stream.unfold(0, (offset) =>
    offset === sizeBytes
      ? Effect.undefined
      : Effect.map(read(offset, chunkBytes), (chunk) => [chunk, offset + chunk.byteLength] as const)
  )
  return encode(header, contents)
})

/** `fromFile` reads its copy in chunks of this size. */
const chunkBytes = 1024 * 1024

const importSchema = Schema.Struct({
  machine: Schema.String,
  migrations: OptionSchema.Count,
  directory: Schema.String
})

/**
 * An imported database comes from no cluster, so its backup gets the header of a made-up one: a single node
 * that has applied a single entry. A restore replaces the members and the log index.
 */
const makeHeader = (machine: string, appliedMigrations: number, nowMillis: number) =>
  Schema.decodeUnknownEffect(BackupHeader)({
    clusterName: "effect-raft",
    groupId: "default",
    nodeId: "import",
    takenAtMillis: nowMillis,
    isImport: true,
    snapshot: {
      id: `import-${nowMillis}`,
      lastIndex: 1,
      lastTerm: 1,
      lastTimestampMillis: nowMillis,
      termStartMillis: nowMillis,
      membership: ofVoters({ import: "import" }),
      machines: [
        {
          name: machine,
          version: 0,
          migrations: { hashes: [], failures: [], imported: appliedMigrations },
          sessionBytes: 0,
          scheduleBytes: 0
        }
      ]
    }
  })
