/**
 * Tells operators that a limit of the web server has refused a call, or has closed or slowed down a
 * connection. Any visitor can cause that as often as they like. So a metric counts every case, but only a few
 * are logged.
 */
import { BoundedLog } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"

const refusals = Metric.counter("web_refusals_total", {
  description:
    "Calls that a web server has refused and connections that it has closed or slowed down, by `limit`",
  incremental: true
})

/**
 * Reports one refusal. `limit` is one of a few fixed names, such as that of an option, because it becomes a
 * label of the metric. `what` completes the sentence "The web server …", as in "closed a connection …". It is
 * logged, so it must not quote the caller's input.
 */
export type Report = (limit: string, what: string) => Effect.Effect<void>

/** Counts every refusal, and logs at most one warning a minute for each limit. */
export const make = (): Report => {
  const warn = BoundedLog.make("Warn", 1)
  return Effect.fnUntraced(function* (limit, what) {
    yield* Metric.update(Metric.withAttributes(refusals, { limit }), 1)
    yield* warn(
      limit,
      `The web server ${what}. Further occurrences are counted in web_refusals_total{limit="${limit}"}`
    )
  })
}
