/**
 * Tracks which peers a node can reach, in two senses:
 *
 * - A peer is _connected_ while its connection is open. Every node notices a closed connection immediately.
 *   Finalizers, and commands with the option `failFast`, give up when no quorum is connected, instead of
 *   waiting for their timeout (see docs/decisions/still-clock.md).
 * - A peer is _reachable_ if it is connected and has answered within an election timeout. This is known only
 *   to the leader, which shows it in its status.
 *
 * The rules of Raft don't use this module. A connection may be back a moment later, and a leader that had
 * stepped down for it would have caused a needless election.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { NoLeader, OutcomeUnknown } from "../errors/Unavailable.ts"
import { leaderOf, type NodeState, peersOf } from "../consensus/NodeState.ts"
import * as Quorum from "../consensus/Quorum.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { PeerStatuses } from "../model/NodeStatus.ts"

export type Reachability = ReturnType<typeof make>

/** `isVolatile` means that the node's storage is in memory, as in tests. */
export const make = (state: () => NodeState, isConnected: (peer: NodeId) => boolean, isVolatile: boolean) => {
  /** Opened whenever a connection is lost, to wake the fibers that wait in `unavailable`. */
  const peerLost = Latch.makeUnsafe(false)
  /** A summary of the reachable peers and their stores, as of the last call to `havePeersChanged`. */
  let peersSummary = ""
  /** The last term in which the connection to the leader broke. */
  let lostLeaderTerm = Number.NEGATIVE_INFINITY

  /** Whether this node and its connected peers form a quorum. */
  const hasQuorum = (): boolean =>
    Quorum.isQuorum(state(), (voter) => voter === state().self || isConnected(voter))

  /** Whether the leader has gone without transferring its leadership, and has no successor yet. */
  const isFailingOver = (): boolean => {
    const { currentTerm, self } = state()
    // The election of a successor takes place in the term after the loss.
    const isLossRecent = currentTerm <= lostLeaderTerm + 1
    if (!isLossRecent) return false
    const leader = leaderOf(state())
    const hasLeader = leader === self || (leader !== null && isConnected(leader))
    return !hasLeader
  }

  /**
   * Whether a finalizer or a `failFast` command should wait for the cluster. That needs a connected quorum.
   *
   * With in-memory storage, they don't wait for a failover either, because the test would hang. When an
   * assertion fails, a test closes its nodes with a defect, so the leader stops as if it had crashed. The
   * election that follows may need a timer, but nobody advances the `TestClock` any more.
   */
  const isWorthWaiting = (): boolean => hasQuorum() && !(isVolatile && isFailingOver())

  /**
   * Completes when there is no point in waiting for the cluster. It checks again after each lost connection.
   */
  const unavailable: Effect.Effect<void> = Effect.suspend(() => {
    if (!isWorthWaiting()) return Effect.void
    peerLost.closeUnsafe()
    // A transport that has lost one of two connections to a peer reports the peer as lost, and right after
    // that as found. Yield before the next check, so that it sees both reports.
    return peerLost.await.pipe(Effect.andThen(Effect.yieldNow), Effect.andThen(unavailable))
  })

  /** What a leader knows about each other member, for its status. On any other node, the list is empty. */
  const describePeers = (): ReadonlyArray<Omit<PeerStatuses[number], "missingBytes" | "receiving">> => {
    const { config, role, stores } = state()
    if (role._tag !== "Leader") return []
    // The timeout is measured back from the last heartbeat, not from now. If this process has just been
    // paused, the contact times are not corrected for that until the actor's next turn, and every peer would
    // appear to be silent.
    const sinceMillis = role.heartbeatMillis - config.electionTimeoutMillis
    return peersOf(state()).map((nodeId) => {
      const { appliedIndex, contactMillis, matchIndex } = role.progress.get(nodeId)!
      const isReachable = isConnected(nodeId) && contactMillis > sinceMillis
      return { nodeId, isReachable, storeId: stores.get(nodeId) ?? null, matchIndex, appliedIndex }
    })
  }

  return {
    isConnected,
    hasQuorum,
    unavailable,
    describePeers,
    onPeerLost: (peer: NodeId): void => {
      if (leaderOf(state()) === peer) lostLeaderTerm = state().currentTerm
      peerLost.openUnsafe()
    },
    /** Whether the reachable peers or their stores have changed since the previous call. */
    havePeersChanged: (): boolean => {
      const previousSummary = peersSummary
      peersSummary = describePeers()
        .map(({ isReachable, storeId }) => (isReachable ? storeId : "unreachable"))
        .join()
      return peersSummary !== previousSummary
    },
    /**
     * Fails a proposal as soon as the cluster is `unavailable`, instead of waiting until the request timeout.
     * If it is unavailable from the start, the proposal never runs, and the error is `NoLeader`. Later the
     * command may already be in a log, so the error is `OutcomeUnknown`.
     */
    failFast: <A, E>(proposal: Effect.Effect<A, E>): Effect.Effect<A, E | NoLeader | OutcomeUnknown> =>
      Effect.suspend((): Effect.Effect<A, E | NoLeader | OutcomeUnknown> => {
        if (!isWorthWaiting()) return Effect.fail(new NoLeader({ waitedMillis: 0 }))
        const detail = "the node has lost its leader, or its connections to a majority of the voters"
        return Effect.raceFirst(
          proposal,
          Effect.flatMap(unavailable, () => Effect.fail(new OutcomeUnknown({ detail })))
        )
      })
  }
}
