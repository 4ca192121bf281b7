/**
 * How compaction removes _segments_, the numbered files of the write-ahead log, and how a start tells a
 * removed segment from a lost one. The store is real, and its files are in memory.
 *
 * A batch from `compactUpTo` compacts the log, so that it begins after the given entry. `writeAll` takes a
 * snapshot before such a batch, because the store requires one. A segment is removed once all its entries are
 * compacted. Entries have term 1 unless a test gives another.
 */
import { join } from "node:path"
import type { WriteBatch } from "@effect-raft/core/RaftStorage"
import {
  snapshotOf,
  sumOf,
  takeSnapshot,
  writeAll
} from "@effect-raft/testing/internal/contracts/StorageContractKit"
import * as StorageModel from "@effect-raft/testing/internal/contracts/StorageModel"
import { append, truncate, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { offsetOf } from "../../src/internal/log/SectorFormat.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { compactUpTo, entries, entry, oneBatchPerEntry } from "../support/Entries.ts"
import { directory, countRecoveredBatches, scanOf, withStore } from "../support/Stores.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

type Files = MemoryLogFileSystem.MemoryLogFileSystem

const segmentBytes = 4096
const options = { directory, segmentBytes }

/** The size of most entries in these tests, and how many of those fit into a segment. */
const payloadBytes = 1000
const entriesPerSegment = 3

/** One batch for each of the entries 1 to 30. They fill ten segments: 1 to 3, 4 to 6, and so on. */
const thirtyEntries = oneBatchPerEntry({ from: 1, to: 30, payloadBytes })

/** The names of the log's segments, oldest first. The last may be empty, because it is created in advance. */
const segmentsOf = (files: Files) =>
  files
    .namesOf(directory)
    .filter((name) => name.endsWith(".wal"))
    .toSorted()

/** Opens the store, writes these batches, and closes it. */
const writeAndClose = (files: Files, batches: ReadonlyArray<WriteBatch>) =>
  withStore(files.layer, (store) => writeAll(store, batches), options)

const openAndClose = (files: Files) => withStore(files.layer, () => Effect.void, options)

/** Opens the store, and expects it to contain exactly the result of these batches. */
const expectRecovered = Effect.fnUntraced(function* (files: Files, batches: ReadonlyArray<WriteBatch>) {
  const recovered = yield* withStore(
    files.layer,
    (store) => Effect.succeed(StorageModel.ofRecovered(store.recovered)),
    options
  )
  assert.isUndefined(StorageModel.difference(sumOf(batches), recovered))
})

/** The total size of the store's files. */
const directoryBytes = (files: Files) =>
  files.namesOf(directory).reduce((total, name) => total + files.bytesOf(directory, name).byteLength, 0)

/** All subsets of a list, including the empty one and the whole list. */
const subsetsOf = <A>(list: ReadonlyArray<A>): ReadonlyArray<ReadonlyArray<A>> => {
  const subsets: Array<ReadonlyArray<A>> = [[]]
  for (const element of list) {
    const withElement = subsets.map((subset) => [...subset, element])
    subsets.push(...withElement)
  }
  return subsets
}

describe("compaction", () => {
  it.effect("up to any index leaves at most two spare segments, and the rest of the log is recovered", () =>
    Effect.gen(function* () {
      for (let index = 1; index <= 30; index++) {
        const files = MemoryLogFileSystem.make()
        const batches = [...thirtyEntries, compactUpTo({ index }), append(entry({ index: 31, payloadBytes }))]
        yield* writeAndClose(files, batches)
        // Two more segments are allowed: one that is partly compacted, and one that was created in advance.
        const neededSegments = Math.ceil((31 - index) / entriesPerSegment)
        assert.isAtMost(segmentsOf(files).length, neededSegments + 2, `after ${index}`)
        yield* expectRecovered(files, batches)
      }
    })
  )

  // The truncation is in segment 3, which begins with entry 7. So from index 2 or 6, it reaches back into the
  // two segments that the compaction then removes.
  it.effect.each([2, 6, 7])(
    "up to index 6 leaves a log that can be recovered, although it has a truncation from index %d",
    (from) =>
      Effect.gen(function* () {
        const files = MemoryLogFileSystem.make()
        // The truncation replaces the removed entries with eight of term 2.
        const termOfEntry6 = from > 6 ? 1 : 2
        const batches = [
          ...thirtyEntries.slice(0, 7),
          truncate(from, entries({ from, to: from + 7, term: 2 })),
          compactUpTo({ index: 6, term: termOfEntry6 })
        ]
        yield* writeAndClose(files, batches)
        assert.strictEqual(segmentsOf(files)[0], "00000003.wal")
        const reopened = yield* withStore(files.layer, Effect.succeed, options)
        // `countRecoveredBatches` returns how many of the batches the store has recovered.
        assert.strictEqual(countRecoveredBatches(batches, reopened), batches.length)
      })
  )

  it.effect("that fails to remove a segment does not stop writes, and the next compaction removes it", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* withStore(
        files.layer,
        (store) =>
          Effect.gen(function* () {
            yield* writeAll(store, thirtyEntries)
            yield* takeSnapshot(store, snapshotOf(20))
            const before = segmentsOf(files)

            // The write and the fsync of the batch succeed. Taking the first segment out of the log fails.
            files.failAfter(2, "EIO")
            yield* store.write(compactUpTo({ index: 20 }))
            assert.deepStrictEqual(segmentsOf(files), before)
            assert.include(before, "00000007.wal")

            // Entry 21 is the last one of the seventh segment, so the eighth must stay.
            yield* writeAll(store, [
              append(entry({ index: 31, payloadBytes: 100 })),
              compactUpTo({ index: 21 })
            ])
            assert.isFalse(segmentsOf(files).includes("00000007.wal"))
            assert.isTrue(segmentsOf(files).includes("00000008.wal"))
          }),
        options
      )
    })
  )

  if (includesSlow)
    it.effect("after every tenth entry keeps the directory small while 500 entries are written", () =>
      Effect.gen(function* () {
        // A compaction leaves 5 entries, and 10 more follow until the next one. Each takes about 1100 bytes.
        const entriesBytes = 15 * 1100
        // One segment is partly compacted, one is partly filled, and one is created in advance.
        const partlyUsedSegments = 3
        // The store keeps up to this many old files for reuse (`RetainedSegments.maxRetired`).
        const reusableSegments = 4
        // For the snapshot and the store's identity.
        const otherFilesBytes = 2000
        const maxBytes =
          entriesBytes + (partlyUsedSegments + reusableSegments) * segmentBytes + otherFilesBytes

        const files = MemoryLogFileSystem.make()
        yield* withStore(
          files.layer,
          (store) =>
            Effect.gen(function* () {
              for (let index = 1; index <= 500; index++) {
                yield* store.write(append(entry({ index, payloadBytes })))
                if (index % 10 === 0) yield* writeAll(store, [compactUpTo({ index: index - 5 })])
                assert.isAtMost(directoryBytes(files), maxBytes, `entry ${index}`)
              }
            }),
          options
        )
      })
    )
})

describe("a start reports the store as damaged", () => {
  it.effect("if a full segment has lost its last batch, even one that did not change the log's length", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      // The third batch replaces entry 2, and fills the first segment. The fourth begins the second segment.
      yield* writeAndClose(files, [
        ...thirtyEntries.slice(0, 2),
        truncate(2, entry({ index: 2, term: 2, payloadBytes })),
        append(entry({ index: 3, term: 2, payloadBytes }))
      ])

      // Wipe the first segment from its third batch on.
      const name = "00000001.wal"
      const bytes = files.bytesOf(directory, name)
      const thirdBatchOffset = offsetOf(scanOf(name, bytes).records[2]!.at)
      files.replace(directory, name, bytes.slice().fill(0, thirdBatchOffset))

      const { reason } = yield* Effect.flip(openAndClose(files))
      assert.deepInclude(reason, { _tag: "DamagedStore", location: join(directory, name) })
    })
  )

  it.effect("if any of the segments that a compaction has left is missing, and names that segment", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* writeAndClose(files, [
        ...thirtyEntries,
        compactUpTo({ index: 14 }),
        append(entry({ index: 31, payloadBytes }))
      ])
      for (const name of segmentsOf(files)) {
        const bytes = files.bytesOf(directory, name)
        files.remove(directory, name)
        const { message, reason } = yield* Effect.flip(openAndClose(files))
        assert.strictEqual(reason._tag, "DamagedStore")
        assert.include(message, name)
        files.replace(directory, name, bytes)
      }
    })
  )

  // Each segment begins with the term and the vote that the log had at that point. So the error names the
  // second segment, which does not continue the foreign first one.
  it.effect("if a segment comes from a log with another vote or term", () =>
    Effect.gen(function* () {
      /** A log of three segments, whose first batch has this term and vote. */
      const logWithVote = (term: number, candidate: string) =>
        Effect.gen(function* () {
          const files = MemoryLogFileSystem.make()
          yield* writeAndClose(files, [
            vote(term, candidate, entry({ index: 1, payloadBytes })),
            ...thirtyEntries.slice(1, 9)
          ])
          return files
        })
      const files = yield* logWithVote(1, "n1")
      const withOtherVote = yield* logWithVote(1, "n2")
      const withOtherTerm = yield* logWithVote(2, "n1")
      for (const foreign of [withOtherVote, withOtherTerm]) {
        files.replace(directory, "00000001.wal", foreign.bytesOf(directory, "00000001.wal"))
        const { reason } = yield* Effect.flip(openAndClose(files))
        assert.deepInclude(reason, { _tag: "DamagedStore", location: join(directory, "00000002.wal") })
      }
    })
  )
})

describe("compacted segments that a crash has brought back", () => {
  it.effect("are removed by the next start, whichever of the four oldest came back", () =>
    Effect.gen(function* () {
      const oldestNames = ["00000001.wal", "00000002.wal", "00000003.wal", "00000004.wal"]
      const compaction = compactUpTo({ index: 20 })
      for (const broughtBack of subsetsOf(oldestNames)) {
        // Save the oldest segments, and then have the compaction remove them.
        const files = MemoryLogFileSystem.make()
        yield* writeAndClose(files, thirtyEntries)
        assert.includeMembers(segmentsOf(files), oldestNames)
        const saved = broughtBack.map((name) => ({ name, bytes: files.bytesOf(directory, name) }))
        yield* writeAndClose(files, [compaction])
        const afterCompaction = segmentsOf(files)
        for (const name of oldestNames) assert.notInclude(afterCompaction, name)

        // Put some back, as if their removal had not reached the disk.
        for (const { bytes, name } of saved) files.replace(directory, name, bytes)
        yield* expectRecovered(files, [...thirtyEntries, compaction])
        assert.deepStrictEqual(segmentsOf(files), afterCompaction)
      }
    })
  )

  it.effect("do not come back again if the power fails after a start has removed them", () =>
    Effect.gen(function* () {
      // The compaction removes segments 1 and 2. Only the first comes back, and its contents don't matter.
      const files = MemoryLogFileSystem.make()
      yield* writeAndClose(files, [...thirtyEntries.slice(0, 7), compactUpTo({ index: 6 })])
      files.replace(directory, "00000001.wal", new Uint8Array(segmentBytes))
      yield* openAndClose(files)

      // The power fails, and everything that was not fsynced is lost.
      files.restart({ bytes: { firstBytes: 0 }, names: "Lost" })
      assert.notInclude(segmentsOf(files), "00000001.wal")
    })
  )
})
