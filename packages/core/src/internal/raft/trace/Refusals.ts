/**
 * Counts the calls that were refused with `Overloaded` or abandoned in a queue, and warns about them at a
 * bounded rate. The node's queues and the sessions report their refusals here.
 *
 * Refusals are grouped by their `bound`, which is the name of the limit that was reached. Each bound has its
 * own series in the metric, and its own allowance of warnings.
 */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type { Overloaded } from "../errors/Unavailable.ts"
import * as LogThrottle from "../../util/LogThrottle.ts"
import * as Problems from "../../util/Problems.ts"
import { describeWait } from "../model/Maintenance.ts"
import * as RaftMetrics from "./RaftMetrics.ts"

type Refusal = Pick<Overloaded, "bound" | "kind" | "limit" | "maintenance">

/**
 * Records `count` refusals, by default one. `cause` is called only for a warning. It says why the limit was
 * reached and what to do about it, in case the name of the limit does not make that clear.
 */
export type CountRefusals = (reason: Refusal, count?: number, cause?: () => string) => void

/** The refusals at one bound. */
interface Tally {
  readonly metric: Metric.Counter<number>
  /** How many calls have been refused since the last warning. */
  unreported: number
}

/** The least time between two warnings about the same bound. */
const warningIntervalMillis = 10_000

/** Whether the process has lately spent more than half of each second waiting for a CPU core. */
const isShortOfCpu = Problems.isCpuToBlame(1000, 500)

const lackOfCpu = "This process gets too little CPU time. Raise its CPU limit, or take load off its host"

const describe = ({ bound, kind, limit }: Refusal): string => {
  if (kind === "QueueTimeout")
    return `abandoned or refused after a wait of ${Math.round(limit)} ms (${bound})`
  return kind === "Flood" ? "refused during a flood of calls" : `refused at the limit ${bound} (${limit})`
}

/**
 * Returns the function that counts refusals. An overloaded node calls it very often, so it is synchronous,
 * and starts a fiber with `runFork` only when a warning is due.
 */
export const make = Effect.fnUntraced(function* (
  nowMillis: () => number,
  runFork: (effect: Effect.Effect<void>) => unknown
): Effect.fn.Return<CountRefusals> {
  const context = yield* Effect.context()
  const throttle = LogThrottle.make(warningIntervalMillis)
  // `throttle` already limits the rate, so this reporter logs everything that it gets.
  const reportProblem = Problems.makeReporter((_, text) => Effect.logWarning(text))
  const tallies = new Map<string, Tally>()

  /** Logs a warning about `count` refusals, and usually adds it to the problems in the node's status. */
  const warn = (reason: Refusal, count: number, explanation: string | undefined): Effect.Effect<void> => {
    const { bound, kind, maintenance } = reason
    const calls = count === 1 ? "1 call was" : `${count} calls were`
    // A lack of CPU time explains a long queue, but not a limit on memory or disk space, nor a wait for
    // maintenance.
    const mayBeDueToCpu = maintenance === undefined && (kind === "QueueTimeout" || kind === "Flood")
    return Effect.flatMap(isShortOfCpu, (isStarved) => {
      const why = isStarved && mayBeDueToCpu ? lackOfCpu : explanation
      const text = `Overloaded: ${calls} ${describe(reason)}${why === undefined ? "" : `. ${why}`}`
      // If one caller has used up its quota, nothing is wrong with the node, so this is only logged.
      if (kind === "CallerQuota") return Effect.logWarning(text)
      const isLoad = maintenance === undefined && kind !== "DiskFull"
      return reportProblem({ topic: bound, text, isLoad })
    })
  }

  return (reason, count = 1, cause) => {
    const { bound, maintenance } = reason
    const tally = tallies.getOrInsertComputed(bound, () => ({
      metric: Metric.withAttributes(RaftMetrics.refusedCalls, { bound }),
      unreported: 0
    }))
    tally.metric.updateUnsafe(count, context)
    tally.unreported += count

    const isThrottled = throttle(bound, nowMillis()) === undefined
    if (isThrottled) return
    const { unreported } = tally
    const explanation = maintenance === undefined ? cause?.() : describeWait(maintenance)
    tally.unreported = 0
    runFork(warn(reason, unreported, explanation))
  }
})
