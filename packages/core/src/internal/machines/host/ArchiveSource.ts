/**
 * What a node offers to the package `@effect-raft/archive`, which uploads the log and backups for
 * point-in-time recovery. The archiver reads the node through these functions. It also attaches an
 * `ArchiveObserver`, to which the node reports its applied entries and the digests that a majority has
 * confirmed.
 */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Metric from "effect/Metric"
import * as RequiredEntry from "../../raft/consensus/RequiredEntry.ts"
import * as Timestamps from "../../raft/consensus/Timestamps.ts"
import * as MachineMetrics from "../model/MachineMetrics.ts"
import * as DroppedFields from "../replica/DroppedFields.ts"
import type { ArchiveObserver, MachineHost } from "./MachineHost.ts"

export type ArchiveSource = ReturnType<typeof make>

/**
 * The archive's gauges are registered in `context`, which has the registry and the attributes of the node's
 * metrics.
 */
export const make = (node: MachineHost, context: Context.Context<never>) => ({
  /**
   * Reports to the observer, and publishes its status as metrics, until the Scope closes. The first report
   * comes at once, and covers the entries that are already applied. A node can have only one observer, so
   * check `observer()` first.
   */
  attach: Effect.fnUntraced(function* (observer: ArchiveObserver) {
    const gauges = registerGauges(observer, context)
    node.archive.current = observer
    observer.onApplied(node.state().log, node.applier.appliedIndex())
    yield* Effect.addFinalizer(() =>
      Effect.sync(() => {
        node.archive.current = undefined
        for (const gauge of gauges) gauge.remove()
      })
    )
  }, Effect.uninterruptible),
  /** The attached observer, if there is one. */
  observer: () => node.archive.current,
  /** The node's log, whose last entries may not be committed. */
  log: () => node.state().log,
  /** Whether the node still lacks the entry that the `StartGuard` has required. */
  lacksRequiredEntry: () => RequiredEntry.isMissing(node.state()),
  /** The metadata of the node's newest snapshot, if it has one. */
  snapshot: () => node.state().snapshot,
  /**
   * The index of the last applied entry that upgraded, migrated or removed a state machine, or changed its
   * version of SQLite; 0 if there is none. Replaying the entries before it may need an earlier release, so
   * the archiver takes a new backup after it.
   */
  lastChangeIndex: () => node.replicas.lastChangeIndex(),
  /** Names the fields of the current state that a backup lacks, if there are any (see `DroppedFields`). */
  describeDroppedFields: Effect.map(
    Effect.suspend(() => DroppedFields.capture(node.replicas.all)),
    (dropped) => (dropped.size === 0 ? undefined : DroppedFields.describe(dropped))
  ),
  /**
   * From now on, the node refuses proposals whenever it is the leader. The archiver calls this when the node
   * is about to stop, because nobody would archive the writes that the node accepted afterwards.
   */
  refuseProposals: node.refuseProposals,
  /** Waits until the entries that are in the log now are applied. */
  awaitApplied: Effect.suspend(() => node.applier.appliedBeyond(node.state().log.lastIndex - 1)),
  /**
   * The current time on the clock that gives log entries their timestamps, in milliseconds since the epoch.
   */
  logMillis: () =>
    Timestamps.current(node.state(), { nowMillis: node.nowMillis(), wallMillis: node.wallMillis() })
})

/**
 * These gauges are never updated. Each one asks the observer for its status whenever the metrics are read.
 */
const registerGauges = (observer: ArchiveObserver, context: Context.Context<never>) => {
  const register = (metric: Metric.Gauge<number>, read: () => number) =>
    Metric.registerUnsafe(metric, context, {
      get: () => ({ value: read() }),
      update: constVoid,
      modify: constVoid
    })
  return [
    register(MachineMetrics.archiveLagSeconds, () => (observer.status().lagMillis ?? 0) / 1000),
    register(MachineMetrics.archiveFailing, () => (observer.status().problem === null ? 0 : 1)),
    register(MachineMetrics.archiveContinued, () => (observer.status().continuedMarker === undefined ? 0 : 1))
  ]
}
