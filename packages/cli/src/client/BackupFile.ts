/**
 * Writes and reads backup files for the CLI, and reports the progress. `backup`, `archive` and `import` write
 * them; `inspect` and `restore` read them. The format itself belongs to `@effect-raft/core/Backup`.
 *
 * A backup is first written to a `.part` file. It gets its real name only when it has been checked and
 * fsynced, so that neither a crash nor a broken connection can leave an incomplete file under that name.
 */
import { Directories } from "@effect-raft/storage-file/unstable"
import { layerDigest } from "@effect/platform-node/NodeCrypto"
import * as NodeCrypto from "node:crypto"
import * as Backup from "@effect-raft/core/Backup"
import { type BackupError, BackupHeader } from "@effect-raft/core/Backup"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FileSystem from "effect/FileSystem"
import * as Path from "effect/Path"
import type * as PlatformError from "effect/PlatformError"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Hex from "effect/encoding/Hex"
import { type CommandFailed, fail, fileErrorText } from "../ExitCode.ts"
import * as MachinesText from "../output/MachinesText.ts"
import * as MembersText from "../output/MembersText.ts"
import * as Progress from "../output/Progress.ts"

/** The summary of a backup that has been read and checked to its end. */
export const BackupReport = Schema.Struct({
  file: Schema.String,
  header: BackupHeader,
  /** The size of the state machines' snapshot in the backup. */
  contentsBytes: Schema.Natural,
  /** The backup's SHA-256 digest, in hexadecimal, which identifies it. */
  digest: Schema.String
})
export type BackupReport = typeof BackupReport.Type

/**
 * Writes the bytes to the new file `file`. If they are not a complete and valid backup, it fails and leaves
 * no file. `estimatedBytes` is the total for the progress line, in case the backup's header has no estimate.
 */
export const write = <R>(
  file: string,
  bytes: Stream.Stream<Uint8Array, CommandFailed, R>,
  estimatedBytes?: number
) =>
  Effect.gen(function* () {
    const fs = yield* FileSystem.FileSystem
    // The name is random, because a process that was killed leaves its `.part` file behind, and another
    // process may be writing the same backup right now.
    const partPath = `${file}.${NodeCrypto.randomBytes(4).toString("hex")}.part`
    yield* refuseOverwriting(file)
    const report = yield* Effect.acquireUseRelease(
      // Only the owner may read the file, because it holds all of the cluster's data.
      fs.open(partPath, { flag: "wx", mode: 0o600 }),
      (part) =>
        copyAndCheck(file, bytes, part, estimatedBytes).pipe(
          Effect.tap(() => part.sync),
          // Check again, because `rename` would replace a file that has appeared during the copy.
          Effect.tap(() => refuseOverwriting(file)),
          Effect.tap(() => fs.rename(partPath, file))
        ),
      (_, exit) => (Exit.isSuccess(exit) ? Effect.void : removePart(partPath))
    )
    // The new name is durable only after its directory has been fsynced.
    const path = yield* Path.Path
    yield* Directories.syncDirectory(path.resolve(file, ".."))
    return report
  }).pipe(
    Effect.scoped,
    Effect.catchTags({
      BackupError: (error) =>
        Effect.fail(fail(`The backup is invalid: ${error.message}. Nothing was written`)),
      // Only `syncDirectory` fails with this error, so the file is complete and has its name.
      StorageError: ({ message }) => Effect.fail(fail(`${file} may not survive a power failure: ${message}`)),
      PlatformError: (error) => Effect.fail(unwritable(file, error))
    })
  )

/** Writes the bytes to `part`, and checks them in the same pass. `file` is only the name for the report. */
const copyAndCheck = <R>(
  file: string,
  bytes: Stream.Stream<Uint8Array, CommandFailed, R>,
  part: FileSystem.File,
  estimatedBytes: number | undefined
) => {
  /**
   * The total for the progress line. The header's estimate replaces the caller's as soon as it has been read.
   */
  let totalBytes = estimatedBytes
  const onHeader = (header: BackupHeader) => {
    totalBytes = header.estimatedBytes ?? totalBytes
  }
  const counted = Progress.count(bytes, "saving", () => totalBytes)
  const written = Stream.tap(counted, (chunk) => part.writeAll(chunk))
  // Load no state machine's state, because a scheduled backup must not need as much memory as a node.
  return checkAll(file, written, [], onHeader)
}

/**
 * Fails if the file exists. {@link write} checks this too, but a subcommand can call it before it starts to
 * produce the backup.
 */
export const refuseOverwriting = Effect.fnUntraced(
  function* (file: string) {
    const fs = yield* FileSystem.FileSystem
    if (yield* fs.exists(file)) {
      return yield* fail(`${file} already exists; nothing was changed. Use another name`)
    }
  },
  (effect, file) => Effect.catchTag(effect, "PlatformError", (error) => Effect.fail(unwritable(file, error)))
)

/**
 * Fails if a written backup lacks a field that a state's Schema does not declare. The file stays, because it
 * is better than none. But a scheduled job sees only the exit code, and must not take it for a complete one.
 */
export const failIfFieldsDropped = ({ file, header }: BackupReport): Effect.Effect<void, CommandFailed> => {
  const fields = (header.snapshot.machines ?? []).flatMap(({ droppedFields = [], name }) =>
    droppedFields.map((path) => `${path} of ${name}`)
  )
  if (fields.length === 0) return Effect.void
  return Effect.fail(
    fail(
      `${file} was written and can be restored, but it lacks ${fields.join(", ")}. ` +
        "Deploy a version whose Schema declares each such field, or whose migrate removes it"
    )
  )
}

/** A failure to remove the file is only logged, so that it does not hide why the backup has failed. */
const removePart = (partPath: string) =>
  FileSystem.FileSystem.use((fs) => fs.remove(partPath)).pipe(
    Effect.catch(({ message }) => Effect.logWarning(`${partPath} could not be removed: ${message}`))
  )

/**
 * Reads a backup to its end, and checks it. It also loads the state of each state machine that is among the
 * classes in `machines`, which proves that a node could start from that state, but needs as much memory as a
 * node.
 */
const checkAll = <E, R>(
  file: string,
  bytes: Stream.Stream<Uint8Array, E, R>,
  machines: ReadonlyArray<{ readonly key: string }>,
  onHeader?: (header: BackupHeader) => void
) =>
  Effect.gen(function* () {
    const backup = yield* Backup.open(bytes)
    onHeader?.(backup.header)
    const contentsBytes = yield* Backup.load(backup, machines)
    const report: BackupReport = {
      file,
      header: backup.header,
      contentsBytes,
      digest: Hex.encode(backup.digest())
    }
    return report
  }).pipe(Effect.scoped, Effect.provide(layerDigest))

/** How many bytes are read from a file at a time. */
const chunkBytes = 1024 * 1024

/** The bytes of a file. Reading them is reported as progress, with this label. */
const bytesOf = (file: string, label: string) =>
  Stream.unwrap(
    FileSystem.FileSystem.use((fs) =>
      Effect.map(fs.stat(file), ({ size }) =>
        Progress.count(fs.stream(file, { chunkSize: chunkBytes }), label, () => Number(size))
      )
    )
  )

/** Checks every byte of a backup file. As in {@link checkAll}, it also loads the state of `machines`. */
export const check = (file: string, machines: ReadonlyArray<{ readonly key: string }> = []) =>
  Effect.mapError(checkAll(file, bytesOf(file, "checking"), machines), (error) => unreadable(file, error))

/**
 * Opens a backup file for `f`. The contents are checked while `f` reads them, so the backup is known to be
 * complete only when their stream has ended without an error.
 */
export const use = <A, E, R>(
  file: string,
  f: (backup: Backup.Backup<CommandFailed>) => Effect.Effect<A, E, R>
) => {
  const bytes = Stream.mapError(bytesOf(file, "copying"), (error) => unreadable(file, error))
  return Effect.flatMap(Backup.open(bytes), f).pipe(Effect.scoped, Effect.provide(layerDigest))
}

const unwritable = (file: string, error: PlatformError.PlatformError): CommandFailed =>
  fail(`${file} cannot be written: ${fileErrorText(error)}`)

const unreadable = (file: string, error: BackupError | PlatformError.PlatformError): CommandFailed =>
  fail(
    error._tag === "BackupError"
      ? `${file}: ${error.message}`
      : `${file} cannot be read: ${fileErrorText(error)}`
  )

/** Formats a report for `--json`. */
export const toJson = Schema.encodeSync(Schema.fromJsonString(Schema.toCodecJson(BackupReport)))

/** Formats a report as lines of text. */
export const of = ({ contentsBytes, digest, file, header }: BackupReport): string => {
  const { clusterName, groupId, nodeId, snapshot, takenAtMillis } = header
  return [
    `backup: ${file}, ${contentsBytes} bytes of data, all checksums correct`,
    `of: cluster ${clusterName}, group ${groupId}`,
    ...MachinesText.formatStored(snapshot),
    `as of: index ${snapshot.lastIndex} of term ${snapshot.lastTerm}, taken by ${nodeId} on ${new Date(takenAtMillis).toISOString()}`,
    `members then: ${MembersText.of(snapshot.membership)}`,
    `sha-256: ${digest}`
  ].join("\n")
}
