/**
 * Warns about a peer whose state machine runs on another engine (see `OnDisk.engine`). It is not refused, because engines
 * must differ for a while during a rolling upgrade.
 */
import * as Effect from "effect/Effect"
import type { NodeId } from "../model/NodeId.ts"
import type { Endpoint } from "../ports/RaftTransport.ts"
import type { Turn } from "../trace/RaftTrace.ts"

const attribute = "engine"

/** The transport attributes by which a node announces its engine. */
export const attributesOf = (engine: string | undefined): Record<string, string> =>
  engine === undefined ? {} : { [attribute]: engine }

/** Returns what to log after a turn: one warning for each peer, until that peer changes its engine again. */
export const make = (engine: string | undefined, endpoint: Pick<Endpoint, "attributesOf">) => {
  const known = new Map<NodeId, string>()
  const check = (peer: NodeId): Effect.Effect<void> => {
    const other = endpoint.attributesOf(peer)[attribute]
    if (other === undefined || known.get(peer) === other) return Effect.void
    known.set(peer, other)
    return other === engine
      ? Effect.void
      : Effect.logWarning(
          `This node runs its state machine on ${engine}, but ${peer} on ${other.slice(0, 100)}. The same command may ` +
            "have different results on them, and a node whose state differs from the majority's stops. This is expected " +
            "during a rolling upgrade: finish it soon, so that all members run the same version"
        )
  }
  return ({ events }: Turn): Effect.Effect<void> | undefined => {
    const found = engine === undefined ? undefined : events.findLast((event) => event._tag === "PeersFound")
    return found && Effect.forEach(found.peers, check, { discard: true })
  }
}
