/**
 * Writes and reads backup files. A backup is written to a `.part` file, checked and fsynced, and then
 * renamed.
 */
import { Directories } from "@effect-raft/storage-file/unstable"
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
import * as Digest from "effect/crypto/Digest"
import * as Hex from "effect/encoding/Hex"
import { type CommandFailed, fail, fileErrorText } from "../ExitCode.ts"
import * as MachinesText from "../output/MachinesText.ts"
import * as MembersText from "../output/MembersText.ts"
import * as Progress from "../output/Progress.ts"

/** The contents of a backup that was checked completely. */
export const BackupReport = Schema.Struct({
  file: Schema.String,
  header: BackupHeader,
  /** Bytes of the machines' snapshot in it. */
  contentsBytes: Schema.Natural,
  /** SHA-256, in hexadecimal. It identifies the backup. */
  digest: Schema.String
})
export type BackupReport = typeof BackupReport.Type

/** Reads and checks all of a backup, and loads its state if it is that of one of `machines`. */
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
  }).pipe(Effect.scoped, Effect.provide(Digest.layerWebCrypto))

/** Fails if the file exists. */
export const refuseOverwriting = Effect.fnUntraced(
  function* (file: string) {
    const fs = yield* FileSystem.FileSystem
    if (yield* fs.exists(file)) {
      return yield* fail(`${file} already exists; nothing was changed. Use another name`)
    }
  },
  (checked, file) =>
    Effect.catchTag(checked, "PlatformError", (error) =>
      Effect.fail(fail(`${file} cannot be written: ${fileErrorText(error)}`))
    )
)

/**
 * Writes the bytes to the new file `file` if they are a complete backup. Otherwise no file is left.
 * `totalBytes` is an estimate for the progress, if the header has none.
 */
export const write = <R>(
  file: string,
  bytes: Stream.Stream<Uint8Array, CommandFailed, R>,
  totalBytes?: number
) =>
  Effect.gen(function* () {
    const fs = yield* FileSystem.FileSystem
    // A name of its own, because a backup that was killed leaves its file, and another one may be running.
    const part = `${file}.${NodeCrypto.randomBytes(4).toString("hex")}.part`
    yield* refuseOverwriting(file)
    const report = yield* Effect.acquireUseRelease(
      fs.open(part, { flag: "wx", mode: 0o600 }),
      (out) =>
        checkAll(
          file,
          Stream.tap(
            Progress.count(bytes, "saving", () => totalBytes),
            (chunk) => out.writeAll(chunk)
          ),
          // A scheduled backup must not need the memory of a node.
          [],
          ({ estimatedBytes }) => (totalBytes = estimatedBytes ?? totalBytes)
        ).pipe(
          Effect.tap(() => out.sync),
          Effect.tap(() => refuseOverwriting(file)),
          Effect.tap(() => fs.rename(part, file))
        ),
      (_, exit) => (Exit.isSuccess(exit) ? Effect.void : removePart(part))
    )
    yield* Directories.syncDirectory((yield* Path.Path).resolve(file, ".."))
    return report
  }).pipe(
    Effect.scoped,
    Effect.catchTags({
      BackupError: (error) =>
        Effect.fail(fail(`The node sent an invalid backup: ${error.message}. Nothing was written`)),
      StorageError: ({ message }) => Effect.fail(fail(`${file} may not survive a power failure: ${message}`)),
      PlatformError: (error) => Effect.fail(fail(`${file} cannot be written: ${fileErrorText(error)}`))
    })
  )

const removePart = (part: string) =>
  FileSystem.FileSystem.use((fs) => fs.remove(part)).pipe(
    Effect.catch(({ message }) => Effect.logWarning(`${part} could not be removed: ${message}`))
  )

/** Bytes of a file that are read at a time. */
const chunkBytes = 256 * 1024

const bytesOf = (file: string, label: string) =>
  Stream.unwrap(
    FileSystem.FileSystem.use((fs) =>
      Effect.map(fs.stat(file), ({ size }) =>
        Progress.count(fs.stream(file, { chunkSize: chunkBytes }), label, () => Number(size))
      )
    )
  )

/** Checks every byte of a backup, and loads its state if it is that of one of `machines`. */
export const check = (file: string, machines: ReadonlyArray<{ readonly key: string }> = []) =>
  Effect.mapError(checkAll(file, bytesOf(file, "checking"), machines), (error) => unreadable(file, error))

/** Reads the contents of a backup, and checks them at the same time. */
export const use = <A, E, R>(
  file: string,
  f: (backup: Backup.Backup<CommandFailed>) => Effect.Effect<A, E, R>
) =>
  Effect.flatMap(
    Backup.open(Stream.mapError(bytesOf(file, "copying"), (error) => unreadable(file, error))),
    f
  ).pipe(Effect.scoped, Effect.provide(Digest.layerWebCrypto))

const unreadable = (file: string, error: BackupError | PlatformError.PlatformError): CommandFailed =>
  fail(
    error._tag === "BackupError"
      ? `${file}: ${error.message}`
      : `${file} cannot be read: ${fileErrorText(error)}`
  )

/** A report as JSON. */
export const toJson = Schema.encodeSync(Schema.fromJsonString(Schema.toCodecJson(BackupReport)))

/** A report as text. */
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
