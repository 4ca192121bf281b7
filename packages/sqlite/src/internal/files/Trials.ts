/**
 * Lets a slow query try the event loop while it waits for the child process, so that a query of medium cost
 * does not wait behind a long report. Such a _trial_ runs the whole query on the main connection, under
 * `maxQueryRows` and a time limit. If it exceeds either, `SlowQueries` continues with the child process.
 *
 * A trial blocks the node, and a burst of them could cause an election. So they run one at a time, and:
 *
 * - After a long trial, the node _rests_: the next trial waits for some time.
 * - A statement whose trial was too expensive gets no further trial with the same values.
 * - A statement whose trial has overrun the time limit by far is _suspended_: for a while it gets no trial
 *   with any values.
 */
import { type QueryHost, Starvation } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Hash from "effect/Hash"
import * as Option from "effect/Option"
import * as Semaphore from "effect/Semaphore"
import { cpuStopwatch } from "../sql/CpuStopwatch.ts"
import { QueryRuns, type SlowStatement } from "../sql/QueryRuns.ts"
import { stopwatch } from "../sql/Stopwatch.ts"
import type { Waiter } from "./ChildQueue.ts"
import { type Context, runOn } from "./Reruns.ts"

/** The time limit of a trial. */
const maxTrialMillis = 100

/** A trial that takes at least this long is followed by a rest. */
const longTrialMillis = 20

/** A rest is this many times as long as its trial, so long trials get at most a quarter of the time. */
const restFactor = 3

/**
 * A trial that takes longer than this suspends its statement. The time limit is checked only when rows are
 * counted, which does not happen within a full-text search, for example. Without the suspension, each new
 * search word could block the node again. Giving searches no trials at all would be safer, but every cheap
 * search would then wait behind a report.
 */
const overrunMillis = 2 * maxTrialMillis

/**
 * A suspension is this many times as long as its trial, which bounds the share of the time for which such a
 * statement can block the node.
 */
const suspensionFactor = 1000

/** How many statements are remembered as too expensive, and how many as suspended. A full list is cleared. */
const maxRemembered = 1000

/** A query that may get a trial. It is recognized by the slow statement at which its first run stopped. */
export interface Candidate {
  /** Its place in the queue for the child process. */
  readonly waiter: Waiter
  /** The hash of that statement with its values. */
  readonly valuesHash: number
  /** The hash of that statement's text alone. */
  readonly textHash: number
}

export const toCandidate = (waiter: Waiter, slow: SlowStatement): Candidate => ({
  waiter,
  valuesHash: Hash.string(slow.key),
  textHash: Hash.string(slow.prepared.text)
})

/** `oneAtATime` must have a single permit. A query holds it while it waits for a rest and runs its trial. */
export const make = ({ currentFile, main, nowMillis }: Context, oneAtATime: Semaphore.Semaphore) => {
  /** When the rest after the latest long trial ends. */
  let restUntilMillis = -Infinity
  /** The `valuesHash` of each statement whose trial has exceeded `maxQueryRows` or the time limit. */
  const tooExpensive = new Set<number>()
  /** When the suspension of a statement ends, by its `textHash`. */
  const suspendedUntilMillis = new Map<number, number>()

  /**
   * Waits for the query's turn, and runs its trial. Returns the `Exit` with which the query ends, or
   * `"NeedsChild"`. That is also the result if the query's turn for the child process comes first, and makes
   * the trial pointless.
   */
  const attempt = <A>(host: QueryHost<A>, candidate: Candidate) => {
    const awaitPointless = Effect.flatMap(candidate.waiter.awaitChild, () =>
      isWorthTrying(candidate) ? Effect.never : Effect.succeed("NeedsChild" as const)
    )
    return Effect.raceFirst(runAfterRest(host, candidate), awaitPointless)
  }

  /**
   * A trial is worthwhile if the query would otherwise have to wait, either for the child process or for the
   * reset of a large WAL, and if no earlier trial speaks against it.
   */
  const isWorthTrying = ({ textHash, valuesHash, waiter }: Candidate): boolean => {
    const wouldWait = !waiter.hasChild() || currentFile().readers.isWalLarge()
    if (!wouldWait || tooExpensive.has(valuesHash)) return false
    return nowMillis() >= (suspendedUntilMillis.get(textHash) ?? -Infinity)
  }

  const runAfterRest = Effect.fnUntraced(function* <A>(host: QueryHost<A>, candidate: Candidate) {
    // `isWorthTrying` is asked again after each wait. Meanwhile the query may have got the child process, or
    // another query's trial of the same statement may have failed.
    const restMillis = restUntilMillis - nowMillis()
    if (restMillis > 0 && isWorthTrying(candidate)) yield* Effect.sleep(restMillis)
    if (!isWorthTrying(candidate)) return "NeedsChild" as const
    return yield* host.inTimeSlice(() => runTrial(host, candidate))
  }, Semaphore.withPermit(oneAtATime))

  const runTrial = <A>(host: QueryHost<A>, candidate: Candidate) => {
    const runs = new QueryRuns(false, "the child process for slow queries is busy")
    const beganMillis = stopwatch.now()
    const beganCpuMillis = cpuStopwatch.now()
    runs.giveUpAtMillis = beganMillis + maxTrialMillis
    const answer = runOn(host, main, runs)
    const tookMillis = stopwatch.now() - beganMillis
    // The node was blocked for all of that time, so it needs its rest whatever has delayed the trial.
    if (tookMillis >= longTrialMillis) restUntilMillis = nowMillis() + restFactor * tookMillis

    // But the statement is not to blame if other programs had the CPU. Then only its CPU time counts.
    const cpuMillis = cpuStopwatch.now() - beganCpuMillis
    const costMillis = Starvation.isStarved(cpuMillis, tookMillis) ? cpuMillis : tookMillis
    const hasTooManyRows = Option.exists(
      Exit.findErrorOption(answer),
      ({ _tag }) => _tag === "QueryTooExpensive"
    )
    rememberCost(candidate, costMillis, hasTooManyRows)
    const wasAbandoned = runs.pending !== undefined
    return hasTooManyRows || wasAbandoned ? ("NeedsChild" as const) : answer
  }

  const rememberCost = (candidate: Candidate, costMillis: number, hasTooManyRows: boolean): void => {
    if (tooExpensive.size >= maxRemembered) tooExpensive.clear()
    if (hasTooManyRows || costMillis > maxTrialMillis) tooExpensive.add(candidate.valuesHash)

    if (suspendedUntilMillis.size >= maxRemembered) suspendedUntilMillis.clear()
    if (costMillis > overrunMillis)
      suspendedUntilMillis.set(candidate.textHash, nowMillis() + suspensionFactor * costMillis)
  }

  return { attempt, isWorthTrying }
}
