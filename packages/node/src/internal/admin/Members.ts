/**
 * The members of a cluster as the admin API shows them.
 */
import { Membership } from "@effect-raft/core/unstable"
import { type AnyStatus, hasMachines } from "../AnyNode.ts"
import type { Member } from "./Api.ts"
import type { Administration } from "@effect-raft/core/RaftNode"

/**
 * The members according to the status of a node, whose own URL is `url`. The other members' URLs come from
 * their `http` attribute.
 */
export const toMembers = (
  node: Administration,
  url: string,
  { membership, peers, refusals }: Pick<AnyStatus, "membership" | "peers" | "refusals">
): ReadonlyArray<Member> => {
  const sets = Membership.votingSets(membership)
  return Membership.allMembers(membership).map(({ address, id }) => {
    const votes = sets.map((set) => set.some((voter) => voter.id === id))
    const storeId = peers.find(({ nodeId }) => nodeId === id)?.storeId ?? null
    const hasWrongStore = sets
      .flat()
      .some((voter) => voter.id === id && storeId !== null && voter.storeId !== storeId)
    return {
      id,
      address,
      membership: votes.every(Boolean)
        ? "voter"
        : votes.includes(true)
          ? votes[0] === true
            ? "joining"
            : "leaving"
          : "learner",
      http: urlOf(node, url, id),
      clients: hasMachines(node) ? (node.clientAddressOf(id) ?? null) : null,
      refusal: refusals.find(({ nodeId }) => nodeId === id)?.reason ?? null,
      ...(hasWrongStore && { hasWrongStore })
    }
  })
}

/** The URL of a node's HTTP API; `null` if unknown. */
export const urlOf = (node: Administration, ownUrl: string, id: string): string | null => {
  if (id === node.nodeId) return ownUrl
  return node.attributesOf(id)["http"] ?? null
}
