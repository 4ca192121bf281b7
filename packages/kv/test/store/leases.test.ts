/** The leases of the store, compared with a simple model, also after restores from snapshots. */
import { makeRng } from "@effect-raft/testing/Faults"
import { assert, describe, it } from "@effect/vitest"
import * as KvSnapshot from "../../src/internal/machine/KvSnapshot.ts"
import { KvStore } from "../../src/internal/store/KvStore.ts"
import * as Leases from "../../src/internal/store/Leases.ts"
import { includesSlow, scaled } from "../../../../tools/vitest/Scale.ts"

const restored = (store: KvStore): KvStore => {
  const reading = new KvSnapshot.Decoder()
  for (const chunk of KvSnapshot.encode(store.fork(), KvSnapshot.makePreamble(store))) reading.add(chunk)
  return reading.finish()
}

const value = new Uint8Array(1)

/** Leases as the documentation describes them: searches everything each time. */
class Model {
  /** The lease of each key, or `null`. */
  readonly keys = new Map<string, bigint | null>()
  leases: ReadonlyArray<{ readonly id: bigint; readonly ttlMillis: number; readonly renewedMillis: number }> =
    []

  end(ids: ReadonlyArray<bigint>): void {
    this.leases = this.leases.filter(({ id }) => !ids.includes(id))
    for (const [key, lease] of this.keys) if (lease !== null && ids.includes(lease)) this.keys.delete(key)
  }

  ended(nowMillis: number, termStartMillis: number): ReadonlyArray<bigint> {
    return this.leases
      .filter(
        ({ renewedMillis, ttlMillis }) =>
          nowMillis - renewedMillis >= ttlMillis &&
          nowMillis - termStartMillis >= Math.min(2000, ttlMillis / 2)
      )
      .map(({ id }) => id)
  }
}

describe("leases", () => {
  it("end when they are not renewed, and their keys with them", () => {
    const rng = makeRng(5)
    const model = new Model()
    let store = new KvStore()
    let [nowMillis, termStartMillis, ended, restores] = [0, 0, 0, 0]
    for (let revision = 1; revision <= scaled(20_000); revision++) {
      nowMillis += rng.below(300)
      const key = `k${rng.below(30)}`
      const lease = model.leases[rng.below(model.leases.length + 1)]?.id ?? null
      switch (rng.below(8)) {
        case 0:
          if (model.leases.length === 10) break
          store.leases.grant(BigInt(revision), 1000 * (1 + rng.below(9)), nowMillis)
          model.leases = [
            ...model.leases,
            {
              id: BigInt(revision),
              ttlMillis: store.leases.get(BigInt(revision))!.ttlMillis,
              renewedMillis: nowMillis
            }
          ]
          break
        case 1:
          assert.strictEqual(
            store.leases.renew(lease ?? BigInt(revision), nowMillis) !== undefined,
            lease !== null
          )
          model.leases = model.leases.map((each) =>
            each.id === lease ? { ...each, renewedMillis: nowMillis } : each
          )
          break
        case 2:
          if (lease === null || rng.below(5) > 0) break
          store.endLease(store.leases.get(lease)!, revision)
          model.end([lease])
          break
        case 3: {
          const ids = model.ended(nowMillis, termStartMillis)
          const found = store.leases.ended({
            timestampMillis: nowMillis,
            uptimeMillis: nowMillis,
            termStartMillis
          })
          assert.deepStrictEqual(
            found.map(({ id }) => id),
            ids
          )
          for (const each of found) store.endLease(each, revision)
          model.end(ids)
          ended += ids.length
          break
        }
        case 4:
          assert.strictEqual(store.delete(key, revision), model.keys.delete(key))
          break
        default:
          store.put(key, value, revision, lease)
          model.keys.set(key, lease)
      }
      if (rng.below(100) === 0) termStartMillis = nowMillis
      if (rng.below(50) === 0) {
        store = restored(store)
        restores++
      }
      assert.deepStrictEqual(
        Array.from(store.leases.all(), ({ id, keys }) => [id, Array.from(keys).toSorted()]),
        model.leases.map(({ id }) => [
          id,
          Array.from(model.keys.keys())
            .filter((key) => model.keys.get(key) === id)
            .toSorted()
        ])
      )
      assert.strictEqual(store.current.size, model.keys.size)
    }
    assert.isAbove(ended, scaled(500))
    assert.isAbove(restores, scaled(100))
  })

  if (includesSlow)
    it("that end together with many keys are removed in several steps", () => {
      const store = new KvStore()
      const meta = { timestampMillis: 2000, uptimeMillis: 2000, termStartMillis: 0 }
      for (const id of [1n, 2n, 3n]) {
        store.leases.grant(id, 1000, 0)
        for (let at = 0; at < 7000; at++) store.put(`${id}/${at}`, value, 4, id)
      }
      const idsOf = (leases: ReadonlyArray<Leases.Lease>) => leases.map(({ id }) => id)
      const first = store.leases.ended(meta)
      assert.deepStrictEqual(idsOf(first), [1n, 2n])
      for (const lease of first) store.endLease(lease, 5)
      assert.deepStrictEqual(idsOf(store.leases.ended(meta)), [3n])
    })

  it("refuse a key for a lease that does not exist or is full", () => {
    const leases = new Leases.Leases()
    leases.grant(1n, 1000, 0)
    for (let at = 1; at < Leases.maxLeaseKeys; at++) leases.attach(`k${at}`, 1n)
    const problem = (...keys: ReadonlyArray<readonly [string, bigint | null]>) =>
      leases.checkKeys(keys.map(([key, lease]) => ({ key, lease })))
    assert.isUndefined(problem(["a", 1n], ["b", null], ["k1", 1n]))
    assert.deepStrictEqual(problem(["a", 1n], ["b", 2n]), { _tag: "LeaseNotFound", lease: 2n })
    assert.deepStrictEqual(problem(["a", 1n], ["b", 1n]), { _tag: "LeaseFull", lease: 1n })
  })
})
