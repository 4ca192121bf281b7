/**
 * Registers the metrics that are read from a running node when they are exported.
 */
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Metric from "effect/Metric"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import type { Durations } from "../../raft/trace/Durations.ts"
import * as RaftMetrics from "../../raft/trace/RaftMetrics.ts"
import type { AppendedProposals } from "../../raft/calls/Proposals.ts"
import * as NodeState from "../../raft/consensus/NodeState.ts"
import * as Unapplied from "../../raft/consensus/Unapplied.ts"
import { queryOutcomes } from "../../machines/model/Monitor.ts"
import type { GroupId, NodeId } from "../../raft/model/NodeId.ts"
import { type AnnouncedStatus, Role } from "../../raft/model/NodeStatus.ts"
import type { Term } from "../../raft/model/Term.ts"
import * as PeerDirectory from "../../raft/peers/PeerDirectory.ts"
import type { RunningNode } from "./RunningNode.ts"
import * as ReplicaStatus from "../../machines/replica/ReplicaStatus.ts"

/** Adds the attributes of a node to all metrics that `effect` records. */
export const withAttributes = <A, E, R>(
  node: { readonly groupId: GroupId; readonly nodeId: NodeId },
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.updateService(effect, Metric.CurrentMetricAttributes, (attributes) => ({
    ...attributes,
    node: node.nodeId,
    group: node.groupId
  }))

/** Counts elections and changes of the leader until the Scope closes. */
const countElections = Effect.fnUntraced(function* (node: RunningNode, initialTerm: Term) {
  const counts = { started: 0, leaderChanges: 0 }
  let lastTerm = initialTerm
  let lastLeader: NodeId | null = null
  const count = ({ leader, role, term }: AnnouncedStatus): void => {
    // The only voter of a group becomes the leader in the turn in which it starts the election.
    if (term > lastTerm && (role === "Candidate" || role === "Leader")) counts.started += 1
    if (leader !== null && lastLeader !== null && leader !== lastLeader) counts.leaderChanges += 1
    lastTerm = term
    lastLeader = leader ?? lastLeader
  }
  yield* node.fork(
    "electionCounts",
    Stream.runForEach(SubscriptionRef.changes(node.status), (status) => Effect.sync(() => count(status)))
  )
  return counts
})

export interface Sources {
  readonly proposals: Pick<AppendedProposals, "durations" | "oldestMillis" | "outcomes">
  readonly connected: ReadonlySet<NodeId>
  readonly snapshotBytes: () => number
  /** The term with which the node has started. */
  readonly initialTerm: Term
}

/** Registers the metrics until the Scope closes. */
export const register = Effect.fnUntraced(function* (
  node: RunningNode,
  { connected, initialTerm, proposals, snapshotBytes }: Sources
) {
  const context = yield* Effect.context()
  const elections = yield* countElections(node, initialTerm)
  const gauge = (metric: Metric.Gauge<number>, read: () => number) =>
    Metric.registerUnsafe(metric, context, {
      get: () => ({ value: read() }),
      update: constVoid,
      modify: constVoid
    })
  const counter = (metric: Metric.Counter<number>, read: () => number) =>
    Metric.registerUnsafe(metric, context, {
      get: () => ({ count: read(), incremental: true }),
      update: constVoid,
      modify: constVoid
    })
  const histogram = (metric: Metric.Histogram<number>, durations: Durations) =>
    Metric.registerUnsafe(metric, context, {
      get: () => durations.state(),
      update: constVoid,
      modify: constVoid
    })
  const role = () => (node.stopped() === undefined ? node.state().role._tag : "Shutdown")
  const hasLeader = () => node.stopped() === undefined && NodeState.leaderOf(node.state()) !== null
  const oldestSeconds = () => {
    const oldestMillis = proposals.oldestMillis()
    return oldestMillis === undefined ? 0 : (node.nowMillis() - oldestMillis) / 1000
  }
  const isHealthy = () => node.stopped() === undefined && node.health.current().state === "Healthy"
  const lagMillis = () => node.health.current().lagMillis ?? node.nowMillis() - node.state().startMillis

  const registrations = [
    ...Role.literals.map((literal) =>
      gauge(Metric.withAttributes(RaftMetrics.role, { role: literal }), () => (role() === literal ? 1 : 0))
    ),
    gauge(RaftMetrics.term, () => node.state().currentTerm),
    gauge(RaftMetrics.hasLeader, () => (hasLeader() ? 1 : 0)),
    gauge(RaftMetrics.lastIndex, () => node.state().log.lastIndex),
    gauge(RaftMetrics.commitIndex, () => node.state().commitIndex),
    gauge(RaftMetrics.appliedIndex, node.appliedIndex),
    gauge(RaftMetrics.unappliedBytes, () => Unapplied.bytes(node.state(), node.appliedIndex())),
    gauge(RaftMetrics.healthy, () => (isHealthy() ? 1 : 0)),
    gauge(RaftMetrics.lagSeconds, () => lagMillis() / 1000),
    gauge(RaftMetrics.oldestUnflushedSeconds, () => node.health.current().unflushedMillis / 1000),
    counter(RaftMetrics.pausedSeconds, () => node.health.pausedMillis() / 1000),
    gauge(RaftMetrics.clockSkewSeconds, () => node.health.current().clockSkewSeconds),
    gauge(RaftMetrics.logAheadSeconds, () => node.health.current().logAheadSeconds),
    gauge(RaftMetrics.peers, () => PeerDirectory.peers(node.state()).size),
    gauge(RaftMetrics.connectedPeers, () => connected.size),
    counter(RaftMetrics.elections, () => elections.started),
    counter(RaftMetrics.leaderChanges, () => elections.leaderChanges),
    ...(["applied", "none", "unknown"] as const).map((outcome) =>
      counter(Metric.withAttributes(RaftMetrics.proposals, { outcome }), () => proposals.outcomes[outcome])
    ),
    ...(["queued", "proposals", "reads", "forwarded"] as const).map((kind) =>
      gauge(Metric.withAttributes(RaftMetrics.waitingCalls, { kind }), () => node.waiting()[kind])
    ),
    histogram(RaftMetrics.proposalSeconds, proposals.durations),
    gauge(RaftMetrics.oldestProposalSeconds, oldestSeconds),
    gauge(RaftMetrics.snapshotBytes, snapshotBytes),
    ...node.replicas.listed.flatMap((replica) => {
      const { machine } = replica
      const status = () => ReplicaStatus.describe(node, replica)
      const quota = node.quotaOf(replica)
      const machineGauge = (metric: Metric.Gauge<number>, read: () => number) =>
        gauge(Metric.withAttributes(metric, { machine: machine.name }), read)
      return [
        machineGauge(RaftMetrics.machineVersion, replica.version),
        ...(quota !== undefined && Number.isFinite(quota.quotaBytes)
          ? [
              machineGauge(RaftMetrics.quotaUsedBytes, quota.usedBytes),
              machineGauge(RaftMetrics.quotaBytes, () => quota.quotaBytes)
            ]
          : []),
        ...Array.from(replica.view().monitor?.queries ?? []).flatMap(([query, { durations, outcomes }]) => {
          const labels = { machine: machine.name, query }
          return [
            counter(
              Metric.withAttributes(RaftMetrics.liveQueryRuns, labels),
              () => replica.liveQueries().runs.get(query) ?? 0
            ),
            histogram(Metric.withAttributes(RaftMetrics.querySeconds, labels), durations),
            ...queryOutcomes.map((outcome) =>
              counter(
                Metric.withAttributes(RaftMetrics.queries, { ...labels, outcome }),
                () => outcomes[outcome]
              )
            )
          ]
        }),
        machineGauge(RaftMetrics.scheduledItems, () => replica.schedule.size),
        machineGauge(RaftMetrics.scheduleBytes, () => replica.schedule.bytes),
        machineGauge(RaftMetrics.scheduleOverdueSeconds, () => status().schedule.overdueMillis / 1000),
        machineGauge(RaftMetrics.failedItems, () => replica.schedule.totals({ state: "Failed" }).count)
      ]
    })
  ]
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      for (const registration of registrations) registration.remove()
    })
  )
})
