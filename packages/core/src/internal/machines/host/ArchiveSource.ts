/**
 * What a node offers to `@effect-raft/archive`: its applied entries, and the digests that a majority has
 * confirmed.
 */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Metric from "effect/Metric"
import * as Timestamps from "../../raft/consensus/Timestamps.ts"
import * as MachineMetrics from "../model/MachineMetrics.ts"
import type { ArchiveObserver, MachineHost } from "./MachineHost.ts"

export type ArchiveSource = ReturnType<typeof make>

/** `context` has the registry and the attributes of the node's metrics. */
export const make = (node: MachineHost, context: Context.Context<never>) => ({
  /**
   * Calls the observer until the Scope closes, first with what is already applied. A node has at most one.
   */
  attach: Effect.fnUntraced(function* (observer: ArchiveObserver) {
    const register = (metric: Metric.Gauge<number>, read: () => number) =>
      Metric.registerUnsafe(metric, context, {
        get: () => ({ value: read() }),
        update: constVoid,
        modify: constVoid
      })
    const gauges = [
      register(MachineMetrics.archiveLagSeconds, () => (observer.status().lagMillis ?? 0) / 1000),
      register(MachineMetrics.archiveFailing, () => (observer.status().problem === null ? 0 : 1)),
      register(MachineMetrics.archiveContinued, () =>
        observer.status().continuedMarker === undefined ? 0 : 1
      )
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
  /** The node's log, whose last entries may not be committed. */
  log: () => node.state().log,
  snapshot: () => node.state().snapshot,
  /**
   * The index of the last applied change of the machines or migration, or 0. Earlier entries may need an
   * earlier release.
   */
  lastChangeIndex: () => node.replicas.lastChangeIndex(),
  /** From now on the node refuses proposals whenever it leads. Only for a node that is about to stop. */
  refuseProposals: node.refuseProposals,
  /** Waits until the entries that are in the log now are applied. */
  awaitApplied: Effect.suspend(() => node.applier.appliedBeyond(node.state().log.lastIndex - 1)),
  /** The log's time now, in milliseconds since the epoch. */
  logMillis: () =>
    Timestamps.current(node.state(), { nowMillis: node.nowMillis(), wallMillis: node.wallMillis() })
})
