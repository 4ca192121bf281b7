/**
 * What a node offers to `@effect-raft/archive`: its applied entries, and the digests that a majority has confirmed.
 */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Metric from "effect/Metric"
import type * as Scope from "effect/Scope"
import type { RaftLog } from "../../raft/consensus/RaftLog.ts"
import * as Timestamps from "../../raft/consensus/Timestamps.ts"
import type { SnapshotMeta } from "../../raft/model/Snapshot.ts"
import * as MachineMetrics from "../model/MachineMetrics.ts"
import type { ArchiveObserver, Host } from "./Host.ts"

export interface ArchiveSource {
  /** Calls the observer until the Scope closes, first with what is already applied. A node has at most one. */
  readonly attach: (observer: ArchiveObserver) => Effect.Effect<void, never, Scope.Scope>
  readonly observer: () => ArchiveObserver | undefined
  /** The node's log, whose last entries may not be committed. */
  readonly log: () => RaftLog
  readonly snapshot: () => SnapshotMeta | undefined
  /** The index of the last applied change of the machines or migration, or 0. Earlier entries may need an earlier release. */
  readonly lastChangeIndex: () => number
  /** From now on the node refuses proposals whenever it leads. Only for a node that is about to stop. */
  readonly refuseProposals: () => void
  /** Waits until the entries that are in the log now are applied. */
  readonly awaitApplied: Effect.Effect<void>
  /** The log's time now, in milliseconds since the epoch. */
  readonly logMillis: () => number
}

/** `context` has the registry and the attributes of the node's metrics. */
export const make = (node: Host, context: Context.Context<never>): ArchiveSource => ({
  attach: Effect.fnUntraced(function* (observer) {
    const register = (metric: Metric.Gauge<number>, read: () => number) =>
      Metric.registerUnsafe(metric, context, {
        get: () => ({ value: read() }),
        update: constVoid,
        modify: constVoid
      })
    const gauges = [
      register(MachineMetrics.archiveLagSeconds, () => (observer.status().lagMillis ?? 0) / 1000),
      register(MachineMetrics.archiveFailing, () => (observer.status().problem === null ? 0 : 1))
    ]
    node.archive.current = observer
    observer.onApplied(node.state().log, node.applier.appliedIndex())
    yield* Effect.addFinalizer(() =>
      Effect.sync(() => {
        node.archive.current = undefined
        for (const gauge of gauges) gauge.remove()
      })
    )
  }, Effect.uninterruptible),
  observer: () => node.archive.current,
  log: () => node.state().log,
  snapshot: () => node.state().snapshot,
  lastChangeIndex: () => node.replicas.lastChangeIndex(),
  refuseProposals: node.refuseProposals,
  awaitApplied: Effect.suspend(() => node.applier.appliedBeyond(node.state().log.lastIndex - 1)),
  logMillis: () =>
    Timestamps.current(node.state(), { nowMillis: node.nowMillis(), wallMillis: node.wallMillis() })
})
