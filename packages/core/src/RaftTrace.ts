/**
 * Records what a node does, event by event: messages, timers, writes, role changes and applied entries. See
 * docs/trace.md for the events.
 *
 * @since 0.1.0
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Monotonic from "./Monotonic.ts"
import { RaftTrace } from "./internal/trace/RaftTrace.ts"
import type { TraceEvent } from "./internal/trace/TraceEvent.ts"
import * as TraceRecorder from "./internal/trace/TraceRecorder.ts"

export { fromLine, momentOf, toLine, TraceEvent } from "./internal/trace/TraceEvent.ts"

/**
 * Calls `emit` for each event of the nodes that are provided with this layer, in causal order. `emit` runs inside the
 * node's loop: it must be fast, and the node stops if it throws. Times are milliseconds since the epoch, but advance with
 * the monotonic clock, so they never go back.
 *
 * @example
 * ```ts
 * import { RaftTrace } from "@effect-raft/core"
 *
 * const logRoleChanges = RaftTrace.layer((event) => {
 *   if (event._tag === "RoleChanged") console.log(RaftTrace.toLine(event))
 * })
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (emit: (event: TraceEvent) => void): Layer.Layer<never> =>
  Layer.effect(
    RaftTrace,
    Effect.clockWith((clock) => {
      const originMillis = clock.currentTimeMillisUnsafe() - Monotonic.millisOf(clock)
      const nowMillis = () => originMillis + Monotonic.millisOf(clock)
      return Effect.succeed((nodeId: string) => TraceRecorder.make({ nodeId, nowMillis, emit }))
    })
  )
