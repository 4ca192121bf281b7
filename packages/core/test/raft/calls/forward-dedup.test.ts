/** A leader accepts each forwarded command once, however often and in whatever order it arrives. */
import { makeRng } from "@effect-raft/testing/Faults"
import { describe, expect, it } from "@effect/vitest"
import { serialize } from "node:v8"
import { includesSlow, scaled } from "../../../../../tools/vitest/Scale.ts"
import { ForwardDedup, type Decision, runIdLimit } from "../../../src/internal/raft/calls/ForwardDedup.ts"
import type { Term } from "../../../src/internal/raft/model/Term.ts"

const term = 3 as Term

const windowSize = 100_000

const leader =
  (dedup = new ForwardDedup(2 as Term)) =>
  (requestId: number, from = "n2"): Decision =>
    dedup.check({ from: from, requestId, term, currentTerm: term, isLeader: true })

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

  it("accepts the commands of a sender that restarts 1,000 times in one term, and no copy of them", () => {
    const [rng, check] = [makeRng(1), leader()]
    const ids = Array.from({ length: 1000 }, () => Math.floor(rng.next() * runIdLimit))
    expect(ids.filter((id) => check(id) !== "Accept")).toEqual([])
    expect(ids.filter((id) => check(id) !== "Ignore")).toEqual([])
  })

  it("accepts each command once while the ids of one run grow by billions", () => {
    const check = leader()
    const ids = Array.from({ length: 300 }, (_, at) =>
      [1, -1, 0].map((near) => (at + 1) * 2 ** 24 + near)
    ).flat()
    expect(ids.filter((id) => check(id) !== "Accept")).toEqual([])
    expect(ids.filter((id) => check(id) !== "Ignore")).toEqual([])
  })

  it("keeps no single ids once a lost command is too old, so that later ones cost no more than before", () => {
    const countBytesAfter = (lostId: number) => {
      const dedup = new ForwardDedup(2 as Term)
      const check = leader(dedup)
      for (let id = 1000; id < windowSize + 2000; id++) if (id !== lostId) check(id)
      return serialize(dedup).byteLength
    }
    // V8 may write the same number as an integer or as a double, depending on what has run before.
    expect(countBytesAfter(1010)).toBeLessThan(2 * countBytesAfter(0))
  })

  if (includesSlow)
    it("accepts no copy after it has given up on lost commands, and still accepts recent late ones", () => {
      const check = leader()
      const late = 2 * windowSize
      const lost = [10, 11, 500, late]
      // The first ids are out of order, and one is from before the first.
      const ids = [5, 2, 700, ...Array.from({ length: late + 100 }, (_, at) => at + 6)].filter(
        (id) => !lost.includes(id)
      )
      expect(ids.filter((id) => check(id) === "Accept")).toEqual(Array.from(new Set(ids)))
      expect(ids.filter((id) => check(id) !== "Ignore")).toEqual([])
      expect([...lost, late].map((id) => check(id))).toEqual([
        "Ignore",
        "Ignore",
        "Ignore",
        "Accept",
        "Ignore"
      ])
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

describe("a node that receives a late forwarded command", () => {
  const request = { from: "n2", requestId: 7, term, currentTerm: term, isLeader: true }

  it("refuses it if it has stepped down, or leads a later term", () => {
    const dedup = new ForwardDedup(2 as Term)
    expect(dedup.check({ ...request, isLeader: false })).toBe("Refuse")
    expect(dedup.check({ ...request, currentTerm: 4 as Term })).toBe("Refuse")
  })

  // After a refusal the sender tries again, so the command would be applied twice.
  it("does not refuse a copy of one that it accepted, however many terms it has led since", () => {
    const dedup = new ForwardDedup(2 as Term)
    for (let led: number = term; led < 20; led++) {
      const currentTerm = led as Term
      expect(dedup.check({ ...request, term: currentTerm, currentTerm })).toBe("Accept")
      expect(dedup.check({ ...request, currentTerm })).toBe("Ignore")
    }
  })

  it("does not refuse one that it may have accepted before a restart", () => {
    expect(new ForwardDedup(term).check({ ...request, isLeader: false })).toBe("Ignore")
  })
})
