/** A leader accepts each forwarded command once, however often and in whatever order it arrives. */
import { makeRng } from "@effect-raft/testing/Faults"
import { describe, expect, it } from "@effect/vitest"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import { ForwardDedup, type Decision } from "../../../src/internal/raft/calls/ForwardDedup.ts"
import type { Term } from "../../../src/internal/raft/model/Term.ts"

const term = 3 as Term

const leader = () => {
  const dedup = new ForwardDedup(2 as Term)
  return (requestId: number, from = "n2"): Decision =>
    dedup.check({ from: from, requestId, term, currentTerm: term, isLeader: true })
}

describe("a leader that receives forwarded commands", () => {
  it("accepts each command once", () => {
    const check = leader()
    expect([7, 8, 9].map((id) => check(id))).toEqual(["Accept", "Accept", "Accept"])
    expect([7, 8, 9].map((id) => check(id))).toEqual(["Ignore", "Ignore", "Ignore"])
  })

  it("accepts commands that arrive out of order, also those from before the first one", () => {
    const check = leader()
    expect([7, 9, 10, 8, 5].map((id) => check(id))).toEqual([
      "Accept",
      "Accept",
      "Accept",
      "Accept",
      "Accept"
    ])
    expect([5, 7, 8, 9, 10].map((id) => check(id))).toEqual([
      "Ignore",
      "Ignore",
      "Ignore",
      "Ignore",
      "Ignore"
    ])
    expect([6, 11].map((id) => check(id))).toEqual(["Accept", "Accept"])
  })

  it("distinguishes the commands of different senders", () => {
    const check = leader()
    expect([check(7, "n2"), check(7, "n3"), check(7, "n2")]).toEqual(["Accept", "Accept", "Ignore"])
  })

  it("accepts the commands of a sender that has restarted, whatever numbers they have", () => {
    const check = leader()
    check(1)
    for (let id = 2 ** 40; id < 2 ** 40 + 100_002; id++) check(id)
    expect([check(2 ** 39), check(2 ** 39)]).toEqual(["Accept", "Ignore"])
  })

  it("accepts no copy from an earlier run of a sender", () => {
    const check = leader()
    const firstIds = Array.from({ length: 20 }, (_, run) => (20 - run) * 2 ** 35)
    expect(new Set(firstIds.map((id) => check(id)))).toEqual(new Set(["Accept"]))
    expect(new Set(firstIds.map((id) => check(id)))).toEqual(new Set(["Ignore"]))
  })

  it("accepts each command once in random orders", () => {
    for (let seed = 0; seed < scaled(1000); seed++) {
      const rng = makeRng(seed)
      const check = leader()
      const taken = new Set<number>()
      for (let arrival = 0; arrival < 60; arrival++) {
        const id = 100 + rng.below(20)
        expect(check(id), `seed ${seed}, id ${id}`).toBe(taken.has(id) ? "Ignore" : "Accept")
        taken.add(id)
      }
    }
  })
})
