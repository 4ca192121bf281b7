/**
 * Tests the two in-memory implementations of `RaftStorage`. `MemoryStorage` is the library's own.
 * `MemoryDisk` is the test kit's simulated disk, which also crashes, hangs, fails and slows down on request.
 * Both must pass the contract suite that every `RaftStorage` must pass.
 *
 * Three helpers of the test kit build the batches that the tests write. `append` adds log entries, `vote`
 * stores a term and a vote, and `beginAfter` compacts the log up to an entry. `snapshotOf(index)` makes a
 * snapshot up to that index, and `expectNewest` asserts that a snapshot is the store's newest.
 */
import type { LogStore, StoreOwner } from "@effect-raft/core/RaftStorage"
import { emptyState } from "../../../src/internal/raft/ports/StoredState.ts"
import * as MemoryStorage from "../../../src/internal/raft/memory/MemoryStorage.ts"
import { ClusterName, defaultGroup, NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as RaftStorageContract from "@effect-raft/testing/RaftStorageContract"
import {
  expectNewest,
  snapshotOf,
  takeSnapshot,
  writeChunks
} from "@effect-raft/testing/internal/contracts/StorageContractKit"
import * as StorageModel from "@effect-raft/testing/internal/contracts/StorageModel"
import { append, beginAfter, block, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { sample } from "../../../../../tools/vitest/Scale.ts"

/** The node whose store the tests open. */
const owner = { clusterName: ClusterName.make("test"), groupId: defaultGroup, nodeId: NodeId.make("n1") }

/** The term of the tests' entries and snapshots. */
const term = 1

/** A batch that appends `count` log entries, by default one. */
const appendEntries = ({ firstIndex, count = 1 }: { readonly firstIndex: number; readonly count?: number }) =>
  append(block(firstIndex, term, count))

/** Starts a write that will not end at once, and returns its fiber. */
const startWrite = <A, E>(write: Effect.Effect<A, E>) => Effect.forkChild(write, { startImmediately: true })

/** The number of log entries that a store found when it was opened. */
const recoveredEntryCount = (store: Pick<LogStore, "recovered">) =>
  StorageModel.ofRecovered(store.recovered).entries.length

// `homes: "Many"` tells the suite that the storage keeps a separate store for each owner.
describe("MemoryStorage keeps the contract: it", () => {
  for (const { name, run } of sample(RaftStorageContract.cases({ homes: "Many" }))) {
    it.effect(name, () => Effect.provide(run, Layer.fresh(MemoryStorage.layer)))
  }
})

describe("MemoryDisk keeps the contract: it", () => {
  const losePower = (victim: StoreOwner) => MemoryDisk.MemoryDisk.use((disk) => disk.crash(victim))
  for (const { name, run } of sample(RaftStorageContract.cases({ homes: "Many", losePower }))) {
    it.effect(name, () => Effect.provide(run, Layer.fresh(MemoryDisk.layer)))
  }
})

describe("MemoryStorage", () => {
  it.effect("keeps a snapshot intact if its writer reuses a Node Buffer", () =>
    Effect.gen(function* () {
      const store = yield* MemoryStorage.make().open(owner)
      const snapshot = snapshotOf(5, { sizeBytes: 1000 })
      const writer = yield* store.snapshots.writer({ meta: snapshot.meta, purpose: "Take" })
      const chunk = Buffer.from(snapshot.bytes)
      yield* writer.write(chunk)
      chunk.fill(0)
      yield* writer.commit
      yield* expectNewest(store, snapshot)
    })
  )

  it.effect("refuses a write through a closed store, even after the same store has been opened again", () =>
    Effect.gen(function* () {
      const storage = MemoryStorage.make()
      const closed = yield* Effect.scoped(storage.open(owner))
      const reopened = yield* storage.open(owner)
      assert.strictEqual(
        (yield* Effect.flip(closed.write(appendEntries({ firstIndex: 1 })))).reason._tag,
        "IoFailed"
      )
      yield* reopened.write(appendEntries({ firstIndex: 1 }))
    })
  )
})

describe("MemoryDisk", () => {
  it.effect("loses the write in flight at a crash, and fails it", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(owner)
      yield* store.write(appendEntries({ firstIndex: 1 }))
      yield* disk.hang(owner)
      const writing = yield* startWrite(Effect.flip(store.write(appendEntries({ firstIndex: 2 }))))
      yield* disk.crash(owner)
      assert.strictEqual((yield* Fiber.join(writing)).reason._tag, "IoFailed")
      assert.strictEqual(recoveredEntryCount(yield* disk.storage.open(owner)), 1)
    })
  )

  it.effect("keeps the write in flight at a crash if the test requests it", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(owner)
      yield* disk.hang(owner)
      const writing = yield* startWrite(Effect.flip(store.write(appendEntries({ firstIndex: 1, count: 3 }))))
      yield* disk.crash(owner, "Kept")
      assert.strictEqual((yield* Fiber.join(writing)).reason._tag, "IoFailed")
      assert.strictEqual(recoveredEntryCount(yield* disk.storage.open(owner)), 3)
    })
  )

  it.effect("makes a write durable and acknowledges it only when a hang has ended", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(owner)
      yield* disk.hang(owner)
      const writing = yield* startWrite(store.write(vote(term, "n1")))
      assert.strictEqual((yield* disk.durable(owner)).hardState.currentTerm, 0)
      assert.strictEqual(yield* disk.acknowledgedWrites(owner), 0)

      yield* disk.release(owner)
      yield* Fiber.join(writing)
      assert.strictEqual((yield* disk.durable(owner)).hardState.currentTerm, term)
      assert.strictEqual(yield* disk.acknowledgedWrites(owner), 1)
    })
  )

  it.effect("delays a write by its latency, as measured by the Clock", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(owner)
      yield* disk.setWriteLatency(owner, 50)
      const writing = yield* startWrite(store.write(appendEntries({ firstIndex: 1 })))
      yield* TestClock.adjust(49)
      assert.isUndefined(writing.pollUnsafe())
      yield* TestClock.adjust(1)
      yield* Fiber.join(writing)
    })
  )

  it.effect("accepts no write after a failed one until it is opened again", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      yield* disk.failNextWrite(owner)
      yield* Effect.scoped(
        Effect.gen(function* () {
          const store = yield* disk.storage.open(owner)
          const first = yield* Effect.flip(store.write(appendEntries({ firstIndex: 1 })))
          const second = yield* Effect.flip(store.write(appendEntries({ firstIndex: 1 })))
          assert.strictEqual(first.reason._tag, "IoFailed")
          assert.deepStrictEqual(second.reason, first.reason)
        })
      )
      const reopened = yield* disk.storage.open(owner)
      assert.strictEqual(recoveredEntryCount(reopened), 0)
      yield* reopened.write(appendEntries({ firstIndex: 1 }))
    })
  )

  it.effect("accepts no write after an interrupted one, and keeps the data of the interrupted one", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      yield* Effect.scoped(
        Effect.gen(function* () {
          const store = yield* disk.storage.open(owner)
          yield* disk.hang(owner)
          const writing = yield* startWrite(store.write(appendEntries({ firstIndex: 1 })))
          yield* Fiber.interrupt(writing)
          assert.strictEqual(
            (yield* Effect.flip(store.write(appendEntries({ firstIndex: 2 })))).reason._tag,
            "IoFailed"
          )
        })
      )
      assert.strictEqual(recoveredEntryCount(yield* disk.storage.open(owner)), 1)
    })
  )

  it.effect("is empty after a wipe", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(owner)
      const laterTerm = 4
      const firstIndex = 1
      yield* store.write(vote(laterTerm, "n2", block(firstIndex, laterTerm)))
      yield* disk.wipe(owner)
      const { recovered } = yield* disk.storage.open(owner)
      assert.deepStrictEqual(recovered, {
        ...emptyState(),
        snapshot: undefined,
        identity: undefined,
        notes: []
      })
    })
  )
})

describe("MemoryDisk, with snapshots,", () => {
  /** A snapshot that covers the log up to index 5. */
  const snapshot = snapshotOf(5, { sizeBytes: 1000 })

  /** Writes a snapshot, and starts its commit while the disk hangs. Returns the fiber of the commit. */
  const startCommit = Effect.fnUntraced(function* (disk: MemoryDisk.MemoryDisk["Service"], store: LogStore) {
    const writer = yield* store.snapshots.writer({ meta: snapshot.meta, purpose: "Receive" })
    yield* writeChunks(writer, snapshot.bytes)
    yield* disk.hang(owner)
    return yield* Effect.forkChild(Effect.exit(writer.commit), { startImmediately: true })
  })

  // A crash's _fate_ says what happens to unfinished writes: "Lost" is a power failure, and "Kept" is a crash
  // of the process alone.
  for (const fate of ["Lost", "Kept"] as const) {
    it.effect(
      `fails the commit of a snapshot at a crash, and the snapshot is ${fate.toLowerCase()} if the fate is ${fate}`,
      () =>
        Effect.gen(function* () {
          const disk = MemoryDisk.make()
          const committing = yield* startCommit(disk, yield* disk.storage.open(owner))
          assert.isUndefined((yield* disk.durable(owner)).snapshot)
          yield* disk.crash(owner, fate)
          assert.isTrue(Exit.isFailure(yield* Fiber.join(committing)))
          const { recovered } = yield* disk.storage.open(owner)
          assert.deepStrictEqual(recovered.snapshot, fate === "Kept" ? snapshot.meta : undefined)
        })
    )

    it.effect(
      `resumes a partly received snapshot ${fate === "Kept" ? "where it stopped" : "from the beginning"} after a crash with the fate ${fate}`,
      () =>
        Effect.gen(function* () {
          const disk = MemoryDisk.make()
          const options = { meta: snapshot.meta, purpose: "Receive", resume: true } as const
          const receivedBytes = 600
          const store = yield* disk.storage.open(owner)
          yield* writeChunks(yield* store.snapshots.writer(options), snapshot.bytes, { until: receivedBytes })
          yield* disk.crash(owner, fate)

          const reopened = yield* disk.storage.open(owner)
          const writer = yield* reopened.snapshots.writer(options)
          assert.strictEqual(writer.offset(), fate === "Kept" ? receivedBytes : 0)
        })
    )
  }

  it.effect("commits a snapshot only when a hang has ended, and then accepts writes", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(owner)
      const committing = yield* startCommit(disk, store)
      assert.isUndefined(committing.pollUnsafe())
      yield* disk.release(owner)
      assert.isTrue(Exit.isSuccess(yield* Fiber.join(committing)))
      assert.deepStrictEqual((yield* disk.durable(owner)).snapshot, snapshot.meta)
      yield* store.write(beginAfter(snapshot.meta.lastIndex, term))
    })
  )

  it.effect("keeps the previous snapshot if a commit fails, and still accepts writes and snapshots", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(owner)
      const previous = snapshotOf(2)
      yield* takeSnapshot(store, previous)
      yield* disk.failNextWrite(owner)
      assert.strictEqual((yield* Effect.flip(takeSnapshot(store, snapshot))).reason._tag, "IoFailed")
      yield* expectNewest(store, previous)

      yield* store.write(appendEntries({ firstIndex: 1 }))
      yield* takeSnapshot(store, snapshot)
      yield* expectNewest(store, snapshot)
    })
  )
})
