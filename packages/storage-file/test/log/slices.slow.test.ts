/**
 * Tests the reads with which a leader gets old entries for a peer that lags. Whatever has happened to the log
 * and its files, a read must return the right entries or none. The store is real, and its files are in
 * memory.
 *
 * A _segment_ is one file of the log, and holds a _record_ for each batch. It is _retained_ if it is kept for
 * peers after a snapshot has covered it. A _slice_ is a run of records that is read at once (`Slices`).
 *
 * The log's _base_ is the last entry that compaction has removed, and `compactUpTo` makes a batch that moves
 * it. A leader's snapshot can move the base past the log's end, which leaves a _gap_ in the entries.
 */
import type { LogStore, WriteBatch } from "@effect-raft/core/RaftStorage"
import { LogEntry, LogIndex, MemoryStorage } from "@effect-raft/core/unstable"
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import { checkRead, expectEntries } from "@effect-raft/testing/internal/contracts/CatchUpContract"
import { expectStored, sumOf, writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { toHistory } from "@effect-raft/testing/internal/contracts/StorageModel"
import { append, truncate } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Logger, Random } from "effect"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import { sectorBytes } from "../../src/internal/log/SectorFormat.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { compactUpTo, entries, entry, oneBatchPerEntry } from "../support/Entries.ts"
import { mebibyte, retain, retainedIn, smallSegments } from "../support/Retaining.ts"
import { directory, openStore, owner, withStore } from "../support/Stores.ts"

/**
 * Draws a valid sequence of batches. Each may truncate the log, move its base and append entries, in any
 * combination. Each batch has its own term, so an entry that replaces a truncated one always differs from
 * it.
 */
const drawBatches = (rng: Rng, count: number): ReadonlyArray<WriteBatch> => {
  /** The term of the entry at each index, from index 0 on. So its length is the index of the next entry. */
  const terms = [0]
  let baseIndex = 0
  const batches: Array<WriteBatch> = []
  for (let term = 1; term <= count; term++) {
    let batch = append()

    // Perhaps truncate up to six entries, but only after the base.
    if (rng.happens(0.3)) {
      terms.length = Math.max(baseIndex + 1, terms.length - rng.within([1, 6]))
      batch = truncate(terms.length)
    }

    if (rng.happens(0.02)) {
      // Install a leader's snapshot, which ends up to three entries after the log.
      terms.push(...Array<number>(rng.within([1, 3])).fill(term))
      baseIndex = terms.length - 1
      batch = { ...batch, ...compactUpTo({ index: baseIndex, term }) }
    } else if (rng.happens(0.2) && terms.length > baseIndex + 1) {
      // Compact the log up to one of its entries.
      baseIndex = rng.within([baseIndex + 1, terms.length - 1])
      batch = { ...batch, ...compactUpTo({ index: baseIndex, term: terms[baseIndex]! }) }
    }

    // Append up to four entries. Their sizes vary, so that some batches don't fit into a usual segment.
    const entryCount = rng.below(5)
    if (entryCount > 0) {
      const payloadBytes = rng.below(rng.oneOf([50, 400, 400, 1500]))
      batch = {
        ...batch,
        blocks: [entries({ from: terms.length, to: terms.length + entryCount - 1, term, payloadBytes })]
      }
      terms.push(...Array<number>(entryCount).fill(term))
    }
    batches.push(batch)
  }
  return batches
}

/** Damages or deletes one of the four newest retained files, if there are any. */
const damageRetainedFile = (files: MemoryLogFileSystem.MemoryLogFileSystem, rng: Rng): void => {
  const names = retainedIn(files).slice(-4)
  if (names.length === 0) return
  const name = rng.oneOf(names)
  // These are the file's own bytes, so changing them changes the file.
  const bytes = files.bytesOf(directory, name)
  const at = rng.below(bytes.byteLength)
  const junkByte = 7
  const changeOneByte = () => bytes.fill(junkByte, at, at + 1)
  const zeroFromSectorOn = () => bytes.fill(0, at - (at % sectorBytes))
  const cutShort = () => files.replace(directory, name, bytes.slice(0, at))
  const mixUp = () => files.replace(directory, name, files.bytesOf(directory, rng.oneOf(names)).slice())
  const remove = () => files.remove(directory, name)
  const damage = rng.oneOf<() => unknown>([changeOneByte, zeroFromSectorOn, cutShort, mixUp, remove])
  damage()
}

/**
 * Reads from one of the last 50 entries of `written` on, and fails the test if it gets a wrong entry. Returns
 * whether the entry was "found" or "missing" or the read has "failed", and whether it is after the log's
 * base.
 */
const readRandomEntry = Effect.fnUntraced(function* (
  store: LogStore,
  rng: Rng,
  written: ReadonlyArray<WriteBatch>,
  baseIndex: number
) {
  const allEntries = toHistory(written)
  const lastIndex = allEntries.at(-1)?.index ?? baseIndex
  const from = Math.max(1, lastIndex - rng.below(50))
  const outcome = yield* checkRead(store, allEntries, from).pipe(
    Effect.map((hasEntry) => (hasEntry ? "found" : "missing")),
    Effect.catchTag("StorageError", () => Effect.succeed("failed"))
  )
  return { outcome, isInLog: from > baseIndex && allEntries.length > 0 }
})

describe("random batches and restarts", () => {
  /** A _session_ lasts from opening the store to closing it. */
  const sessionCount = 8
  const batchesPerSession = 25

  // "files" is the store under test. "memory" is `MemoryStorage`, which must behave in the same way.
  it.effect.each(["files", "memory"])("leave all entries since the last gap readable in %s", (kind) =>
    Effect.gen(function* () {
      for (let seed = 1; seed <= scaled(8); seed++) {
        const batches = drawBatches(makeRng(`${seed}`), sessionCount * batchesPerSession)
        const open =
          kind === "files"
            ? openStore(MemoryLogFileSystem.make().layer, smallSegments)
            : MemoryStorage.make().open(owner)
        for (let writtenCount = 0; writtenCount < batches.length; writtenCount += batchesPerSession)
          yield* Effect.scoped(
            Effect.gen(function* () {
              const store = yield* open
              retain(store, Infinity)
              yield* writeAll(store, batches.slice(writtenCount, writtenCount + batchesPerSession))
              // This reads from every index, and compares the result with all batches so far.
              yield* expectEntries(store, batches.slice(0, writtenCount + batchesPerSession))
            })
          )
      }
    })
  )

  it.effect(
    "with power failures and damaged retained files yield no wrong entry, and leave the log intact",
    () =>
      Effect.gen(function* () {
        const reads = { ofCompactedEntries: 0, failed: 0 }
        for (let seed = 1; seed <= scaled(15, 4); seed++) {
          const rng = makeRng(`${seed}`)
          const files = MemoryLogFileSystem.make()
          const batches = drawBatches(rng, sessionCount * batchesPerSession)
          const written: Array<WriteBatch> = []

          const runSession = Effect.fnUntraced(function* (store: LogStore) {
            yield* expectStored(sumOf(written), store, `seed ${seed}`)
            // Retain one segment, a few, or all.
            retain(store, rng.oneOf([1, 20_000, Infinity]))
            let { base } = store.recovered
            for (const batch of batches.slice(written.length, written.length + batchesPerSession)) {
              yield* writeAll(store, [batch])
              written.push(batch)
              base = batch.base ?? base
              if (rng.happens(0.1)) damageRetainedFile(files, rng)

              // A compacted entry may be missing or unreadable, but an entry of the log itself must be found.
              const { isInLog, outcome } = yield* readRandomEntry(store, rng, written, base.index)
              if (isInLog) assert.strictEqual(outcome, "found", `seed ${seed}`)
              else if (outcome === "found") reads.ofCompactedEntries++
              if (outcome === "failed") reads.failed++
            }
            // Half of the sessions end with a power failure, which loses all bytes that were not fsynced.
            if (rng.happens(0.5))
              files.restart({ bytes: { firstBytes: 0 }, names: rng.oneOf(["Lost", "Kept"]) })
          })

          yield* Random.withSeed(
            Effect.replicateEffect(withStore(files.layer, runSession, smallSegments), sessionCount),
            seed
          )
        }
        // The test would prove little if hardly any read had reached a compacted entry, or a damaged file.
        assert.isAbove(reads.ofCompactedEntries, 50)
        assert.isAbove(reads.failed, 5)
      }).pipe(Effect.provide(Logger.layer([])))
  )
})

// A slice has at most 2048 records and 4 MiB. A record that is larger gets a slice of its own.
describe("a large retained segment is read in slices, also after a restart", () => {
  // In each case, the batches go into one segment, and `sliceEnds` has the last index of each of its slices.
  it.effect.each([
    {
      name: "with many small records",
      segmentBytes: mebibyte,
      makeBatches: () => [
        ...oneBatchPerEntry({ from: 1, to: 4200, term: 1, payloadBytes: 8 }),
        truncate(4000),
        ...oneBatchPerEntry({ from: 4000, to: 4299, term: 2, payloadBytes: 8 })
      ],
      // The first two slices are full, but the truncation has removed the last entries of the second.
      sliceEnds: [2048, 3999, 4299]
    },
    {
      name: "with a record larger than 4 MiB",
      segmentBytes: 16 * mebibyte,
      makeBatches: () => [
        ...oneBatchPerEntry({ from: 1, to: 3, term: 1, payloadBytes: 1.5 * mebibyte }),
        truncate(2),
        ...oneBatchPerEntry({ from: 2, to: 2, term: 2, payloadBytes: 5 * mebibyte }),
        ...oneBatchPerEntry({ from: 3, to: 4, term: 2, payloadBytes: 8 })
      ],
      // Entry 2, with its 5 MiB, is alone in its slice.
      sliceEnds: [1, 2, 4]
    }
  ])("$name", ({ makeBatches, segmentBytes, sliceEnds }) =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const lastIndex = sliceEnds.at(-1)!
      // The filler does not fit into the first segment. So the log moves on, and can retain that one.
      const filler = append(entry({ index: lastIndex + 1, term: 2, payloadBytes: segmentBytes / 1.5 }))
      const batches = [...makeBatches(), filler, compactUpTo({ index: lastIndex, term: 2 })]
      const allEntries = toHistory(batches)

      const writeAndCheckSlices = Effect.fnUntraced(function* (toWrite: ReadonlyArray<WriteBatch>) {
        const store = yield* openStore(files.layer, { directory, segmentBytes })
        retain(store, Infinity)
        yield* writeAll(store, toWrite)
        // A read from the first index of a slice must return right entries, and stop at the slice's end.
        let sliceStart = 1
        for (const sliceEnd of sliceEnds) {
          assert.isTrue(yield* checkRead(store, allEntries, sliceStart))
          const blocks = yield* store.entries.read(LogIndex.LogIndex.make(sliceStart))
          assert.strictEqual<number>(LogEntry.lastIndex(blocks.at(-1)!), sliceEnd)
          sliceStart = sliceEnd + 1
        }
        assert.lengthOf(retainedIn(files), 1)
      }, Effect.scoped)

      yield* writeAndCheckSlices(batches)
      // After a restart, the store must find the same slices by scanning the file.
      yield* writeAndCheckSlices([])
    })
  )
})
