/**
 * Tests that the key-value store does not have bugs that were publicly reported for other stores. The comment
 * above each test names the reports, by project and issue number.
 *
 * Most tests use the bare state machine, without a node, and choose the revision of each command themselves.
 * A _revision_ is the log index of a write. The last group uses the service `Kv` in memory.
 *
 * A watch yields items of three kinds: `Changes` for a write, `Entries` for the whole state at a revision,
 * and `Compacted` if the node cannot supply all changes that the watch has asked for.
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
const allKeys = { from: "", to: null }

/**
 * Creates an empty state machine. `historyBytes` limits its change history, from which watches are served.
 */
const makeNode = ({ historyBytes }: { readonly historyBytes?: number } = {}) => {
  const instance = Fixture.make(historyBytes)
  return {
    ...instance,
    /** Applies a command at this revision. `metaAt` counts from 0, and revisions from 1. */
    applyAt: (revision: number, command: KvCommand) => instance.apply(command, metaAt(revision - 1)),
    /** Writes a key without a lease at this revision. */
    putAt: (revision: number, key = "a") => instance.apply({ _tag: "Put", key, value }, metaAt(revision - 1)),
    /**
     * Watches all keys for changes after the revision `after`. Returns a function that takes the next item,
     * or gives `undefined` if there is none yet. With "IfCompacted", the watch gets `Entries` where it would
     * otherwise end with `Compacted`.
     */
    watchAfter: (after: number, entries: WatchCodec.WatchRequest["entries"] = "None") => {
      const request = Fixture.watchRequest({ range: allKeys, after, entries, previous: false })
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
  it("that resumes from a write that was lost in a restore learns that the state was replaced", () => {
    // The backup ends at revision 5. A client has also seen revision 8, which was lost with the old cluster.
    const backupRevision = 5
    const lostRevision = 8
    const original = makeNode()
    for (let revision = 1; revision <= backupRevision; revision++) original.putAt(revision)

    // A restored cluster continues its log at a much higher index, so that it reuses no revision.
    const restoredIndex = 1005
    const restored = makeNode()
    restoreFrom(restored, original.snapshot(), { index: restoredIndex, version: 0 })
    const nextAfterLost = restored.watchAfter(lostRevision, "IfCompacted")
    const nextAfterBackup = restored.watchAfter(backupRevision)

    const assertOnlyLostRevisionIsRefused = () => {
      const next = restored.watchAfter(lostRevision)
      assert.strictEqual(next()?._tag, "Compacted")
      assert.strictEqual(restored.view().range({ range: allKeys, revision: lostRevision })._tag, "NoHistory")
      assert.strictEqual(restored.view().range({ range: allKeys, revision: backupRevision })._tag, "Entries")
    }

    // Before the first write, the watch from the lost revision gets the whole state of the backup.
    assertOnlyLostRevisionIsRefused()
    assert.deepInclude(nextAfterLost(), { _tag: "Entries", revision: backupRevision, isLast: true })

    // After a write, the lost revision lies between two that exist, and is still refused. Both open watches
    // get the write.
    restored.putAt(restoredIndex + 1)
    assertOnlyLostRevisionIsRefused()
    for (const next of [nextAfterLost, nextAfterBackup])
      assert.deepInclude(next(), { _tag: "Changes", revision: restoredIndex + 1 })
  })

  // etcd #19487 and #20221
  it("from a future revision gets no earlier change, even if a snapshot is installed meanwhile", () => {
    const node = makeNode()
    const other = makeNode()
    const next = node.watchAfter(10)
    for (let revision = 1; revision <= 5; revision++) other.putAt(revision)
    node.putAt(1)
    assert.isUndefined(next())

    // The node catches up to revision 5 through a snapshot, and then applies writes up to and past revision
    // 10.
    restoreFrom(node, other.snapshot(), { index: 5, version: 0 })
    for (let revision = 6; revision <= 12; revision++) {
      node.putAt(revision)
      if (revision <= 10) assert.isUndefined(next())
    }
    assert.deepInclude(next(), { _tag: "Changes", revision: 11 })
  })

  // etcd #18089 and #19179
  it("from the oldest revision of the change history misses no change, not even a deletion", () => {
    // Put and delete a key in turn, until the small change history has dropped the oldest changes.
    const node = makeNode({ historyBytes: 4000 })
    const lastRevision = 200
    for (let revision = 1; revision <= lastRevision; revision++)
      if (revision % 2 === 1) node.putAt(revision)
      else node.applyAt(revision, { _tag: "Delete", key: "a" })

    // Watch from every revision. Each watch is either refused, or begins with the very next change.
    let refusedWatches = 0
    for (let after = 0; after < lastRevision; after++) {
      const next = node.watchAfter(after)
      const item = next()
      if (item?._tag === "Compacted") {
        assert.isAbove(item.oldest, after)
        refusedWatches += 1
      } else assert.deepInclude(item, { _tag: "Changes", revision: after + 1 })
    }
    // Both cases have occurred, so the loop has crossed the beginning of the change history.
    assert.isAbove(refusedWatches, 0)
    assert.isBelow(refusedWatches, lastRevision - 10)
  })
})

describe("a lease", () => {
  // etcd #6102 and #6093
  it("that ends deletes only the keys that still belong to it, even after a restore", () => {
    const node = makeNode()
    node.applyAt(1, { _tag: "LeaseGrant", id: 1n, ttlMillis: 1000 })
    node.applyAt(2, { _tag: "LeaseGrant", id: 2n, ttlMillis: 1000 })

    // All three keys begin with lease 1. Then "moves" goes to lease 2, and "leaves" is rewritten without a
    // lease.
    for (const key of ["stays", "moves", "leaves"]) node.applyAt(3, { _tag: "Put", key, value, lease: 1n })
    node.applyAt(4, { _tag: "Put", key: "moves", value, lease: 2n })
    node.putAt(5, "leaves")

    const restored = makeNode()
    restoreFrom(restored, node.snapshot(), { index: 5, version: 0 })
    restored.applyAt(6, { _tag: "LeaseRevoke", lease: 1n })
    const existingKeys = () =>
      ["stays", "moves", "leaves"].filter((key) => restored.view().get(key) !== undefined)
    assert.deepStrictEqual(existingKeys(), ["moves", "leaves"])
    restored.applyAt(7, { _tag: "LeaseRevoke", lease: 2n })
    assert.deepStrictEqual(existingKeys(), ["leaves"])
  })

  // etcd #6558
  it("that ends deletes its keys in the same order on a node that has restored a snapshot", () => {
    const node = makeNode()
    const restored = makeNode()
    node.applyAt(1, { _tag: "LeaseGrant", id: 1n, ttlMillis: 1000 })
    for (const key of "abcdefgh") node.applyAt(2, { _tag: "Put", key, value, lease: 1n })
    restoreFrom(restored, node.snapshot(), { index: 2, version: 0 })

    /** Revokes the lease, and returns the watch item that lists the deletions in their order. */
    const revokeAndWatch = ({ applyAt, watchAfter }: typeof node) => {
      const next = watchAfter(2)
      applyAt(3, { _tag: "LeaseRevoke", lease: 1n })
      return next()
    }
    const deletions = revokeAndWatch(node)
    assert.deepInclude(deletions, { _tag: "Changes", revision: 3 })
    assert.deepStrictEqual(revokeAndWatch(restored), deletions)
  })
})

describe("a snapshot", () => {
  // rqlite #2759, consul #2675
  it("that is cut short or has extra bytes is refused, and the node's keys and watches stay", () => {
    const node = makeNode()
    const other = makeNode()
    other.putAt(1, "other")
    node.putAt(1)
    const next = node.watchAfter(1)

    const [chunk] = Array.from(other.snapshot())
    assert.throws(() => restoreFrom(node, [chunk!.subarray(0, -1)]))
    assert.throws(() => restoreFrom(node, [chunk!, Uint8Array.of(0, 0, 1)]))

    assert.isDefined(node.view().get("a"))
    node.putAt(2)
    assert.deepInclude(next(), { _tag: "Changes", revision: 2 })
  })
})

/** Makes the body of a test that runs `program` on an empty in-memory store. */
const inMemory = (program: (kv: Kv["Service"]) => Effect.Effect<void, unknown>) => () =>
  Effect.provide(Kv.use(program), Kv.layerMemory)

describe("the store", () => {
  it.effect(
    // redis #9068 and #7918
    "refuses a transaction that depends on a key whose lease has ended, even if the key was written again",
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
    "begins `follow` on an empty range with an empty Reset, even if the range once had keys",
    inMemory((kv) =>
      Effect.gen(function* () {
        const firstItem = Stream.runHead(kv.follow({ prefix: "a/" }))
        assert.deepStrictEqual(yield* firstItem, Option.some({ _tag: "Reset", revision: 0, entries: [] }))

        const putRevision = yield* kv.put("a/1", value)
        yield* kv.delete("a/1")
        const deleteRevision = putRevision + 1
        assert.deepStrictEqual(
          yield* firstItem,
          Option.some({ _tag: "Reset", revision: deleteRevision, entries: [] })
        )
      })
    )
  )

  it.effect(
    // nats-server #5162
    "accepts a put with ifAbsent for a key that was deleted",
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
        // The store has three keys at this revision, and four after the transaction.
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
