/** The parts of the state behind Effect's persistence, without a cluster. */
import { Dice } from "@effect-raft/testing/internal/network/LinkFaults"
import type { ApplyMeta } from "@effect-raft/core/StateMachine"
import { assert, describe, it } from "@effect/vitest"
import { type Circuit, Circuits } from "../../src/internal/persistence/Circuits.ts"
import {
  EntriesFull,
  PersistedEntries,
  type PersistedEntry
} from "../../src/internal/persistence/PersistedEntries.ts"
import { PriorityQueue } from "../../src/internal/persistence/PriorityQueue.ts"
import type {
  ClaimRequest,
  OfferRequest,
  Outcome,
  QueueRecord
} from "../../src/internal/persistence/QueueRecords.ts"
import { Queues, QueuesFull } from "../../src/internal/persistence/Queues.ts"
import { type RateLimit, RateLimits, RateLimitsFull } from "../../src/internal/persistence/RateLimits.ts"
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

/** Random commands of each part. They return their reply. */
const commands = {
  entries: {
    make: () => new PersistedEntries(20_000),
    next: (dice: Dice) => {
      const store = `store${dice.within([0, 1])}`
      const key = `key${dice.within([0, 60])}`
      const ttlMillis = dice.happens(0.2) ? null : dice.within([1, 500])
      const value = "x".repeat(dice.within([0, 200]))
      if (dice.happens(0.05)) return (part: PersistedEntries) => part.clear(store)
      if (dice.happens(0.2)) return (part: PersistedEntries) => part.remove(store, key)
      return (part: PersistedEntries, meta: ApplyMeta) => [
        part.set(store, [{ key, value, ttlMillis }], meta),
        part.get(store, [key, "key1"], meta.timestampMillis)
      ]
    }
  },
  limits: {
    make: () => new RateLimits(8_000),
    next: (dice: Dice) => {
      const key = `key${dice.within([0, 15])}`
      const tokens = dice.within([0, 4])
      const refillMillis = dice.within([1, 60])
      switch (dice.within([0, 3])) {
        case 0: {
          const limit = dice.happens(0.5) ? null : 5
          return (part: RateLimits, meta: ApplyMeta) =>
            part.takeFromWindow({ key, tokens, refillMillis, limit }, meta)
        }
        case 1: {
          const allowOverflow = dice.happens(0.5)
          return (part: RateLimits, meta: ApplyMeta) =>
            part.takeFromBucket({ key, tokens, refillMillis, limit: 5, allowOverflow }, meta)
        }
        case 2:
          return (part: RateLimits, meta: ApplyMeta) =>
            part.takeAdaptively({ key, tokens, fallbackWindowMillis: 100 }, meta)
        default: {
          const epoch = dice.within([0, 2])
          return (part: RateLimits, meta: ApplyMeta) =>
            part.refused({ key, tokens, epoch, retryAfterMillis: refillMillis }, meta)
        }
      }
    }
  },
  circuits: {
    make: () => new Circuits(1_500),
    next: (dice: Dice) => {
      const key = `key${dice.within([0, 6])}`
      const outcome = (["Success", "Failure", "Failure", "Ignored"] as const)[dice.within([0, 3])]!
      const policy = dice.happens(0.5)
        ? ({ _tag: "Consecutive", failures: 2 } as const)
        : ({ _tag: "Rate", threshold: 0.5, minimumCalls: 2, size: 3 } as const)
      const openMillis = dice.within([0, 300])
      if (dice.happens(0.4)) return (part: Circuits, meta: ApplyMeta) => part.admit(key, meta)
      return (part: Circuits, meta: ApplyMeta) => {
        const { generation } = part.get(key, meta.timestampMillis)
        return [
          part.renewProbe(key, generation, meta),
          part.record({ key, generation, outcome, policy, openMillis }, meta)
        ]
      }
    }
  },
  queues: {
    make: () => new Queues(40_000),
    next: (dice: Dice) => {
      const id = `id${dice.within([0, 40])}`
      const consumer = `consumer${dice.within([0, 3])}`
      const claim = dice.within([0, 400])
      const outcomes: ReadonlyArray<Outcome> = [
        { _tag: "Completed" },
        { _tag: "Released" },
        { _tag: "Failed", detail: "no" },
        { _tag: "Retry", delayMillis: dice.within([0, 300]) }
      ]
      const outcome = outcomes[dice.within([0, 3])]!
      const offered = offer(id, {
        isCustomId: dice.happens(0.5),
        untilExecuted: dice.happens(0.5),
        delayMillis: dice.happens(0.5) ? 0 : dice.within([0, 300])
      })
      const request = claimOf(claim, { consumer, count: dice.within([1, 4]), ttlMillis: 200 })
      switch (dice.within([0, 5])) {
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
  }
}

interface Part<R> {
  readonly records: () => Iterable<R>
  readonly restore: (record: R) => void
}

/** Nodes compare their states, so one that was restored from a snapshot must continue exactly like the others. */
const goesOnAfterRestore = <R, P extends Part<R>>(
  {
    make,
    next
  }: { readonly make: () => P; readonly next: (dice: Dice) => (part: P, meta: ApplyMeta) => unknown },
  seed: number
) => {
  const dice = new Dice()
  dice.reset(seed, 0)
  const first = make()
  let restored = make()
  let nowMillis = 1000
  for (let index = 1; index <= 2000; index++) {
    nowMillis += dice.within([0, 20])
    if (dice.happens(0.02)) {
      restored = make()
      for (const record of Array.from(first.records())) restored.restore(record)
    }
    const command = next(dice)
    const meta = at(nowMillis, index)
    assert.deepStrictEqual(command(restored, meta), command(first, meta))
    if (index % 50 === 0) assert.deepStrictEqual(Array.from(restored.records()), Array.from(first.records()))
  }
}

describe("a part of the state that was restored", () => {
  it.each([1, 2, 3, 4, 5])("continues like the one from which the snapshot was taken (seed %s)", (seed) => {
    goesOnAfterRestore<PersistedEntry, PersistedEntries>(commands.entries, seed)
    goesOnAfterRestore<RateLimit, RateLimits>(commands.limits, seed)
    goesOnAfterRestore<QueueRecord, Queues>(commands.queues, seed)
    goesOnAfterRestore<Circuit, Circuits>(commands.circuits, seed)
  })
})

describe("a priority queue", () => {
  it("gives its values in their order", () => {
    const dice = new Dice()
    const queue = new PriorityQueue<number>((a, b) => (a < b ? -1 : a > b ? 1 : 0))
    const expected: Array<number> = []
    for (let i = 0; i < 5000; i++) {
      if (dice.happens(0.6)) {
        const value = dice.within([0, 1000])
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

describe("persisted entries", () => {
  const entry = (key: string, ttlMillis: number | null, bytes = 1000) => ({
    key,
    value: "x".repeat(bytes),
    ttlMillis
  })

  it("refuse a write above their limit without a change, and take it when others have expired", () => {
    const entries = new PersistedEntries(4000)
    assert.isUndefined(entries.set("s", [entry("a", 100), entry("b", null)], at(0)))
    assert.instanceOf(entries.set("s", [entry("c", null), entry("d", null)], at(99)), EntriesFull)
    assert.deepStrictEqual(entries.get("s", ["c", "d"], 99), [null, null])
    assert.isUndefined(entries.set("s", [entry("c", null), entry("d", null)], at(100)))
    assert.strictEqual(Array.from(entries.records()).length, 3)
  })

  it("can be made smaller when they are full", () => {
    const entries = new PersistedEntries(1300)
    assert.isUndefined(entries.set("s", [entry("a", null)], at(0)))
    assert.instanceOf(entries.set("s", [entry("a", null, 2000)], at(0)), EntriesFull)
    assert.isUndefined(entries.set("s", [entry("a", null, 10)], at(0)))
  })

  it("keep memory for the deadlines of current entries only, however often one is replaced", () => {
    const entries = new PersistedEntries()
    for (let i = 0; i < 10_000; i++) entries.set("s", [entry("a", 1_000_000, 1)], at(i))
    const { all } = entries as unknown as { readonly all: { readonly deadlines: PriorityQueue<unknown> } }
    assert.isBelow(all.deadlines.size, 1000)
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

describe("rate limits", () => {
  it("refuse new keys above their limit, until others are reset", () => {
    const limits = new RateLimits(600)
    const take = (key: string, millis: number) =>
      limits.takeFromWindow({ key, tokens: 1, refillMillis: 50, limit: 2 }, at(millis))
    assert.deepStrictEqual(
      [take("a", 0), take("b", 0)],
      [
        [1, 100],
        [1, 100]
      ]
    )
    assert.instanceOf(take("c", 99), RateLimitsFull)
    assert.deepStrictEqual(take("b", 99), [2, 1])
    assert.deepStrictEqual(take("c", 100), [1, 100])
  })
})
