/**
 * Checks how well a cluster serves during and after an overload. Safety and liveness alone would accept a
 * cluster that answers nobody for a while.
 */
import { LogIndex, RaftLog } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type { Nodes } from "../cluster/Nodes.ts"
import type { Expectation, ScheduledExpectation } from "./Plan.ts"
import { type Call, isRead } from "./Workload.ts"

export interface Sources {
  readonly cluster: Pick<Nodes, "appliedIndex" | "nodeIds" | "state">
  /** The calls of all clients so far. Their times begin with the run. */
  readonly history: () => ReadonlyArray<Call<unknown, unknown>>
  /** See `ScheduleCheck`. */
  readonly watchDue: () => () => string | undefined
}

/** The property that a run violates when an expectation is not met. */
export const property = "Recovery"

/** Judges each expectation at the end of its period, and calls `onUnmet` with a description. */
export const run = (
  sources: Sources,
  expectations: ReadonlyArray<ScheduledExpectation>,
  onUnmet: (what: string) => void
): Effect.Effect<void> =>
  Effect.forEach(
    expectations,
    Effect.fnUntraced(function* ({ atMillis, expectation, forMillis }) {
      yield* Effect.sleep(atMillis)
      const period = {
        fromMillis: atMillis,
        untilMillis: atMillis + forMillis,
        firstTerm: termOf(sources),
        firstApplied: Math.max(...sources.cluster.nodeIds.map(sources.cluster.appliedIndex)),
        findOverdue: sources.watchDue()
      }
      yield* Effect.sleep(forMillis)
      const problem = findProblem(sources, expectation, period)
      if (problem !== undefined) onUnmet(`between ${atMillis} and ${period.untilMillis} ms, ${problem}`)
    }),
    { concurrency: "unbounded", discard: true }
  )

interface Period {
  readonly fromMillis: number
  readonly untilMillis: number
  /** The highest term and applied index at its beginning. */
  readonly firstTerm: number
  readonly firstApplied: number
  readonly findOverdue: () => string | undefined
}

const termOf = ({ cluster }: Sources): number =>
  Math.max(...cluster.nodeIds.map((nodeId) => cluster.state(nodeId).currentTerm))

const toMillis = (nanos: number) => Math.round(nanos / 1_000_000)

const findProblem = (sources: Sources, expectation: Expectation, period: Period): string | undefined => {
  const { firstTerm, fromMillis, untilMillis } = period
  switch (expectation._tag) {
    case "NoElection":
      return termOf(sources) === firstTerm
        ? undefined
        : `the term rose from ${firstTerm} to ${termOf(sources)}, although no other leader could do better`
    case "Goodput": {
      const answered = sources
        .history()
        .filter(
          ({ input, outcome, returnNanos }) =>
            !isRead(input) && outcome._tag === "Ok" && toMillis(returnNanos) >= fromMillis
        ).length
      const expected = Math.ceil((expectation.perSecond * (untilMillis - fromMillis)) / 1_000)
      return answered >= expected
        ? undefined
        : `${answered} commands were answered in time, expected at least ${expected}`
    }
    case "NormalService":
      return findBadCall(sources, period, expectation.withinMillis)
    case "TimersRun": {
      const name = period.findOverdue()
      return name && `the timer ${name} was due but did not run`
    }
    case "CaughtUp": {
      const { appliedIndex, nodeIds } = sources.cluster
      const late = nodeIds.find((nodeId) => appliedIndex(nodeId) < period.firstApplied)
      return (
        late && `${late} has applied up to ${appliedIndex(late)}, expected at least ${period.firstApplied}`
      )
    }
    case "BoundedMemory":
      return findLargeBacklog(sources, expectation.unappliedBytes)
  }
}

/** Judges the calls that began early enough to have ended. */
const findBadCall = ({ history }: Sources, period: Period, withinMillis: number): string | undefined => {
  const calls = history().filter(({ callNanos }) => {
    const callMillis = toMillis(callNanos)
    return callMillis >= period.fromMillis && callMillis < period.untilMillis - withinMillis
  })
  if (calls.length === 0) return "no call began, because all clients were still waiting for earlier ones"
  const bad = calls.find(
    ({ callNanos, outcome, returnNanos }) =>
      outcome._tag !== "Ok" || toMillis(returnNanos - callNanos) > withinMillis
  )
  return (
    bad &&
    `the call of client ${bad.client} at ${toMillis(bad.callNanos)} ms had the outcome ${bad.outcome._tag} after ` +
      `${toMillis(bad.returnNanos - bad.callNanos)} ms, expected an answer within ${withinMillis} ms`
  )
}

const findLargeBacklog = ({ cluster }: Sources, limitBytes: number): string | undefined => {
  for (const nodeId of cluster.nodeIds) {
    const { config, log } = cluster.state(nodeId)
    // The entries that were in flight when the node became full come on top, however large they are.
    const lastIndex = LogIndex.plus(log.lastIndex, -2 * config.maxInflightEntries)
    const bytes = RaftLog.bytesBetween(log, LogIndex.plus(cluster.appliedIndex(nodeId), 1), lastIndex)
    if (bytes > limitBytes)
      return `${nodeId} accumulated ${bytes} bytes of unapplied entries, expected at most ${limitBytes}`
  }
  return undefined
}
