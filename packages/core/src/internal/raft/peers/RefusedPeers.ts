/**
 * Remembers why this node and a peer cannot connect, when one of them has refused the other's handshake.
 * `Handshakes` adds the refusals, and the node's status and error messages show them.
 *
 * A refusal is hidden once the peer has been added to the cluster or removed from it, because its reason may
 * then no longer hold.
 */
import { mayBeMember } from "../consensus/MessageCheck.ts"
import type { NodeState } from "../consensus/NodeState.ts"
import type { NodeId } from "../model/NodeId.ts"
import type { Refusals } from "../model/NodeStatus.ts"

interface Refused {
  readonly detail: string
  /** Whether the peer was a member at the time of the refusal. */
  readonly wasMember: boolean
}

/** How many refused peers are remembered. Any process can connect, each time with a different id. */
const maxRefused = 100

export const make = (state: () => NodeState) => {
  /** The latest refusal of each peer, oldest first. */
  const refused = new Map<NodeId, Refused>()
  const reasonOf = (peer: NodeId): string | undefined => {
    const refusal = refused.get(peer)
    return refusal?.wasMember === mayBeMember(state(), peer) ? refusal.detail : undefined
  }
  return {
    reasonOf,
    add: (peer: NodeId, detail: string): void => {
      // Deleting the peer first moves it to the end of the map.
      refused.delete(peer)
      refused.set(peer, { detail, wasMember: mayBeMember(state(), peer) })
      const [oldest] = refused.keys()
      if (oldest !== undefined && refused.size > maxRefused) refused.delete(oldest)
    },
    delete: (peer: NodeId): void => {
      refused.delete(peer)
    },
    all: (): Refusals =>
      Array.from(refused.keys()).flatMap((nodeId) => {
        const reason = reasonOf(nodeId)
        return reason === undefined ? [] : [{ nodeId, reason }]
      })
  }
}
