/**
 * The parameters with which the subcommands of `effect-raft archive` say what to read: the archive, one of
 * its _histories_ (everything that one cluster has stored), and a point in it. `toReadOptions` parses them,
 * and imports the user's state machines. Each of its failures counts as wrong usage.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as NodeUrl from "node:url"
import type * as Archive from "@effect-raft/archive/Archive"
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Argument from "effect/cli/Argument"
import * as Flag from "effect/cli/Flag"
import { type CommandFailed, misuse } from "../ExitCode.ts"
import { formatTime } from "../output/ArchiveText.ts"

export const urlArgument = Argument.String("url").pipe(
  Argument.withDescription(
    "The URL of the archive, as configured on the nodes: file:DIRECTORY or s3://BUCKET/PREFIX"
  )
)

/**
 * The parameters that `log` and `export` share: which point of which history to read, and the state machines
 * that understand its entries.
 */
export const readFlags = {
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
      "A module that exports the classes of the in-memory state machines; it is imported, so it must not start the application. " +
        "May be repeated. Not needed for a SQL database, the key-value store or workflows"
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

export const toReadOptions = Effect.fnUntraced(function* (flags: {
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
