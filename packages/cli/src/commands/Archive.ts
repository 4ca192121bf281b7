/**
 * `effect-raft archive` reads an _archive_: the bucket or directory to which a cluster continuously uploads
 * its backups and its log. None of the subcommands needs a running cluster.
 *
 * - `list` shows the times that can be restored.
 * - `log` shows the commands around a time, so that the user can find the entry that did some damage.
 * - `export` replays the log up to a time, and writes the resulting state as an ordinary backup file.
 *
 * An archive holds one or more _histories_. A history is everything that one cluster has stored: backups, and
 * _segments_, which are objects with consecutive log entries. If clusters on copied disks have written
 * different logs to one history, it has _forked_, and its branches are listed as `NAME~1` and `NAME~2`.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as NodePath from "node:path"
import * as NodeUrl from "node:url"
import * as Archive from "@effect-raft/archive/Archive"
import * as ObjectStore from "@effect-raft/archive/ObjectStore"
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as ByteSize from "effect/ByteSize"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Stream from "effect/Stream"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Digest from "effect/crypto/Digest"
import * as BackupFile from "../client/BackupFile.ts"
import { CommandFailed, fail, fileErrorText, misuse } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import * as Progress from "../output/Progress.ts"
import * as Table from "../output/Table.ts"

const urlArgument = Argument.String("url").pipe(
  Argument.withDescription(
    "The URL of the archive, as configured on the nodes: file:DIRECTORY or s3://BUCKET/PREFIX"
  )
)

/**
 * The parameters that `log` and `export` share: which point of which history to read, and the state machines
 * that understand its entries.
 */
const readFlags = {
  url: urlArgument,
  at: Flag.String("at").pipe(
    Flag.withMetavar("TIME|INDEX|latest"),
    Flag.withDescription(
      "A time with a time zone, such as 2026-03-01T14:30:00Z, a log index, or the last archived entry"
    )
  ),
  history: Flag.String("history").pipe(
    Flag.withMetavar("NAME"),
    Flag.withDescription("A name from `archive list`; required if there are several"),
    Flag.optional
  ),
  modules: Flag.String("module").pipe(
    Flag.withMetavar("FILE"),
    Flag.withDescription(
      "A module that exports the classes of the in-memory machines; it is imported, so it must not start the application. " +
        "May be repeated. Not needed for a SQL database, the store or workflows"
    ),
    Flag.atLeast(0)
  )
}

/**
 * Captures the day, the time and the zone. The zone is optional here, so that its absence gets its own error.
 */
const timePattern = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|[+-]\d\d:?\d\d)?$/

/** Parses `--at`: the word "latest", a log index, or a time with a time zone. */
const parseAt = (text: string): Effect.Effect<Archive.ReadOptions["at"], CommandFailed> => {
  if (text === "latest") return Effect.succeed(text)
  if (/^\d{1,16}$/.test(text)) return Effect.succeed({ index: Number(text) })
  const [, day, time, zone] = timePattern.exec(text) ?? []
  if (day !== undefined && zone === undefined)
    return misuse(`--at ${text} has no time zone. Add Z for UTC, or an offset such as +02:00`)
  const millis = Date.parse(`${day}T${time}${zone}`)
  if (day === undefined || Number.isNaN(millis) || !isCalendarDay(day))
    return misuse(`--at: expected a time such as 2026-03-01T14:30:00Z, an index or "latest", got "${text}"`)
  return Effect.succeed({ millis })
}

/** Whether the day exists. `Date.parse` accepts February 30, and silently turns it into a day in March. */
const isCalendarDay = (day: string): boolean => formatTime(Date.parse(day)).startsWith(day)

/**
 * Includes the milliseconds, so that the printed start or end of a range can be passed to `--at` as it is.
 */
const formatTime = (millis: number): string => new Date(millis).toISOString()

/**
 * Whether a value is a state machine class. The user's module loads its own copy of `@effect-raft/core`, so
 * the classes can only be recognized by their properties.
 */
const isMachine = (value: unknown): value is { readonly key: string } =>
  Predicate.hasProperty(value, "internals") && Predicate.hasProperty(value, "layerMemory")

/** Imports a `--module` file, and returns the state machine classes that it exports, alone or in arrays. */
const importMachines = Effect.fnUntraced(function* (file: string) {
  const exported = yield* Effect.tryPromise({
    try: () => import(NodeUrl.pathToFileURL(file).href) as Promise<Record<string, unknown>>,
    catch: (cause) => misuse(`--module ${file} cannot be imported: ${ErrorText.messageOf(cause)}`)
  })
  const machines = Object.values(exported).flat().filter(isMachine)
  return machines.length > 0
    ? machines
    : yield* misuse(`--module ${file} does not export a state machine class`)
})

const toReadOptions = Effect.fnUntraced(function* (flags: {
  readonly at: string
  readonly history: Option.Option<string>
  readonly modules: ReadonlyArray<string>
}): Effect.fn.Return<Archive.ReadOptions, CommandFailed> {
  return {
    at: yield* parseAt(flags.at),
    history: Option.getOrUndefined(flags.history),
    // The machines of the key-value store and of workflows are built in, so they need no `--module`.
    machines: [...(yield* Effect.forEach(flags.modules, importMachines)).flat(), KvMachine, ClusterMachine],
    // Neither does a SQL machine: its log entries contain the SQL statements to replay, so an empty
    // definition with the right name is enough.
    makeDatabase: (name) => SqlMachine.Service()(name, { migrations: [] })
  }
})

/** The `reason`s of archive and object store errors that mean wrong usage, and so exit code 2. */
const usageReasons: ReadonlyArray<unknown> = ["InvalidRequest", "MachineMissing", "Misconfigured"]

const toFailure = (error: Error & { readonly reason?: unknown }): CommandFailed => {
  if (error instanceof CommandFailed) return error
  return usageReasons.includes(error.reason) ? misuse(error.message) : fail(error.message)
}

/**
 * Prints the archive library's warnings like the CLI's other messages, instead of in the format of a node's
 * log.
 */
const layerPlainLogger = Logger.layer([
  Logger.withConsoleError(Logger.make(({ message }) => `effect-raft: ${String(message)}`))
])

const formatRange = ({
  firstIndex,
  firstMillis,
  lastIndex,
  lastMillis
}: Archive.HistoryInfo["ranges"][number]) =>
  `  ${formatTime(firstMillis)} to ${formatTime(lastMillis)}, index ${firstIndex} to ${lastIndex}`

/**
 * Describes a history before its gaps are known. `span` reaches from its oldest backup to its last archived
 * entry. A history is _spent_ once a cluster has been started from it with the setting `restore`.
 */
const formatSummary = ({ backups, isSpent, name, span }: Archive.HistorySummary): string =>
  [
    `history: ${name} (backups: ${backups})`,
    span === null ? "  nothing can be restored, because there is no backup" : formatRange(span),
    ...(isSpent ? ["  spent: it was restored before, so the setting restore refuses it"] : [])
  ].join("\n")

/** Describes the `ranges` of a history that can be restored, and the gaps between them. */
const formatGaps = ({ name, ranges, segments, sizeBytes, span }: Archive.HistoryInfo): string => {
  const size = `segments: ${segments}, ${ByteSize.format(ByteSize.bytes(sizeBytes), { precision: 1 })} in all`
  // The quick summary may have missed a fork, so the user may not have seen the times of this branch yet.
  const isBranch = name.includes("~")
  const branchTimes = span !== null && isBranch ? `\n${formatRange(span)}` : ""
  // There is no gap if the first range already reaches the end of the history.
  if (span === null || ranges[0]!.lastIndex === span.lastIndex)
    return `no gap in ${name} (${size})${branchTimes}`
  const lines = ranges.flatMap((range, at) => {
    // The gap after a range ends before the next range, or else with the last archived entry.
    const nextRange = ranges[at + 1]
    const gapEnd = nextRange === undefined ? span.lastIndex : nextRange.firstIndex - 1
    return [
      formatRange(range),
      ...(gapEnd > range.lastIndex ? [`  gap: index ${range.lastIndex + 1} to ${gapEnd}`] : [])
    ]
  })
  return [`gaps in ${name} (${size}), so only these times can be restored:`, ...lines].join("\n")
}

const list = Command.make(
  "list",
  { url: urlArgument, json: Flags.json("Print one JSON object") },
  Effect.fnUntraced(
    function* ({ json, url }) {
      const store = yield* ObjectStore.open(url)
      // The summary is quick, while the search for gaps lists every segment. So the summary is printed first.
      const summaries = yield* Archive.summarize(store)
      if (summaries.length === 0) return yield* fail(`There is no archive at ${store.url}. Check the URL`)
      if (!json) {
        yield* Console.log(summaries.map(formatSummary).join("\n"))
        yield* Console.log("searching for gaps, which can take minutes in an old archive; you need not wait")
      }
      const histories = yield* Archive.list(store)
      yield* Console.log(json ? JSON.stringify({ histories }) : histories.map(formatGaps).join("\n"))
    },
    Effect.scoped,
    Effect.provide(layerPlainLogger),
    Effect.mapError(toFailure)
  )
).pipe(Command.withDescription("Show the times that can be restored, and then search for gaps among them"))

/**
 * Formats one entry for `archive log`. The lines are printed as they arrive, so their columns can't be
 * aligned.
 */
const formatLogLine = ({
  caller,
  changedRows,
  command,
  error,
  index,
  machine,
  millis
}: Archive.LogLine): string =>
  Table.sanitize(
    [
      index,
      formatTime(millis),
      machine,
      command,
      caller && `by ${caller.kind}${caller.id === null ? "" : ` ${caller.id}`}`,
      changedRows === undefined ? undefined : `rows: ${changedRows}`,
      error && `failed: ${error}`
    ]
      .filter(Predicate.isNotUndefined)
      .join("  ")
  )

const log = Command.make(
  "log",
  {
    ...readFlags,
    within: Flags.duration("within").pipe(
      Flag.withDescription("How far to look before and after --at; 1 minute by default"),
      Flag.optional
    ),
    json: Flags.json("Print one JSON object per entry")
  },
  Effect.fnUntraced(
    function* ({ json, url, within, ...flags }) {
      const options = { ...(yield* toReadOptions(flags)), within: Option.getOrUndefined(within) }
      const count = yield* Archive.log(yield* ObjectStore.open(url), options).pipe(
        Stream.tap((line) => Console.log(json ? JSON.stringify(line) : formatLogLine(line))),
        Stream.runCount,
        Effect.provide(layerPlainLogger)
      )
      if (count === 0)
        yield* Console.error("effect-raft: no command was archived around that time. Try a longer --within")
    },
    Effect.scoped,
    Effect.mapError(toFailure)
  )
).pipe(
  Command.withDescription(
    "Show the entries around a given time: index, time, machine, command, caller, and the rows changed directly, not counting " +
      "triggers and cascades. A retried command may be listed twice. For the state before entry N, export at index N-1."
  ),
  Command.withShortDescription("Show the entries around a given time, to find a mistake")
)

/**
 * Creates the temporary directory in which `export` replays a SQL database. It is next to the new backup
 * file, because the system's temporary directory is often small, or kept in memory.
 */
const makeWorkDirectory = (file: string) =>
  FileSystem.FileSystem.use((fs) =>
    fs.makeTempDirectoryScoped({
      directory: NodePath.dirname(file),
      prefix: `${NodePath.basename(file)}.replay-`
    })
  ).pipe(Effect.mapError((error) => fail(`${file} cannot be written: ${fileErrorText(error)}`)))

const exportCommand = Command.make(
  "export",
  {
    ...readFlags,
    file: Argument.String("file").pipe(Argument.withDescription("The new backup; it must not exist")),
    sqlOnly: Flag.Boolean("sql-only").pipe(
      Flag.withDescription("Export only the SQL database, and leave out the in-memory machines"),
      Flag.withDefault(false)
    ),
    json: Flags.json(
      'Print {"file":FILE,"history":NAME,"lastIndex":N,"lastMillis":N,"replayedEntries":N,"checkedIndex":N|null,"omitted":[NAME]}'
    )
  },
  Effect.fnUntraced(
    function* ({ file, json, sqlOnly, url, ...flags }) {
      const options = yield* toReadOptions(flags)
      yield* BackupFile.refuseOverwriting(file)
      const store = yield* ObjectStore.open(url)
      const directory = yield* makeWorkDirectory(file)
      const exported = yield* Archive.export(store, {
        ...options,
        sqlOnly,
        directory,
        onProgress: Progress.report
      })
      const report = yield* BackupFile.write(file, Stream.mapError(exported.bytes, toFailure))

      // `checkedIndex` is the last index at which the replayed state was compared with a digest in the
      // archive.
      const { checkedIndex = null, history, omitted, replayedEntries } = exported
      const { lastIndex, lastTimestampMillis: lastMillis } = report.header.snapshot
      if (json)
        return JSON.stringify({
          file,
          history,
          lastIndex,
          lastMillis,
          replayedEntries,
          checkedIndex,
          omitted
        })
      return [
        BackupFile.of(report),
        `replayed: ${replayedEntries} entries of the history ${history}`,
        checkedIndex === null
          ? "last checked index: none, because the archive has no digest for these entries"
          : `last checked index: ${checkedIndex}, where the state's digest matches the majority's`,
        ...(omitted.length === 0
          ? []
          : [`left out: ${omitted.join(", ")}; a restored cluster will not have their data`]),
        "next: `effect-raft restore` makes a cluster from it, and `effect-raft inspect --sqlite` a SQLite file"
      ].join("\n")
    },
    Effect.scoped,
    Effect.provide([Digest.layerWebCrypto, layerPlainLogger]),
    Effect.mapError(toFailure),
    Progress.show,
    // The generator returns its report, which is printed only after the progress display has ended.
    Effect.flatMap((text) => Console.log(text))
  )
).pipe(
  Command.withDescription(
    "Export the cluster's state at a point in time as an ordinary backup. No jobs are run. A SQL database is replayed in a " +
      "temporary directory next to the file, so that disk needs space for three times its size."
  ),
  Command.withShortDescription("Export a point in time as an ordinary backup")
)

export const archive = Command.make("archive").pipe(
  Command.withDescription(
    "Read the archive of a cluster, which need not be running. " +
      "Exit codes: 0 done; 1 that time cannot be restored from the archive, or the file cannot be written; 2 wrong usage."
  ),
  Command.withShortDescription("Get the state at any point in time from an archive"),
  Command.withSubcommands([list, log, exportCommand])
)
