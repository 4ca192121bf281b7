/** Membership changes, and leaders that can accept them. */
import type { MembershipChange } from "../../../src/internal/raft/model/Membership.ts"
import * as Build from "./Build.ts"
import { type Given, leader, type Subject } from "./Harness.ts"

export const add = (name: string, autoPromote?: boolean): MembershipChange => ({
  _tag: "AddLearner",
  nodeId: Build.id(name),
  address: `memory:${name}`,
  ...(autoPromote === undefined ? undefined : { autoPromote })
})
export const promote = (name: string): MembershipChange => ({ _tag: "Promote", nodeId: Build.id(name) })
export const demote = (name: string): MembershipChange => ({ _tag: "Demote", nodeId: Build.id(name) })
export const remove = (name: string): MembershipChange => ({ _tag: "Remove", nodeId: Build.id(name) })
/** May remove any of the first nine nodes. */
export const replace = (...names: ReadonlyArray<string>): MembershipChange => ({
  _tag: "ReplaceVoters",
  voters: names.map(Build.id),
  mayRemove: Array.from({ length: 9 }, (_, at) => Build.id(`n${at + 1}`))
})
export const move = (name: string, address: string): MembershipChange => ({
  _tag: "Move",
  nodeId: Build.id(name),
  address
})

/** The peers acknowledge the whole log. */
export const acknowledgedBy = (node: Subject, ...peers: ReadonlyArray<string>): Subject => {
  for (const peer of peers) {
    const { log, currentTerm, role } = node.state
    const round = role._tag === "Leader" ? role.round : 0
    const isLearner = node.state.membership.learners.some(({ id }) => id === peer)
    // A learner shows with its applied index that it has passed the check of its start.
    const applied = isLearner ? 1 : 0
    node.receives(peer, Build.accepted({ term: currentTerm, match: log.lastIndex, applied, round }))
  }
  return node
}

/** The leader of term 2. Its no-op at index 1 is committed, and all members have it. */
export const settled = (given: Partial<Given> = {}): Subject => {
  const node = leader({ term: 2, ...given })
  const others = (given.voters ?? 3) + (given.learners ?? 0)
  return acknowledgedBy(node, ...Array.from({ length: others - 1 }, (_, position) => `n${position + 2}`))
}
