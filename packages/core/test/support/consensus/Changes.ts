/**
 * Helpers for the tests of membership changes that use the single node of `Harness.ts`: short constructors
 * for the changes, and a leader that is ready to accept one. For example,
 * `settledLeader().changes(add("n4"))` asks the leader of three voters to add a learner.
 */
import type { MembershipChange } from "../../../src/internal/raft/model/Membership.ts"
import * as Build from "./Build.ts"
import { type Given, leader, type Subject } from "./Harness.ts"

/** Adds a learner. With `autoPromote`, the leader makes it a voter once it has caught up. */
export const add = (name: string, autoPromote?: boolean): MembershipChange => ({
  _tag: "AddLearner",
  nodeId: Build.id(name),
  address: `memory:${name}`,
  ...(autoPromote === undefined ? undefined : { autoPromote })
})

export const promote = (name: string): MembershipChange => ({ _tag: "Promote", nodeId: Build.id(name) })

export const demote = (name: string): MembershipChange => ({ _tag: "Demote", nodeId: Build.id(name) })

export const remove = (name: string): MembershipChange => ({ _tag: "Remove", nodeId: Build.id(name) })

/**
 * Makes exactly these nodes the voters. Such a change must name each voter that it may remove, so this one
 * names n1 to n9, which are all the nodes that the harness knows.
 */
export const replace = (...names: ReadonlyArray<string>): MembershipChange => ({
  _tag: "ReplaceVoters",
  voters: names.map(Build.id),
  mayRemove: Array.from({ length: 9 }, (_, index) => Build.id(`n${index + 1}`))
})

/** Changes the address of a member. */
export const move = (name: string, address: string): MembershipChange => ({
  _tag: "Move",
  nodeId: Build.id(name),
  address
})

/** Each of the peers tells the leader `node` that it has the whole log. Returns `node`. */
export const acknowledgedBy = (node: Subject, ...peers: ReadonlyArray<string>): Subject => {
  for (const peer of peers) {
    const { log, currentTerm, role } = node.state
    const round = role._tag === "Leader" ? role.round : 0
    const isLearner = node.state.membership.learners.some(({ id }) => id === peer)
    // A learner reports an applied index of 0 until it has verified the state with which it started, and the
    // leader does not promote it before that. Reporting 1 lets it be promoted.
    const applied = isLearner ? 1 : 0
    node.receives(peer, Build.accepted({ term: currentTerm, match: log.lastIndex, applied, round }))
  }
  return node
}

/**
 * A leader whose whole log is committed and acknowledged by all members. By default it leads term 2, and its
 * log has only its no-op, at index 1. A leader refuses membership changes until it has committed that no-op.
 */
export const settledLeader = (given: Partial<Given> = {}): Subject => {
  const node = leader({ term: 2, ...given })
  const memberCount = (given.voters ?? 3) + (given.learners ?? 0)
  const members = Array.from({ length: memberCount }, (_, index) => `n${index + 1}`)
  const peers = members.filter((name) => name !== "n1")
  return acknowledgedBy(node, ...peers)
}
