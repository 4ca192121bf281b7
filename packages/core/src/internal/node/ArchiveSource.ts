/**
 * What a node offers to `@effect-raft/archive`: its applied entries, and the digests that a majority has confirmed.
 */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Metric from "effect/Metric"
import type * as Scope from "effect/Scope"
import type { RaftLog } from "../consensus/RaftLog.ts"
import * as Timestamps from "../consensus/Timestamps.ts"
import type { LogIndex } from "../model/LogIndex.ts"
import * as RaftMetrics from "../trace/RaftMetrics.ts"
import type { ArchiveObserver, Node } from "./Node.ts"

export interface ArchiveSource {
  /** Calls the observer until the Scope closes, first with what is already applied. A node has at most one. */
  readonly attach: (observer: ArchiveObserver) => Effect.Effect<void, never, Scope.Scope>
  readonly observer: () => ArchiveObserver | undefined
  /** The node's log, whose last entries may not be committed. */
  readonly log: () => RaftLog
  /** The log's time now, in milliseconds since the epoch. */
  readonly logMillis: () => number
}

/** `context` has the registry and the attributes of the node's metrics. */
export const make = (
  node: Node,
  appliedIndex: () => LogIndex,
  context: Context.Context<never>
): ArchiveSource => ({
  attach: Effect.fnUntraced(function* (observer) {
    const register = (metric: Metric.Gauge<number>, read: () => number) =>
      Metric.registerUnsafe(metric, context, {
        get: () => ({ value: read() }),
        update: constVoid,
        modify: constVoid
      })
    const gauges = [
      register(RaftMetrics.archiveLagSeconds, () => (observer.status().lagMillis ?? 0) / 1000),
      register(RaftMetrics.archiveFailing, () => (observer.status().problem === null ? 0 : 1))
    ]
    node.archive.current = observer
    observer.onApplied(node.state().log, appliedIndex())
    yield* Effect.addFinalizer(() =>
      Effect.sync(() => {
        node.archive.current = undefined
        for (const gauge of gauges) gauge.remove()
      })
    )
  }, Effect.uninterruptible),
  observer: () => node.archive.current,
  log: () => node.state().log,
  logMillis: () =>
    Timestamps.current(node.state(), { nowMillis: node.nowMillis(), wallMillis: node.wallMillis() })
})
