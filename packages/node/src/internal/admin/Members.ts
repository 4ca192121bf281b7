/**
 * The members of a cluster as the admin API and the dashboard show them.
 */
import { Membership } from "@effect-raft/core/unstable"
import { type AnyStatus, hasMachines } from "../AnyNode.ts"
import type { Member } from "./Api.ts"
import type { Administration } from "@effect-raft/core/RaftNode"

/** Lists the members according to a status of `node`, whose own HTTP API is at `ownUrl`. */
export const toMembers = (
  node: Administration,
  ownUrl: string,
  { membership, peers, refusals }: Pick<AnyStatus, "membership" | "peers" | "refusals">
): ReadonlyArray<Member> => {
  const votingSets = Membership.votingSets(membership)
  return Membership.allMembers(membership).map(({ address, id }) => {
    // A voter is a node id together with the id of its store, that is, of its data directory. Only the
    // leader's status has `peers`, so only the leader can tell that a voter now runs with another store.
    const runningStoreId = peers.find(({ nodeId }) => nodeId === id)?.storeId ?? null
    const hasWrongStore =
      runningStoreId !== null &&
      votingSets.flat().some((voter) => voter.id === id && voter.storeId !== runningStoreId)
    return {
      id,
      address,
      membership: kindOfMember(votingSets, id),
      http: urlOf(node, ownUrl, id),
      clients: hasMachines(node) ? (node.clientAddressOf(id) ?? null) : null,
      refusal: refusals.find(({ nodeId }) => nodeId === id)?.reason ?? null,
      ...(hasWrongStore && { hasWrongStore })
    }
  })
}

/**
 * `votingSets` is a single set of voters, or, during joint consensus, the new set followed by the old one.
 */
const kindOfMember = (
  votingSets: ReturnType<typeof Membership.votingSets>,
  id: string
): Member["membership"] => {
  const isInSet = votingSets.map((voters) => voters.some((voter) => voter.id === id))
  if (isInSet.every(Boolean)) return "voter"
  if (!isInSet.includes(true)) return "learner"
  const isInNewSet = isInSet[0] === true
  return isInNewSet ? "joining" : "leaving"
}

/**
 * The URL of a member's HTTP API, or `null` if it is unknown. Peers announce theirs in the attribute `http`.
 */
export const urlOf = (node: Administration, ownUrl: string, id: string): string | null => {
  if (id === node.nodeId) return ownUrl
  return node.attributesOf(id)["http"] ?? null
}
