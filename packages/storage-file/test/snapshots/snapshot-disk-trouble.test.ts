/**
 * Tests snapshots on a disk that fails while one is written and committed, or loses power afterwards. The
 * store is real, and its files are in memory.
 *
 * `files.failAfter(count, code)` lets `count` more changes of the disk succeed, and makes the next one fail.
 * `files.repair()` cancels a failure that has not happened yet.
 */
import { join } from "node:path"
import type { LogStore } from "@effect-raft/core/RaftStorage"
import { snapshotOf, takeSnapshot } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { append } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import * as SnapshotFormat from "../../src/internal/snapshots/SnapshotFormat.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { entries, entry } from "../support/Entries.ts"
import { makeFilesWithSnapshot, receiveUpTo, snapshotName, withStoreIn } from "../support/StoredSnapshot.ts"
import { directory, expectSnapshot } from "../support/Stores.ts"

/** Simulates a power failure that loses everything that was not fsynced. */
const cutPower = (files: MemoryLogFileSystem.MemoryLogFileSystem) =>
  files.restart({ bytes: { firstBytes: 0 }, names: "Lost" })

const previous = snapshotOf(5, { sizeBytes: 200 })
const newer = snapshotOf(8, { sizeBytes: 300 })

/**
 * How many changes of the disk it takes to store `newer`. The first `operationsBeforeRename` create its file,
 * write the header, the full chunks, the last chunk and the footer, and fsync the file. The other two rename
 * the file and fsync the directory.
 */
const operationsToCommit = 8
const operationsBeforeRename = 6

/** More than twice `operationsToCommit`, so that the later planned failures come only after the commit. */
const operationsToTry = 20

/** Receives and commits `newer`, and continues an unfinished copy if there is one. */
const receiveNewer = (store: LogStore) => receiveUpTo(store, newer, newer.bytes.byteLength)

/** Receives `newer` while the disk operation with this number fails, and tries again after that failure. */
const receiveWithFailureAt = (files: MemoryLogFileSystem.MemoryLogFileSystem, operation: number) =>
  withStoreIn(files, (store) =>
    Effect.gen(function* () {
      files.failAfter(operation, "EIO")
      const firstAttempt = yield* Effect.result(receiveNewer(store))
      const neededSecondAttempt = Result.isFailure(firstAttempt)
      if (neededSecondAttempt) yield* receiveNewer(store)
      return { neededSecondAttempt }
    })
  )

describe("a power failure after a snapshot has replaced another one", () => {
  it.effect("may restore the older snapshot, which is ignored and removed when the store opens", () =>
    Effect.gen(function* () {
      // This store has an older snapshot, in the file `snapshotName`.
      const files = yield* makeFilesWithSnapshot
      const snapshotFiles = () => files.namesOf(directory).filter(SnapshotFormat.isSnapshotName)
      const newerName = SnapshotFormat.nameOf(newer.meta)
      yield* withStoreIn(files, (store) => takeSnapshot(store, newer))

      // The removal of the older snapshot was not fsynced, so the power failure undoes it.
      cutPower(files)
      assert.deepStrictEqual(snapshotFiles().toSorted(), [snapshotName, newerName])

      yield* withStoreIn(files, (store) => expectSnapshot(store, newer))
      assert.deepStrictEqual(snapshotFiles(), [newerName])
    })
  )
})

describe("a disk error while a snapshot is written and committed", () => {
  it.effect("leaves the old or the new snapshot, and a log that accepts writes", () =>
    Effect.gen(function* () {
      let failedCount = 0
      let committedCount = 0
      // Fail each operation in turn, and continue well past the last one that the snapshot needs.
      for (let operation = 0; operation < operationsToTry; operation++) {
        const files = MemoryLogFileSystem.make()
        const isCommitted = yield* withStoreIn(files, (store) =>
          Effect.gen(function* () {
            yield* store.write(append(entries({ from: 1, to: 9 })))
            yield* takeSnapshot(store, previous)

            files.failAfter(operation, "EIO")
            const taken = yield* Effect.result(takeSnapshot(store, newer))
            if (Result.isFailure(taken)) assert.strictEqual(taken.failure.reason._tag, "IoFailed")
            files.repair()

            // The store that is still open has the snapshot that it has reported, and its log still works.
            yield* expectSnapshot(store, Result.isSuccess(taken) ? newer : previous)
            yield* store.write(append(entry({ index: 10 })))
            return Result.isSuccess(taken)
          })
        )
        if (isCommitted) committedCount++
        else failedCount++

        // A successful commit must survive a power failure. After a failed one, either snapshot will do.
        cutPower(files)
        yield* withStoreIn(files, (store) =>
          Effect.gen(function* () {
            const hasNewer = store.recovered.snapshot?.lastIndex === newer.meta.lastIndex
            if (isCommitted) assert.isTrue(hasNewer, `operation ${operation}`)
            yield* expectSnapshot(store, hasNewer ? newer : previous)
            // Nothing that the failure has left behind keeps the store from taking the snapshot again.
            yield* takeSnapshot(store, newer)
          })
        )
      }
      // The loop has covered both outcomes.
      assert.isAtLeast(failedCount, operationsToCommit)
      assert.isAtLeast(committedCount, 8)
    })
  )

  it.effect("leaves no unfinished snapshot on a full disk, because the log needs the space", () =>
    Effect.gen(function* () {
      for (let operation = 0; operation < operationsBeforeRename; operation++) {
        const files = MemoryLogFileSystem.make()
        yield* withStoreIn(files, (store) =>
          Effect.gen(function* () {
            files.failAfter(operation, "ENOSPC")
            yield* Effect.flip(takeSnapshot(store, newer))
            files.repair()
          })
        )
        // An unfinished snapshot is a file with the ending `.part`.
        assert.deepStrictEqual(files.namesOf(directory).filter(SnapshotFormat.isPartName), [])
      }
    })
  )

  // A second fsync could succeed although the data of the first was lost.
  it.effect("makes all later calls of that writer fail with the same error, without changing the disk", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* withStoreIn(files, (store) =>
        Effect.scoped(
          Effect.gen(function* () {
            const writer = yield* store.snapshots.writer({ meta: newer.meta, purpose: "Take" })
            yield* writer.write(newer.bytes)
            // The commit writes the last chunk and the footer, and then its fsync fails.
            const writesBeforeFsync = 2
            files.failAfter(writesBeforeFsync, "EIO")
            const failure = yield* Effect.flip(writer.commit)
            assert.strictEqual(
              failure.message,
              `fsync failed on ${join(directory, "take.part")}: the disk reports an error (EIO); check the disk`
            )

            const operationsSoFar = files.operations()
            assert.strictEqual(yield* Effect.flip(writer.commit), failure)
            assert.strictEqual(yield* Effect.flip(writer.write(new Uint8Array(100))), failure)
            assert.strictEqual(files.operations(), operationsSoFar)
          })
        )
      )
    })
  )

  // After a failed fsync, a file can show bytes that are only in the page cache, and never reach the disk. A
  // writer that continued after those bytes would commit a snapshot that a power failure destroys.
  it.effect("does not harm a second attempt, whose snapshot survives a power failure", () =>
    Effect.gen(function* () {
      // Fail each operation in turn, until the first attempt ends before it reaches the planned failure.
      let operation = 0
      while (true) {
        const files = MemoryLogFileSystem.make()
        const { neededSecondAttempt } = yield* receiveWithFailureAt(files, operation)
        cutPower(files)
        if (!neededSecondAttempt) break
        yield* withStoreIn(files, (store) => expectSnapshot(store, newer))
        operation++
      }
      assert.isAtLeast(operation, operationsToCommit)
    })
  )
})
