/**
 * The peers of a leader that belong to no cluster yet. They may join when a quorum has confirmed that it leads.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as ClusterCreation from "../consensus/ClusterCreation.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import type { Introduction, StoreId } from "../model/ClusterIdentity.ts"
import type { NodeId } from "../model/NodeId.ts"

export interface Newcomers {
  /** A peer has introduced itself. This can resume the fiber of `run`. */
  readonly meet: (peer: NodeId, introduction: Introduction) => void
  /** The store of `peer`, if it may join. */
  readonly admitted: (peer: NodeId) => StoreId | null
  /** Admits newcomers, and tells them with `reintroduce`. */
  readonly run: (reintroduce: Effect.Effect<void>) => Effect.Effect<never>
}

interface Newcomer extends ClusterCreation.Meeting {
  readonly storeId: StoreId
  isAdmitted: boolean
}

export const make = (state: () => NodeState): Newcomers => {
  const newcomers = new Map<NodeId, Newcomer>()
  const hasWaiting = Latch.makeUnsafe(false)
  return {
    meet: (peer, { cluster, storeId }) => {
      const { currentTerm, role } = state()
      if (cluster !== null || role._tag !== "Leader") return void newcomers.delete(peer)
      newcomers.set(peer, { storeId, term: currentTerm, round: role.round, isAdmitted: false })
      hasWaiting.openUnsafe()
    },
    admitted: (peer) => {
      const newcomer = newcomers.get(peer)
      return newcomer?.isAdmitted === true ? newcomer.storeId : null
    },
    run: Effect.fnUntraced(function* (reintroduce) {
      while (true) {
        yield* hasWaiting.await
        // The transport that reports the meeting has to finish with it first, or `reintroduce` would leave the peer out.
        yield* Effect.yieldNow
        const waiting = Array.from(newcomers.values()).filter(({ isAdmitted }) => !isAdmitted)
        const admitted = waiting.filter((newcomer) => ClusterCreation.hasLedSince(state(), newcomer))
        for (const newcomer of admitted) newcomer.isAdmitted = true
        // The latch closes before `reintroduce`, so that a peer that is met meanwhile opens it again.
        if (admitted.length === waiting.length) hasWaiting.closeUnsafe()
        if (admitted.length > 0) yield* reintroduce
        if (admitted.length < waiting.length) yield* Effect.sleep(state().config.heartbeatIntervalMillis)
      }
    })
  }
}
