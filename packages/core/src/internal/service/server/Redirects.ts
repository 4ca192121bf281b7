/**
 * Decides whether a follower forwards the commands of one remote client to the leader. `PendingRequests`
 * records each redirect here, and `ClientCommands` asks before it proposes a command.
 *
 * In each term, a follower first _redirects_ the client: it answers with `NotLeader`, which names the leader.
 * If the client still sends commands here afterwards, it evidently can't reach the leader, for example
 * because it is behind a load balancer. From then on, the follower forwards them.
 */
import type { NodeId } from "../../raft/model/NodeId.ts"
import type { RunningNode } from "../node/RunningNode.ts"
import { isLeaderUnknown } from "./AwaitLeader.ts"

/**
 * The shortest silence of the leader that keeps this node from forwarding commands (see `forwardsTo`). By
 * default, a client needs a second to give up on a dead host (`connectTimeout`). After a shorter silence, we
 * assume that the link to the leader is only slow. Forwarding is better then, because a second redirect would
 * cost the client another dial.
 */
const minSilenceMillis = 750

export class Redirects {
  /** When, and in which term, this node last redirected the client. */
  private lastRedirect: { readonly term: number; readonly atMillis: number } | undefined
  private readonly node: RunningNode

  constructor(node: RunningNode) {
    this.node = node
  }

  /** Call this when the client is told that another node leads. */
  record(): void {
    this.lastRedirect = { term: this.node.state().currentTerm, atMillis: this.node.nowMillis() }
  }

  /** The leader to which this client's commands are to be forwarded, or `undefined` if they are not. */
  forwardsTo(): NodeId | undefined {
    if (this.lastRedirect === undefined) return undefined
    const { config, currentTerm, role } = this.node.state()
    if (currentTerm !== this.lastRedirect.term || role._tag !== "Follower") return undefined
    // The client may also have come back because the leader is dead, and then a forwarded command would end
    // with an unknown outcome. So if a heartbeat was already overdue at the redirect, forwarding does not
    // begin until the leader is heard from again.
    const overdueMillis = Math.max(minSilenceMillis, 1.5 * config.heartbeatIntervalMillis)
    const isSilent = role.leaderContactMillis < this.lastRedirect.atMillis - overdueMillis
    if (isSilent || isLeaderUnknown(this.node)) return undefined
    return role.leader ?? undefined
  }
}
