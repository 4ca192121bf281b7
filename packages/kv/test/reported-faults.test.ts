/**
 * What went wrong in other stores, according to public bug reports, tried here. Each test names one or two of
 * them.
 */
import { restoreFrom } from "@effect-raft/testing/internal/disk/SimulatedDatabases"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { metaAt } from "../../../tests/support/fixtures/Meta.ts"
import { Kv } from "../src/Kv.ts"
import type { KvCommand } from "../src/KvMachine.ts"
import * as Txn from "../src/Txn.ts"
import * as WatchCodec from "../src/internal/watch/WatchCodec.ts"
import * as Fixture from "../../../tests/support/fixtures/KvFixture.ts"

const value = new Uint8Array(1)
const all = { from: "", to: null }

const start = (historyBytes?: number) => {
  const instance = Fixture.make(historyBytes)
  return {
    ...instance,
    /** Applies a command, whose revision is `revision`. */
    at: (revision: number, command: KvCommand) => instance.apply(command, metaAt(revision - 1)),
    put: (revision: number, key = "a") => instance.apply({ _tag: "Put", key, value }, metaAt(revision - 1)),
    /** Begins a watch, and returns a function for its next item. */
    watch: (after: number, entries: WatchCodec.WatchRequest["entries"] = "None") => {
      const request = Fixture.watchRequest({ range: all, after, entries, previous: false })
      const subscription = instance.subscribe(request, () => undefined)
      return () => {
        const item = subscription.next()
        return item === undefined ? undefined : WatchCodec.decode(item)
      }
    }
  }
}

describe("a watch", () => {
  // etcd #14303 and #16028, consul #2621
  it("with a revision of a cluster that was lost learns that its state was replaced by a backup", () => {
    const lost = start()
    for (let revision = 1; revision <= 5; revision++) lost.put(revision)
    const restored = start()
    restoreFrom(restored, lost.snapshot(), { index: 1005, version: 0 })
    const subscriber = restored.watch(8, "IfCompacted")
    const upToDate = restored.watch(5)
    for (const isLater of [false, true]) {
      if (isLater) restored.put(1006)
      assert.strictEqual(restored.watch(8)()?._tag, "Compacted")
      assert.strictEqual(restored.view().range({ range: all, revision: 8 })._tag, "NoHistory")
      assert.strictEqual(restored.view().range({ range: all, revision: 5 })._tag, "Entries")
      if (!isLater) assert.deepInclude(subscriber(), { _tag: "Entries", revision: 5, isLast: true })
    }
    for (const next of [subscriber, upToDate]) assert.deepInclude(next(), { _tag: "Changes", revision: 1006 })
  })

  // etcd #19487 and #20221
  it("that waits for a revision gets nothing before it, also if a snapshot is installed meanwhile", () => {
    const [node, other] = [start(), start()]
    const next = node.watch(10)
    for (let revision = 1; revision <= 5; revision++) other.put(revision)
    node.put(1)
    assert.isUndefined(next())
    restoreFrom(node, other.snapshot(), { index: 5, version: 0 })
    for (let revision = 6; revision <= 12; revision++) {
      node.put(revision)
      if (revision <= 10) assert.isUndefined(next())
    }
    assert.deepInclude(next(), { _tag: "Changes", revision: 11 })
  })

  // etcd #18089 and #19179
  it("that begins where the history begins misses no change, also if it is a deletion", () => {
    const node = start(4000)
    const last = 200
    for (let revision = 1; revision <= last; revision++)
      if (revision % 2 === 1) node.put(revision)
      else node.at(revision, { _tag: "Delete", key: "a" })
    let compacted = 0
    for (let after = 0; after < last; after++) {
      const item = node.watch(after)()
      if (item?._tag === "Compacted") {
        assert.isAbove(item.oldest, after)
        compacted += 1
      } else assert.deepInclude(item, { _tag: "Changes", revision: after + 1 })
    }
    assert.isAbove(compacted, 0)
    assert.isBelow(compacted, last - 10)
  })
})

describe("a lease", () => {
  // etcd #6102 and #6093
  it("that ends deletes only the keys that still belong to it, also after a restore", () => {
    const node = start()
    for (const revision of [1, 2])
      node.at(revision, { _tag: "LeaseGrant", id: BigInt(revision), ttlMillis: 1000 })
    for (const key of ["stays", "moves", "leaves"]) node.at(3, { _tag: "Put", key, value, lease: 1n })
    node.at(4, { _tag: "Put", key: "moves", value, lease: 2n })
    node.put(5, "leaves")
    const restored = start()
    restoreFrom(restored, node.snapshot(), { index: 5, version: 0 })
    restored.at(6, { _tag: "LeaseRevoke", lease: 1n })
    const keys = () => ["stays", "moves", "leaves"].filter((key) => restored.view().get(key) !== undefined)
    assert.deepStrictEqual(keys(), ["moves", "leaves"])
    restored.at(7, { _tag: "LeaseRevoke", lease: 2n })
    assert.deepStrictEqual(keys(), ["leaves"])
  })

  // etcd #6558
  it("that ends deletes its keys in the same order on a node that has restored a snapshot", () => {
    const [node, restored] = [start(), start()]
    node.at(1, { _tag: "LeaseGrant", id: 1n, ttlMillis: 1000 })
    for (const key of "abcdefgh") node.at(2, { _tag: "Put", key, value, lease: 1n })
    restoreFrom(restored, node.snapshot(), { index: 2, version: 0 })
    const [changes, others] = [node, restored].map(({ at, watch }) => {
      const next = watch(2)
      at(3, { _tag: "LeaseRevoke", lease: 1n })
      return next()
    })
    assert.deepInclude(changes, { _tag: "Changes", revision: 3 })
    assert.deepStrictEqual(others, changes)
  })
})

describe("a snapshot", () => {
  // rqlite #2759, consul #2675
  it("that is incomplete or damaged changes nothing", () => {
    const [node, other] = [start(), start()]
    other.put(1, "other")
    node.put(1)
    const next = node.watch(1)
    const [chunk] = Array.from(other.snapshot())
    assert.throws(() => restoreFrom(node, [chunk!.subarray(0, -1)]))
    assert.throws(() => restoreFrom(node, [chunk!, Uint8Array.of(0, 0, 1)]))
    assert.isDefined(node.view().get("a"))
    node.put(2)
    assert.deepInclude(next(), { _tag: "Changes", revision: 2 })
  })
})

const inMemory = (program: (kv: Kv["Service"]) => Effect.Effect<void, unknown>) => () =>
  Effect.provide(Kv.use(program), Kv.layerMemory)

describe("the store", () => {
  it.effect(
    // redis #9068 and #7918
    "refuses a transaction that depends on a key whose lease has ended, also if the key was written again",
    inMemory((kv) =>
      Effect.gen(function* () {
        const lease = yield* kv.leases.grant("1 minute")
        const revision = yield* kv.put("a", value, { lease })
        yield* kv.leases.revoke(lease)
        const write = kv.txn({ if: [Txn.hasRevision("a", revision)], then: [Txn.put("a", value)] })
        assert.isFalse((yield* write).succeeded)
        yield* kv.put("a", value)
        assert.isFalse((yield* write).succeeded)
      })
    )
  )

  it.effect(
    // nats.js #270, nats.net #789
    "tells the subscriber of an empty range that it is empty, also if it had keys",
    inMemory((kv) =>
      Effect.gen(function* () {
        const first = Stream.runHead(kv.follow({ prefix: "a/" }))
        assert.deepStrictEqual(yield* first, Option.some({ _tag: "Reset", revision: 0, entries: [] }))
        const revision = (yield* kv.put("a/1", value)) + 1
        yield* kv.delete("a/1")
        assert.deepStrictEqual(yield* first, Option.some({ _tag: "Reset", revision, entries: [] }))
      })
    )
  )

  it.effect(
    // nats-server #5162
    "creates a key again after it was deleted",
    inMemory((kv) =>
      Effect.gen(function* () {
        for (let round = 0; round < 3; round++) {
          yield* kv.put("a", value, { ifAbsent: true })
          assert.isTrue(yield* kv.delete("a"))
        }
      })
    )
  )

  it.effect(
    // etcd #6145 and #13068
    "counts all keys of a range, whatever the limit and the revision are",
    inMemory((kv) =>
      Effect.gen(function* () {
        for (const key of ["a", "b", "c"]) yield* kv.put(key, value)
        const { revision } = yield* kv.range({})
        yield* kv.txn({ then: [Txn.delete("b"), Txn.put("d", value), Txn.put("e", value)] })
        for (const limit of [0, 1, 10]) {
          assert.strictEqual((yield* kv.range({}, { limit })).count, 4)
          assert.strictEqual((yield* kv.range({}, { limit, revision })).count, 3)
        }
      })
    )
  )
})
