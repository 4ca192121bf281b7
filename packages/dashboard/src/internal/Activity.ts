/**
 * Builds the answer to `GET /activity`: what a node knows about its state machines, such as their sizes,
 * their recent commands and their timers and jobs. `Activity` in `Contract.ts` describes the fields.
 *
 * Counters are read for each request. But finding the size of a state or the rows of its tables takes long,
 * so a background fiber measures those, and a request gets the latest measurement.
 *
 * A _redacted_ answer leaves out the application's data: payloads, SQL statements, the keys of timers, jobs
 * and lanes, and error messages. Clients that are not operators get such an answer.
 */
import {
  CommittedCommands,
  findBusiestLanes,
  listScheduled,
  type MachineService,
  ReplicaStatus,
  toReadableJson
} from "@effect-raft/core/unstable"
import { redactItem, redactMachine } from "@effect-raft/node/unstable"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as RcRef from "effect/RcRef"
import type { Activity, MachineActivity } from "./Contract.ts"
import type { LastCommands } from "./LastCommands.ts"

/** A state machine of this node, and the record of its last commands. */
export interface WatchedMachine {
  readonly service: MachineService
  readonly lastCommands: LastCommands
}

/** The fields that the background fiber provides. */
type Measurement = Pick<MachineActivity, "size" | "tables" | "scheduled">

/** Stands in for a state machine that has not been measured yet. */
const noMeasurement: Measurement = { size: null, tables: [], scheduled: [] }

const maxShownScheduledItems = 5
const maxShownLanes = 10
const maxShownStatements = 20

/**
 * The size of an in-memory state is found by encoding it, which stops after this many bytes. A larger state
 * is reported with this size and `isPartial`.
 */
const maxEncodedBytes = 16 * 1024 * 1024

/**
 * The pause after a round of measurements is this many times as long as the round. So however large the state
 * is, measuring takes at most about 3 % of the node's time.
 */
const pauseFactor = 30
const minPauseMillis = 1_000

/** A larger command is not decoded, and is shown without its payload. */
const maxPayloadBytes = 16 * 1024

/** The text of a payload is cut off after this many characters. */
const maxPayloadLength = 200

/**
 * Returns a function that reads the activity of `machines`, redacted or not. Its first call starts the
 * measurements, and they stop when it has not been called for a minute.
 */
export const make = Effect.fnUntraced(function* (nodeId: string, machines: ReadonlyArray<WatchedMachine>) {
  const measuring = yield* RcRef.make({ acquire: keepMeasuring(machines), idleTimeToLive: "1 minute" })
  return Effect.fnUntraced(function* (isRedacted: boolean) {
    const measurements = yield* RcRef.get(measuring)
    const described = machines.map((machine) =>
      describeMachine(machine, measurements.get(machine.service) ?? noMeasurement, isRedacted)
    )
    const atMillis = yield* Clock.currentTimeMillis
    return { nodeId, atMillis, isRedacted, machines: described } satisfies Activity
  }, Effect.scoped)
})

const describeMachine = (
  { lastCommands, service }: WatchedMachine,
  { scheduled, size, tables }: Measurement,
  isRedacted: boolean
): MachineActivity => {
  const withoutPayloads = lastCommands()
  const { monitor } = service.replica.view()
  const hasLanes = service.replica.schedule.laned.size > 0
  const status = ReplicaStatus.describe(service.node, service.replica)
  return {
    size,
    tables,
    status: isRedacted ? redactMachine(status) : status,
    isFull: service.replica.isFull(),
    commands: summarizeCalls(monitor?.commands, { error: "error", defect: "defect" }),
    queries: summarizeCalls(monitor?.queries, { error: "denied", defect: "failed" }),
    statements: isRedacted ? [] : listStatements(service),
    itemNames: ReplicaStatus.listItemNames(service.replica),
    ...(hasLanes && !isRedacted && { lanes: describeLanes(service) }),
    last: isRedacted
      ? withoutPayloads
      : withoutPayloads.map((command) => ({ ...command, payload: readPayload(service, command.index) })),
    scheduled: isRedacted ? scheduled.map(redactItem) : scheduled
  }
}

const describeLanes = ({ replica: { schedule } }: MachineService): NonNullable<MachineActivity["lanes"]> => ({
  jobNames: Array.from(schedule.laned.keys()),
  busiest: findBusiestLanes(schedule, maxShownLanes)
})

/**
 * Starts a fiber that measures all `machines` in rounds, until the Scope closes. Returns the map in which
 * that fiber keeps the latest measurement of each.
 */
const keepMeasuring = Effect.fnUntraced(function* (machines: ReadonlyArray<WatchedMachine>) {
  const measurements = new Map<MachineService, Measurement>()
  const firstRoundDone = yield* Deferred.make<void>()
  const round = Effect.forEach(machines, ({ service }) =>
    measure(service).pipe(
      Effect.map((measurement) => {
        measurements.set(service, measurement)
      }),
      // A migration or a restore can remove what is being measured, such as a table. The previous measurement
      // then stays until the next round.
      Effect.catchDefect((defect) => Effect.logDebug(`${service.machine.name} could not be measured`, defect))
    )
  )
  yield* round.pipe(
    Effect.timed,
    Effect.tap(() => Deferred.succeed(firstRoundDone, undefined)),
    Effect.flatMap(([elapsed]) =>
      Effect.sleep(Math.max(minPauseMillis, pauseFactor * Duration.toMillis(elapsed)))
    ),
    Effect.forever,
    Effect.annotateLogs({ fiber: "sizes for the dashboard" }),
    Effect.forkScoped
  )
  // Wait briefly, so that the first answer has the size of a small state, but is not held up by a large one.
  yield* Effect.timeoutOption(Deferred.await(firstRoundDone), "500 millis")
  return measurements
})

/**
 * Measures one state machine. It yields after each encoded chunk and each batch of counted rows, so that the
 * node keeps applying commands in the meantime.
 */
const measure = Effect.fnUntraced(function* ({ machine, node, replica }: MachineService) {
  let size: Measurement["size"]
  if (machine.isDatabase) {
    const quotaBytes = node.quotaOf(replica)?.quotaBytes() ?? Infinity
    const bytes = machine.usedBytes!(replica.view().state)
    size = { bytes, isPartial: false, quotaBytes: Number.isFinite(quotaBytes) ? quotaBytes : null }
  } else {
    let bytes = 0
    for (const chunk of replica.encodeState()) {
      bytes += chunk.byteLength
      if (bytes >= maxEncodedBytes) break
      yield* Effect.yieldNow
    }
    size = { bytes: Math.min(bytes, maxEncodedBytes), isPartial: bytes >= maxEncodedBytes, quotaBytes: null }
  }

  // `countRows` yields a table's running total after each batch of rows, so the last total for a name counts.
  const tables = new Map<string, Measurement["tables"][number]>()
  for (const table of machine.databasePort?.countRows?.(replica.view().state) ?? []) {
    tables.set(table.name, table)
    yield* Effect.yieldNow
  }

  return {
    size,
    tables: Array.from(tables.values()),
    scheduled: listScheduled(replica, maxShownScheduledItems)
  } satisfies Measurement
})

/**
 * Reads the command at `index` back from the log, and formats its payload like `id: 7, name: "ann"`. Returns
 * `null` if the command is too large, or no longer in the log.
 */
const readPayload = ({ machine, node }: MachineService, index: number): string | null => {
  try {
    const command = CommittedCommands.at(node, index, maxPayloadBytes)
    if (command === undefined) return null
    const { _tag, "~caller": caller, ...payload } = command
    // For a SQL machine, the log has the statements that the handler ran instead of the command's payload. So
    // only the caller can be shown.
    const shown = machine.isDatabase ? { caller: caller?.id } : payload
    const fields = Object.entries(toReadableJson(shown))
    // The fields are sorted, because a decoder may return them in any order.
    const text = fields
      .map(([name, value]) => `${name}: ${JSON.stringify(value)}`)
      .sort()
      .join(", ")
    return text.length > maxPayloadLength ? `${text.slice(0, maxPayloadLength)}…` : text
  } catch {
    // Decoding also failed when the node applied the command, and the node logged the error then.
    return "(undecodable)"
  }
}

/** What the node has counted for one command or query. */
interface CallStats<Outcome extends string> {
  readonly calls: number
  /** The durations of the most recent calls. */
  readonly latestMillis: Array<number>
  readonly outcomes: Record<Outcome, number>
}

/**
 * Summarizes each command or query that has been called, sorted by name. Commands and queries have different
 * outcomes, so `outcomeFor` says which one to report as `errors`, and which as `defects`.
 */
const summarizeCalls = <Outcome extends string>(
  statsByName: ReadonlyMap<string, CallStats<Outcome>> | undefined,
  outcomeFor: { readonly error: Outcome; readonly defect: Outcome }
): MachineActivity["commands"] =>
  Array.from(statsByName ?? [], ([name, { calls, latestMillis, outcomes }]) => ({
    name,
    count: calls,
    errors: outcomes[outcomeFor.error],
    defects: outcomes[outcomeFor.defect],
    ...toPercentiles(latestMillis)
  }))
    .filter(({ count }) => count > 0)
    .sort((a, b) => a.name.localeCompare(b.name))

/** Uses the nearest-rank method. Both percentiles are `null` if there are no latencies. */
const toPercentiles = (latencies: ReadonlyArray<number>) => {
  const sorted = latencies.toSorted((a, b) => a - b)
  const percentile = (share: number) => sorted[Math.ceil(share * sorted.length) - 1] ?? null
  return { p50Millis: percentile(0.5), p99Millis: percentile(0.99) }
}

/** The SQL statements with the most total time. Empty unless this is a SQL machine that still exists. */
const listStatements = ({ machine, replica }: MachineService): MachineActivity["statements"] =>
  replica.lifecycle() === "Removed"
    ? []
    : (machine.databasePort?.statements?.list(replica.view().state, maxShownStatements) ?? [])
