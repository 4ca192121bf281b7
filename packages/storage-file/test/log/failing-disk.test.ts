/**
 * The write-ahead log on a disk that fails or is slow. After a failed or interrupted write, nobody knows what
 * the disk contains, so the store must refuse all further writes and repeat no operation.
 *
 * The store is real, and its files are in memory. `files.failAfter(count, code)` lets `count` disk operations
 * succeed, and makes the next one fail. A _segment_ is one file of the log. When the log has moved on to the
 * next segment, the full one gets a last record, its _seal_.
 */
import { join } from "node:path"
import type { WriteBatch } from "@effect-raft/core/RaftStorage"
import { writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { append, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { type LogFile, LogFileSystem } from "../../src/internal/fs/LogFileSystem.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { compactUpTo, entry, oneBatchPerEntry } from "../support/Entries.ts"
import { directory, openStore, countRecoveredBatches, segmentBytes, withStore } from "../support/Stores.ts"

type Files = MemoryLogFileSystem.MemoryLogFileSystem

/** Small batches, which all fit into the first segment. */
const batches = [vote(1, "n1"), append(entry({ index: 1 })), append(entry({ index: 2 }))]

/** A batch that fits into its segment takes two disk operations. These are their numbers for `failAfter`. */
const operationOfBatch = { write: 0, fsync: 1 }

/** Simulates a power failure that loses everything that was not fsynced. */
const cutPower = (files: Files) => files.restart({ bytes: { firstBytes: 0 }, names: "Lost" })

/** Opens the store, and returns how many of these batches it has recovered. */
const countRecovered = (files: Files, written: ReadonlyArray<WriteBatch> = batches) =>
  withStore(files.layer, (store) => Effect.sync(() => countRecoveredBatches(written, store)))

/**
 * Writes the first batch, and makes one operation of the second fail. Expects another attempt to fail with
 * the same error, without using the disk. Returns that error.
 */
const failSecondBatch = (files: Files, operation: keyof typeof operationOfBatch, code: "EIO" | "ENOSPC") =>
  withStore(files.layer, (store) =>
    Effect.gen(function* () {
      yield* store.write(batches[0]!)
      files.failAfter(operationOfBatch[operation], code)
      const failure = yield* Effect.flip(store.write(batches[1]!))
      const operationsBefore = files.operations()
      const laterFailure = yield* Effect.flip(store.write(batches[1]!))
      assert.strictEqual(laterFailure, failure)
      assert.strictEqual(files.operations(), operationsBefore, "the disk was used again")
      return failure
    })
  )

describe("a store on a failing disk", () => {
  it.effect("accepts no more writes after a failed one, and reports the reason", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const { message, reason } = yield* failSecondBatch(files, "write", "ENOSPC")
      assert.strictEqual(reason._tag, "IoFailed")
      assert.strictEqual(
        message,
        `write failed on ${join(directory, "00000001.wal")}: the disk is full (ENOSPC); free up space or inodes`
      )
      assert.strictEqual(yield* countRecovered(files), 1)
    })
  )

  it.effect("accepts no more writes after a failed fsync, and does not repeat the fsync", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const { message } = yield* failSecondBatch(files, "fsync", "EIO")
      assert.strictEqual(
        message,
        `fsync failed on ${join(directory, "00000001.wal")}: the disk reports an error (EIO); check the disk`
      )
    })
  )

  // After a failed fsync, the kernel may show the batch to readers and yet never write it. A start that
  // recovers such a batch must therefore write it again.
  it.effect("makes a batch durable that it recovers after a failed fsync", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* failSecondBatch(files, "fsync", "EIO")
      const recovered = yield* withStore(files.layer, (store) =>
        Effect.sync(() => {
          // The power fails right after the start.
          cutPower(files)
          return countRecoveredBatches(batches, store)
        })
      )
      const afterPowerFailure = yield* countRecovered(files)
      assert.strictEqual(recovered, 2)
      assert.strictEqual(afterPowerFailure, recovered)
    })
  )

  it.effect("accepts no more writes if any operation of a batch that needs a new segment fails", () =>
    Effect.gen(function* () {
      const small = vote(1, "n1", entry({ index: 1 }))
      const largerThanSegment = append(entry({ index: 2, payloadBytes: 20_000 }))
      const operations = [
        "create the file",
        "write the header",
        "fsync the header",
        "rename the file",
        "fsync the directory",
        "write the batch",
        "fsync the batch"
      ]
      for (const [operationNumber, operation] of operations.entries()) {
        const files = MemoryLogFileSystem.make()
        yield* withStore(files.layer, (store) =>
          Effect.gen(function* () {
            yield* store.write(small)
            files.failAfter(operationNumber, "EIO")
            const failure = yield* Effect.flip(store.write(largerThanSegment))
            assert.strictEqual(yield* Effect.flip(store.write(largerThanSegment)), failure)
          })
        )
        // If only its fsync has failed, the next start can read the large batch.
        const expected = operation === "fsync the batch" ? 2 : 1
        assert.strictEqual(yield* countRecovered(files, [small, largerThanSegment]), expected, operation)
      }
    })
  )
})

/**
 * Wraps the files whose names end with `ending`. After `holdFsyncs`, their fsyncs hang until `releaseFsyncs`.
 */
const makeSlowDisk = ({ files }: Files, ending: string) => {
  const latch = Latch.makeUnsafe(true)
  const slowDown = (name: string) => (file: LogFile) =>
    name.endsWith(ending) ? { ...file, sync: Effect.andThen(latch.await, file.sync) } : file
  const layer = Layer.succeed(LogFileSystem, {
    ...files,
    openDirectory: (path) =>
      Effect.map(files.openDirectory(path), (opened) => ({
        ...opened,
        open: (name) => Effect.map(opened.open(name), slowDown(name)),
        create: (name, bytes) => Effect.map(opened.create(name, bytes), slowDown(name))
      }))
  })
  return { layer, holdFsyncs: latch.close, releaseFsyncs: latch.open }
}

describe("a store on a slow disk", () => {
  /** Each of these batches takes three quarters of a segment, so no two share one. */
  const large = oneBatchPerEntry({ from: 1, to: 3, payloadBytes: 0.75 * segmentBytes })

  it.effect("writes a compaction without waiting for the next segment, which is still being created", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      // The first batch starts the creation of segment 2, whose fsync never ends. The second compacts the
      // whole log, and would move on to that segment if it were ready.
      const written = [large[0]!, compactUpTo({ index: 1 })]
      const disk = makeSlowDisk(files, "2.wal.new")
      yield* disk.holdFsyncs
      yield* withStore(disk.layer, (store) => writeAll(store, written))
      assert.strictEqual(countRecoveredBatches(written, yield* openStore(files.layer)), 2)
    })
  )

  // A start repairs only the last missing seal, and compaction expects the segments to be closed in order.
  it.effect("does not begin a third segment until the first one is sealed", () =>
    Effect.gen(function* () {
      const disk = makeSlowDisk(MemoryLogFileSystem.make(), "1.wal")
      const store = yield* openStore(disk.layer)
      yield* store.write(large[0]!)

      // The second batch begins segment 2. It does not wait for the seal of segment 1, whose fsync hangs.
      yield* disk.holdFsyncs
      yield* store.write(large[1]!)

      // The third batch has to wait until that fsync ends.
      const writing = yield* Effect.forkChild(store.write(large[2]!), { startImmediately: true })
      yield* TestClock.adjust("1 second")
      assert.isUndefined(writing.pollUnsafe())
      yield* disk.releaseFsyncs
      yield* Fiber.join(writing)
    })
  )
})

describe("an interrupted write", () => {
  it.effect("makes later writes fail, and its batch is dropped if a power failure then tears it", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const disk = makeSlowDisk(files, ".wal")
      yield* withStore(disk.layer, (store) =>
        Effect.gen(function* () {
          yield* store.write(batches[0]!)
          // Interrupt the second batch while it waits for its fsync.
          yield* disk.holdFsyncs
          const writing = yield* Effect.forkChild(store.write(batches[1]!), { startImmediately: true })
          yield* Fiber.interrupt(writing)
          yield* disk.releaseFsyncs
          const { reason } = yield* Effect.flip(store.write(batches[1]!))
          assert.strictEqual(reason._tag, "IoFailed")
        })
      )

      // The power fails. Only 80 unsynced bytes reach the disk, which is less than the record of the batch.
      files.restart({ bytes: { firstBytes: 80 }, names: "Kept" })
      assert.strictEqual(yield* countRecovered(files), 1)
      assert.deepStrictEqual(files.namesOf(directory), ["00000001.wal"])
    })
  )
})
