/**
 * Collects what is wrong with a node right now, such as a slow disk, for `effect-raft status` and the
 * dashboard. The code that notices a problem reports it each time, and the problem expires a while after its
 * last report. The node's log would not do as a source for this, because it also warns about unauthenticated
 * clients, and about every normal restart.
 *
 * This module has the interface and the helpers for reporting. The list itself is `ProblemList` in
 * `@effect-raft/node`.
 *
 * A _stall_ is a step that has taken far too long, such as a handler's run, a write to the disk, or a pause
 * of the process.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as BoundedLog from "./BoundedLog.ts"

export interface Problem {
  /**
   * Reports with the same topic are one problem. It must not be something that a caller or an unauthenticated
   * client can choose, because each topic takes a place in the list, and has its own rate limit in the log.
   */
  readonly topic: string
  /**
   * Everybody who may read `/status` sees this text. So it must not contain keys, SQL, the names of callers,
   * or anything that an unauthenticated client has sent.
   */
  readonly text: string
  /** What to log instead of `text`, if the log should have details that `text` must not reveal. */
  readonly logText?: string
  /**
   * Whether a single report is normal. If so, the problem is only shown when it is reported again before it
   * has expired.
   */
  readonly mustRecur?: boolean
  /**
   * For a stall, its length. A much longer stall is logged even if a shorter one with the same topic has just
   * been logged.
   */
  readonly millis?: number
  /** Whether the problem is caused by too many calls. The node then logs its busiest callers. */
  readonly isLoad?: boolean
  /** As soon as this returns `true`, the problem is no longer shown, even if it has not expired yet. */
  readonly isOver?: () => boolean
  /** Whether the problem never expires, and so is shown until `isOver`. */
  readonly isLasting?: boolean
}

export interface List {
  readonly add: (problem: Problem) => void
  /** A sentence for each problem, with the age of its last report. */
  readonly current: () => ReadonlyArray<string>
  /**
   * Takes the length of a stall that has just ended, and subtracts the time in which the thread was ready to
   * run, but had to wait for a core.
   */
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
      // The log limits each topic separately. Adding the stall's order of magnitude, in powers of four, to
      // the topic keeps a short stall from hiding a much longer one.
      const magnitude = Math.floor(Math.log2(problem.millis ?? 1) / 2)
      return log(`${problem.topic} ${magnitude}`, problem.logText ?? problem.text)
    })

/**
 * Returns a function that notes an event, and returns how many there have been in the last `windowMillis`.
 */
export const makeCounter = (windowMillis: number): ((nowMillis: number) => number) => {
  let recentTimes: ReadonlyArray<number> = []
  return (nowMillis) => {
    recentTimes = [...recentTimes.filter((atMillis) => nowMillis - atMillis < windowMillis), nowMillis]
    return recentTimes.length
  }
}

/**
 * Whether a stall of `millis` that has just ended would have stayed below `limitMillis` if the process had
 * not had to wait for a core. Without a list, that is unknown, and the result is `false`.
 */
export const isCpuToBlame = (millis: number, limitMillis: number): Effect.Effect<boolean> =>
  Effect.map(Current, (list) => list !== undefined && list.withoutCpuWait(millis) < limitMillis)

/**
 * Runs `blame`, which warns that a handler or the disk has caused a stall, unless the real cause was a lack
 * of CPU time (see {@link isCpuToBlame}). The list watches for a lack of CPU time, and reports that itself.
 */
export const unlessStarved = (millis: number, limitMillis: number, blame: Effect.Effect<void>) =>
  Effect.flatMap(isCpuToBlame(millis, limitMillis), (isStarved) => (isStarved ? Effect.void : blame))
