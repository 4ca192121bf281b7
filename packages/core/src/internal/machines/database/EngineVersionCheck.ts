/**
 * Compares the _engine version_ of this node's database with those of its peers. For a SQL machine, that is
 * the version of SQLite, which comes with Node.js (see `DatabasePort.EngineVersion`). Each node announces its
 * version in its transport attributes when it connects.
 *
 * A peer with a different version is not refused, because the versions must differ for a while during a
 * rolling upgrade. The node only logs a warning, and `Migrator` uses `checkVoters` before it requests a
 * migration.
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

/**
 * The transport attributes by which a node announces its engine version. A node without a database has none.
 */
export const attributesOf = (engine: EngineVersion | undefined): Record<string, string> =>
  engine === undefined ? {} : { engine: engine.name, runtime: engine.runtime }

/** A peer could send strings of any length, and they end up in error messages and log lines. */
const maxAttributeLength = 100

const fromAttributes = ({
  engine,
  runtime = ""
}: Readonly<Record<string, string>>): EngineVersion | undefined =>
  engine === undefined
    ? undefined
    : { name: engine.slice(0, maxAttributeLength), runtime: runtime.slice(0, maxAttributeLength) }

/**
 * Returns an error if another voter announced a different engine version than ours when it last connected. A
 * node stops at a migration if its version is not the leader's (see `ReplayCheck`), so the migration could
 * cost the cluster its quorum. A voter that has not announced a version passes. `migration` describes the
 * migration for the error.
 */
export const checkVoters = (
  machine: Machine,
  { membership, self }: NodeState,
  attributesOfPeer: Endpoint["attributesOf"],
  migration: string
): EngineMismatch | undefined => {
  const own = machine.evaluation!.engine()
  for (const voter of Membership.sortedVoterIds(membership)) {
    if (voter === self) continue
    const ofVoter = fromAttributes(attributesOfPeer(voter))
    if (ofVoter !== undefined && ofVoter.name !== own.name)
      return new EngineMismatch({ machine: machine.name, own, needed: ofVoter, detail: migration, voter })
  }
  return undefined
}

/**
 * Returns a function to call after each turn of the Raft node. If the turn has reported the connected peers,
 * it returns an Effect that warns of those with a different engine version. A peer causes only one warning,
 * until it changes its version again.
 */
export const make = (engine: EngineVersion, endpoint: Pick<Endpoint, "attributesOf">) => {
  /** The name of the version that each peer had when it was last checked. */
  const lastSeen = new Map<NodeId, string>()
  const warnIfDifferent = (peer: NodeId): Effect.Effect<void> => {
    const other = fromAttributes(endpoint.attributesOf(peer))?.name
    if (other === undefined || lastSeen.get(peer) === other) return Effect.void
    lastSeen.set(peer, other)
    return other === engine.name
      ? Effect.void
      : Effect.logWarning(
          `This node runs ${engine.name}, but ${peer} runs ${other}. This is expected while you change the version of Node.js. ` +
            "Finish that soon: until then no migration can run, and a node stops if a command has a different result on it than on the leader"
        )
  }
  return ({ events }: Turn): Effect.Effect<void> | undefined => {
    const peersFound = events.findLast((event) => event._tag === "PeersFound")
    return peersFound && Effect.forEach(peersFound.peers, warnIfDifferent, { discard: true })
  }
}
