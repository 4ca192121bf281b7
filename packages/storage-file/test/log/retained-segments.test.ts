/**
 * How many compacted segments (files of the log) a store _retains_, and when it deletes them. A retained
 * segment lets a peer that lags get entries instead of a snapshot. Its name is
 * `NUMBER.wal.FIRST-LAST.BYTES.kept`.
 *
 * The node says how many bytes it wants, and may set a cap: `retain(store, bytes, maxBytes)`. The files
 * beyond that are _surplus_. The store also deletes retained files, oldest first, to leave an eighth of the
 * volume free.
 *
 * The store is real, and its files are in memory. `onVolume` fakes the size and the free space of their
 * volume. Most tests use the batches `eightCovered`: 30 entries, three to a segment, and a compaction that
 * covers the first eight segments. `expectEntries(store, batches, index)` checks a read at every index, and
 * allows only the entries up to `index` to be missing.
 */
import type { LogStore, WriteBatch } from "@effect-raft/core/RaftStorage"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { checkRead, expectEntries } from "@effect-raft/testing/internal/contracts/CatchUpContract"
import { writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { toHistory } from "@effect-raft/testing/internal/contracts/StorageModel"
import { append, truncate } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Logger } from "effect"
import * as TestClock from "effect/testing/TestClock"
import * as SectorFormat from "../../src/internal/log/SectorFormat.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { compactUpTo, entries, entry, oneBatchPerEntry } from "../support/Entries.ts"
import {
  eightCovered,
  mebibyte,
  onVolume,
  overriding,
  retain,
  retainedIn,
  retainEight,
  smallSegments
} from "../support/Retaining.ts"
import { directory, openStore, scanOf, withStore } from "../support/Stores.ts"

const { segmentBytes } = smallSegments

type Files = MemoryLogFileSystem.MemoryLogFileSystem

const entriesPerSegment = 3

const lastIndexOfSegment = (segment: number) => segment * entriesPerSegment

/** The last index that is gone when only the newest `retainedCount` of the eight segments are left. */
const lastDeletedIndex = (retainedCount: number) => lastIndexOfSegment(8 - retainedCount)

/** A large volume, of which the store leaves 1000 MiB free. */
const volumeBytes = 8000 * mebibyte

/** The files of a closed store that has written `eightCovered`, and has retained all eight segments. */
const filesWithEightRetained = Effect.suspend(() => {
  const files = MemoryLogFileSystem.make()
  return Effect.as(withStore(files.layer, retainEight, smallSegments), files)
})

/** Lets the store make its next check for surplus files and free space. It makes one every 500 ms. */
const nextCheck = Effect.andThen(Effect.yieldNow, TestClock.adjust(500))

const read = (store: LogStore, { from }: { readonly from: number }) => store.entries.read(LogIndex.make(from))

/** Wraps the files in a layer that records the name of each file that is opened or read. */
const recordingOpens = (files: Files) => {
  const openedNames: Array<string> = []
  const recordingName =
    <A>(open: (name: string) => A) =>
    (name: string) => {
      openedNames.push(name)
      return open(name)
    }
  const layer = overriding(files.layer, (given) => ({
    open: recordingName(given.open),
    openToRead: recordingName(given.openToRead),
    read: recordingName(given.read)
  }))
  return { layer, openedNames }
}

/** Wraps the files. After `holdReads`, a read of a retained file opens it, and hangs until `releaseReads`. */
const withSlowRetainedFiles = (files: Files) => {
  const latch = Latch.makeUnsafe(true)
  const layer = overriding(files.layer, ({ openToRead }) => ({
    openToRead: (name) => Effect.tap(openToRead(name), name.endsWith(".kept") ? latch.await : Effect.void)
  }))
  return { layer, holdReads: latch.close, releaseReads: latch.open }
}

/**
 * Wraps the files, so that the disk operation with this number fails. Number 0 is the rename that retains the
 * first segment. `onFailure` gets the name of the failed operation.
 */
const failingWhileRetaining = (files: Files, operation: number, onFailure: (name: string) => void) => {
  let isFailurePlanned = false
  return overriding(files.layer, ({ rename }) => ({
    rename: (from, to) => {
      if (!isFailurePlanned && to.endsWith(".kept")) {
        isFailurePlanned = true
        files.failAfter(operation, "EIO", onFailure)
      }
      return rename(from, to)
    }
  }))
}

describe("a start", () => {
  it.effect("opens no retained file, and deletes none until it is told how much to retain", () =>
    Effect.gen(function* () {
      const files = yield* filesWithEightRetained
      const { layer, openedNames } = recordingOpens(files)

      // The names of the files are enough to estimate the size of the 30 entries, of a little over 1 kB each.
      const store = yield* openStore(layer, smallSegments)
      yield* Effect.replicateEffect(nextCheck, 3)
      assert.closeTo(store.entries.bytesFrom(LogIndex.make(1))!, 35_000, 5000)
      assert.notInclude(openedNames.join(), ".kept")
      assert.lengthOf(retainedIn(files), 8)

      // Reading the entries opens the files.
      yield* expectEntries(store, eightCovered)
      assert.includeMembers(openedNames, retainedIn(files))

      // The node says that it wants none.
      retain(store, 0)
      yield* nextCheck
      assert.isEmpty(retainedIn(files))
    })
  )

  it.effect("deletes the retained files if less than an eighth of the volume is free", () =>
    Effect.gen(function* () {
      const files = yield* filesWithEightRetained
      yield* openStore(
        onVolume(files.layer, volumeBytes, () => 900 * mebibyte),
        smallSegments
      )
      assert.isEmpty(retainedIn(files))
    })
  )

  it.effect("drops the retained name of a file that a crash during a rename has left with two names", () =>
    Effect.gen(function* () {
      const files = yield* filesWithEightRetained
      const names = retainedIn(files)
      // Segment 1 is retained, and also waits for reuse. Segment 9 is in the log, and is also retained.
      files.replace(directory, "00000001.wal.old", files.bytesOf(directory, names[0]!))
      files.replace(directory, "00000009.wal.25-27.4096.kept", files.bytesOf(directory, "00000009.wal"))

      const store = yield* openStore(files.layer, smallSegments)
      yield* expectEntries(store, eightCovered, lastDeletedIndex(7))
      assert.deepStrictEqual(retainedIn(files), names.slice(1))
    })
  )
})

describe("a store with a limit on what it retains", () => {
  /** Limits are in segments here. The volume has the size of 40 segments, and never runs low. */
  const limitCases = [
    { title: "rounds the wanted amount up to whole files", wanted: 2.5, cap: undefined, retainedCount: 3 },
    { title: "rounds the cap down to whole files", wanted: Infinity, cap: 2.5, retainedCount: 2 },
    {
      title: "retains at most an eighth of the volume by default",
      wanted: Infinity,
      cap: undefined,
      retainedCount: 5
    },
    {
      title: "retains more than an eighth of the volume with a higher cap",
      wanted: Infinity,
      cap: 7,
      retainedCount: 7
    }
  ]
  for (const { cap, retainedCount, title, wanted } of limitCases) {
    it.effect(title, () =>
      Effect.gen(function* () {
        const files = MemoryLogFileSystem.make()
        const store = yield* openStore(
          onVolume(files.layer, 40 * segmentBytes, () => Infinity),
          smallSegments
        )
        retain(store, wanted * segmentBytes, cap === undefined ? undefined : cap * segmentBytes)
        yield* writeAll(store, eightCovered)
        assert.lengthOf(retainedIn(files), retainedCount)
        yield* expectEntries(store, eightCovered, lastDeletedIndex(retainedCount))
      })
    )
  }

  it.effect("deletes a large surplus in steps of 64 MiB, one at each check", () =>
    Effect.gen(function* () {
      const files = yield* filesWithEightRetained
      // The store takes the size of a file from its name, so a new name makes it seem to have 32 MiB.
      for (const name of retainedIn(files)) {
        files.replace(directory, name.replace(".4096.", `.${32 * mebibyte}.`), new Uint8Array(0))
        files.remove(directory, name)
      }
      const store = yield* openStore(files.layer, smallSegments)
      retain(store, 0)
      const countAfterNextCheck = Effect.map(nextCheck, () => retainedIn(files).length)
      assert.deepStrictEqual(yield* Effect.replicateEffect(countAfterNextCheck, 4), [6, 4, 2, 0])
    })
  )
})

describe("a store whose volume runs low", () => {
  /** A node wants `Infinity` while a peer is catching up. The disk reserve is 64 MiB. */
  const freeSpaceCases = [
    { share: "an eighth of the volume", volumeMiB: 8000, minFreeMiB: 1000, wantedBytes: 1e9 },
    {
      share: "1/32 of the volume while a peer is catching up",
      volumeMiB: 8000,
      minFreeMiB: 250,
      wantedBytes: Infinity
    },
    {
      share: "twice the disk reserve on a small volume",
      volumeMiB: 400,
      minFreeMiB: 128,
      wantedBytes: Infinity
    }
  ]
  for (const { minFreeMiB, share, volumeMiB, wantedBytes } of freeSpaceCases) {
    it.effect(`deletes its oldest files, even when idle, to leave free ${share}`, () =>
      Effect.gen(function* () {
        const files = MemoryLogFileSystem.make()
        /** With this many retained files, exactly the minimum is free. It falls as others fill the volume. */
        let roomForFiles = 8
        const freeBytes = () =>
          minFreeMiB * mebibyte + (roomForFiles - retainedIn(files).length) * segmentBytes
        const store = yield* openStore(onVolume(files.layer, volumeMiB * mebibyte, freeBytes), smallSegments)
        yield* retainEight(store)
        retain(store, wantedBytes)
        for (const count of [8, 5, 5, 0]) {
          roomForFiles = count
          yield* nextCheck
          assert.lengthOf(retainedIn(files), count)
          yield* expectEntries(store, eightCovered, lastDeletedIndex(count))
        }
      })
    )
  }

  it.effect(
    "deletes as many files as it takes to make room for a large file, and reports the size of the rest",
    () =>
      Effect.gen(function* () {
        const files = yield* filesWithEightRetained
        // With all eight files, 3000 MiB are free, of which 1000 must stay free. Each deletion frees a
        // segment.
        const freeBytes = () => 3000 * mebibyte + (8 - retainedIn(files).length) * segmentBytes
        const availableBytes = 2000 * mebibyte
        const store = yield* openStore(onVolume(files.layer, volumeBytes, freeBytes), smallSegments)
        for (const lackingSegments of [0, 3, 8]) {
          // A node calls this before it copies its database.
          yield* store.entries.makeRoom(availableBytes + lackingSegments * segmentBytes)
          const retainedCount = 8 - lackingSegments
          assert.lengthOf(retainedIn(files), retainedCount)
          assert.strictEqual(store.entries.retainedBytes(), retainedCount * segmentBytes)
          yield* expectEntries(store, eightCovered, lastDeletedIndex(retainedCount))
        }
      })
  )

  it.effect("keeps its files on a full volume while a removed file is about to free enough space", () =>
    Effect.gen(function* () {
      const files = yield* filesWithEightRetained
      // The free space is 100 MiB below the minimum, but that much is being freed.
      let freeingBytes = 100 * mebibyte
      const space = Effect.sync(() => ({ volumeBytes, freeBytes: 900 * mebibyte, freeingBytes }))
      yield* openStore(
        overriding(files.layer, () => ({ space })),
        smallSegments
      )
      yield* nextCheck
      assert.lengthOf(retainedIn(files), 8)

      // The removal is over, and the space is still lacking.
      freeingBytes = 0
      yield* nextCheck
      assert.isEmpty(retainedIn(files))
    })
  )
})

describe("a store whose retained files are missing, slow or failing", () => {
  // A peer cannot use entries that are followed by a gap.
  it.effect("deletes the older files when a read finds that someone has deleted a retained file", () =>
    Effect.gen(function* () {
      const files = yield* filesWithEightRetained
      const store = yield* openStore(files.layer, smallSegments)
      // The third file has the entries 7 to 9.
      files.remove(directory, retainedIn(files)[2]!)
      yield* Effect.flip(read(store, { from: 8 }))
      yield* nextCheck
      assert.lengthOf(retainedIn(files), 5)
      yield* expectEntries(store, eightCovered, lastDeletedIndex(5))
    })
  )

  it.effect(
    "keeps writing during a slow read of a retained file, and does not reuse that file meanwhile",
    () =>
      Effect.gen(function* () {
        const files = yield* filesWithEightRetained
        const { holdReads, layer, releaseReads } = withSlowRetainedFiles(files)
        const store = yield* openStore(layer, smallSegments)

        // A read from index 1 opens its file, and then waits. `checkRead` fails if it gets wrong entries, and
        // returns whether it got any.
        yield* holdReads
        const reading = yield* Effect.forkChild(checkRead(store, toHistory(eightCovered), 1), {
          startImmediately: true
        })

        // The file becomes surplus, and the log needs several new segments, for which it could be reused.
        retain(store, 0)
        for (let index = 30; index < 50; index++)
          yield* writeAll(store, [compactUpTo({ index }, entry({ index: index + 1, payloadBytes: 1000 }))])

        yield* releaseReads
        assert.isTrue(yield* Fiber.join(reading))
      })
  )

  it.effect("keeps its log if any operation fails while it retains, reuses and deletes segments", () =>
    Effect.gen(function* () {
      // The first compaction covers eight segments, of which only two are wanted. The second covers two more,
      // and gives the store a chance to make up for the failure.
      const firstCompaction = compactUpTo({ index: 24 })
      const secondCompaction = compactUpTo({ index: 30 }, entries({ from: 31, to: 39, payloadBytes: 1000 }))
      const batches = [
        ...oneBatchPerEntry({ from: 1, to: 30, payloadBytes: 1000 }),
        firstCompaction,
        secondCompaction
      ]

      // Each round makes the next operation of the first compaction fail. Its last one is the directory's
      // "sync".
      const failedOperations: Array<string> = []
      for (let operation = 0; !failedOperations.includes("sync"); operation++) {
        const files = MemoryLogFileSystem.make()
        const failingFiles = failingWhileRetaining(files, operation, (name) => failedOperations.push(name))
        const openWriteAndCheck = (toWrite: ReadonlyArray<WriteBatch>) =>
          Effect.scoped(
            Effect.gen(function* () {
              const store = yield* openStore(failingFiles, smallSegments)
              retain(store, 2 * segmentBytes)
              yield* writeAll(store, toWrite)
              yield* nextCheck
              // The log must be readable, and so must the newest retained segment, with the entries 28 to 30.
              yield* expectEntries(store, batches, lastIndexOfSegment(9))
            })
          )

        yield* openWriteAndCheck(batches)
        // Check once more after a restart.
        yield* openWriteAndCheck([])
        assert.lengthOf(failedOperations, operation + 1)
        assert.lengthOf(retainedIn(files), 2)
      }
      assert.includeMembers(failedOperations, ["rename", "remove"])
    }).pipe(Effect.provide(Logger.layer([])))
  )
})

// A read that stopped at the damage would return the entries that the truncation has replaced.
describe("a retained segment in which the record of a truncation is damaged", () => {
  it.effect.each(["before", "after"])("fails a read %s a restart, and the log still works", (when) =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      // The first segment gets the entries 1 to 3, and the truncation that replaces 2 and 3. The large entry
      // 4 goes to the next segment, so the compaction retains the first one.
      const compactedIndex = 3
      const batches = [
        append(entries({ from: 1, to: 3 })),
        truncate(2, entries({ from: 2, to: 3, term: 2 })),
        append(entry({ index: 4, term: 2, payloadBytes: 5000 })),
        compactUpTo({ index: compactedIndex, term: 2 })
      ]
      const writeAndRetain = (store: LogStore) => {
        retain(store, Infinity)
        return writeAll(store, batches)
      }
      // The batches are written either by an earlier store, or by the one that reads them.
      if (when === "after") yield* withStore(files.layer, writeAndRetain, smallSegments)
      const store = yield* openStore(files.layer, smallSegments)
      if (when === "before") yield* writeAndRetain(store)

      // Flip a bit in the header of the truncation's record, directly in the file.
      const name = retainedIn(files)[0]!
      const bytes = files.bytesOf(directory, name)
      const truncationRecord = scanOf(name, bytes).records[1]!
      const offsetInHeader = SectorFormat.offsetOf(truncationRecord.at + 10)
      bytes[offsetInHeader]! ^= 1

      const { reason } = yield* Effect.flip(read(store, { from: 2 }))
      assert.strictEqual(reason._tag, "DamagedStore")
      yield* expectEntries(store, batches, compactedIndex)
      yield* store.write(append(entry({ index: 5, term: 2 })))
    })
  )
})
