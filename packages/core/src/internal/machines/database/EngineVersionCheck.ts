/**
 * Compares the engine of this node's database with those of its peers (see `DatabasePort.EngineVersion`). A
 * peer with a different one is not refused, because engines must differ for a while during a rolling
 * upgrade.
 */
import * as Effect from "effect/Effect"
import type { EngineVersion } from "../model/DatabasePort.ts"
import { EngineMismatch } from "../../../RaftError.ts"
import type { NodeState } from "../../raft/consensus/NodeState.ts"
import type { Machine } from "../definition/Machine.ts"
import * as Membership from "../../raft/model/Membership.ts"
import type { NodeId } from "../../raft/model/NodeId.ts"
import type { Endpoint } from "../../raft/ports/RaftTransport.ts"
import type { Turn } from "../../raft/trace/RaftTrace.ts"

/** The transport attributes by which a node announces its engine. */
export const attributesOf = (engine: EngineVersion | undefined): Record<string, string> =>
  engine === undefined ? {} : { engine: engine.name, runtime: engine.runtime }

const fromAttributes = ({
  engine,
  runtime = ""
}: Readonly<Record<string, string>>): EngineVersion | undefined =>
  engine === undefined ? undefined : { name: engine.slice(0, 100), runtime: runtime.slice(0, 100) }

/** Why this node must not ask for a migration: a voter had a different engine when it last connected. */
export const checkVoters = (
  machine: Machine,
  { membership, self }: NodeState,
  attributesOfPeer: Endpoint["attributesOf"],
  migration: string
): EngineMismatch | undefined => {
  const own = machine.evaluation!.engine()
  for (const voter of Membership.sortedVoterIds(membership)) {
    const needed = voter === self ? undefined : fromAttributes(attributesOfPeer(voter))
    if (needed !== undefined && needed.name !== own.name)
      return new EngineMismatch({ machine: machine.name, own, needed, detail: migration, voter })
  }
  return undefined
}

/** Returns what to log after a turn: one warning for each peer, until that peer changes its engine again. */
export const make = (engine: EngineVersion, endpoint: Pick<Endpoint, "attributesOf">) => {
  const known = new Map<NodeId, string>()
  const check = (peer: NodeId): Effect.Effect<void> => {
    const other = fromAttributes(endpoint.attributesOf(peer))?.name
    if (other === undefined || known.get(peer) === other) return Effect.void
    known.set(peer, other)
    return other === engine.name
      ? Effect.void
      : Effect.logWarning(
          `This node runs ${engine.name}, but ${peer} runs ${other}. This is expected while you change the version of Node.js. ` +
            "Finish that soon: until then no migration can run, and a node stops if a command has a different result on it than on the leader"
        )
  }
  return ({ events }: Turn): Effect.Effect<void> | undefined => {
    const found = events.findLast((event) => event._tag === "PeersFound")
    return found && Effect.forEach(found.peers, check, { discard: true })
  }
}
