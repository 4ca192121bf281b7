/**
 * Judges a run of `effect-raft chaos`, and presents the result as sentences or as JSON.
 *
 * The run's _history_ is the list of its clients' calls, with their times and results. {@link make} checks
 * whether the history is linearizable, and finds the longest _outage_, which is a time in which no write was
 * acknowledged. A _write_ is a put or a compare-and-set. It is _acknowledged_ if its client got an answer,
 * even if that says that the comparison has failed.
 */
import * as Linearizability from "@effect-raft/testing/Linearizability"
import { KvOperationFromJson } from "@effect-raft/testing/unstable"
import * as Schema from "effect/Schema"
import * as Table from "../output/Table.ts"
import type { NodePlan } from "../cluster/ClusterPlan.ts"
import * as Clients from "./Clients.ts"
import * as Counterexample from "./Counterexample.ts"
import type * as Faults from "./Faults.ts"

/** Something that was done to the cluster, such as "killed n1". */
export interface Event {
  readonly atMillis: number
  readonly what: string
}

/** What `ChaosRun` has recorded. All times count from the start of the clients. */
export interface Run {
  readonly seed: number
  readonly nodes: ReadonlyArray<NodePlan>
  readonly history: ReadonlyArray<Linearizability.KvOperation>
  /** How often each fault was injected. */
  readonly faults: ReadonlyMap<Faults.Name, number>
  readonly events: ReadonlyArray<Event>
}

export interface Report {
  readonly run: Run
  /** The verdict is `"undecided"` if the check has given up, because the history is too complex. */
  readonly verdict: "linearizable" | "not linearizable" | "undecided"
  readonly acknowledgedWrites: number
  readonly longestOutage: Outage
  /**
   * A few operations on one key that have no valid order. It is empty unless the verdict is `"not
   * linearizable"`.
   */
  readonly counterexample: ReadonlyArray<Linearizability.KvOperation>
}

export interface Outage {
  readonly fromMillis: number
  readonly millis: number
  /** The last event before the outage, which is its likely cause. */
  readonly after: string | null
}

export const make = (run: Run): Report => {
  const { history, events } = run
  const writes = history.filter(({ input }) => input.op !== "get")
  const result = Linearizability.check(Linearizability.KvModel, history)
  return {
    run,
    verdict: verdicts[result._tag],
    acknowledgedWrites: writes.filter(isAcknowledged).length,
    longestOutage: findLongestOutage(writes, events),
    counterexample:
      result._tag === "NotLinearizable" ? Counterexample.shrink(operationsIn(result.partition, history)) : []
  }
}

/**
 * The operations on one key. The check treats each key as a separate _partition_ of the history, and reports
 * the one that has failed by a name such as `key "a"`.
 */
const operationsIn = (partition: string, history: Run["history"]) =>
  history.filter(({ input }) => partition === `key "${input.key}"`)

const verdicts = {
  Linearizable: "linearizable",
  NotLinearizable: "not linearizable",
  TooHard: "undecided"
} as const

const isAcknowledged = ({ outcome }: Linearizability.KvOperation): boolean => outcome._tag === "Ok"

const millisOf = (nanos: number): number => nanos / 1_000_000

/**
 * Some events, such as a transfer of leadership, are logged only after they have taken effect. So an event
 * still counts as the cause of an outage if it is logged up to this long after the outage has begun.
 */
const maxEventDelayMillis = 100

/**
 * Finds the longest gap between two acknowledged writes. The time before the first one does not count,
 * because the clients are still starting then. If the cluster never acknowledges a write again, the outage
 * lasts until the end of the run's last write.
 */
const findLongestOutage = (
  writes: ReadonlyArray<Linearizability.KvOperation>,
  events: ReadonlyArray<Event>
): Outage => {
  const byReturnTime = writes.toSorted((a, b) => a.returnNanos - b.returnNanos)
  const lastWrite = byReturnTime.at(-1)
  const gapEnds = byReturnTime.filter((write) => isAcknowledged(write) || write === lastWrite)
  let fromMillis = millisOf(byReturnTime.find(isAcknowledged)?.returnNanos ?? 0)
  let longest = { fromMillis, millis: 0 }
  for (const write of gapEnds) {
    const untilMillis = millisOf(write.returnNanos)
    const millis = untilMillis - fromMillis
    if (millis > longest.millis) longest = { fromMillis, millis }
    fromMillis = untilMillis
  }
  const cause = events.findLast(({ atMillis }) => atMillis <= longest.fromMillis + maxEventDelayMillis)
  return { ...longest, after: cause?.what ?? null }
}

// --- sentences -------------------------------------------------------------------------------------------

/**
 * The figures of the run, and the verdict if it is `"linearizable"`. For the others, see
 * {@link describeFailure}.
 */
export const describe = (report: Report): string => {
  const { acknowledgedWrites, longestOutage, run } = report
  const faults = [...run.faults].filter(([, count]) => count > 0).map(([name, count]) => `${count} × ${name}`)
  const after = longestOutage.after === null ? "" : `, after: ${longestOutage.after}`
  return [
    `${formatCount(run.history.length)} operations, ${formatCount(acknowledgedWrites)} of them acknowledged writes`,
    `faults: ${faults.join(", ")}`,
    `longest time without an acknowledged write: ${formatSeconds(longestOutage.millis)}${after}`,
    ...(report.verdict === "linearizable"
      ? ["linearizable: each operation took effect once, at a moment between its call and its answer"]
      : [])
  ].join("\n")
}

/** The error message for a verdict other than `"linearizable"`, with the counterexample if there is one. */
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

/** A row of the counterexample's table: when the call began and ended, who made it, and what it did. */
const rowOf = (
  operation: Linearizability.KvOperation,
  nodes: ReadonlyArray<NodePlan>
): ReadonlyArray<string> => [
  `  ${formatSeconds(millisOf(operation.callNanos))} to ${formatSeconds(millisOf(operation.returnNanos))}`,
  `client ${operation.client} at ${Clients.nodeOf(nodes, operation.client).id}`,
  actionOf(operation)
]

const outcomeNotes = { Ok: "", Fail: " (refused)", Unknown: " (no answer)" }

const actionOf = ({ input, outcome }: Linearizability.KvOperation): string => {
  const output = outcome._tag === "Ok" ? outcome.output : undefined
  const isRefused = outcome._tag === "Fail"
  const note = outcomeNotes[outcome._tag]
  switch (input.op) {
    case "get":
      return output === null ? "found nothing" : `read ${output}`
    case "cas": {
      const verb = isRefused || output === false ? "did not replace" : "replaced"
      return `${verb} ${input.expected ?? "nothing"} with ${input.value}${note}`
    }
    default:
      // The clients never delete, so this is a put.
      return `${isRefused ? "did not write" : "wrote"} ${"value" in input ? input.value : "nothing"}${note}`
  }
}

/**
 * A hint for reading the counterexample, if it ends with a read that has returned a value that is too old.
 * There is no hint if nobody had written that value, because then the read has not merely missed a write.
 */
const explain = (counterexample: ReadonlyArray<Linearizability.KvOperation>): ReadonlyArray<string> => {
  const last = counterexample.at(-1)
  if (last?.input.op !== "get" || last.outcome._tag !== "Ok") return []
  const { output } = last.outcome
  const wasWritten = counterexample.some(
    ({ input, outcome }) =>
      "value" in input &&
      input.value === output &&
      outcome._tag !== "Fail" &&
      !(outcome._tag === "Ok" && outcome.output === false)
  )
  return output === null || wasWritten ? ["The last read is wrong: it does not see an earlier write."] : []
}

const formatCount = (count: number): string => count.toLocaleString("en")

const formatSeconds = (millis: number): string => `${(millis / 1_000).toFixed(3)} s`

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
