/**
 * Restarts a node with a new release, and waits until it is known whether that release can run the cluster's
 * log.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import type { SpecificReason } from "@effect-raft/core/RaftError"
import type { StartError } from "@effect-raft/core/RaftNode"
import { Membership } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Control from "./ClusterControl.ts"
import { properties } from "./NodeFailures.ts"
import type { Nodes } from "./Nodes.ts"

type Refusal = Extract<SpecificReason, StartError>

/** A node may find these at its start, or only when the leader has sent it the rest of the log. */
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

export const restart = Effect.fnUntraced(function* (cluster: Nodes, nodeId: NodeId) {
  const { addressOf, isRunning, state, stopReason, testbed } = cluster
  testbed.trace.note("fault", `deploy to ${addressOf(nodeId)}`)
  yield* cluster.stop(nodeId)
  const commitIndex = Math.max(...cluster.nodeIds.map((each) => state(each).commitIndex))
  const canCatchUp = () => {
    const { membership } = state(nodeId)
    const hasMajority = (voters: ReadonlyArray<{ readonly id: NodeId }>) =>
      voters.filter(({ id }) => isRunning(id)).length * 2 > voters.length
    return Membership.isMember(membership, nodeId) && Membership.votingSets(membership).every(hasMajority)
  }
  const isDecided = () => {
    const { migrationGate: gate } = cluster.local(nodeId).running
    const hasCaughtUp = cluster.appliedIndex(nodeId) >= commitIndex || !canCatchUp()
    return (
      stopReason(nodeId) !== undefined || (hasCaughtUp && (gate.pending === undefined || gate.isAdding()))
    )
  }

  // The caller gets a refusal as an error, so it must not also fail the test.
  yield* Effect.acquireRelease(
    Effect.sync(() =>
      testbed.failures.expect(
        ({ address, property }) =>
          property === properties.breakdown && address === addressOf(nodeId) && isRefusal(stopReason(nodeId))
      )
    ),
    (end) => Effect.sync(end)
  )
  yield* Control.start(cluster, nodeId)
  // A node that cannot reach a leader keeps waiting, while the test continues.
  yield* Effect.result(cluster.until("the node has caught up", isDecided))
  const reason = stopReason(nodeId)
  if (isRefusal(reason)) return yield* Effect.andThen(cluster.stop(nodeId), Effect.fail(reason))
}, Effect.scoped)
