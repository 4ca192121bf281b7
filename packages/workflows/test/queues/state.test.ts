/** The state behind Effect's persisted queues, without a cluster. */
import { Rng } from "@effect-raft/testing/internal/Rng"
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import { assert, describe, it } from "@effect/vitest"
import { PriorityQueue } from "../../src/internal/queues/PriorityQueue.ts"
import type { ClaimRequest, OfferRequest, Outcome } from "../../src/internal/queues/QueueRecords.ts"
import { Queues, QueuesFull } from "../../src/internal/queues/Queues.ts"
import { metaAt } from "../support/Meta.ts"

const at = (timestampMillis: number, index = 0) => metaAt(timestampMillis, index)

const offer = (id: string, changes: Partial<OfferRequest> = {}): OfferRequest => ({
  queue: "jobs",
  id,
  element: `"${id}"`,
  isCustomId: true,
  delayMillis: 0,
  untilExecuted: false,
  ...changes
})

const claimOf = (claim: number, changes: Partial<ClaimRequest> = {}): ClaimRequest => ({
  queue: "jobs",
  consumer: "a",
  claim,
  count: 1,
  maxAttempts: 3,
  ttlMillis: 1000,
  ...changes
})

const settled = (id: string, claim: number, outcome: Outcome, consumer = "a") => ({
  queue: "jobs",
  id,
  consumer,
  claim,
  outcome
})

const statusOf = (queues: Queues) =>
  Object.fromEntries(
    Array.from(queues.records()).flatMap((record) =>
      record._tag === "QueueElement" ? [[record.id, [record.status._tag, record.attempts]]] : []
    )
  )

/** A random command, which returns its reply. */
const drawCommand = (rng: Rng): ((part: Queues, meta: ApplyMeta) => unknown) => {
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
  const offered = offer(id, {
    isCustomId: rng.happens(0.5),
    untilExecuted: rng.happens(0.5),
    delayMillis: rng.happens(0.5) ? 0 : rng.within([0, 300])
  })
  const request = claimOf(claim, { consumer, count: rng.within([1, 4]), ttlMillis: 200 })
  switch (rng.within([0, 5])) {
    case 0:
    case 1:
      return (part: Queues, meta: ApplyMeta) => part.offer(offered, meta)
    case 2:
      return (part: Queues, meta: ApplyMeta) => part.claim(request, meta)
    case 3:
      return (part: Queues, meta: ApplyMeta) => part.renew([consumer], meta)
    case 4:
      return (part: Queues, meta: ApplyMeta) =>
        part.cleanUp({ completedTtlMillis: 500, failedTtlMillis: null }, meta)
    default:
      // Settles the first claim that there is.
      return (part: Queues, meta: ApplyMeta) => {
        for (const record of part.records())
          if (record._tag === "QueueElement" && record.status._tag === "Claimed")
            return part.settle({ ...record.status, queue: "jobs", id: record.id, outcome }, meta)
      }
  }
}

// Nodes compare their states, so one that was restored from a snapshot must continue exactly like the others.
it.each([1, 2, 3, 4, 5])("restored queues continue like the original ones (seed %s)", (seed) => {
  const make = () => new Queues(40_000)
  const rng = new Rng()
  rng.reset(seed, 0)
  const first = make()
  let restored = make()
  let nowMillis = 1000
  for (let index = 1; index <= 2000; index++) {
    nowMillis += rng.within([0, 20])
    if (rng.happens(0.02)) {
      restored = make()
      for (const record of Array.from(first.records())) restored.restore(record)
    }
    const command = drawCommand(rng)
    const meta = at(nowMillis, index)
    assert.deepStrictEqual(command(restored, meta), command(first, meta))
    if (index % 50 === 0) assert.deepStrictEqual(Array.from(restored.records()), Array.from(first.records()))
  }
})

describe("a priority queue", () => {
  it("gives its values in their order", () => {
    const rng = new Rng()
    const queue = new PriorityQueue<number>((a, b) => (a < b ? -1 : a > b ? 1 : 0))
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
  it("give an element to another consumer when the first one is dead, and ignore what that reports later", () => {
    const queues = new Queues()
    queues.offer(offer("1"), at(0, 1))
    queues.claim(claimOf(1), at(0, 2))
    assert.deepStrictEqual(queues.claim(claimOf(1, { consumer: "b" }), at(400, 3)), {
      elements: [],
      index: 3,
      waitMillis: 600
    })
    queues.renew(["a"], at(900, 4))
    assert.deepStrictEqual(queues.claim(claimOf(2, { consumer: "b" }), at(1800, 5)).waitMillis, 100)
    const { elements } = queues.claim(claimOf(3, { consumer: "b" }), at(1900, 6))
    assert.deepStrictEqual(elements, [{ id: "1", element: '"1"', attempts: 2 }])
    queues.settle(settled("1", 1, { _tag: "Completed" }), at(1901, 7))
    assert.deepStrictEqual(statusOf(queues), { "1": ["Claimed", 2] })
    queues.settle(settled("1", 3, { _tag: "Completed" }, "b"), at(1902, 8))
    assert.deepStrictEqual(statusOf(queues), { "1": ["Completed", 2] })
  })

  it("mark an element as failed if the consumer died during its last attempt", () => {
    const queues = new Queues()
    queues.offer(offer("1"), at(0, 1))
    queues.claim(claimOf(1, { maxAttempts: 1 }), at(0, 2))
    assert.deepStrictEqual(queues.claim(claimOf(1, { consumer: "b" }), at(1000, 3)).elements, [])
    assert.deepStrictEqual(statusOf(queues), { "1": ["Failed", 1] })
    assert.match(queues.failed("jobs")[0]!.detail, /died/)
  })

  it("name maxAttempts as a cause if a consumer with a lower limit meets an element that another has tried", () => {
    const queues = new Queues()
    queues.offer(offer("1"), at(0, 1))
    queues.claim(claimOf(1, { consumer: "a", maxAttempts: 3 }), at(0, 2))
    const outcome = { _tag: "Retry", delayMillis: 0 } as const
    queues.settle({ queue: "jobs", id: "1", consumer: "a", claim: 1, outcome }, at(0, 3))
    queues.claim(claimOf(1, { consumer: "b", maxAttempts: 1 }), at(0, 4))
    assert.match(queues.failed("jobs")[0]!.detail, /lower maxAttempts/)
  })

  it("give a repeated claim the same elements, and a late copy of a claim none", () => {
    const queues = new Queues()
    for (const id of ["1", "2", "3"]) queues.offer(offer(id), at(0, Number(id)))
    const first = queues.claim(claimOf(1, { count: 2 }), at(0, 4))
    assert.deepStrictEqual(queues.claim(claimOf(1, { count: 2 }), at(1, 5)).elements, first.elements)
    queues.settle(settled("1", 1, { _tag: "Completed" }), at(2, 6))
    queues.settle(settled("2", 1, { _tag: "Completed" }), at(2, 7))
    assert.deepStrictEqual(queues.claim(claimOf(1, { count: 2 }), at(3, 8)).elements, [])
    assert.deepStrictEqual(statusOf(queues)["3"], ["Pending", 0])
  })

  it("refuse an element above their limit, until completed ones are removed", () => {
    const queues = new Queues(1100)
    assert.isUndefined(queues.offer(offer("1"), at(0, 1)))
    assert.isUndefined(queues.offer(offer("2"), at(0, 2)))
    assert.instanceOf(queues.offer(offer("3"), at(0, 3)), QueuesFull)
    queues.claim(claimOf(1), at(0, 4))
    queues.settle(settled("1", 1, { _tag: "Completed" }), at(10, 5))
    queues.cleanUp({ completedTtlMillis: 100, failedTtlMillis: null }, at(109, 6))
    assert.instanceOf(queues.offer(offer("3"), at(0, 7)), QueuesFull)
    queues.cleanUp({ completedTtlMillis: 100, failedTtlMillis: null }, at(110, 8))
    assert.isUndefined(queues.offer(offer("3"), at(110, 9)))
  })

  it("accept jobs of workflows when they are full, while few elements of that queue wait", () => {
    const queues = new Queues(4400)
    for (let id = 0; id < 8; id++) queues.offer(offer(`${id}`, { queue: "other" }), at(0, id))
    const job = (id: string) => offer(id, { resultKey: id, isCustomId: false })
    assert.instanceOf(queues.offer(offer("1"), at(0, 8)), QueuesFull)
    assert.isUndefined(queues.offer(job("1"), at(0, 9)))
    assert.isUndefined(queues.offer(job("2"), at(0, 10)))
    assert.instanceOf(queues.offer(job("3"), at(0, 11)), QueuesFull)
    queues.claim(claimOf(1), at(0, 12))
    assert.instanceOf(queues.offer(job("3"), at(0, 13)), QueuesFull)
    queues.settle(settled("1", 1, { _tag: "Failed", detail: "" }), at(0, 14))
    assert.isUndefined(queues.offer(job("3"), at(0, 15)))
  })

  it("forget a completed element whose id the application has not chosen", () => {
    const queues = new Queues()
    queues.offer(offer("1", { isCustomId: false }), at(0, 1))
    queues.claim(claimOf(1), at(0, 2))
    queues.settle(settled("1", 1, { _tag: "Completed" }), at(0, 3))
    assert.deepStrictEqual(statusOf(queues), {})
  })
})
