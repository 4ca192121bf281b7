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
import type { ClaimRequest, OfferRequest, Outcome } from "../../src/internal/queues/QueueRecords.ts"
import { Queues, QueuesFull } from "../../src/internal/queues/Queues.ts"
import { metaAt } from "../support/Meta.ts"

/** The metadata of a command with this log index, at the time 0 unless `millis` is given. */
const at = ({ index, millis = 0 }: { index: number; millis?: number }) => metaAt(millis, index)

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

/** By default, the claim number 1 of the consumer "a", for one element, with a lease of 1000 ms. */
const claimOf = (changes: Partial<ClaimRequest> = {}): ClaimRequest => ({
  queue: "jobs",
  consumer: "a",
  claim: 1,
  count: 1,
  maxAttempts: 3,
  ttlMillis: 1000,
  ...changes
})

/** Reports the outcome of the element `id`. By default, the consumer "a" got it with its claim number 1. */
const settlementOf = (id: string, outcome: Outcome, claimant = { consumer: "a", claim: 1 }) => ({
  queue: "jobs",
  id,
  ...claimant,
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
  const claimRequest = claimOf({ claim, consumer, count: rng.within([1, 4]), ttlMillis: 200 })
  const kinds = ["offer", "offer", "claim", "renew", "cleanUp", "settle"] as const
  switch (kinds[rng.within([0, kinds.length - 1])]!) {
    case "offer":
      return (queues, meta) => queues.offer(offerRequest, meta)
    case "claim":
      return (queues, meta) => queues.claim(claimRequest, meta)
    case "renew":
      return (queues, meta) => queues.renew([consumer], meta)
    case "cleanUp":
      return (queues, meta) => queues.cleanUp({ completedTtlMillis: 500, failedTtlMillis: null }, meta)
    case "settle":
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
      const meta = at({ index, millis: nowMillis })
      assert.deepStrictEqual(command(restored, meta), command(original, meta))
      if (index % 50 === 0)
        assert.deepStrictEqual(Array.from(restored.records()), Array.from(original.records()))
    }
  }
)

describe("queues", () => {
  it("give an element to another consumer when the first one's lease expires, and ignore the first one's late result", () => {
    const queues = new Queues()
    queues.offer(offerOf("1"), at({ index: 1 }))
    queues.claim(claimOf(), at({ index: 2 }))

    // The lease of "a" lasts until 1000, so "b" gets nothing, and is told how long to wait.
    assert.deepStrictEqual(queues.claim(claimOf({ consumer: "b" }), at({ index: 3, millis: 400 })), {
      elements: [],
      index: 3,
      waitMillis: 600
    })

    // "a" renews its lease once, until 1900. Then "b" gets the element, as the second attempt.
    queues.renew(["a"], at({ index: 4, millis: 900 }))
    assert.deepStrictEqual(
      queues.claim(claimOf({ claim: 2, consumer: "b" }), at({ index: 5, millis: 1800 })).waitMillis,
      100
    )
    const { elements } = queues.claim(claimOf({ claim: 3, consumer: "b" }), at({ index: 6, millis: 1900 }))
    assert.deepStrictEqual(elements, [{ id: "1", element: '"1"', attempts: 2 }])

    // Only the result of "b" counts.
    queues.settle(settlementOf("1", { _tag: "Completed" }), at({ index: 7, millis: 1901 }))
    assert.deepStrictEqual(elementsOf(queues), { "1": { status: "Claimed", attempts: 2 } })
    queues.settle(
      settlementOf("1", { _tag: "Completed" }, { consumer: "b", claim: 3 }),
      at({ index: 8, millis: 1902 })
    )
    assert.deepStrictEqual(elementsOf(queues), { "1": { status: "Completed", attempts: 2 } })
  })

  it("mark an element as failed if the consumer died during its last attempt", () => {
    const queues = new Queues()
    queues.offer(offerOf("1"), at({ index: 1 }))
    queues.claim(claimOf({ maxAttempts: 1 }), at({ index: 2 }))
    // The next claim finds that the lease of "a" has expired.
    assert.deepStrictEqual(
      queues.claim(claimOf({ consumer: "b" }), at({ index: 3, millis: 1000 })).elements,
      []
    )
    assert.deepStrictEqual(elementsOf(queues), { "1": { status: "Failed", attempts: 1 } })
    assert.match(queues.failed("jobs")[0]!.detail, /died/)
  })

  it("fail a retried element if its next consumer has a lower maxAttempts, and name that as a possible cause", () => {
    const queues = new Queues()
    queues.offer(offerOf("1"), at({ index: 1 }))
    queues.claim(claimOf({ consumer: "a", maxAttempts: 3 }), at({ index: 2 }))
    queues.settle(settlementOf("1", { _tag: "Retry", delayMillis: 0 }), at({ index: 3 }))
    queues.claim(claimOf({ consumer: "b", maxAttempts: 1 }), at({ index: 4 }))
    assert.match(queues.failed("jobs")[0]!.detail, /lower maxAttempts/)
  })

  it("answer a resent claim with the same elements, and with none once those are settled", () => {
    const queues = new Queues()
    for (const id of ["1", "2", "3"]) queues.offer(offerOf(id), at({ index: Number(id) }))
    const first = queues.claim(claimOf({ count: 2 }), at({ index: 4 }))
    assert.deepStrictEqual(
      queues.claim(claimOf({ count: 2 }), at({ index: 5, millis: 1 })).elements,
      first.elements
    )

    // A duplicate that arrives after the work is done must not claim the third element, which nobody would
    // process.
    queues.settle(settlementOf("1", { _tag: "Completed" }), at({ index: 6, millis: 2 }))
    queues.settle(settlementOf("2", { _tag: "Completed" }), at({ index: 7, millis: 2 }))
    assert.deepStrictEqual(queues.claim(claimOf({ count: 2 }), at({ index: 8, millis: 3 })).elements, [])
    assert.deepStrictEqual(elementsOf(queues)["3"], { status: "Pending", attempts: 0 })
  })

  it("refuse an element at their memory limit, until a completed one has been cleaned up", () => {
    // Each element counts as about 520 bytes, so two fit.
    const queues = new Queues(1100)
    assert.isUndefined(queues.offer(offerOf("1"), at({ index: 1 })))
    assert.isUndefined(queues.offer(offerOf("2"), at({ index: 2 })))
    assert.instanceOf(queues.offer(offerOf("3"), at({ index: 3 })), QueuesFull)

    // The first element completes at 10, and its id is kept for 100 ms.
    queues.claim(claimOf(), at({ index: 4 }))
    queues.settle(settlementOf("1", { _tag: "Completed" }), at({ index: 5, millis: 10 }))
    queues.cleanUp({ completedTtlMillis: 100, failedTtlMillis: null }, at({ index: 6, millis: 109 }))
    assert.instanceOf(queues.offer(offerOf("3"), at({ index: 7 })), QueuesFull)
    queues.cleanUp({ completedTtlMillis: 100, failedTtlMillis: null }, at({ index: 8, millis: 110 }))
    assert.isUndefined(queues.offer(offerOf("3"), at({ index: 9, millis: 110 })))
  })

  it("accept a workflow's job above their memory limit, as long as the backlog of its own queue is small", () => {
    // Each element counts as about 520 bytes, so eight elements of another queue leave no room. A job is
    // still accepted while the unfinished elements of its queue take less than an eighth of the limit, 550
    // bytes.
    const queues = new Queues(4400)
    for (let id = 0; id < 8; id++) queues.offer(offerOf(`${id}`, { queue: "other" }), at({ index: id }))
    /** A `resultKey` makes an element a job: one whose result a workflow waits for. */
    const job = (id: string) => offerOf(id, { resultKey: id, isCustomId: false })
    assert.instanceOf(queues.offer(offerOf("1"), at({ index: 8 })), QueuesFull)
    assert.isUndefined(queues.offer(job("1"), at({ index: 9 })))
    assert.isUndefined(queues.offer(job("2"), at({ index: 10 })))
    assert.instanceOf(queues.offer(job("3"), at({ index: 11 })), QueuesFull)

    // A claimed job still belongs to the backlog, but a failed one does not.
    queues.claim(claimOf(), at({ index: 12 }))
    assert.instanceOf(queues.offer(job("3"), at({ index: 13 })), QueuesFull)
    queues.settle(settlementOf("1", { _tag: "Failed", detail: "" }), at({ index: 14 }))
    assert.isUndefined(queues.offer(job("3"), at({ index: 15 })))
  })

  it("delete a completed element at once if the application did not choose its id", () => {
    const queues = new Queues()
    queues.offer(offerOf("1", { isCustomId: false }), at({ index: 1 }))
    queues.claim(claimOf(), at({ index: 2 }))
    queues.settle(settlementOf("1", { _tag: "Completed" }), at({ index: 3 }))
    assert.deepStrictEqual(elementsOf(queues), {})
  })
})
