/**
 * Tests the functions that count majorities (`raft/consensus/Quorum`; paper, sections 5.2 and 6), mostly by
 * comparing them with naive versions on random inputs. A _quorum_ is a majority of every set of voters. There
 * is one such set, or two in a joint membership.
 */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { describe, expect, it } from "vitest"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as Quorum from "../../../src/internal/raft/consensus/Quorum.ts"
import * as Membership from "../../../src/internal/raft/model/Membership.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower } from "../../support/consensus/Harness.ts"

/** `count` consecutive node ids. They begin with n1, unless `skipped` ids are left out first. */
const nodeIds = (count: number, skipped = 0): Array<NodeId> =>
  Array.from({ length: count }, (_, at) => Build.id(`n${at + 1 + skipped}`))

/** The voters, optionally followed by the outgoing voters of a joint membership. */
type VotingSets = ReadonlyArray<ReadonlyArray<NodeId>>

const toMembership = ([voters = [], outgoing = []]: VotingSets) => Build.joint({ voters, outgoing })

const { state: anyState } = follower({ term: 1 })

/** A node's state with this membership. It knows of no replaced data directories, so every voter counts. */
const stateWith = (membership: Membership.Membership) => ({ ...anyState, stores: new Map(), membership })

/** Whether, in each set that is not empty, `holds` is true for more than half of the voters. */
const naiveIsQuorum = (sets: VotingSets, holds: (voter: NodeId) => boolean): boolean =>
  sets.every((set) => set.length === 0 || set.filter(holds).length > set.length / 2)

/** The largest of the voters' values that a quorum has reached, or `Infinity` if there are no voters. */
const naiveReachedByMajority = (sets: VotingSets, valueOf: (voter: NodeId) => number): number => {
  const values = sets.flat().map(valueOf)
  for (const value of values.toSorted((a, b) => b - a)) {
    if (naiveIsQuorum(sets, (voter) => valueOf(voter) >= value)) return value
  }
  return Number.POSITIVE_INFINITY
}

/** One set of up to eight voters, or two that may overlap. A set may be empty. */
const drawSets = (rng: Rng): VotingSets => {
  const first = nodeIds(rng.below(9))
  return rng.happens(1 / 2) ? [first] : [first, nodeIds(rng.below(9), rng.below(9))]
}

describe("the value that a quorum has reached", () => {
  it("equals the result of a naive search for random sets and values", () => {
    const rng = makeRng(10)
    for (let round = 0; round < scaled(20_000); round++) {
      const sets = drawSets(rng)
      // There are only six different values, so that ties are common.
      const values = new Map(sets.flat().map((voter) => [voter, rng.below(6)]))
      const valueOf = (voter: NodeId) => values.get(voter) ?? 0
      const found = Quorum.reachedByMajority(stateWith(toMembership(sets)), valueOf)
      expect(found, JSON.stringify([sets, [...values]])).toBe(naiveReachedByMajority(sets, valueOf))
    }
  })

  it("is the median of five voters' values, also if some or all of them are infinite", () => {
    const voters = nodeIds(5)
    const state = stateWith(toMembership([voters]))
    const values = [Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY, 5, 7]
    expect(Quorum.reachedByMajority(state, (voter) => values[voters.indexOf(voter)]!)).toBe(5)
    expect(Quorum.reachedByMajority(state, () => Number.NEGATIVE_INFINITY)).toBe(Number.NEGATIVE_INFINITY)
  })
})

describe("a majority", () => {
  it.each([
    [1, 1],
    [2, 2],
    [3, 2],
    [4, 3],
    [5, 3],
    [6, 4],
    [7, 4]
  ])("of %i voters is %i", (size, majority) => {
    expect(Quorum.majority(size)).toBe(majority)
    // Two majorities always share a voter. With one voter less in each, they would not have to.
    expect(2 * majority).toBeGreaterThan(size)
    expect(2 * (majority - 1)).toBeLessThanOrEqual(size)
  })
})

describe("the result of an election", () => {
  it("equals the result of a naive count for random elections", () => {
    const rng = makeRng(11)
    for (let round = 0; round < scaled(20_000); round++) {
      const sets = drawSets(rng)
      const votes = new Map<NodeId, boolean>()
      for (const voter of sets.flat()) {
        const isSilent = rng.happens(1 / 3)
        if (!isSilent) votes.set(voter, rng.happens(1 / 2))
      }
      const expected = naiveIsQuorum(sets, (voter) => votes.get(voter) === true)
      expect(Quorum.isWon(toMembership(sets), votes), JSON.stringify([sets, [...votes]])).toBe(expected)
    }
  })

  it("is not a win if only nodes outside the sets have granted their votes", () => {
    // The voters are n1 to n3, and the votes are those of n4 to n9.
    const votes = new Map(nodeIds(6, 3).map((outsider) => [outsider, true]))
    expect(Quorum.isWon(toMembership([nodeIds(3)]), votes)).toBe(false)
  })
})

describe("the votes that a membership counts", () => {
  const drawMembers = (rng: Rng): Array<Membership.Member> =>
    nodeIds(1 + rng.below(7), rng.below(4)).map((id) => ({ id, address: id }))

  /** The sets are drawn independently, so a node may be listed both as a learner and as a voter. */
  const drawMembership = (rng: Rng): Membership.Membership => {
    const shared = { voters: drawMembers(rng), learners: drawMembers(rng) }
    return rng.happens(1 / 2)
      ? { _tag: "Simple", ...shared }
      : { _tag: "Joint", ...shared, outgoing: drawMembers(rng) }
  }

  /** The voters and, in a joint membership, the outgoing voters. Learners are in neither set. */
  const votingSetsOf = (membership: Membership.Membership): VotingSets => {
    const voters = membership.voters.map(({ id }) => id)
    return membership._tag === "Simple" ? [voters] : [voters, membership.outgoing.map(({ id }) => id)]
  }

  it("are those of its voters, in both sets while joint, for random memberships", () => {
    const rng = makeRng(12)
    for (let round = 0; round < scaled(20_000); round++) {
      const membership = drawMembership(rng)
      const votes = new Map(Membership.allMembers(membership).map(({ id }) => [id, rng.happens(1 / 2)]))
      const hasGranted = (voter: NodeId) => votes.get(voter) === true
      const expected = naiveIsQuorum(votingSetsOf(membership), hasGranted)
      const input = JSON.stringify([membership, [...votes]])
      expect(Quorum.isWon(membership, votes), input).toBe(expected)
      expect(Quorum.isQuorum(stateWith(membership), hasGranted), input).toBe(expected)
    }
  })

  it("are never those of a learner that is not a voter", () => {
    const rng = makeRng(13)
    for (let round = 0; round < scaled(5_000); round++) {
      const membership = drawMembership(rng)
      const memberIds = Membership.allMembers(membership).map(({ id }) => id)
      // All learners grant their votes, and all voters refuse.
      const votes = new Map(memberIds.map((id) => [id, !Membership.isVoter(membership, id)]))
      expect(Quorum.isWon(membership, votes)).toBe(false)
    }
  })
})
