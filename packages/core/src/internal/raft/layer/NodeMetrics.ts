/**
 * Connects the metrics that `trace/RaftMetrics.ts` defines to a running node, of any kind. The node does not
 * update the metrics that are registered here. Instead, each has a function that reads its value from the
 * node whenever the metrics are exported.
 */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Metric from "effect/Metric"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as NodeState from "../consensus/NodeState.ts"
import * as Unapplied from "../consensus/Unapplied.ts"
import type { LogIndex } from "../model/LogIndex.ts"
import type { GroupId, NodeId } from "../model/NodeId.ts"
import { type AnnouncedStatus, Role } from "../model/NodeStatus.ts"
import type { Node } from "../node/Node.ts"
import * as PeerDirectory from "../peers/PeerDirectory.ts"
import type { Raft } from "../Raft.ts"
import type { Durations } from "../trace/Durations.ts"
import * as RaftMetrics from "../trace/RaftMetrics.ts"

/**
 * Adds the attributes `node` and `group` to all metrics that `start` and its fibers record. All metrics with
 * those attributes are removed when the Scope closes. Otherwise the registry would grow without bound in a
 * process that keeps opening and closing groups.
 */
export const withAttributes = Effect.fnUntraced(function* <A, E, R>(
  { groupId: group, nodeId: node }: { readonly groupId: GroupId; readonly nodeId: NodeId },
  start: Effect.Effect<A, E, R>
) {
  const registry = yield* Metric.MetricRegistry
  // If another node with the same ids is running, `start` fails. The metrics with these attributes then
  // belong to that other node, so the finalizer must leave them alone.
  let hasStarted = false
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      if (!hasStarted) return
      for (const [key, { attributes }] of registry)
        if (attributes?.["node"] === node && attributes["group"] === group) registry.delete(key)
    })
  )
  const started = yield* Effect.updateService(start, Metric.CurrentMetricAttributes, (all) => ({
    ...all,
    node,
    group
  }))
  hasStarted = true
  return started
})

/**
 * Counts the elections that this node starts and the leader changes that it sees. The returned object is
 * updated until the Scope closes.
 */
const countElections = Effect.fnUntraced(function* (node: Node) {
  const counts = { started: 0, leaderChanges: 0 }
  let lastTerm = node.recovered.term
  /**
   * The last leader that this node knew. It is kept while there is no leader, so that the re-election of the
   * same node is not counted as a change.
   */
  let lastLeader: NodeId | null = null
  const count = ({ leader, role, term }: AnnouncedStatus): void => {
    // The only voter of a group wins its election at once, so it enters the new term as "Leader", without
    // ever announcing "Candidate".
    if (term > lastTerm && (role === "Candidate" || role === "Leader")) counts.started += 1
    if (leader !== null && lastLeader !== null && leader !== lastLeader) counts.leaderChanges += 1
    lastTerm = term
    lastLeader = leader ?? lastLeader
  }
  yield* node.supervisor.fork(
    "electionCounts",
    Stream.runForEach(SubscriptionRef.changes(node.status), (status) => Effect.sync(() => count(status)))
  )
  return counts
})

/**
 * Returns functions that register a metric whose value is read when it is exported. Such a metric ignores
 * updates, and is removed when the Scope closes.
 */
export const makeRegistry = Effect.gen(function* () {
  const context = yield* Effect.context()
  const registrations: Array<{ readonly remove: () => void }> = []
  yield* Effect.addFinalizer(() => Effect.sync(() => registrations.forEach((each) => each.remove())))
  const add = <State>(metric: Metric.Metric<number, State>, get: () => State): void => {
    const registration = Metric.registerUnsafe(metric, context, { get, update: constVoid, modify: constVoid })
    registrations.push(registration)
  }
  return {
    gauge: (metric: Metric.Gauge<number>, read: () => number) => add(metric, () => ({ value: read() })),
    counter: (metric: Metric.Counter<number>, read: () => number) =>
      add(metric, () => ({ count: read(), incremental: true })),
    histogram: (metric: Metric.Histogram<number>, durations: Durations) =>
      add(metric, () => durations.state())
  }
})

/** The number of calls that are waiting on this node, by what they wait for. */
export const countWaiting = ({ calls, node }: Raft, queued: number) => ({
  /** Commands waiting for admission to this leader's log. */
  queued,
  /** Proposals in this leader's log that are not applied yet. */
  proposals: node.proposals.size,
  /** Reads waiting for their read index to be confirmed or applied. */
  reads: node.reads.size,
  /** Commands that were forwarded to the leader. */
  forwarded: calls.forwarder.size()
})

export type Waiting = ReturnType<typeof countWaiting>

/** The values that nodes with and without state machines measure differently. */
export interface Sources {
  readonly appliedIndex: () => LogIndex
  /** The size of the newest snapshot. */
  readonly snapshotBytes: () => number
  /** The number of commands that are waiting for admission to the log. */
  readonly queued: () => number
  /** The value of `raft_healthy` while the node runs. Default: whether Raft considers the node healthy. */
  readonly isServing?: () => boolean
}

/**
 * Registers Raft's metrics. Run it in a Scope that outlives the node, so that they also show a node that has
 * failed.
 */
export const register = Effect.fnUntraced(function* (raft: Raft, sources: Sources) {
  const { node, peers } = raft
  const { health, nowMillis, proposals, state, supervisor } = node
  const {
    appliedIndex,
    isServing = () => health.current().state === "Healthy",
    queued,
    snapshotBytes
  } = sources
  const elections = yield* countElections(node)
  const { counter, gauge, histogram } = yield* makeRegistry
  const isRunning = () => supervisor.stopped() === undefined
  const role = () => (isRunning() ? state().role._tag : "Shutdown")
  const oldestProposalSeconds = () => {
    const oldestMillis = proposals.oldestMillis()
    return oldestMillis === undefined ? 0 : (nowMillis() - oldestMillis) / 1000
  }
  // The lag is `null` if the node has never been up to date since it started. It is then at least as long as
  // the node has been running.
  const lagMillis = () => health.current().lagMillis ?? nowMillis() - state().startMillis

  // The node's role and the progress of its log.
  for (const name of Role.literals)
    gauge(Metric.withAttributes(RaftMetrics.role, { role: name }), () => (role() === name ? 1 : 0))
  gauge(RaftMetrics.term, () => state().currentTerm)
  gauge(RaftMetrics.hasLeader, () => (isRunning() && NodeState.leaderOf(state()) !== null ? 1 : 0))
  gauge(RaftMetrics.lastIndex, () => state().log.lastIndex)
  gauge(RaftMetrics.commitIndex, () => state().commitIndex)
  gauge(RaftMetrics.appliedIndex, appliedIndex)
  gauge(RaftMetrics.unappliedBytes, () => Unapplied.bytes(state(), appliedIndex()))

  // Its health.
  gauge(RaftMetrics.healthy, () => (isRunning() && isServing() ? 1 : 0))
  gauge(RaftMetrics.contradicted, () => (state().contradiction === undefined ? 0 : 1))
  gauge(RaftMetrics.lagSeconds, () => lagMillis() / 1000)
  gauge(RaftMetrics.oldestUnflushedSeconds, () => health.current().unflushedMillis / 1000)
  counter(RaftMetrics.pausedSeconds, () => health.pausedMillis() / 1000)
  gauge(RaftMetrics.clockSkewSeconds, () => health.current().clockSkewSeconds)
  gauge(RaftMetrics.logAheadSeconds, () => health.current().logAheadSeconds)

  // Its peers and elections.
  gauge(RaftMetrics.peers, () => PeerDirectory.peers(state()).size)
  gauge(RaftMetrics.connectedPeers, () => peers.connected.size)
  counter(RaftMetrics.elections, () => elections.started)
  counter(RaftMetrics.leaderChanges, () => elections.leaderChanges)

  // Its calls.
  for (const outcome of ["applied", "none", "unknown"] as const)
    counter(Metric.withAttributes(RaftMetrics.proposals, { outcome }), () => proposals.outcomes[outcome])
  for (const kind of ["queued", "proposals", "reads", "forwarded"] as const)
    gauge(Metric.withAttributes(RaftMetrics.waitingCalls, { kind }), () => countWaiting(raft, queued())[kind])
  histogram(RaftMetrics.proposalSeconds, proposals.durations)
  gauge(RaftMetrics.oldestProposalSeconds, oldestProposalSeconds)

  // Its storage.
  gauge(RaftMetrics.retainedBytes, () => node.store.entries.retainedBytes())
  gauge(RaftMetrics.snapshotBytes, snapshotBytes)
  gauge(RaftMetrics.snapshotFailing, () => (raft.snapshotAttempts.isFailing() ? 1 : 0))
})
