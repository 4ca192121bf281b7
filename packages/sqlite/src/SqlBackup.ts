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
 * Writes the database in a backup to the new file `path`, which only its owner can read. It has none of the
 * node's own tables. Memory use is bounded. The file appears only when it is complete, verified and durable.
 * Fails with `StorageError` if it already exists or cannot be written, and with `BackupError` if the backup
 * is damaged.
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
    // A database comes last.
    const machine = backup.header.snapshot.machines?.at(-1)?.name
    if (machine === undefined)
      return yield* new NotADatabase({ machine: "an unused cluster", detail: "it has no data" })
    yield* refuseOverwriting(path)
    // A name of its own, because another conversion may be running.
    const part = `${path}.${crypto.randomUUID().slice(0, 8)}.part`
    yield* Effect.addFinalizer(() => Disk.orWarn(Disk.remove(part)))
    yield* Copies.writeImage(
      backupStateBytes(backup, machine),
      part,
      (detail) => new NotADatabase({ machine, detail })
    )
    yield* Copies.dropInternalTables(part)
    yield* refuseOverwriting(path)
    yield* Disk.rename(part, path)
    return yield* Disk.syncNames(Disk.join(path, ".."))
  }).pipe(Effect.scoped)

/** SQLite would apply the WAL or the journal of an earlier database of that name to the new one. */
const refuseOverwriting = (path: string) =>
  Effect.suspend(() => {
    const found = [path, `${path}-wal`, `${path}-journal`].find(Disk.exists)
    if (found === undefined) return Effect.void
    return Effect.fail(ioFailed("create", found, "it already exists; nothing was changed. Use another name"))
  })

/**
 * The file cannot be read, is not a database, is damaged, or contains something that a migration would
 * reject.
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
 * Returns the bytes of a backup whose state is the database in the SQLite file `path`, as of its last commit.
 * The file and its WAL are only read. A node that is restored from the backup compares its schema with the
 * machine's, and fails to start with `IncompatibleSchema` if they differ.
 *
 * Blocks the event loop while it checks and copies the file. Fails with `StorageError` if the copy cannot be
 * written.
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
    /** Holds a copy of the database until the Scope closes. */
    readonly directory: string
  }
): Effect.fn.Return<
  Stream.Stream<Uint8Array, StorageError, Digest>,
  ImportRejected | StorageError,
  Scope.Scope
> {
  yield* Effect.mapError(
    OptionSchema.decode(importSchema, options),
    ({ message }) => new ImportRejected({ path, detail: message })
  )
  const header = yield* Effect.mapError(
    makeHeader(options.machine, options.migrations, yield* Clock.currentTimeMillis),
    ({ message }) => new ImportRejected({ path, detail: message })
  )
  if (!Disk.exists(path)) return yield* new ImportRejected({ path, detail: "there is no such file" })
  const part = Disk.join(options.directory, `import.${crypto.randomUUID().slice(0, 8)}.part`)
  yield* Effect.acquireRelease(Disk.create(part), () => Disk.orWarn(Disk.removeDatabase(part)))
  yield* Effect.try({
    try: () => Import.copy(path, part),
    catch: (cause) =>
      isFullDisk(cause)
        ? toStorageError("copy", part)(cause)
        : new ImportRejected({ path, detail: messageOf(cause) })
  })
  const { read, sizeBytes } = yield* Copies.serve(part, new Uint8Array())
  const contents = Stream.unfold(0, (offset) =>
    offset === sizeBytes
      ? Effect.undefined
      : Effect.map(read(offset, 2 ** 20), (chunk) => [chunk, offset + chunk.byteLength] as const)
  )
  return encode(header, contents)
})

const importSchema = Schema.Struct({
  machine: Schema.String,
  migrations: OptionSchema.Count,
  directory: Schema.String
})

/** As if a single-node cluster had applied a single entry. A restore replaces the members and the index. */
const makeHeader = (name: string, imported: number, nowMillis: number) =>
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
          name,
          version: 0,
          migrations: { hashes: [], failures: [], imported },
          sessionBytes: 0,
          scheduleBytes: 0
        }
      ]
    }
  })
