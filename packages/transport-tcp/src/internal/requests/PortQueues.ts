/**
 * Connects the queues of a port to Node's event loop, and tells operators about the requests that they shed.
 */
import { Monotonic, Problems } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import { performance } from "node:perf_hooks"
import { RequestQueue } from "./RequestQueue.ts"

/**
 * Reads and writes have a queue each, so that writes that wait for a leader or a migration never block a
 * read.
 *
 * @since 0.1.0
 * @category models
 */
export interface PortQueues {
  readonly reads: RequestQueue
  readonly writes: RequestQueue
}

/**
 * The utilization of the event loop from which the running requests are limited. A write costs the leader
 * several times what it costs the follower that has received it, so a follower must hold back a load spike
 * long before it is saturated itself.
 */
const busyUtilization = { reads: 3 / 4, writes: 1 / 4 }

const sampleMillis = 100
const halfLifeMillis = 250

/** Returns a function for the share of the recent time in which the event loop has worked. */
const measureUtilization = (): (() => number) => {
  let previous = performance.eventLoopUtilization()
  let average = 0
  return () => {
    const current = performance.eventLoopUtilization()
    const { active, idle, utilization } = performance.eventLoopUtilization(current, previous)
    if (active + idle >= sampleMillis) {
      const kept = 0.5 ** ((active + idle) / halfLifeMillis)
      average = kept * average + (1 - kept) * utilization
      previous = current
    }
    return average
  }
}

const shedRequests = Metric.counter("shed_requests_total", {
  description:
    "Requests that were abandoned or refused while they waited at a `port`, because more arrived than it could answer in time",
  incremental: true
})

/**
 * Creates the queues of a port. They count the requests that they shed, and log a warning about them at most
 * once a minute.
 *
 * @since 0.1.0
 * @category constructors
 */
export const make = Effect.fnUntraced(function* (
  port: "web" | "http" | "etcd"
): Effect.fn.Return<PortQueues> {
  const clock = yield* Clock.Clock
  const context = yield* Effect.context()
  const report = Problems.makeReporter()
  const utilization = measureUtilization()

  const makeQueue = (kind: keyof PortQueues) => {
    const counter = Metric.withAttributes(shedRequests, { port, kind })
    let warnedSecond: number | undefined
    const describe = () =>
      `The ${port} port is shedding ${kind}, because more are arriving than it can answer in time. The event loop is ` +
      `${Math.round(100 * utilization())} % busy. Further cases are counted in shed_requests_total; see docs/concepts/overload.md`
    return new RequestQueue({
      nowMillis: () => Monotonic.millisOf(clock),
      afterInput: setImmediate,
      afterMillis: (task, millis) => void setTimeout(task, millis).unref(),
      isBusy: () => utilization() > busyUtilization[kind],
      onShed: () => {
        counter.updateUnsafe(1, context)
        // This must be cheap, so only one in each second gets as far as the log's own limit.
        const second = Math.floor(Monotonic.millisOf(clock) / 1000)
        if (second === warnedSecond) return
        warnedSecond = second
        Effect.runForkWith(context)(report({ topic: `${port} ${kind}`, text: describe(), isLoad: true }))
      }
    })
  }
  return { reads: makeQueue("reads"), writes: makeQueue("writes") }
})
