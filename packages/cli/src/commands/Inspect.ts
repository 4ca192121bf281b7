/**
 * `effect-raft inspect` shows the contents of a node's data directory or of a backup file, and changes
 * neither. With `--sqlite`, it also extracts a backup's database into a plain SQLite file.
 *
 * `FileAdmin.inspect` does the reading and checking of a directory, and most of this file formats its report.
 * The report ends with a _verdict_, which says whether a node can start on the directory. If it can't, the
 * report is still printed, and the exit code is 1.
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

type SegmentReport = InspectionReport["segments"][number]
type SnapshotReport = InspectionReport["snapshots"][number]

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
    if (Option.isSome(sqlite)) return yield* extractSqlite(path, sqlite.value, json)
    const isBackup = yield* isFile(path)
    yield* isBackup ? inspectBackup(path, json) : inspectDirectory(path, json)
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
    // A path that can't be read is treated as a directory, whose inspection then reports the problem.
    Effect.orElseSucceed(() => false)
  )

const inspectBackup = Effect.fnUntraced(function* (path: string, json: boolean) {
  const report = yield* BackupFile.check(path)
  yield* Console.log(json ? BackupFile.toJson(report) : BackupFile.of(report))
})

/** Checks the whole backup at `path`, and then writes its database to the new file `target`. */
const extractSqlite = Effect.fnUntraced(function* (path: string, target: string, json: boolean) {
  const report = yield* BackupFile.check(path)
  yield* BackupFile.use(path, (backup) => SqlBackup.toFile(backup, target)).pipe(
    Effect.mapError(({ message }) => fail(message))
  )
  yield* Console.log(json ? BackupFile.toJson(report) : `${BackupFile.of(report)}\nSQLite file: ${target}`)
})

const inspectDirectory = Effect.fnUntraced(function* (path: string, json: boolean) {
  // If the database can't be opened, for example because this Node.js is too old, only warn. The report on
  // the log is still useful.
  const verifyState = Effect.catchReason(SqlAdmin.verify(path), "StorageError", "IoFailed", ({ detail }) =>
    Console.error(`The database was not checked: ${detail}`)
  )
  const report = yield* FileAdmin.inspect(path, { verifyState }).pipe(
    Effect.mapError((error) => fail(error.message))
  )
  yield* Console.log(json ? toJson(report) : formatReport(report))
  const { verdict } = report
  if (verdict._tag === "Damaged" || verdict._tag === "UnsupportedFormat") {
    return yield* new CommandFailed({ message: formatVerdict(report), exitCode: failed })
  }
})

/**
 * Returns a snapshot's metadata, which lists the state machines, or `{}` if it is missing or invalid. The
 * storage does not validate the part that state machines add to the metadata, so it has to be checked here. A
 * node would refuse to start with invalid metadata.
 */
const machinesOf = (meta: unknown) => (Schema.is(BackupHeader.fields.snapshot)(meta) ? meta : {})

/** The report on a directory as text. */
const formatReport = (report: InspectionReport): string =>
  [
    ...formatOverview(report),
    ...MachinesText.formatStored(machinesOf(report.snapshots.at(-1)?.meta), report.machines),
    ...formatSection("segments", report.segments.map(segmentRow)),
    ...formatSection(
      "snapshots",
      report.snapshots.map((snapshot) => snapshotRow(snapshot, report))
    ),
    ...formatSection(
      "unfinished snapshots",
      report.parts.map(({ name, wholeBytes }) => [name, `${wholeBytes} bytes`])
    ),
    ...formatSection(
      "retained for peers that are behind (not checked, and safe to delete)",
      report.retainedFiles.map((name) => [name])
    ),
    ...formatSection(
      "database (the application's rows are not checked)",
      report.stateFiles.map((name) => [name])
    ),
    `verdict: ${formatVerdict(report)}`
  ].join("\n")

/**
 * The first lines of the report: whose directory this is, and the term, the vote and the extent of the log.
 */
const formatOverview = ({
  directory,
  owner,
  ids,
  lastOpenedBy,
  log
}: InspectionReport): ReadonlyArray<string> => [
  `directory: ${directory}`,
  owner === null
    ? "owner: unknown"
    : `owner: node ${owner.nodeId} of cluster ${owner.clusterName}, group ${owner.groupId}`,
  ...(ids === null ? [] : formatIds(ids)),
  ...(lastOpenedBy === null ? [] : [`last opened by: ${lastOpenedBy}`]),
  ...(log === null
    ? ["log: cannot be read as a whole"]
    : [
        `term ${log.currentTerm}, vote ${log.votedFor ?? "none"}`,
        `log: after ${log.base.index} of term ${log.base.term}, up to ${log.lastIndex}; ${formatRanges(log.entries)}`
      ])
]

/**
 * The _store id_ identifies this data directory. The cluster id identifies the cluster that it belongs to.
 */
const formatIds = ({ cluster, storeId }: NonNullable<InspectionReport["ids"]>): ReadonlyArray<string> => [
  `store id: ${storeId}`,
  ...(cluster === null
    ? ["cluster id: none; the node does not belong to a cluster yet"]
    : [
        `cluster id: ${cluster.id}${cluster.isCreated ? "" : "; not all bootstrap members have confirmed it"}`,
        `first members: ${MembersText.of(cluster.membership)}`
      ])
]

/**
 * A title with a table below it, or nothing if there are no rows. An empty first column indents the table.
 */
const formatSection = (title: string, rows: ReadonlyArray<ReadonlyArray<string>>): ReadonlyArray<string> =>
  rows.length === 0 ? [] : [`${title}:`, Table.format(rows.map((row) => ["", ...row]))]

const segmentRow = (segment: SegmentReport): ReadonlyArray<string> => [
  segment.name,
  `${segment.records} records`,
  formatRanges(segment.entries),
  `${segment.usedBytes} of ${segment.fileBytes} bytes`,
  segmentState(segment),
  segment.problem ?? ""
]

/**
 * A segment is one file of the write-ahead log. It is "sealed" once the log continues in the next one, "open"
 * while it has records but no seal, and "ready" before its first record.
 */
const segmentState = ({ isSealed, records }: SegmentReport): string => {
  if (isSealed) return "sealed"
  return records > 0 ? "open" : "ready"
}

const snapshotRow = (snapshot: SnapshotReport, report: InspectionReport): ReadonlyArray<string> => {
  const { meta, name, problem } = snapshot
  return [
    name,
    meta === null ? "unreadable" : `up to ${meta.lastIndex} of term ${meta.lastTerm}`,
    formatSnapshotSize(snapshot, report),
    problem ?? "all checksums correct"
  ]
}

/**
 * A snapshot with `ownFileBytes` does not contain the state, which is on disk elsewhere: in the directory's
 * database files if it has any, and otherwise in a storage engine that the application manages.
 */
const formatSnapshotSize = (
  { meta, sizeBytes }: SnapshotReport,
  { stateFiles }: InspectionReport
): string => {
  if (meta?.ownFileBytes === undefined) return sizeBytes === null ? "" : `${sizeBytes} bytes`
  return stateFiles.length === 0
    ? "the state is in the application's storage engine"
    : `${meta.ownFileBytes} bytes in the database files`
}

/**
 * A log has a range of entries for each term, and can have many terms, so only the latest ranges are shown.
 */
const maxShownRanges = 4

const formatRanges = (ranges: SegmentReport["entries"]): string => {
  if (ranges.length === 0) return "no entries"
  const shown = ranges
    .slice(-maxShownRanges)
    .map(({ term, firstIndex, lastIndex }) => `${firstIndex}..${lastIndex} of term ${term}`)
  return (ranges.length > maxShownRanges ? "… " : "") + shown.join(", ")
}

/** Says whether a node can start on the directory, and if not, what the operator can do. */
const formatVerdict = ({ stateFiles, verdict }: InspectionReport): string => {
  switch (verdict._tag) {
    case "Empty":
      return "empty; a node would start here with no data"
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
