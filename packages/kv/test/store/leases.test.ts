/**
 * Tests how the key-value store keeps its leases and the keys that are attached to them. The tests call the
 * store directly, without a node or commands, and pass in the time.
 *
 * A lease _ends_ when it has not been renewed for its time to live (TTL). `leases.ended` only finds such
 * leases, and `endLease` removes one with its keys. In a node, the command `LeaseExpire` calls both.
 */
import { makeRng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import * as KvSnapshot from "../../src/internal/machine/KvSnapshot.ts"
import { KvStore } from "../../src/internal/store/KvStore.ts"
import * as Leases from "../../src/internal/store/Leases.ts"
import { includesSlow, scaled } from "../../../../tools/vitest/Scale.ts"

/** A new store, restored from a snapshot of this one. */
const restoredFrom = (store: KvStore): KvStore => {
  const decoder = new KvSnapshot.Decoder()
  for (const chunk of KvSnapshot.encode(store.fork(), KvSnapshot.makePreamble(store))) decoder.add(chunk)
  return decoder.finish()
}

const value = new Uint8Array(1)

const idsOf = (leases: ReadonlyArray<Leases.Lease>) => leases.map(({ id }) => id)

/**
 * No lease ends this soon after the start of a term, so that its holder can find the new leader. The grace
 * period of a short lease is only half its TTL.
 */
const maxGraceMillis = 2000

/** Leases as the documentation describes them. It has no indexes, and searches everything each time. */
class Model {
  /** The lease of each key, or `null` if the key has none. */
  readonly keys = new Map<string, bigint | null>()
  /** In the order in which they were granted. */
  leases: Array<{ readonly id: bigint; readonly ttlMillis: number; renewedMillis: number }> = []

  renew(id: bigint | null, nowMillis: number): void {
    for (const lease of this.leases) if (lease.id === id) lease.renewedMillis = nowMillis
  }

  /** Removes these leases and their keys. */
  end(ids: ReadonlyArray<bigint>): void {
    this.leases = this.leases.filter(({ id }) => !ids.includes(id))
    for (const [key, lease] of this.keys) if (lease !== null && ids.includes(lease)) this.keys.delete(key)
  }

  /** The ids of the leases whose TTL and grace period are both over. */
  ended(nowMillis: number, termStartMillis: number): ReadonlyArray<bigint> {
    return this.leases
      .filter(
        ({ renewedMillis, ttlMillis }) =>
          nowMillis - renewedMillis >= ttlMillis &&
          nowMillis - termStartMillis >= Math.min(maxGraceMillis, ttlMillis / 2)
      )
      .map(({ id }) => id)
  }

  keysOf(id: bigint): ReadonlyArray<string> {
    return Array.from(this.keys.keys()).filter((key) => this.keys.get(key) === id)
  }
}

/** Checks that the store has the model's leases, each with the same keys, and as many keys in total. */
const assertMatches = (store: KvStore, model: Model): void => {
  assert.deepStrictEqual(
    Array.from(store.leases.all(), ({ id, keys }) => ({ id, keys: Array.from(keys).toSorted() })),
    model.leases.map(({ id }) => ({ id, keys: model.keysOf(id).toSorted() }))
  )
  assert.strictEqual(store.current.size, model.keys.size)
}

/** What a step of the random test can do. Puts are listed three times, so that leases gather keys. */
const actions = ["Grant", "Renew", "Revoke", "Expire", "Delete", "Put", "Put", "Put"] as const

describe("leases", () => {
  it("end with their keys when a model says so, through random operations, new terms and restores", () => {
    const rng = makeRng(5)
    const maxLeases = 10
    const model = new Model()
    let store = new KvStore()
    let nowMillis = 0
    let termStartMillis = 0
    let expiredLeases = 0
    let restores = 0

    for (let revision = 1; revision <= scaled(20_000); revision++) {
      nowMillis += rng.below(300)
      const key = `k${rng.below(30)}`
      // One of the existing leases, or `null` if the draw is one past the last.
      const lease = model.leases[rng.below(model.leases.length + 1)]?.id ?? null
      const unusedId = BigInt(revision)

      switch (rng.oneOf(actions)) {
        case "Grant": {
          if (model.leases.length === maxLeases) break
          const ttlMillis = 1000 * (1 + rng.below(9))
          store.leases.grant(unusedId, ttlMillis, nowMillis)
          model.leases.push({ id: unusedId, ttlMillis, renewedMillis: nowMillis })
          break
        }
        case "Renew": {
          const wasFound = store.leases.renew(lease ?? unusedId, nowMillis) !== undefined
          assert.strictEqual(wasFound, lease !== null)
          model.renew(lease, nowMillis)
          break
        }
        case "Revoke":
          // Four in five revocations are skipped, so that most leases live until they expire.
          if (lease === null || rng.below(5) > 0) break
          store.endLease(store.leases.get(lease)!, revision)
          model.end([lease])
          break
        case "Expire": {
          const expectedIds = model.ended(nowMillis, termStartMillis)
          const ended = store.leases.ended({
            timestampMillis: nowMillis,
            uptimeMillis: nowMillis,
            termStartMillis
          })
          assert.deepStrictEqual(idsOf(ended), expectedIds)
          for (const each of ended) store.endLease(each, revision)
          model.end(expectedIds)
          expiredLeases += expectedIds.length
          break
        }
        case "Delete":
          assert.strictEqual(store.delete(key, revision), model.keys.delete(key))
          break
        case "Put":
          store.put(key, value, revision, lease)
          model.keys.set(key, lease)
      }

      // Now and then, a new term begins, or the store is replaced by one from its snapshot.
      if (rng.below(100) === 0) termStartMillis = nowMillis
      if (rng.below(50) === 0) {
        store = restoredFrom(store)
        restores++
      }
      assertMatches(store, model)
    }

    // The run must have had enough expiries and restores to show anything.
    assert.isAbove(expiredLeases, scaled(500))
    assert.isAbove(restores, scaled(100))
  })

  if (includesSlow)
    it("that end at the same time take several expiries if they have more than 20,000 keys together", () => {
      const store = new KvStore()
      const ttlMillis = 1000
      const putRevision = 4
      // The keys of two leases are within the limit, and those of all three are not.
      for (const id of [1n, 2n, 3n]) {
        store.leases.grant(id, ttlMillis, 0)
        for (let at = 0; at < 7000; at++) store.put(`${id}/${at}`, value, putRevision, id)
      }

      const afterTtl = { timestampMillis: 2000, uptimeMillis: 2000, termStartMillis: 0 }
      const firstExpiry = store.leases.ended(afterTtl)
      assert.deepStrictEqual(idsOf(firstExpiry), [1n, 2n])
      for (const lease of firstExpiry) store.endLease(lease, putRevision + 1)
      assert.deepStrictEqual(idsOf(store.leases.ended(afterTtl)), [3n])
    })

  it("refuse a key for a lease that does not exist or is full", () => {
    // Lease 1 has room for exactly one more key, and there is no lease 2.
    const leases = new Leases.Leases()
    leases.grant(1n, 1000, 0)
    for (let at = 1; at < Leases.maxLeaseKeys; at++) leases.attach(`k${at}`, 1n)
    /** Why one write could not attach these keys to these leases. It attaches nothing. */
    const problemWith = (leaseByKey: Record<string, bigint | null>) =>
      leases.checkKeys(Object.entries(leaseByKey).map(([key, lease]) => ({ key, lease })))

    // Only "a" needs room, because "b" has no lease, and "k1" is already attached.
    assert.isUndefined(problemWith({ a: 1n, b: null, k1: 1n }))
    assert.deepStrictEqual(problemWith({ a: 1n, b: 2n }), { _tag: "LeaseNotFound", lease: 2n })
    assert.deepStrictEqual(problemWith({ a: 1n, b: 1n }), { _tag: "LeaseFull", lease: 1n })
  })
})
