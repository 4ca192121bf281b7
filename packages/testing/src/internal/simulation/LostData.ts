/**
 * Tracks members whose disks were emptied. Such a node has lost its votes and its log. The others ignore it until its
 * removal or demotion is committed, and it must not create a second cluster with other such nodes
 * (docs/decisions/cluster-identity.md).
 */
import {
  Configurations,
  LogIndex,
  Membership,
  type NodeState,
  Quorum,
  type RaftTrace
} from "@effect-raft/core/unstable"
import type { NodeId } from "@effect-raft/core/Identity"
import type { RecoveredState } from "@effect-raft/core/RaftStorage"
import type * as Coverage from "./Coverage.ts"

/** The part of a disk's content that can be read without a copy. */
export type Content = Pick<RecoveredState, "hardState" | "base" | "blocks">

export class LostData {
  /** The previous content of emptied disks whose nodes are not in a cluster again. */
  private readonly lost = new Map<NodeId, Content>()
  private committed: Membership.Configuration = { index: LogIndex.zero, membership: Membership.none }
  private readonly counters: Coverage.Counters
  private readonly onWrong: (what: string) => void

  /** `onWrong` is called with a description of a node that joins a cluster too early. */
  constructor(counters: Coverage.Counters, onWrong: (what: string) => void) {
    this.counters = counters
    this.onWrong = onWrong
  }

  /** Called when the disk of a node is replaced by an empty one. */
  onWipe(nodeId: NodeId, content: Content): void {
    this.counters.wipedDisks += 1
    this.lost.set(nodeId, content)
  }

  /** The previous content of the disk while the others ignore the node: its earlier messages still count. */
  contentOf(nodeId: NodeId): Content | undefined {
    return this.lost.get(nodeId)
  }

  has(nodeId: NodeId): boolean {
    return this.lost.has(nodeId)
  }

  /**
   * Whether a majority of the voters have their data, in the last committed configuration and in all that this node
   * knows.
   */
  leavesQuorum(nodeId: NodeId, { commitIndex, configurations }: NodeState.NodeState): boolean {
    const known = this.lost.has(nodeId)
      ? []
      : Configurations.lastCommittedAndLater(configurations, commitIndex)
    return [this.committed, ...known].every(({ membership }) =>
      Membership.votingSets(membership).every(
        (voters) => voters.filter((voter) => !this.lost.has(voter)).length >= Quorum.majority(voters.length)
      )
    )
  }

  makeTracer(nodeId: NodeId): RaftTrace.RaftTracer {
    return {
      onStart: (state) => {
        // With a log the node still has its old disk: another fault started it just before the disk was emptied.
        if (state.hasCluster && state.log.lastIndex === 0) this.onCluster(nodeId)
      },
      onTurn: ({ after, before }) => {
        const { commitIndex, configurations } = after
        if (commitIndex > this.committed.index)
          this.committed = { index: commitIndex, membership: Configurations.at(configurations, commitIndex) }
        if (after.hasCluster && !before.hasCluster) this.onCluster(nodeId)
      }
    }
  }

  private onCluster(nodeId: NodeId): void {
    if (!this.lost.delete(nodeId)) return
    this.counters.wipedNodesAdded += 1
    if (Membership.isVoter(this.committed.membership, nodeId))
      this.onWrong(`${nodeId} has lost its data, and belongs to a cluster again while it is still a voter`)
  }
}
