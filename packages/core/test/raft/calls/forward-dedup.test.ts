/**
 * Tests `ForwardDedup`, which makes a leader accept each forwarded command once, however often and in
 * whatever order its message arrives. The tests call the class directly. It makes one of three decisions:
 *
 * - "Accept": the command is new.
 * - "Refuse": this node has certainly never accepted it, so the sender may try elsewhere.
 * - "Ignore": it is a duplicate, or too old to tell. The sender gets no reply.
 *
 * A command is identified by its sender and its request id. A _run_ of a sender lasts from a start of that
 * node to its stop. Its ids are consecutive, and begin at a random number. The leader tells runs apart by
 * their ids alone: each block of 2^24 ids counts as a run, and it remembers the single ids of the last four.
 */
import { makeRng } from "@effect-raft/testing/Faults"
import { describe, expect, it } from "@effect/vitest"
import { serialize } from "node:v8"
import { includesSlow, scaled } from "../../../../../tools/vitest/Scale.ts"
import { ForwardDedup, type Decision, runIdLimit } from "../../../src/internal/raft/calls/ForwardDedup.ts"
import type { Term } from "../../../src/internal/raft/model/Term.ts"

/** The term in which the receiving node has started. It knows nothing about this term or earlier ones. */
const startTerm = 2 as Term
/** The term in which the commands are forwarded. */
const term = 3 as Term

/**
 * As in `ForwardDedup`: how many ids of a run the leader remembers beyond a missing one. After that, it gives
 * up on the missing command, and treats it as a duplicate.
 */
const maxOutOfOrderIds = 100_000

/** Returns a function that delivers a command to the leader of `term`, and returns its decision. */
const makeLeader =
  (dedup = new ForwardDedup(startTerm)) =>
  (requestId: number, from = "n2"): Decision =>
    dedup.check({ from, requestId, term, currentTerm: term, isLeader: true })

/** Delivers the commands in order, and expects the same decision for each. A failure lists the other ids. */
const expectAll = (deliver: (id: number) => Decision, ids: ReadonlyArray<number>, decision: Decision) =>
  expect(
    ids.filter((id) => deliver(id) !== decision),
    `ids that did not get "${decision}"`
  ).toEqual([])

describe("a leader that receives forwarded commands", () => {
  it("accepts each command once", () => {
    const deliver = makeLeader()
    expectAll(deliver, [7, 8, 9], "Accept")
    expectAll(deliver, [7, 8, 9], "Ignore")
  })

  it("accepts commands that arrive out of order, even those with lower ids than the first", () => {
    const deliver = makeLeader()
    expectAll(deliver, [7, 9, 10, 8, 5], "Accept")
    expectAll(deliver, [5, 7, 8, 9, 10], "Ignore")
    expectAll(deliver, [6, 11], "Accept")
  })

  it("distinguishes the commands of different senders", () => {
    const deliver = makeLeader()
    expect(deliver(7, "n2")).toBe("Accept")
    expect(deliver(7, "n3")).toBe("Accept")
    expect(deliver(7, "n2")).toBe("Ignore")
  })

  it("accepts a command of a restarted sender, even if its id is lower than those of the previous run", () => {
    const deliver = makeLeader()
    const secondRunId = 2 ** 40
    const thirdRunId = 2 ** 39
    deliver(1)
    // If all runs shared one set of ids, the leader would now give up on all ids below the second run's.
    for (let id = secondRunId; id < secondRunId + maxOutOfOrderIds + 2; id++) deliver(id)
    expect(deliver(thirdRunId)).toBe("Accept")
    expect(deliver(thirdRunId)).toBe("Ignore")
  })

  it("accepts no duplicate from an earlier run of a sender", () => {
    const deliver = makeLeader()
    // Each of 20 runs sends one command, with a lower id than the run before.
    const firstIds = Array.from({ length: 20 }, (_, run) => (20 - run) * 2 ** 35)
    expectAll(deliver, firstIds, "Accept")
    expectAll(deliver, firstIds, "Ignore")
  })

  it("accepts the commands of a sender that restarts 1,000 times in one term, and no duplicate of them", () => {
    const rng = makeRng(1)
    const deliver = makeLeader()
    const ids = Array.from({ length: 1000 }, () => Math.floor(rng.next() * runIdLimit))
    expectAll(deliver, ids, "Accept")
    expectAll(deliver, ids, "Ignore")
  })

  it("accepts each command once while the ids of one run grow by billions", () => {
    const deliver = makeLeader()
    // The three ids around each of 300 boundaries between blocks arrive out of order.
    const ids: Array<number> = []
    for (let block = 1; block <= 300; block++) {
      const boundary = block * 2 ** 24
      ids.push(boundary + 1, boundary - 1, boundary)
    }
    expectAll(deliver, ids, "Accept")
    expectAll(deliver, ids, "Ignore")
  })

  it("frees the memory for the ids that follow a lost command, once it has given up on that command", () => {
    /** The size of the leader's memory after it has received a long series of ids, except `lostId`. */
    const countBytesAfter = (lostId: number) => {
      const dedup = new ForwardDedup(startTerm)
      const deliver = makeLeader(dedup)
      for (let id = 1000; id < maxOutOfOrderIds + 2000; id++) if (id !== lostId) deliver(id)
      return serialize(dedup).byteLength
    }
    const withLoss = countBytesAfter(1010)
    const withoutLoss = countBytesAfter(0) // The series does not contain 0.
    // The sizes need not be equal, because V8 may write the same number as an integer or as a double,
    // depending on what has run before.
    expect(withLoss).toBeLessThan(2 * withoutLoss)
  })

  if (includesSlow)
    it("accepts no duplicate after it has given up on lost commands, and still accepts recent late ones", () => {
      const deliver = makeLeader()
      const lostLongAgo = [10, 11, 500]
      const lostRecently = 2 * maxOutOfOrderIds
      const lost = [...lostLongAgo, lostRecently]
      // Three ids arrive out of order. Then come all ids from 6 to a little beyond `lostRecently`, with 700
      // for the second time.
      const series = Array.from({ length: lostRecently + 100 }, (_, i) => i + 6)
      const ids = [5, 2, 700, ...series].filter((id) => !lost.includes(id))
      const accepted = ids.filter((id) => deliver(id) === "Accept")
      expect(accepted).toEqual(Array.from(new Set(ids)))
      expectAll(deliver, ids, "Ignore")

      // Now the lost commands arrive after all.
      expectAll(deliver, lostLongAgo, "Ignore")
      expect(deliver(lostRecently)).toBe("Accept")
      expect(deliver(lostRecently)).toBe("Ignore")
    })

  it("accepts each command once in random orders", () => {
    for (let seed = 0; seed < scaled(1000); seed++) {
      const rng = makeRng(seed)
      const deliver = makeLeader()
      const seen = new Set<number>()
      // There are 60 arrivals of only 20 ids, so most of them are duplicates.
      for (let arrival = 0; arrival < 60; arrival++) {
        const id = 100 + rng.below(20)
        expect(deliver(id), `seed ${seed}, id ${id}`).toBe(seen.has(id) ? "Ignore" : "Accept")
        seen.add(id)
      }
    }
  })
})

describe("a node that receives a late forwarded command", () => {
  const request = { from: "n2", requestId: 7, term, currentTerm: term, isLeader: true }

  it("refuses it if it has stepped down, or leads a later term", () => {
    const dedup = new ForwardDedup(startTerm)
    expect(dedup.check({ ...request, isLeader: false })).toBe("Refuse")
    expect(dedup.check({ ...request, currentTerm: 4 as Term })).toBe("Refuse")
  })

  // A refusal would make the sender try again, and the command would be applied twice.
  it("does not refuse a duplicate of one that it accepted, however many terms it has led since", () => {
    const dedup = new ForwardDedup(startTerm)
    for (let termNumber: number = term; termNumber < 20; termNumber++) {
      const currentTerm = termNumber as Term
      // The node accepts a command in each term that it leads. It remembers only the last four such terms.
      expect(dedup.check({ ...request, term: currentTerm, currentTerm })).toBe("Accept")
      // A duplicate of the command from the first of these terms arrives.
      expect(dedup.check({ ...request, currentTerm })).toBe("Ignore")
    }
  })

  it("does not refuse one that it may have accepted before a restart", () => {
    // This node has started in the command's own term, which it may have led before the restart.
    expect(new ForwardDedup(term).check({ ...request, isLeader: false })).toBe("Ignore")
  })
})
