/**
 * The rules of `Queues`, the replicated state behind `RaftPersistedQueue`. The tests call its methods
 * directly, as the commands would, without a Raft node.
 *
 * An element is _pending_ until a _consumer_, a process that takes elements, _claims_ it. Each consumer
 * numbers its claims, so that a resent claim can be recognized. The consumer then _settles_ the element by
 * reporting an outcome. All claims of a consumer share one lease, and end when that expires.
 */
import { Rng } from "@effect-raft/testing/internal/Rng"
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import { assert, describe, it } from "@effect/vitest"
import { PriorityQueue } from "../../src/internal/queues/PriorityQueue.ts"
import type { ClaimRequest, OfferRequest, Outcome } from "../../src/internal/queues/QueueRecords.ts"
import { Queues, QueuesFull } from "../../src/internal/queues/Queues.ts"
import { metaAt } from "../support/Meta.ts"

/** The metadata of a command with this time and log index. */
const at = (timestampMillis: number, index = 0) => metaAt(timestampMillis, index)

/** An offer to the queue "jobs", due at once. By default, the id counts as chosen by the application. */
const offerOf = (id: string, changes: Partial<OfferRequest> = {}): OfferRequest => ({
  queue: "jobs",
  id,
  element: `"${id}"`,
  isCustomId: true,
  delayMillis: 0,
  untilExecuted: false,
  ...changes
})

/** The claim with this number. By default, the consumer "a" asks for one element, with a lease of 1000 ms. */
const claimOf = (claim: number, changes: Partial<ClaimRequest> = {}): ClaimRequest => ({
  queue: "jobs",
  consumer: "a",
  claim,
  count: 1,
  maxAttempts: 3,
  ttlMillis: 1000,
  ...changes
})

/** Reports the outcome of the element `id`, which the consumer got with its claim number `claim`. */
const settlementOf = (id: string, claim: number, outcome: Outcome, consumer = "a") => ({
  queue: "jobs",
  id,
  consumer,
  claim,
  outcome
})

/** The status and the number of attempts of each stored element, by its id. */
const elementsOf = (queues: Queues) => {
  const elements: Record<string, { status: string; attempts: number }> = {}
  for (const record of queues.records()) {
    if (record._tag === "QueueElement")
      elements[record.id] = { status: record.status._tag, attempts: record.attempts }
  }
  return elements
}

/** Applies a command to the queues, and returns its answer. */
type Command = (queues: Queues, meta: ApplyMeta) => unknown

/**
 * Draws a random command. There are few ids and consumers, and the times are short, so that duplicate offers,
 * resent claims and expired leases all occur.
 */
const drawCommand = (rng: Rng): Command => {
  const id = `id${rng.within([0, 40])}`
  const consumer = `consumer${rng.within([0, 3])}`
  const claim = rng.within([0, 400])
  const outcomes: ReadonlyArray<Outcome> = [
    { _tag: "Completed" },
    { _tag: "Released" },
    { _tag: "Failed", detail: "no" },
    { _tag: "Retry", delayMillis: rng.within([0, 300]) }
  ]
  const outcome = outcomes[rng.within([0, 3])]!
  const offerRequest = offerOf(id, {
    isCustomId: rng.happens(0.5),
    untilExecuted: rng.happens(0.5),
    delayMillis: rng.happens(0.5) ? 0 : rng.within([0, 300])
  })
  const claimRequest = claimOf(claim, { consumer, count: rng.within([1, 4]), ttlMillis: 200 })
  switch (rng.within([0, 5])) {
    case 0:
    case 1:
      return (queues, meta) => queues.offer(offerRequest, meta)
    case 2:
      return (queues, meta) => queues.claim(claimRequest, meta)
    case 3:
      return (queues, meta) => queues.renew([consumer], meta)
    case 4:
      return (queues, meta) => queues.cleanUp({ completedTtlMillis: 500, failedTtlMillis: null }, meta)
    default:
      // A random settlement would hardly ever match a claim, so this settles the first claimed element.
      return (queues, meta) => {
        for (const record of queues.records())
          if (record._tag === "QueueElement" && record.status._tag === "Claimed")
            return queues.settle({ ...record.status, queue: "jobs", id: record.id, outcome }, meta)
      }
  }
}

// A snapshot has only the records, and the indexes are rebuilt from them. If that changed an order, a node
// that has restored a snapshot would diverge from the others.
it.each([1, 2, 3, 4, 5])(
  "queues that were restored from a snapshot apply random commands exactly like the original (seed %s)",
  (seed) => {
    const limitBytes = 40_000
    const rng = new Rng()
    rng.reset(seed, 0)
    const original = new Queues(limitBytes)
    let restored = new Queues(limitBytes)
    let nowMillis = 1000
    for (let index = 1; index <= 2000; index++) {
      nowMillis += rng.within([0, 20])
      // Now and then, the second instance is replaced by one that is restored from the original's records.
      if (rng.happens(0.02)) {
        restored = new Queues(limitBytes)
        for (const record of Array.from(original.records())) restored.restore(record)
      }
      const command = drawCommand(rng)
      const meta = at(nowMillis, index)
      assert.deepStrictEqual(command(restored, meta), command(original, meta))
      if (index % 50 === 0)
        assert.deepStrictEqual(Array.from(restored.records()), Array.from(original.records()))
    }
  }
)

describe("the PriorityQueue that orders the pending elements", () => {
  it("always returns its smallest value, during random additions and removals", () => {
    const rng = new Rng()
    const queue = new PriorityQueue<number>((a, b) => (a < b ? -1 : a > b ? 1 : 0))
    /** The same values in a plain array, which is sorted before each comparison. */
    const expected: Array<number> = []
    for (let i = 0; i < 5000; i++) {
      if (rng.happens(0.6)) {
        const value = rng.within([0, 1000])
        queue.add(value)
        expected.push(value)
      } else {
        expected.sort((a, b) => a - b)
        assert.strictEqual(queue.peek(), expected[0])
        assert.strictEqual(queue.take(), expected.shift())
      }
    }
    assert.strictEqual(queue.size, expected.length)
  })
})

describe("queues", () => {
  it("give an element to another consumer when the first one's lease expires, and ignore the first one's late result", () => {
    const queues = new Queues()
    queues.offer(offerOf("1"), at(0, 1))
    queues.claim(claimOf(1), at(0, 2))

    // The lease of "a" lasts until 1000, so "b" gets nothing, and is told how long to wait.
    assert.deepStrictEqual(queues.claim(claimOf(1, { consumer: "b" }), at(400, 3)), {
      elements: [],
      index: 3,
      waitMillis: 600
    })

    // "a" renews its lease once, until 1900. Then "b" gets the element, as the second attempt.
    queues.renew(["a"], at(900, 4))
    assert.deepStrictEqual(queues.claim(claimOf(2, { consumer: "b" }), at(1800, 5)).waitMillis, 100)
    const { elements } = queues.claim(claimOf(3, { consumer: "b" }), at(1900, 6))
    assert.deepStrictEqual(elements, [{ id: "1", element: '"1"', attempts: 2 }])

    // Only the result of "b" counts.
    queues.settle(settlementOf("1", 1, { _tag: "Completed" }), at(1901, 7))
    assert.deepStrictEqual(elementsOf(queues), { "1": { status: "Claimed", attempts: 2 } })
    queues.settle(settlementOf("1", 3, { _tag: "Completed" }, "b"), at(1902, 8))
    assert.deepStrictEqual(elementsOf(queues), { "1": { status: "Completed", attempts: 2 } })
  })

  it("mark an element as failed if the consumer died during its last attempt", () => {
    const queues = new Queues()
    queues.offer(offerOf("1"), at(0, 1))
    queues.claim(claimOf(1, { maxAttempts: 1 }), at(0, 2))
    // The next claim finds that the lease of "a" has expired.
    assert.deepStrictEqual(queues.claim(claimOf(1, { consumer: "b" }), at(1000, 3)).elements, [])
    assert.deepStrictEqual(elementsOf(queues), { "1": { status: "Failed", attempts: 1 } })
    assert.match(queues.failed("jobs")[0]!.detail, /died/)
  })

  it("fail a retried element if its next consumer has a lower maxAttempts, and name that as a possible cause", () => {
    const queues = new Queues()
    queues.offer(offerOf("1"), at(0, 1))
    queues.claim(claimOf(1, { consumer: "a", maxAttempts: 3 }), at(0, 2))
    const outcome = { _tag: "Retry", delayMillis: 0 } as const
    queues.settle({ queue: "jobs", id: "1", consumer: "a", claim: 1, outcome }, at(0, 3))
    queues.claim(claimOf(1, { consumer: "b", maxAttempts: 1 }), at(0, 4))
    assert.match(queues.failed("jobs")[0]!.detail, /lower maxAttempts/)
  })

  it("answer a resent claim with the same elements, and with none once those are settled", () => {
    const queues = new Queues()
    for (const id of ["1", "2", "3"]) queues.offer(offerOf(id), at(0, Number(id)))
    const first = queues.claim(claimOf(1, { count: 2 }), at(0, 4))
    assert.deepStrictEqual(queues.claim(claimOf(1, { count: 2 }), at(1, 5)).elements, first.elements)

    // A duplicate that arrives after the work is done must not claim the third element, which nobody would
    // process.
    queues.settle(settlementOf("1", 1, { _tag: "Completed" }), at(2, 6))
    queues.settle(settlementOf("2", 1, { _tag: "Completed" }), at(2, 7))
    assert.deepStrictEqual(queues.claim(claimOf(1, { count: 2 }), at(3, 8)).elements, [])
    assert.deepStrictEqual(elementsOf(queues)["3"], { status: "Pending", attempts: 0 })
  })

  it("refuse an element at their memory limit, until a completed one has been cleaned up", () => {
    // Each element counts as about 520 bytes, so two fit.
    const queues = new Queues(1100)
    assert.isUndefined(queues.offer(offerOf("1"), at(0, 1)))
    assert.isUndefined(queues.offer(offerOf("2"), at(0, 2)))
    assert.instanceOf(queues.offer(offerOf("3"), at(0, 3)), QueuesFull)

    // The first element completes at 10, and its id is kept for 100 ms.
    queues.claim(claimOf(1), at(0, 4))
    queues.settle(settlementOf("1", 1, { _tag: "Completed" }), at(10, 5))
    queues.cleanUp({ completedTtlMillis: 100, failedTtlMillis: null }, at(109, 6))
    assert.instanceOf(queues.offer(offerOf("3"), at(0, 7)), QueuesFull)
    queues.cleanUp({ completedTtlMillis: 100, failedTtlMillis: null }, at(110, 8))
    assert.isUndefined(queues.offer(offerOf("3"), at(110, 9)))
  })

  it("accept a workflow's job above their memory limit, as long as the backlog of its own queue is small", () => {
    // Each element counts as about 520 bytes, so eight elements of another queue leave no room. A job is
    // still accepted while the unfinished elements of its queue take less than an eighth of the limit, 550
    // bytes.
    const queues = new Queues(4400)
    for (let id = 0; id < 8; id++) queues.offer(offerOf(`${id}`, { queue: "other" }), at(0, id))
    /** A `resultKey` makes an element a job: one whose result a workflow waits for. */
    const job = (id: string) => offerOf(id, { resultKey: id, isCustomId: false })
    assert.instanceOf(queues.offer(offerOf("1"), at(0, 8)), QueuesFull)
    assert.isUndefined(queues.offer(job("1"), at(0, 9)))
    assert.isUndefined(queues.offer(job("2"), at(0, 10)))
    assert.instanceOf(queues.offer(job("3"), at(0, 11)), QueuesFull)

    // A claimed job still belongs to the backlog, but a failed one does not.
    queues.claim(claimOf(1), at(0, 12))
    assert.instanceOf(queues.offer(job("3"), at(0, 13)), QueuesFull)
    queues.settle(settlementOf("1", 1, { _tag: "Failed", detail: "" }), at(0, 14))
    assert.isUndefined(queues.offer(job("3"), at(0, 15)))
  })

  it("delete a completed element at once if the application did not choose its id", () => {
    const queues = new Queues()
    queues.offer(offerOf("1", { isCustomId: false }), at(0, 1))
    queues.claim(claimOf(1), at(0, 2))
    queues.settle(settlementOf("1", 1, { _tag: "Completed" }), at(0, 3))
    assert.deepStrictEqual(elementsOf(queues), {})
  })
})
