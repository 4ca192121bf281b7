/** What a node tells a page about its state machines: `Activity` in the contract. */
import {
  CommittedCommands,
  listScheduled,
  type MachineService,
  ReplicaStatus,
  toReadableJson
} from "@effect-raft/core/unstable"
import { redactMachine } from "@effect-raft/node/unstable"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as RcRef from "effect/RcRef"
import type { Activity, MachineActivity } from "./Contract.ts"
import type { LastCommands } from "./LastCommands.ts"

export interface Source {
  readonly service: MachineService
  readonly lastCommands: LastCommands
}

type Measured = Pick<MachineActivity, "size" | "tables" | "scheduled">

const shownItems = 5

/** A state in memory has no size until it is encoded, so a larger one is only known to be larger. */
const maxEncodedBytes = 16 * 1024 * 1024

/** Commands run between two steps. */
const measure = Effect.fnUntraced(function* ({ machine, node, replica }: MachineService) {
  const tables = new Map<string, Measured["tables"][number]>()
  let size: Measured["size"] = null
  if (machine.isDatabase) {
    const quotaBytes = node.quotaOf(replica)?.quotaBytes() ?? Infinity
    const bytes = machine.usedBytes!(replica.view().state)
    size = { bytes, isPartial: false, quotaBytes: Number.isFinite(quotaBytes) ? quotaBytes : null }
  } else {
    let bytes = 0
    for (const chunk of replica.encodeState()) {
      if ((bytes += chunk.byteLength) >= maxEncodedBytes) break
      yield* Effect.yieldNow
    }
    size = { bytes: Math.min(bytes, maxEncodedBytes), isPartial: bytes >= maxEncodedBytes, quotaBytes: null }
  }
  for (const table of machine.databasePort?.countRows?.(replica.view().state) ?? []) {
    tables.set(table.name, table)
    yield* Effect.yieldNow
  }
  return {
    size,
    tables: Array.from(tables.values()),
    scheduled: listScheduled(replica, shownItems)
  } satisfies Measured
})

const unmeasured: Measured = { size: null, tables: [], scheduled: [] }

/**
 * A measurement is followed by a pause that is this much longer, so that an open page takes a small share of
 * the node's time.
 */
const pauseFactor = 30

/** Measures again and again until the Scope closes. */
const keepMeasuring = Effect.fnUntraced(function* (sources: ReadonlyArray<Source>) {
  const latest = new Map<MachineService, Measured>()
  const first = yield* Deferred.make<void>()
  yield* Effect.forEach(sources, ({ service }) =>
    measure(service).pipe(
      Effect.map((measured) => void latest.set(service, measured)),
      // A migration or a restore can remove what is being measured.
      Effect.catchDefect((defect) => Effect.logDebug(`${service.machine.name} could not be measured`, defect))
    )
  ).pipe(
    Effect.timed,
    Effect.tap(() => Deferred.succeed(first, undefined)),
    Effect.flatMap(([took]) => Effect.sleep(Math.max(1_000, pauseFactor * Duration.toMillis(took)))),
    Effect.forever,
    Effect.annotateLogs({ fiber: "sizes for the dashboard" }),
    Effect.forkScoped
  )
  // A small state is in the first answer, and a large one does not delay it.
  yield* Effect.timeoutOption(Deferred.await(first), "500 millis")
  return latest
})

const [maxPayloadBytes, maxPayloadLength] = [16 * 1024, 200]

const readPayload = ({ machine, node }: MachineService, index: number): string | null => {
  try {
    const command = CommittedCommands.at(node, index, maxPayloadBytes)
    if (command === undefined) return null
    const { _tag, "~caller": caller, ...rest } = command
    // The log has no payload of an evaluated command.
    const payload = machine.isDatabase ? { caller: caller?.id } : rest
    const fields = Object.entries(toReadableJson(payload))
    // Sorted, because a decoder returns the fields in any order.
    const text = fields
      .map(([name, value]) => `${name}: ${JSON.stringify(value)}`)
      .sort()
      .join(", ")
    return text.length > maxPayloadLength ? `${text.slice(0, maxPayloadLength)}…` : text
  } catch {
    // The command has failed for the same reason, and the node has logged that.
    return "(undecodable)"
  }
}

const toPercentiles = (latencies: ReadonlyArray<number>) => {
  const sorted = latencies.toSorted((a, b) => a - b)
  const percentile = (share: number) => sorted[Math.ceil(share * sorted.length) - 1] ?? null
  return { p50Millis: percentile(0.5), p99Millis: percentile(0.99) }
}

const listCalls = <Outcome extends string>(
  byName:
    | ReadonlyMap<string, { calls: number; latestMillis: Array<number>; outcomes: Record<Outcome, number> }>
    | undefined,
  error: Outcome,
  defect: Outcome
): MachineActivity["commands"] =>
  Array.from(byName ?? [], ([name, { calls, latestMillis, outcomes }]) => ({
    name,
    count: calls,
    errors: outcomes[error],
    defects: outcomes[defect],
    ...toPercentiles(latestMillis)
  }))
    .filter(({ count }) => count > 0)
    .sort((a, b) => a.name.localeCompare(b.name))

const shownStatements = 20

const listStatements = ({ machine, replica }: MachineService): MachineActivity["statements"] =>
  replica.lifecycle() === "Removed"
    ? []
    : (machine.databasePort?.statements?.list(replica.view().state, shownStatements) ?? [])

/**
 * `isRedacted` leaves out the application's data: payloads, statements, the keys of scheduled items, and
 * error messages.
 */
export const make = Effect.fnUntraced(function* (nodeId: string, sources: ReadonlyArray<Source>) {
  const measuring = yield* RcRef.make({ acquire: keepMeasuring(sources), idleTimeToLive: "1 minute" })
  return Effect.fnUntraced(function* (isRedacted: boolean) {
    const latest = yield* RcRef.get(measuring)
    const machines = sources.map(({ lastCommands, service }): MachineActivity => {
      const last = lastCommands()
      const { monitor } = service.replica.view()
      const status = ReplicaStatus.describe(service.node, service.replica)
      const { scheduled, ...measured } = latest.get(service) ?? unmeasured
      return {
        ...measured,
        status: isRedacted ? redactMachine(status) : status,
        isFull: service.replica.isFull(),
        commands: listCalls(monitor?.commands, "error", "defect"),
        queries: listCalls(monitor?.queries, "denied", "failed"),
        statements: isRedacted ? [] : listStatements(service),
        itemNames: ReplicaStatus.listItemNames(service.replica),
        last: isRedacted
          ? last
          : last.map((each) => ({ ...each, payload: readPayload(service, each.index) })),
        scheduled: isRedacted ? scheduled.map((item) => ({ ...item, key: null, lastError: null })) : scheduled
      }
    })
    return { nodeId, atMillis: yield* Clock.currentTimeMillis, isRedacted, machines } satisfies Activity
  }, Effect.scoped)
})
