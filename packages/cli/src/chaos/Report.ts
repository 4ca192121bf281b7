/**
 * What `effect-raft chaos` has found out, as sentences and as JSON.
 */
import * as Linearizability from "@effect-raft/testing/Linearizability"
import { KvOperationFromJson } from "@effect-raft/testing/unstable"
import * as Schema from "effect/Schema"
import * as Table from "../output/Table.ts"
import type { NodePlan } from "../cluster/ClusterPlan.ts"
import * as Clients from "./Clients.ts"
import * as Counterexample from "./Counterexample.ts"
import type * as Faults from "./Faults.ts"

/** Something that happened to the cluster. */
export interface Event {
  readonly atMillis: number
  readonly what: string
}

/** A run. All times count from its start. */
export interface Run {
  readonly seed: number
  readonly nodes: ReadonlyArray<NodePlan>
  readonly history: ReadonlyArray<Linearizability.KvOperation>
  /** How often each fault was caused. */
  readonly faults: ReadonlyMap<Faults.Name, number>
  readonly events: ReadonlyArray<Event>
}

export interface Report {
  readonly run: Run
  readonly verdict: "linearizable" | "not linearizable" | "undecided"
  readonly acknowledgedWrites: number
  readonly longestOutage: Outage
  /** If it is not linearizable: operations on one key that have no valid order, as few as possible. */
  readonly counterexample: ReadonlyArray<Linearizability.KvOperation>
}

/** A time without an acknowledged write. */
export interface Outage {
  readonly fromMillis: number
  readonly millis: number
  /** What had happened before. */
  readonly after: string | null
}

export const make = (run: Run): Report => {
  const { history, events } = run
  const writes = history.filter(({ input }) => input.op !== "get")
  const verdict = Linearizability.check(Linearizability.KvModel, history)
  return {
    run,
    verdict: verdicts[verdict._tag],
    acknowledgedWrites: writes.filter(isAcknowledged).length,
    longestOutage: longestOutage(writes, events),
    counterexample:
      verdict._tag === "NotLinearizable"
        ? Counterexample.shortest(history.filter(({ input }) => verdict.partition === `key "${input.key}"`))
        : []
  }
}

const verdicts = {
  Linearizable: "linearizable",
  NotLinearizable: "not linearizable",
  TooHard: "undecided"
} as const

const isAcknowledged = ({ outcome }: Linearizability.KvOperation): boolean => outcome._tag === "Ok"

const millisOf = (nanos: number): number => nanos / 1_000_000

/** An event is reported at most this long after its first effect. */
const reportMillis = 100

const longestOutage = (
  writes: ReadonlyArray<Linearizability.KvOperation>,
  events: ReadonlyArray<Event>
): Outage => {
  const byReturn = writes.toSorted((a, b) => a.returnNanos - b.returnNanos)
  // Before the first one, the clients start.
  let fromMillis = millisOf(byReturn.find(isAcknowledged)?.returnNanos ?? 0)
  let longest = { fromMillis, millis: 0 }
  for (const write of byReturn) {
    // The last one ends the run.
    if (!isAcknowledged(write) && write !== byReturn.at(-1)) continue
    const atMillis = millisOf(write.returnNanos)
    if (atMillis - fromMillis > longest.millis) longest = { fromMillis, millis: atMillis - fromMillis }
    fromMillis = atMillis
  }
  const before = events.findLast(({ atMillis }) => atMillis <= longest.fromMillis + reportMillis)
  return { ...longest, after: before?.what ?? null }
}

// --- sentences -------------------------------------------------------------------------------------------

/** The figures, and the verdict if it is good. */
export const describe = (report: Report): string => {
  const { acknowledgedWrites, longestOutage, run } = report
  const faults = [...run.faults].filter(([, count]) => count > 0).map(([name, count]) => `${count} × ${name}`)
  const after = longestOutage.after === null ? "" : `, after: ${longestOutage.after}`
  return [
    `${inWords(run.history.length)} operations, ${inWords(acknowledgedWrites)} of them acknowledged writes`,
    `faults: ${faults.join(", ")}`,
    `longest time without an acknowledged write: ${seconds(longestOutage.millis)}${after}`,
    ...(report.verdict === "linearizable"
      ? ["linearizable: each operation took effect once, at a moment between its call and its answer"]
      : [])
  ].join("\n")
}

/** Why the verdict is not good. */
export const describeFailure = ({ counterexample, run, verdict }: Report): string => {
  if (verdict === "undecided") {
    return "the history is too complex to check. Try again with a shorter --duration"
  }
  return [
    `NOT LINEARIZABLE: these ${counterexample.length} operations on the key ${counterexample[0]?.input.key} have no valid order`,
    Table.format(counterexample.map((operation) => rowOf(operation, run.nodes))),
    ...explain(counterexample)
  ].join("\n")
}

const rowOf = (
  operation: Linearizability.KvOperation,
  nodes: ReadonlyArray<NodePlan>
): ReadonlyArray<string> => [
  `  ${seconds(millisOf(operation.callNanos))} to ${seconds(millisOf(operation.returnNanos))}`,
  `client ${operation.client} at ${Clients.nodeOf(nodes, operation.client).id}`,
  actionOf(operation)
]

const actionOf = ({ input, outcome }: Linearizability.KvOperation): string => {
  const output = outcome._tag === "Ok" ? outcome.output : undefined
  const isLost = outcome._tag === "Unknown" ? " (no answer)" : ""
  switch (input.op) {
    case "get":
      return output === null ? "found nothing" : `read ${output}`
    case "cas":
      return `${output === false ? "did not replace" : "replaced"} ${input.expected ?? "nothing"} with ${input.value}${isLost}`
    default:
      return `wrote ${"value" in input ? input.value : "nothing"}${isLost}`
  }
}

/** In most cases the last operation is a read of a value that is too old. */
const explain = (counterexample: ReadonlyArray<Linearizability.KvOperation>): ReadonlyArray<string> => {
  const last = counterexample.at(-1)
  return last?.input.op === "get" ? ["The last read is wrong: it does not see an earlier write."] : []
}

const inWords = (count: number): string => count.toLocaleString("en")

const seconds = (millis: number): string => `${(millis / 1_000).toFixed(3)} s`

// --- JSON ------------------------------------------------------------------------------------------------

export const toJson = ({ acknowledgedWrites, counterexample, longestOutage, run, verdict }: Report): string =>
  JSON.stringify(
    {
      verdict,
      seed: run.seed,
      operations: run.history.length,
      acknowledgedWrites,
      faults: Object.fromEntries(run.faults),
      longestOutage,
      events: run.events,
      counterexample: counterexample.map((operation) => Schema.encodeSync(KvOperationFromJson)(operation))
    },
    undefined,
    2
  )
