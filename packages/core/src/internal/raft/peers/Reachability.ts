/**
 * Which peers a node can reach.
 *
 * A closed connection is noticed immediately, so calls that need to fail fast ask whether a quorum is still
 * _connected_. A silent peer is noticed only after an election timeout, and only by the leader, whose status
 * says which peers are _reachable_.
 *
 * The rules of Raft use neither: a connection may be back a moment later.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { NoLeader, OutcomeUnknown } from "../errors/Unavailable.ts"
import { leaderOf, type NodeState, peersOf } from "../consensus/NodeState.ts"
import * as Quorum from "../consensus/Quorum.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { PeerStatuses } from "../model/NodeStatus.ts"

export type Reachability = ReturnType<typeof make>

export const make = (state: () => NodeState, isConnected: (peer: NodeId) => boolean, isVolatile: boolean) => {
  const peerLost = Latch.makeUnsafe(false)
  let announced = ""
  /** The last term in which the connection to the leader broke. */
  let lostLeaderTerm = Number.NEGATIVE_INFINITY

  /** Whether this node and its connected peers form a quorum. */
  const hasQuorum = (): boolean =>
    Quorum.isQuorum(state(), (voter) => voter === state().self || isConnected(voter))

  /** Whether the leader has gone without a transfer, and has no successor yet. */
  const isFailingOver = (): boolean => {
    const { currentTerm, self } = state()
    const leader = leaderOf(state())
    return currentTerm <= lostLeaderTerm + 1 && leader !== self && (leader === null || !isConnected(leader))
  }

  /**
   * Whether a finalizer should wait for the cluster. With in-memory storage it does not wait for a failover,
   * which may need a timer. When an assertion fails, a test closes its nodes with a defect, which stops them
   * like a crash, and nobody advances its `TestClock`.
   */
  const isWorthWaiting = (): boolean => hasQuorum() && !(isVolatile && isFailingOver())

  /** Completes when there is no point in waiting for the cluster. */
  const unavailable: Effect.Effect<void> = Effect.suspend(() => {
    if (!isWorthWaiting()) return Effect.void
    peerLost.closeUnsafe()
    // A transport that has lost one of two connections reports the peer as lost, and right after that as
    // found.
    return peerLost.await.pipe(Effect.andThen(Effect.yieldNow), Effect.andThen(unavailable))
  })

  const describePeers = (): ReadonlyArray<Omit<PeerStatuses[number], "missingBytes" | "receiving">> => {
    const { config, role, stores } = state()
    if (role._tag !== "Leader") return []
    // Measured from the last heartbeat, because contact times are not corrected for a process pause until the
    // next turn.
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
      const previous = announced
      announced = describePeers()
        .map(({ isReachable, storeId }) => isReachable && storeId)
        .join()
      return announced !== previous
    },
    /**
     * Fails a proposal as soon as the cluster is `unavailable`, instead of waiting until the request timeout.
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
