/**
 * The stores in memory: both meet the contract of `RaftStorage`, and the simulated disk also crashes, hangs,
 * fails and slows down on request.
 */
import type { LogStore } from "@effect-raft/core/RaftStorage"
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

describe("MemoryStorage keeps the contract: it", () => {
  for (const { name, run } of sample(RaftStorageContract.cases({ homes: "Many" }))) {
    it.effect(name, () => Effect.provide(run, Layer.fresh(MemoryStorage.layer)))
  }
})

describe("MemoryDisk keeps the contract: it", () => {
  const losePower = (owner: typeof home) => MemoryDisk.MemoryDisk.use((disk) => disk.crash(owner))
  for (const { name, run } of sample(RaftStorageContract.cases({ homes: "Many", losePower }))) {
    it.effect(name, () => Effect.provide(run, Layer.fresh(MemoryDisk.layer)))
  }
})

const home = { clusterName: ClusterName.make("test"), groupId: defaultGroup, nodeId: NodeId.make("n1") }

const lengthOf = (store: Pick<LogStore, "recovered">) =>
  StorageModel.ofRecovered(store.recovered).entries.length

describe("MemoryStorage", () => {
  it.effect("keeps a snapshot intact if its writer reuses a Node Buffer", () =>
    Effect.gen(function* () {
      const store = yield* MemoryStorage.make().open(home)
      const snapshot = snapshotOf(5, { sizeBytes: 1000 })
      const writer = yield* store.snapshots.writer({ meta: snapshot.meta, purpose: "Take" })
      const chunk = Buffer.from(snapshot.bytes)
      yield* writer.write(chunk)
      chunk.fill(0)
      yield* writer.commit
      yield* expectNewest(store, snapshot)
    })
  )

  it.effect("refuses a write through a closed store, although its data has been opened again", () =>
    Effect.gen(function* () {
      const storage = MemoryStorage.make()
      const closed = yield* Effect.scoped(storage.open(home))
      const reopened = yield* storage.open(home)
      assert.strictEqual((yield* Effect.flip(closed.write(append(block(1, 1))))).reason._tag, "IoFailed")
      yield* reopened.write(append(block(1, 1)))
    })
  )
})

describe("MemoryDisk", () => {
  it.effect("loses the write in flight at a crash, and fails it", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(home)
      yield* store.write(append(block(1, 1)))
      yield* disk.hang(home)
      const writing = yield* Effect.forkChild(Effect.flip(store.write(append(block(2, 1)))), {
        startImmediately: true
      })
      yield* disk.crash(home)
      assert.strictEqual((yield* Fiber.join(writing)).reason._tag, "IoFailed")
      assert.strictEqual(lengthOf(yield* disk.storage.open(home)), 1)
    })
  )

  it.effect("keeps the write in flight at a crash if the test requests it", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(home)
      yield* disk.hang(home)
      const writing = yield* Effect.forkChild(Effect.flip(store.write(append(block(1, 1, 3)))), {
        startImmediately: true
      })
      yield* disk.crash(home, "Kept")
      assert.strictEqual((yield* Fiber.join(writing)).reason._tag, "IoFailed")
      assert.strictEqual(lengthOf(yield* disk.storage.open(home)), 3)
    })
  )

  it.effect("a hanging write waits for the release, and is not durable before", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(home)
      yield* disk.hang(home)
      const writing = yield* Effect.forkChild(store.write(vote(1, "n1")), { startImmediately: true })
      assert.strictEqual((yield* disk.durable(home)).hardState.currentTerm, 0)
      assert.strictEqual(yield* disk.acknowledgedWrites(home), 0)
      yield* disk.release(home)
      yield* Fiber.join(writing)
      assert.strictEqual((yield* disk.durable(home)).hardState.currentTerm, 1)
      assert.strictEqual(yield* disk.acknowledgedWrites(home), 1)
    })
  )

  it.effect("a slow write sleeps on the Clock", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(home)
      yield* disk.setWriteLatency(home, 50)
      const writing = yield* Effect.forkChild(store.write(append(block(1, 1))), { startImmediately: true })
      yield* TestClock.adjust(49)
      assert.isUndefined(writing.pollUnsafe())
      yield* TestClock.adjust(1)
      yield* Fiber.join(writing)
    })
  )

  it.effect("accepts no write after a failed one until it is opened again", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      yield* disk.failNextWrite(home)
      yield* Effect.scoped(
        Effect.gen(function* () {
          const store = yield* disk.storage.open(home)
          const first = yield* Effect.flip(store.write(append(block(1, 1))))
          const second = yield* Effect.flip(store.write(append(block(1, 1))))
          assert.strictEqual(first.reason._tag, "IoFailed")
          assert.deepStrictEqual(second.reason, first.reason)
        })
      )
      const reopened = yield* disk.storage.open(home)
      assert.strictEqual(lengthOf(reopened), 0)
      yield* reopened.write(append(block(1, 1)))
    })
  )

  it.effect("accepts no write after an interrupted one, which is on the disk nevertheless", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      yield* Effect.scoped(
        Effect.gen(function* () {
          const store = yield* disk.storage.open(home)
          yield* disk.hang(home)
          const writing = yield* Effect.forkChild(store.write(append(block(1, 1))), {
            startImmediately: true
          })
          yield* Fiber.interrupt(writing)
          assert.strictEqual((yield* Effect.flip(store.write(append(block(2, 1))))).reason._tag, "IoFailed")
        })
      )
      assert.strictEqual(lengthOf(yield* disk.storage.open(home)), 1)
    })
  )

  const snapshot = snapshotOf(5, { sizeBytes: 1000 })

  /** Writes a snapshot, and starts its commit while the disk hangs. */
  const startCommit = Effect.fnUntraced(function* (disk: MemoryDisk.MemoryDisk["Service"], store: LogStore) {
    const writer = yield* store.snapshots.writer({ meta: snapshot.meta, purpose: "Receive" })
    yield* writeChunks(writer, snapshot.bytes)
    yield* disk.hang(home)
    return yield* Effect.forkChild(Effect.exit(writer.commit), { startImmediately: true })
  })

  for (const fate of ["Lost", "Kept"] as const) {
    it.effect(
      `the commit of a snapshot during a crash fails, and the snapshot is ${fate.toLowerCase()}`,
      () =>
        Effect.gen(function* () {
          const disk = MemoryDisk.make()
          const committing = yield* startCommit(disk, yield* disk.storage.open(home))
          assert.isUndefined((yield* disk.durable(home)).snapshot)
          yield* disk.crash(home, fate)
          assert.isTrue(Exit.isFailure(yield* Fiber.join(committing)))
          const { recovered } = yield* disk.storage.open(home)
          assert.deepStrictEqual(recovered.snapshot, fate === "Kept" ? snapshot.meta : undefined)
        })
    )

    it.effect(`a part of a snapshot is ${fate.toLowerCase()} in a crash`, () =>
      Effect.gen(function* () {
        const disk = MemoryDisk.make()
        const options = { meta: snapshot.meta, purpose: "Receive", resume: true } as const
        const first = yield* disk.storage.open(home)
        yield* writeChunks(yield* first.snapshots.writer(options), snapshot.bytes, { until: 600 })
        yield* disk.crash(home, fate)
        const second = yield* disk.storage.open(home)
        const writer = yield* second.snapshots.writer(options)
        assert.strictEqual(writer.offset(), fate === "Kept" ? 600 : 0)
      })
    )
  }

  it.effect("a hanging commit waits for the release, and later writes succeed", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(home)
      const committing = yield* startCommit(disk, store)
      assert.isUndefined(committing.pollUnsafe())
      yield* disk.release(home)
      assert.isTrue(Exit.isSuccess(yield* Fiber.join(committing)))
      assert.deepStrictEqual((yield* disk.durable(home)).snapshot, snapshot.meta)
      yield* store.write(beginAfter(5, 1))
    })
  )

  it.effect("a failed commit of a snapshot does not end the store", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(home)
      const previous = snapshotOf(2)
      yield* takeSnapshot(store, previous)
      yield* disk.failNextWrite(home)
      assert.strictEqual((yield* Effect.flip(takeSnapshot(store, snapshot))).reason._tag, "IoFailed")
      yield* expectNewest(store, previous)
      yield* store.write(append(block(1, 1)))
      yield* takeSnapshot(store, snapshot)
      yield* expectNewest(store, snapshot)
    })
  )

  it.effect("is empty after a wipe", () =>
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      const store = yield* disk.storage.open(home)
      yield* store.write(vote(4, "n2", block(1, 4)))
      yield* disk.wipe(home)
      const { recovered } = yield* disk.storage.open(home)
      assert.deepStrictEqual(recovered, {
        ...emptyState(),
        snapshot: undefined,
        identity: undefined,
        notes: []
      })
    })
  )
})
