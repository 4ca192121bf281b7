/** Majorities, compared with a naive search (paper, sections 5.2 and 6). */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { describe, expect, it } from "vitest"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as Quorum from "../../../src/internal/raft/consensus/Quorum.ts"
import * as Membership from "../../../src/internal/raft/model/Membership.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as Build from "../../support/consensus/Build.ts"
import { follower } from "../../support/consensus/Harness.ts"

const names = (count: number, offset = 0): Array<NodeId> =>
  Array.from({ length: count }, (_, position) => Build.id(`n${position + 1 + offset}`))

type Sets = ReadonlyArray<ReadonlyArray<NodeId>>

const toMembership = ([voters = [], outgoing = []]: Sets) => Build.joint({ voters, outgoing })

const { state } = follower({ term: 1 })
const stateWith = (sets: Sets) => ({ ...state, stores: new Map(), membership: toMembership(sets) })

/** Tries every value that some voter has, the largest first: does more than half of every set reach it? */
const naiveReachedBy = (sets: Sets, valueOf: (voter: NodeId) => number): number => {
  const values = sets.flat().map(valueOf)
  const sorted = values.toSorted((a, b) => (a < b ? 1 : a > b ? -1 : 0))
  const agreed = sorted.find((value) =>
    sets.every(
      (set) => set.length === 0 || set.filter((voter) => valueOf(voter) >= value).length * 2 > set.length
    )
  )
  return agreed ?? Number.POSITIVE_INFINITY
}

/** One set, or two that overlap as joint memberships do; sometimes an empty one. */
const drawSets = (rng: Rng): Sets => {
  const first = names(rng.below(9))
  return rng.happens(1 / 2) ? [first] : [first, names(rng.below(9), rng.below(9))]
}

describe("the value that a quorum has reached", () => {
  it("equals the result of a naive search for random sets and values", () => {
    const rng = makeRng(10)
    for (let round = 0; round < scaled(20_000); round++) {
      const sets = drawSets(rng)
      const values = new Map(sets.flat().map((voter) => [voter, rng.below(6)]))
      const valueOf = (voter: NodeId) => values.get(voter) ?? 0
      const found = Quorum.reachedByMajority(stateWith(sets), valueOf)
      expect(found, JSON.stringify([sets, [...values]])).toBe(naiveReachedBy(sets, valueOf))
    }
  })

  it("is correct if some values are infinite", () => {
    const values = [Number.NEGATIVE_INFINITY, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY, 5, 7]
    const voters = names(5)
    expect(Quorum.reachedByMajority(stateWith([voters]), (voter) => values[voters.indexOf(voter)]!)).toBe(5)
    expect(Quorum.reachedByMajority(stateWith([voters]), () => Number.NEGATIVE_INFINITY)).toBe(
      Number.NEGATIVE_INFINITY
    )
  })

  it.each([
    [1, 1],
    [2, 2],
    [3, 2],
    [4, 3],
    [5, 3],
    [6, 4],
    [7, 4]
  ])("of %i voters %i are a majority", (size, majority) => {
    expect(Quorum.majority(size)).toBe(majority)
    // Two majorities always share a voter; one voter less and they need not.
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
      for (const voter of sets.flat()) if (!rng.happens(1 / 3)) votes.set(voter, rng.happens(1 / 2))
      const expected = sets.every((set) => {
        const granted = set.filter((voter) => votes.get(voter))
        return set.length === 0 || granted.length * 2 > set.length
      })
      expect(Quorum.isWon(toMembership(sets), votes), JSON.stringify([sets, [...votes]])).toBe(expected)
    }
  })

  it("does not depend on votes of nodes outside the sets", () => {
    const votes = new Map(names(9).map((voter) => [voter, true]))
    for (const voter of names(3)) votes.delete(voter)
    expect(Quorum.isWon(toMembership([names(3)]), votes)).toBe(false)
  })
})

describe("the votes that a membership counts", () => {
  const drawMembers = (rng: Rng): Array<Membership.Member> =>
    names(1 + rng.below(7), rng.below(4)).map((id) => ({ id, address: id }))

  const drawMembership = (rng: Rng): Membership.Membership => {
    const shared = { voters: drawMembers(rng), learners: drawMembers(rng) }
    return rng.happens(1 / 2)
      ? { _tag: "Simple", ...shared }
      : { _tag: "Joint", ...shared, outgoing: drawMembers(rng) }
  }

  /** More than half of the new voters, and while joint more than half of the old ones; learners never. */
  const naiveAgrees = (membership: Membership.Membership, agrees: (id: NodeId) => boolean): boolean => {
    const isMajority = (members: ReadonlyArray<Membership.Member>) => {
      let count = 0
      for (const { id } of members) if (agrees(id)) count += 1
      return count > members.length - count
    }
    return isMajority(membership.voters) && (membership._tag === "Simple" || isMajority(membership.outgoing))
  }

  it("are those of its voters, in both sets while joint, for random memberships", () => {
    const rng = makeRng(12)
    for (let round = 0; round < scaled(20_000); round++) {
      const membership = drawMembership(rng)
      const votes = new Map(Membership.allMembers(membership).map(({ id }) => [id, rng.happens(1 / 2)]))
      const expected = naiveAgrees(membership, (id) => votes.get(id) === true)
      const why = JSON.stringify([membership, [...votes]])
      expect(Quorum.isWon(membership, votes), why).toBe(expected)
      expect(
        Quorum.isQuorum({ ...stateWith([]), membership }, (voter) => votes.get(voter) === true),
        why
      ).toBe(expected)
    }
  })

  it("are never those of a learner that is not a voter", () => {
    const rng = makeRng(13)
    for (let round = 0; round < scaled(5_000); round++) {
      const membership = drawMembership(rng)
      const all = Membership.allMembers(membership).map(({ id }) => id)
      const votes = new Map(all.map((id) => [id, !Membership.isVoter(membership, id)]))
      expect(Quorum.isWon(membership, votes)).toBe(false)
    }
  })
})
