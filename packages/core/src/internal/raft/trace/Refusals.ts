/**
 * Counts the calls that were refused with `Overloaded` or abandoned in a queue, and warns about them at a
 * bounded rate.
 */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type { Overloaded } from "../errors/Unavailable.ts"
import * as LogThrottle from "../../util/LogThrottle.ts"
import * as Problems from "../../util/Problems.ts"
import { describeWait } from "../model/Maintenance.ts"
import * as RaftMetrics from "./RaftMetrics.ts"

type Refusal = Pick<Overloaded, "bound" | "kind" | "limit" | "maintenance">

/** `cause` says why the limit was reached, and what to do, if the name of the limit does not. */
export type CountRefusals = (reason: Refusal, count?: number, cause?: () => string) => void

const warningIntervalMillis = 10_000

const lackOfCpu = "This process gets too little CPU time. Raise its CPU limit, or take load off its host"

const describe = ({ bound, kind, limit }: Refusal): string => {
  if (kind === "QueueTimeout")
    return `abandoned or refused after a wait of ${Math.round(limit)} ms (${bound})`
  return kind === "Flood" ? "refused during a flood of calls" : `refused at the limit ${bound} (${limit})`
}

/** A refusal must be cheap, so it starts no fiber unless a warning is due. */
export const make = Effect.fnUntraced(function* (
  nowMillis: () => number,
  runFork: (effect: Effect.Effect<void>) => unknown
): Effect.fn.Return<CountRefusals> {
  const context = yield* Effect.context()
  const throttle = LogThrottle.make(warningIntervalMillis)
  const report = Problems.makeReporter((_, text) => Effect.logWarning(text))
  const byBound = new Map<string, { readonly metric: Metric.Counter<number>; unreported: number }>()
  return (reason, count = 1, cause) => {
    const { bound, kind, maintenance } = reason
    const refused = byBound.get(bound) ?? {
      metric: Metric.withAttributes(RaftMetrics.refusedCalls, { bound }),
      unreported: 0
    }
    byBound.set(bound, refused)
    refused.metric.updateUnsafe(count, context)
    refused.unreported += count
    if (throttle(bound, nowMillis()) === undefined) return
    const calls = refused.unreported === 1 ? "1 call was" : `${refused.unreported} calls were`
    const explanation = maintenance === undefined ? cause?.() : describeWait(maintenance)
    refused.unreported = 0
    // A limit on memory or disk space is not reached for lack of CPU time.
    const mayLackCpu = maintenance === undefined && (kind === "QueueTimeout" || kind === "Flood")
    const warning = Effect.flatMap(Problems.isCpuToBlame(1000, 500), (isStarved) => {
      const why = isStarved && mayLackCpu ? lackOfCpu : explanation
      const text = `Overloaded: ${calls} ${describe(reason)}${why === undefined ? "" : `. ${why}`}`
      // One caller's quota is no problem of the node.
      if (kind === "CallerQuota") return Effect.logWarning(text)
      return report({ topic: bound, text, isLoad: maintenance === undefined && kind !== "DiskFull" })
    })
    runFork(warning)
  }
})
