/**
 * Implements `Cluster.deploy` of `RaftTest`: restarts a node with another release, and waits until it is
 * known whether that release can run the cluster's log. If it cannot, the node stops with a _refusal_, such
 * as `BinaryTooOld`, and the deploy fails with that reason.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import type { SpecificReason } from "@effect-raft/core/RaftError"
import type { StartError } from "@effect-raft/core/RaftNode"
import { Membership } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Control from "./ClusterControl.ts"
import type { Incident } from "./Failures.ts"
import { properties } from "./NodeFailures.ts"
import type { Nodes } from "./Nodes.ts"

/** The reasons that can both fail the start of a node and stop a node that is already running. */
type Refusal = Extract<SpecificReason, StartError>

/**
 * The tags of all refusals. A node may run into one during its start, or only later, when the leader has sent
 * it the rest of the log. So a successful start does not yet mean that the deploy has succeeded.
 */
const refusals = {
  BinaryTooOld: true,
  EngineMismatch: true,
  HistoryChanged: true,
  MachineFailure: true,
  MigrationChanged: true,
  MigrationFailed: true
} satisfies Record<Refusal["_tag"], true>

const isRefusal = (reason: SpecificReason | undefined): reason is Refusal =>
  reason !== undefined && reason._tag in refusals

/**
 * Stops the node, starts it again, and waits until it has caught up or stopped. The caller must already have
 * selected the release that the node runs from its next start.
 */
export const restart = Effect.fnUntraced(function* (cluster: Nodes, nodeId: NodeId) {
  const { addressOf, isRunning, state, stopReason, testbed } = cluster
  testbed.trace.note("fault", `deploy to ${addressOf(nodeId)}`)
  yield* cluster.stop(nodeId)
  // The new release has caught up when it has applied everything that was committed before it started.
  const targetIndex = Math.max(...cluster.nodeIds.map((each) => state(each).commitIndex))

  /** Only a member is sent the log, and there can be a leader to send it only while a majority is running. */
  const canCatchUp = () => {
    const { membership } = state(nodeId)
    const hasMajority = (voters: ReadonlyArray<{ readonly id: NodeId }>) =>
      voters.filter(({ id }) => isRunning(id)).length * 2 > voters.length
    return Membership.isMember(membership, nodeId) && Membership.votingSets(membership).every(hasMajority)
  }

  /** Whether the node has stopped, or has got as far as it can with the log and with its migrations. */
  const isSettled = () => {
    const { migrationGate } = cluster.local(nodeId).running
    const isDoneWithLog = cluster.appliedIndex(nodeId) >= targetIndex || !canCatchUp()
    if (stopReason(nodeId) !== undefined) return true
    // A SQL machine that is being added to the cluster is created only when all members have it. Its
    // migrations therefore stay pending until the test has deployed to the other nodes too.
    return isDoneWithLog && (migrationGate.pending === undefined || migrationGate.isAdding())
  }

  // A node that stops on its own normally fails the test. But the caller gets a refusal as an error, so
  // accept that incident for as long as this deploy runs.
  const isRefusalOfNode = ({ address, property }: Incident) =>
    property === properties.breakdown && address === addressOf(nodeId) && isRefusal(stopReason(nodeId))
  yield* Effect.acquireRelease(
    Effect.sync(() => testbed.failures.expect(isRefusalOfNode)),
    (stopExpecting) => Effect.sync(stopExpecting)
  )

  yield* Control.start(cluster, nodeId)
  // Ignore a timeout. A node that cannot reach a leader keeps waiting for one, while the test continues.
  yield* Effect.result(cluster.until("the node has caught up", isSettled))
  const reason = stopReason(nodeId)
  // The cluster counts a node that has stopped on its own as running, and would ignore a later `start`. So
  // close it before failing.
  if (isRefusal(reason)) return yield* Effect.andThen(cluster.stop(nodeId), Effect.fail(reason))
}, Effect.scoped)
