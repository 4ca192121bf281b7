/**
 * Tests that damage to the file of a snapshot never goes unnoticed into the state. The store is real, its
 * files are in memory, and the tests edit their bytes.
 *
 * The file has a header, the snapshot's contents in _chunks_ with a checksum each, and a footer
 * (`SnapshotFormat`). An _unfinished_ snapshot is one that is still being received. Its file has only the
 * header and the full chunks, and a later writer can continue after them.
 */
import { join } from "node:path"
import type { LogStore, StorageError } from "@effect-raft/core/RaftStorage"
import { snapshotOf, sumOf, writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import * as StorageModel from "@effect-raft/testing/internal/contracts/StorageModel"
import { append, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { includesSlow, sample } from "../../../../tools/vitest/Scale.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { headerBytes as segmentHeaderBytes } from "../../src/internal/log/SegmentHeader.ts"
import * as SnapshotFormat from "../../src/internal/snapshots/SnapshotFormat.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { compactUpTo, entries } from "../support/Entries.ts"
import {
  chunkBytes,
  makeFilesWithSnapshot,
  receiveUpTo,
  snapshot,
  snapshotName,
  withStoreIn
} from "../support/StoredSnapshot.ts"
import { bytesToTry, directory, expectSnapshot } from "../support/Stores.ts"
import { flipped } from "../support/WrittenLogs.ts"

const snapshotBytes = snapshot.bytes.byteLength

/** The space that a full chunk takes in the file. */
const storedChunkBytes = SnapshotFormat.chunkHeaderBytes + chunkBytes

/**
 * The offsets in a file of `length` bytes at which a test flips a bit. At a `TEST_SCALE` of 1, these are all
 * offsets. At a lower scale they are a sample, which includes the bytes on both sides of each edge.
 */
const offsetsToDamage = (length: number, edges: ReadonlyArray<number>) =>
  sample(
    Array.from({ length }, (_, at) => at),
    (at) => edges.includes(at) || edges.includes(at + 1)
  )

// `makeFilesWithSnapshot` makes a closed store with `snapshot`: three full chunks, and a short fourth one.
describe("a finished snapshot", () => {
  it.effect("with a flipped bit is reported as damaged, with the name of its file", () =>
    Effect.gen(function* () {
      const files = yield* makeFilesWithSnapshot
      const bytes = files.bytesOf(directory, snapshotName).slice()
      const footerStart = bytes.byteLength - SnapshotFormat.footerBytes
      for (const at of offsetsToDamage(bytes.byteLength, [footerStart])) {
        files.replace(directory, snapshotName, flipped(bytes, at, at % 8))
        const read = yield* Effect.result(withStoreIn(files, (store) => expectSnapshot(store, snapshot)))
        if (Result.isSuccess(read)) return assert.fail(`byte ${at} of ${bytes.byteLength}`)
        const { reason } = read.failure
        if (reason._tag !== "DamagedStore") return assert.fail(`byte ${at}: ${read.failure.message}`)
        assert.strictEqual(reason.location, join(directory, snapshotName))
      }
    })
  )

  it.effect("with two swapped chunks is reported as damaged, at the offset of the earlier one", () =>
    Effect.gen(function* () {
      const files = yield* makeFilesWithSnapshot
      const original = files.bytesOf(directory, snapshotName)
      // Find the second and third chunk from the file's end. A short fourth chunk and the footer follow them.
      const storedFourthBytes = SnapshotFormat.chunkHeaderBytes + (snapshotBytes % chunkBytes)
      const fourthStart = original.byteLength - SnapshotFormat.footerBytes - storedFourthBytes
      const thirdStart = fourthStart - storedChunkBytes
      const secondStart = thirdStart - storedChunkBytes
      const swapped = original.slice()
      swapped.set(original.subarray(thirdStart, fourthStart), secondStart)
      swapped.set(original.subarray(secondStart, thirdStart), thirdStart)
      files.replace(directory, snapshotName, swapped)

      const { reason } = yield* Effect.flip(withStoreIn(files, (store) => expectSnapshot(store, snapshot)))
      assert.deepInclude(reason, { _tag: "DamagedStore", offset: secondStart })
    })
  )
})

describe("an unfinished snapshot", () => {
  const unfinishedName = "receive.part"
  const fullChunks = 2

  /**
   * Makes new files with an unfinished `snapshot`. Of the 190 bytes received, only `fullChunks` are stored.
   */
  const makeFilesWithUnfinished = Effect.gen(function* () {
    const files = MemoryLogFileSystem.make()
    yield* withStoreIn(files, (store) => receiveUpTo(store, snapshot, 190))
    return files
  })

  /** Receives and commits the rest of `snapshot`. Returns the offset in it at which the store continued. */
  const receiveRest = (files: MemoryLogFileSystem.MemoryLogFileSystem) =>
    withStoreIn(files, (store) => receiveUpTo(store, snapshot, snapshotBytes))

  it.effect("with junk at its end is continued after its last chunk, and the result is intact", () =>
    Effect.gen(function* () {
      const files = yield* makeFilesWithUnfinished
      // The junk is longer than the rest of the snapshot, so overwriting it is not enough.
      const junk = new Uint8Array(500).fill(7)
      files.replace(
        directory,
        unfinishedName,
        new Uint8Array([...files.bytesOf(directory, unfinishedName), ...junk])
      )
      assert.strictEqual(yield* receiveRest(files), fullChunks * chunkBytes)
      yield* withStoreIn(files, (store) => expectSnapshot(store, snapshot))
    })
  )

  it.effect("with a flipped bit keeps only the chunks before that bit, and the result is intact", () =>
    Effect.gen(function* () {
      const files = yield* makeFilesWithUnfinished
      const bytes = files.bytesOf(directory, unfinishedName).slice()
      const headerBytes = bytes.byteLength - fullChunks * storedChunkBytes
      for (const at of offsetsToDamage(bytes.byteLength, [headerBytes, headerBytes + storedChunkBytes])) {
        files.replace(directory, unfinishedName, flipped(bytes, at, at % 8))
        const intactChunks = at < headerBytes ? 0 : Math.floor((at - headerBytes) / storedChunkBytes)
        assert.strictEqual(yield* receiveRest(files), intactChunks * chunkBytes, `byte ${at}`)
        yield* withStoreIn(files, (store) => expectSnapshot(store, snapshot))
      }
    })
  )
})

if (includesSlow)
  describe("a compacted store", () => {
    it.effect(
      "with a flipped bit in one of its files is reported as damaged, or returns the right data",
      () =>
        Effect.gen(function* () {
          // Write a store that has a snapshot and several log files, but no longer the first one.
          const snapshotIndex = 11
          const batches = [
            vote(1, "n1", entries({ from: 1, to: 9, payloadBytes: 150 })),
            append(entries({ from: 10, to: 18, payloadBytes: 200 })),
            compactUpTo({ index: snapshotIndex }),
            append(entries({ from: 19, to: 27, payloadBytes: 200 })),
            vote(2, null, entries({ from: 28, to: 36, term: 2, payloadBytes: 150 }))
          ]
          const files = MemoryLogFileSystem.make()
          yield* withStoreIn(files, (store) => writeAll(store, batches))
          const names = files.namesOf(directory)
          assert.isFalse(names.includes("00000001.wal"))
          assert.isAtLeast(names.length, 3)

          /**
           * Checks the snapshot that `writeAll` has taken, and returns how the recovered log is wrong, if it
           * is.
           */
          const findWrongData = (store: LogStore) =>
            Effect.as(
              expectSnapshot(store, snapshotOf(snapshotIndex)),
              StorageModel.difference(sumOf(batches), StorageModel.ofRecovered(store.recovered))
            )
          const isDamage = ({ reason }: StorageError) => reason._tag === "DamagedStore"

          const originals = names.map((name) => ({ name, bytes: files.bytesOf(directory, name).slice() }))
          for (const { bytes, name } of originals) {
            // A file's header begins at offset 0, and a log file's first record follows its header.
            for (const at of bytesToTry({ edges: [0, segmentHeaderBytes], to: bytes.byteLength })) {
              // Restore all files, because opening the store may have changed any of them.
              for (const original of originals)
                files.replace(directory, original.name, original.bytes.slice())
              files.replace(directory, name, flipped(bytes, at, at % 8))
              const problem = yield* withStoreIn(files, findWrongData).pipe(
                Effect.catchIf(isDamage, () => Effect.undefined)
              )
              assert.isUndefined(problem, `${name}, byte ${at}`)
            }
          }
        })
    )
  })
