/**
 * The checks of the cluster as a whole, which `ProgressChecks` runs at each tick: the leader is stable,
 * enough work gets done, members catch up, and neither traffic nor backlog grows out of bounds. Each check
 * has its own state, and calls `fail` if its property is violated.
 *
 * `ProgressBounds` explains _import_ and _goodput_. `Outages` explains _tick_, _down_, _lags_, _behind_ and
 * _stalled_.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import { LogIndex, RaftLog } from "@effect-raft/core/unstable"
import type * as Nemesis from "./Nemesis.ts"
import * as Outages from "./Outages.ts"
import { aftermathMillis, type Bounds } from "./ProgressBounds.ts"

/** A check that runs at a tick. */
export type Check = (view: Outages.View, bounds: Bounds) => void

type Property = "Stable leader" | "Goodput" | "Import speed" | "Catching up" | "Sent once" | "Bounded backlog"

/** What the checks look at. `ProgressChecks` keeps it up to date. */
export interface Context {
  readonly target: Pick<Nemesis.Target, "cluster" | "processOf">
  readonly outages: Pick<Outages.Outages, "count" | "nowMillis">
  /** For each index up to `View.highestAppliedIndex`, the total size of the payloads up to that index. */
  readonly logBytesUpTo: ReadonlyArray<number>
  /** The places in which extra callers have been started (see `Callers`). */
  readonly callerPlaces: ReadonlySet<Outages.Place>
  /** The number of commands of the extra callers that have been answered. */
  readonly answerCount: () => number
  readonly fail: (property: Property, what: string) => void
}

export const make = (context: Context): ReadonlyArray<Check> =>
  [stableLeader, goodput, importSpeed, catchingUp, sentOnce, boundedBacklog].map((makeCheck) =>
    makeCheck(context)
  )

/** No term begins without a cause for an election. */
const stableLeader = ({ fail, target: { cluster } }: Context): Check => {
  /**
   * The highest term that is legitimate. An election that had a cause may take any number of terms, so this
   * is "any" from such an election until there is a leader again.
   */
  let maxTerm: number | "any" = 0
  return ({ mayElect }) => {
    const term = Math.max(...cluster.nodeIds.map((nodeId) => cluster.state(nodeId).currentTerm))
    if (!mayElect && maxTerm !== "any" && term > maxTerm)
      fail("Stable leader", `term ${term} has begun without a cause`)
    if (mayElect || maxTerm === "any") maxTerm = cluster.leaders().length === 0 ? "any" : term
  }
}

/**
 * Whether the cluster has no excuse for a lower throughput. A node that is behind is such an excuse if it has
 * callers, because they wait for it. It is also one if it is a member that is catching up, because the leader
 * slows down for that. The leader does not slow down for a node that is simply slower.
 */
const isAtFullSpeed = (
  { behind, isSlow, isStalled, mayElect, members }: Outages.View,
  callerPlaces: Context["callerPlaces"]
): boolean => {
  const isHarmless = (id: NodeId) => !callerPlaces.has(id) && (isSlow(id) || !members.includes(id))
  return !isStalled && !mayElect && behind.every(isHarmless)
}

/**
 * Makes a check that `total` grows by at least `minPerSecond`, on average over each period of a few seconds.
 * A tick at which nothing is expected discards the current period.
 */
const makeRateCheck = (
  { callerPlaces, fail, outages: { nowMillis } }: Context,
  property: Property,
  total: () => number,
  minPerSecond: (view: Outages.View, bounds: Bounds) => number
): Check => {
  /** When the current period has begun. During a warm-up, this is in the future. */
  let startMillis = 0
  let totalAtStart = 0
  /** The growth that is expected of the current period so far. */
  let expected = 0
  return (view, bounds) => {
    const rate = isAtFullSpeed(view, callerPlaces) ? minPerSecond(view, bounds) : 0
    // Measure only after a warm-up. At first, even a bad queue answers its callers in time, and even a good
    // sender has not yet opened its window.
    if (rate === 0) startMillis = nowMillis() + aftermathMillis
    expected += (rate * Outages.tickMillis) / 1_000
    const elapsedMillis = nowMillis() - startMillis
    if (elapsedMillis > 0) {
      const periodMillis = aftermathMillis + bounds.renewalMillis
      if (elapsedMillis < periodMillis) return
      const growth = total() - totalAtStart
      if (growth < expected)
        fail(property, `${elapsedMillis} ms have yielded ${growth}, expected at least ${Math.ceil(expected)}`)
    }
    // The period is over or has not begun yet, so count from zero again.
    startMillis = Math.max(startMillis, nowMillis())
    totalAtStart = total()
    expected = 0
  }
}

/** During a load spike, the cluster keeps answering commands in time. */
const goodput = (context: Context): Check =>
  makeRateCheck(context, "Goodput", context.answerCount, ({ leader }, bounds) =>
    bounds.spikeGoodput(context.target.processOf(leader).handlerMillis)
  )

/**
 * An import reaches its expected goodput, or else uses a third of the slowest link that it may depend on.
 */
const importSpeed = (context: Context): Check =>
  makeRateCheck(
    context,
    "Import speed",
    () => context.logBytesUpTo.at(-1)!,
    ({ quorumRate, rateTo }, { importGoodput }) => {
      const slowestLinkRate = Math.min(quorumRate, ...Array.from(context.callerPlaces, rateTo))
      return Math.min(importGoodput, slowestLinkRate / 3)
    }
  )

/** By when a member must have stopped lagging, or have applied `sufficientIndex` if there is one. */
interface Deadline {
  readonly atMillis: number
  readonly sufficientIndex: number | undefined
}

/**
 * A member that lags catches up in about three times the time that its link and its handlers need. Its
 * deadline starts anew after it was down, and after an election.
 */
const catchingUp = (context: Context): Check => {
  const { fail, outages, target } = context
  const deadlines = new Map<NodeId, Deadline>()
  return (view, bounds) => {
    for (const nodeId of view.members) {
      const deadline = deadlines.get(nodeId)
      const appliedIndex = target.cluster.appliedIndex(nodeId)
      const hasAppliedEnough =
        deadline?.sufficientIndex !== undefined && appliedIndex >= deadline.sufficientIndex
      if (!view.lags(nodeId) || hasAppliedEnough || view.isDown(nodeId) || view.mayElect) {
        deadlines.delete(nodeId)
      } else if (deadline === undefined) {
        deadlines.set(nodeId, deadlineFor(context, nodeId, view, bounds))
      } else if (outages.nowMillis() > deadline.atMillis + aftermathMillis + bounds.renewalMillis) {
        fail(
          "Catching up",
          `${nodeId} is still behind: it has applied ${appliedIndex} of ${view.highestAppliedIndex} entries`
        )
      }
    }
  }
}

const deadlineFor = (
  { logBytesUpTo, outages, target }: Context,
  nodeId: NodeId,
  { highestAppliedIndex, isSlow, rateTo }: Outages.View,
  { importBytes }: Bounds
): Deadline => {
  const appliedIndex = target.cluster.appliedIndex(nodeId)
  const missingBytes = logBytesUpTo[highestAppliedIndex]! - logBytesUpTo[appliedIndex]!
  const transferMillis = (1_000 * (missingBytes + 2 * importBytes)) / rateTo(nodeId)
  const applyMillis = (highestAppliedIndex - appliedIndex) * target.processOf(nodeId).handlerMillis
  // During an import, or if the node is slow, it may never gain on the leader. Then it only has to apply the
  // entries that it is missing now.
  const canGain = importBytes === 0 && !isSlow(nodeId)
  return {
    atMillis: outages.nowMillis() + 3 * (transferMillis + applyMillis),
    sufficientIndex: canGain ? undefined : highestAppliedIndex
  }
}

/** The most that a leader has in flight to one follower: the default of `maxInflightBytes`. */
const maxInflightBytes = 8 * 1024 * 1024

/** Each member is sent each entry about once. */
const sentOnce =
  ({ fail, logBytesUpTo, outages, target: { cluster } }: Context): Check =>
  ({ highestAppliedIndex, leader, members }) => {
    const { log } = cluster.state(leader)
    const firstUnapplied = LogIndex.plus(LogIndex.zero, highestAppliedIndex + 1)
    const logBytes =
      logBytesUpTo[highestAppliedIndex]! + RaftLog.bytesBetween(log, firstUnapplied, log.lastIndex)
    // Each outage may lose what was in flight, which must then be sent again.
    const resentBytes = outages.count() * Math.min(logBytes, maxInflightBytes)
    // The rest leaves room for heartbeats and for the encoding around the payloads.
    const allowedBytes = 1_000_000 + 2 * logBytes + resentBytes
    for (const to of members) {
      const sentBytes = cluster.network.traffic({ to, tag: "AppendEntries" }).bytes
      if (sentBytes > allowedBytes)
        fail("Sent once", `${sentBytes} bytes were sent to ${to}, for a log of ${logBytes} bytes`)
    }
  }

/** No node holds much more than `maxUncommittedBytes` of entries that it has not applied. */
const boundedBacklog =
  ({ fail, target: { cluster } }: Context): Check =>
  ({ members }) => {
    for (const nodeId of members.filter(cluster.isRunning)) {
      const { config, log } = cluster.state(nodeId)
      // Leave out the newest entries. They may have been in flight when the node asked the leader to send no
      // more, and those come on top of the limit, however large they are.
      const lastCounted = LogIndex.plus(log.lastIndex, -2 * config.maxInflightEntries)
      const bytes = RaftLog.bytesBetween(log, LogIndex.plus(cluster.appliedIndex(nodeId), 1), lastCounted)
      if (bytes > 2 * config.maxUncommittedBytes)
        fail("Bounded backlog", `${nodeId} holds ${bytes} bytes that it has not applied`)
    }
  }
