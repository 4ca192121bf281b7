/**
 * `effect-raft inspect`: shows the contents of a node's directory or of a backup. It changes neither.
 */
import { BackupHeader } from "@effect-raft/core/Backup"
import * as SqlAdmin from "@effect-raft/sqlite/SqlAdmin"
import * as SqlBackup from "@effect-raft/sqlite/SqlBackup"
import * as FileAdmin from "@effect-raft/storage-file/FileAdmin"
import { InspectionReport } from "@effect-raft/storage-file/FileAdmin"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as BackupFile from "../client/BackupFile.ts"
import { CommandFailed, fail, failed } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import * as MachinesText from "../output/MachinesText.ts"
import * as MembersText from "../output/MembersText.ts"
import * as Table from "../output/Table.ts"

const toJson = Schema.encodeSync(Schema.fromJsonString(Schema.toCodecJson(InspectionReport)))

export const inspect = Command.make(
  "inspect",
  {
    path: Argument.String("path").pipe(
      Argument.withDescription("The data directory of a node, or a backup file")
    ),
    json: Flags.json("Print one JSON object"),
    sqlite: Flag.String("sqlite").pipe(
      Flag.withMetavar("FILE"),
      Flag.withDescription("Write the database of the backup's SqlMachine to this new, plain SQLite file"),
      Flag.optional
    )
  },
  Effect.fnUntraced(function* ({ json, path, sqlite }) {
    if (Option.isSome(sqlite)) return yield* toSqlite(path, sqlite.value, json)
    yield* (yield* isFile(path)) ? ofBackup(path, json) : ofDirectory(path, json)
  })
).pipe(
  Command.withDescription(
    "Show the contents of a node's directory or of a backup: its node and cluster, state machines, term and vote, log segments, snapshots, " +
      "checksums, and whether a node can start on it. Nothing is changed, so the directory may be damaged or in use. " +
      "Exit codes: 0 a node can start on it; 1 a node would refuse it, or it cannot be read; 2 wrong usage."
  ),
  Command.withShortDescription("Show the contents of a node's directory or of a backup")
)

const isFile = (path: string) =>
  FileSystem.FileSystem.use((fs) => fs.stat(path)).pipe(
    Effect.map(({ type }) => type === "File"),
    // The error is reported when it is read.
    Effect.orElseSucceed(() => false)
  )

const ofBackup = Effect.fnUntraced(function* (path: string, json: boolean) {
  const report = yield* BackupFile.check(path)
  yield* Console.log(json ? BackupFile.toJson(report) : BackupFile.of(report))
})

const toSqlite = Effect.fnUntraced(function* (path: string, target: string, json: boolean) {
  const report = yield* BackupFile.check(path)
  yield* BackupFile.use(path, (backup) => SqlBackup.toFile(backup, target)).pipe(
    Effect.mapError(({ message }) => fail(message))
  )
  yield* Console.log(json ? BackupFile.toJson(report) : `${BackupFile.of(report)}\nSQLite file: ${target}`)
})

const ofDirectory = Effect.fnUntraced(function* (path: string, json: boolean) {
  // The report on the log is useful also on a Node.js that is too old to open the database.
  const verifyState = Effect.catchReason(SqlAdmin.verify(path), "StorageError", "IoFailed", ({ detail }) =>
    Console.error(`The database was not checked: ${detail}`)
  )
  const report = yield* FileAdmin.inspect(path, { verifyState }).pipe(
    Effect.mapError((error) => fail(error.message))
  )
  yield* Console.log(json ? toJson(report) : of(report))
  const { verdict } = report
  if (verdict._tag === "Damaged" || verdict._tag === "UnsupportedFormat") {
    return yield* new CommandFailed({ message: ofVerdict(report), exitCode: failed })
  }
})

/**
 * The storage does not validate what state machines add to the metadata. If that is invalid, the node refuses
 * to start.
 */
const machinesOf = (meta: unknown) => (Schema.is(BackupHeader.fields.snapshot)(meta) ? meta : {})

/** The report as text. */
const of = (report: InspectionReport): string =>
  [
    ...about(report),
    ...MachinesText.formatStored(machinesOf(report.snapshots.at(-1)?.meta), report.machines),
    ...section(
      "segments",
      report.segments.map(({ name, records, entries, usedBytes, fileBytes, isSealed, problem }) => [
        name,
        `${records} records`,
        rangesOf(entries),
        `${usedBytes} of ${fileBytes} bytes`,
        isSealed ? "sealed" : records > 0 ? "open" : "ready",
        problem ?? ""
      ])
    ),
    ...section(
      "snapshots",
      report.snapshots.map(({ name, meta, sizeBytes, problem }) => [
        name,
        meta === null ? "unreadable" : `up to ${meta.lastIndex} of term ${meta.lastTerm}`,
        meta?.ownFileBytes !== undefined
          ? report.stateFiles.length === 0
            ? "the state is in the application's storage engine"
            : `${meta.ownFileBytes} bytes in the state's own files`
          : sizeBytes === null
            ? ""
            : `${sizeBytes} bytes`,
        problem ?? "all checksums correct"
      ])
    ),
    ...section(
      "unfinished snapshots",
      report.parts.map(({ name, wholeBytes }) => [name, `${wholeBytes} bytes`])
    ),
    ...section(
      "retained for peers that are behind (not checked, and safe to delete)",
      report.retainedFiles.map((name) => [name])
    ),
    ...section(
      "database (the application's rows are not checked)",
      report.stateFiles.map((name) => [name])
    ),
    `verdict: ${ofVerdict(report)}`
  ].join("\n")

const about = ({ directory, owner, ids, lastOpenedBy, log }: InspectionReport): ReadonlyArray<string> => [
  `directory: ${directory}`,
  owner === null
    ? "owner: unknown"
    : `owner: node ${owner.nodeId} of cluster ${owner.clusterName}, group ${owner.groupId}`,
  ...(ids === null ? [] : idsOf(ids)),
  ...(lastOpenedBy === null ? [] : [`last opened by: ${lastOpenedBy}`]),
  ...(log === null
    ? ["log: cannot be read as a whole"]
    : [
        `term ${log.currentTerm}, vote ${log.votedFor ?? "none"}`,
        `log: after ${log.base.index} of term ${log.base.term}, up to ${log.lastIndex}; ${rangesOf(log.entries)}`
      ])
]

const idsOf = ({ cluster, storeId }: NonNullable<InspectionReport["ids"]>): ReadonlyArray<string> => [
  `store id: ${storeId}`,
  ...(cluster === null
    ? ["cluster id: none; the node does not belong to a cluster yet"]
    : [
        `cluster id: ${cluster.id}${cluster.isCreated ? "" : "; not all bootstrap members have confirmed it"}`,
        `first members: ${MembersText.of(cluster.membership)}`
      ])
]

const section = (title: string, rows: ReadonlyArray<ReadonlyArray<string>>): ReadonlyArray<string> =>
  rows.length === 0 ? [] : [`${title}:`, Table.format(rows.map((row) => ["", ...row]))]

/** A log can have many terms. */
const shownRanges = 4

const rangesOf = (ranges: InspectionReport["segments"][number]["entries"]): string => {
  if (ranges.length === 0) return "no entries"
  const shown = ranges
    .slice(-shownRanges)
    .map(({ term, firstIndex, lastIndex }) => `${firstIndex}..${lastIndex} of term ${term}`)
  return (ranges.length > shownRanges ? "… " : "") + shown.join(", ")
}

/** Whether a node can start on the directory. */
const ofVerdict = ({ stateFiles, verdict }: InspectionReport): string => {
  switch (verdict._tag) {
    case "Empty":
      return "empty; a node would create a new store here"
    case "Sound":
      return stateFiles.length === 0
        ? "intact; a node can start on it"
        : "the log is intact; a node can start on it if its state files are intact too"
    case "TornTail":
      return `intact, except for an incomplete write, on which no acknowledged write depends: a node would remove ${verdict.bytes} bytes at byte ${verdict.offset} of ${verdict.file}`
    case "Damaged":
      return `damaged: ${verdict.file} at byte ${verdict.offset}: ${verdict.detail}. ${verdict.advice}, with "effect-raft member add"`
    case "UnsupportedFormat":
      return `${verdict.file} has format version ${verdict.found}, but this binary reads only version ${verdict.supported}. Use the binary that wrote it`
  }
}
