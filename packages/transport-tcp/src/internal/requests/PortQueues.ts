/**
 * Creates the two `RequestQueue`s of a TCP port (the web port, the node's HTTP port or the etcd port), in
 * which requests wait while the process is short of CPU time.
 *
 * A `RequestQueue` knows nothing of Node. This file gives it a clock, timers and the utilization of the event
 * loop. It also tells operators about the requests that are _shed_: those that a queue refuses, or whose
 * callers give up because the queue is too long.
 */
import { Monotonic, Problems } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import { performance } from "node:perf_hooks"
import { RequestQueue } from "./RequestQueue.ts"

/**
 * The queues of a port. Reads have their own, so that they are never stuck behind writes that wait for a
 * leader or a migration.
 *
 * @since 0.1.0
 * @category models
 */
export interface PortQueues {
  readonly reads: RequestQueue
  readonly writes: RequestQueue
}

/**
 * Above this utilization, the event loop counts as busy, and a queue limits its running requests. The
 * threshold for writes is low, because a write costs the leader several times as much as the follower that
 * has received it. So a follower must hold back a load spike long before it is saturated itself.
 */
const busyUtilization = { reads: 3 / 4, writes: 1 / 4 }

/** The average utilization is updated only from a sample that covers at least this much time. */
const minSampleMillis = 100
/** The weight of a sample in the average halves in this time. */
const halfLifeMillis = 250

/**
 * Returns a function that reports the share of the recent time in which the event loop was working, from 0 to 1.
 * It is an exponential moving average, which is updated when it is read, so it needs no timer.
 */
const makeUtilizationMeter = (): (() => number) => {
  /** Node's counters at the last update of `average`. */
  let previous = performance.eventLoopUtilization()
  let average = 0
  return () => {
    const current = performance.eventLoopUtilization()
    const { active, idle, utilization } = performance.eventLoopUtilization(current, previous)
    const sampleMillis = active + idle
    if (sampleMillis >= minSampleMillis) {
      const weightOfAverage = 0.5 ** (sampleMillis / halfLifeMillis)
      average = weightOfAverage * average + (1 - weightOfAverage) * utilization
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
  const utilization = makeUtilizationMeter()

  const makeQueue = (kind: keyof PortQueues) => {
    const counter = Metric.withAttributes(shedRequests, { port, kind })
    /** The second, on the monotonic clock, in which this queue last called `report`. */
    let lastReportSecond: number | undefined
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
        // `report` logs only once a minute, but each call costs a fiber and a message. This runs for each
        // shed request, when CPU time is already short, so call it at most once a second.
        const second = Math.floor(Monotonic.millisOf(clock) / 1000)
        if (second === lastReportSecond) return
        lastReportSecond = second
        Effect.runForkWith(context)(report({ topic: `${port} ${kind}`, text: describe(), isLoad: true }))
      }
    })
  }
  return { reads: makeQueue("reads"), writes: makeQueue("writes") }
})
