/**
 * What is wrong with a node right now, for `effect-raft status` and the dashboard. The code that notices a
 * problem reports it each time, and the problem disappears when the reports end. The log would not do as a
 * source: it also warns about strangers, and about every normal restart.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as BoundedLog from "./BoundedLog.ts"

export interface Problem {
  /** Reports with the same topic are one problem. No caller or stranger may choose it. */
  readonly topic: string
  /** Everybody who may read `/status` sees it, so it has no keys, SQL, callers' names or strangers' words. */
  readonly text: string
  /** The log's line, if it says more than `text` may. */
  readonly logText?: string
  /** Whether a single report is normal, so that the problem is shown only from the second. */
  readonly mustRecur?: boolean
  /** The length of a stall. A much longer one is logged even if its topic has just been. */
  readonly millis?: number
  /** Whether calls cause it, so that the node should find out whose. */
  readonly isLoad?: boolean
  /** Ends the problem before it expires. */
  readonly isOver?: () => boolean
}

export interface List {
  readonly add: (problem: Problem) => void
  /** A sentence for each problem, with the age of its last report. */
  readonly current: () => ReadonlyArray<string>
  /** The length of a stall that has just ended, without the time in which the thread waited for a core. */
  readonly withoutCpuWait: (millis: number) => number
}

/** `NodeRaft` provides a list for each node. Without one, problems are only logged. */
export const Current = Context.Reference<List | undefined>("@effect-raft/core/Problems", {
  defaultValue: () => undefined
})

/** Returns a function that both reports and logs a problem. By default it logs a topic once a minute. */
export const makeReporter =
  (log = BoundedLog.make("Warn", 1)) =>
  (problem: Problem): Effect.Effect<void> =>
    Effect.flatMap(Current, (list) => {
      list?.add(problem)
      // Stalls within a factor of four share their allowance in the log.
      const magnitude = Math.floor(Math.log2(problem.millis ?? 1) / 2)
      return log(`${problem.topic} ${magnitude}`, problem.logText ?? problem.text)
    })

/**
 * Returns a function that notes an event, and returns how many there have been in the last `windowMillis`.
 */
export const makeCounter = (windowMillis: number): ((nowMillis: number) => number) => {
  let times: ReadonlyArray<number> = []
  return (nowMillis) => (times = [...times.filter((at) => nowMillis - at < windowMillis), nowMillis]).length
}

/** Whether a stall of `millis` has reached `limitMillis` only because the process got no CPU time. */
export const isCpuToBlame = (millis: number, limitMillis: number): Effect.Effect<boolean> =>
  Effect.map(Current, (list) => list !== undefined && list.withoutCpuWait(millis) < limitMillis)

/** Runs `blame` for a stall, unless {@link isCpuToBlame}. The list reports a lack of CPU time itself. */
export const unlessStarved = (millis: number, limitMillis: number, blame: Effect.Effect<void>) =>
  Effect.flatMap(isCpuToBlame(millis, limitMillis), (isStarved) => (isStarved ? Effect.void : blame))
