/**
 * A start must refuse a log in which acknowledged data has changed. In particular, it must not take such
 * _damage_ for a _torn write_, which a crash has left incomplete, and which a start removes.
 *
 * The store is real, and its files are in memory. Each test writes a log, changes the bytes of a _segment_
 * (one file of the log), and opens the store again.
 *
 * Each batch is one _record_. A record is followed by zeros up to the end of its sector, until the next
 * record overwrites them. An orderly close appends an empty record, which proves that the last batch was
 * fsynced. An _offset_ counts the bytes of a file, and a _position_ leaves out the four-byte _stamp_ that
 * ends each sector.
 */
import { join } from "node:path"
import type { StorageError } from "@effect-raft/core/RaftStorage"
import { writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { append, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { sample } from "../../../../tools/vitest/Scale.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import * as Record from "../../src/internal/log/Record.ts"
import * as SectorFormat from "../../src/internal/log/SectorFormat.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { entry, oneBatchPerEntry } from "../support/Entries.ts"
import {
  bytesToTry,
  directory,
  recordsEndOf,
  lastSegment,
  openStore,
  countRecoveredBatches,
  segmentBytes,
  segmentOf,
  withStore
} from "../support/Stores.ts"
import {
  type End,
  flipped,
  type SegmentKind,
  segmentKinds,
  openWithLastSegment,
  withUnwrittenRange,
  withZeros
} from "../support/WrittenLogs.ts"

/** `kind.write` ends its log with this many batches. They are numbered from 0 in `log.boundaries`. */
const batchCount = 4

/** A record begins with its start mark and the checksum of its header, which together have this length. */
const recordStartBytes = 8

/** Cutting this much off a record removes its end mark. */
const recordEndBytes = 8

/** The bit that a test flips if it does not vary it. Any of the eight would do. */
const someBit = 3

const roundUpToSector = (offset: number) =>
  Math.ceil(offset / SectorFormat.sectorBytes) * SectorFormat.sectorBytes

/** Expects that opening the store has failed with `DamagedStore`, and returns that reason. */
const expectDamaged = (opened: Result.Result<unknown, StorageError>, label?: string) => {
  assert(Result.isFailure(opened), label ?? "the store has opened")
  assert.strictEqual(opened.failure.reason._tag, "DamagedStore", label)
  return opened.failure.reason
}

/**
 * A flipped bit is harmless outside the records, for example in a stamp or after the last record. This is a
 * generous limit for the number of such bytes among those that `expectNoSilentLoss` tries.
 */
const maxHarmlessFlips = 144

/**
 * Flips one bit at a time in the last segment. Each time, the store must either open with every batch, or
 * report damage. `bytesToTry` chooses the bytes around the edges of records and sectors, and a sample of the
 * others.
 */
const expectNoSilentLoss = (kind: SegmentKind, end: End) =>
  Effect.gen(function* () {
    const log = yield* kind.write(end)
    const closingRecordBytes = end === "Closed" ? Record.emptyRecordBytes : 0
    const usedBytes = log.boundaries[batchCount]! + closingRecordBytes
    let harmlessFlips = 0
    // Go a little beyond the last record.
    for (const offset of bytesToTry({ edges: [0, ...log.boundaries], to: usedBytes + 64 })) {
      const opened = yield* openWithLastSegment(log, flipped(log.bytes, offset, offset % 8))
      const label = `byte ${offset} of ${usedBytes}`
      if (Result.isSuccess(opened)) {
        harmlessFlips++
        assert.strictEqual(opened.success.prefix, batchCount, label)
      } else {
        expectDamaged(opened, label)
      }
    }
    assert.isAtMost(harmlessFlips, maxHarmlessFlips)
    // The fixture is valid only if all its records are in this one segment.
    assert.isAtMost(usedBytes, segmentBytes)
  })

// `kind.write` writes a log, and then kills the process or closes the store. `log.boundaries` has the offset
// at which each batch begins, and then the end of the last one. `openWithLastSegment` opens the store with
// the given bytes as its last segment. `withUnwrittenRange` puts back what a range of the file contained
// before the batches were written.
describe.each(segmentKinds)("$name", (kind) => {
  it.effect(
    "a wiped record before the last is reported with file and offset, and the file is not changed",
    () =>
      Effect.gen(function* () {
        const log = yield* kind.write("Killed")
        const { boundaries, bytes, files, segment } = log
        for (let batch = 0; batch < batchCount - 1; batch++) {
          const start = boundaries[batch]!
          // Only the start of the record remains.
          const damaged = withZeros(bytes, start + recordStartBytes, boundaries[batch + 1]!)
          const reason = expectDamaged(yield* openWithLastSegment(log, damaged))
          assert.deepInclude(reason, { location: join(directory, segment), offset: start })
          assert.deepStrictEqual(files.bytesOf(directory, segment), damaged)
        }
      })
  )

  it.effect("a bit that flips after a crash is reported as damage, or loses nothing", () =>
    expectNoSilentLoss(kind, "Killed")
  )

  it.effect("a bit that flips after an orderly close is reported as damage, or loses nothing", () =>
    expectNoSilentLoss(kind, "Closed")
  )

  it.effect("the loss of the whole last batch after an orderly close is reported as damage", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Closed")
      const start = log.boundaries[batchCount - 1]!
      const end = log.boundaries[batchCount]!
      for (const bytes of [withZeros(log.bytes, start, end), withUnwrittenRange(log, start, end)]) {
        expectDamaged(yield* openWithLastSegment(log, bytes))
      }
    })
  )

  it.effect("lost sectors are reported as damage, even if they held the headers of all later records", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Killed")
      // The loss begins within batch 1, and ends within batch 3, the last one. Only the sectors with the rest
      // of that batch show that this is not a torn write of batch 1.
      const from = roundUpToSector(log.boundaries[1]!)
      const to = roundUpToSector(log.boundaries[3]!)
      expectDamaged(yield* openWithLastSegment(log, withUnwrittenRange(log, from, to)))
    })
  )

  it.effect("a file that ends within its last record is reported as damaged", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Killed")
      const shortened = log.bytes.slice(0, log.writtenEnd - SectorFormat.sectorBytes)
      expectDamaged(yield* openWithLastSegment(log, shortened))
    })
  )

  it.effect("a whole or partial copy of an earlier record after the last one is reported as damage", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Killed")
      const { header, records, scan } = segmentOf(log.segment, log.bytes)
      const { stamp } = Record.marksOf(header)
      const [first, second] = scan.records.slice(-batchCount)
      const wholeCopy = records.slice(first!.at, second!.at)
      // This one lacks its end mark, as a torn write would.
      const partialCopy = records.slice(first!.at, second!.at - recordEndBytes)
      for (const copy of [wholeCopy, partialCopy]) {
        // Append the copy as the log itself would, in sectors with stamps.
        const damaged = log.bytes.slice()
        for (const portion of SectorFormat.makeLayout()([copy], scan.end, stamp))
          damaged.set(portion.bytes, portion.offset)
        expectDamaged(yield* openWithLastSegment(log, damaged))
      }
    })
  )
})

describe("at the end of the log", () => {
  it.effect("a flipped bit is reported as damage if the last record ends exactly with its sector", () =>
    Effect.gen(function* () {
      // Write one entry, whose size makes its record end with sector 2.
      const files = MemoryLogFileSystem.make()
      const store = yield* openStore(files.layer)
      const { bytes, name } = lastSegment(files)
      const start = recordsEndOf(name, bytes)
      const end = SectorFormat.endOf(2)
      const overheadBytes = Record.sizeOf(append(entry({ index: 1, payloadBytes: 0 })))
      yield* store.write(append(entry({ index: 1, payloadBytes: end - start - overheadBytes })))
      files.kill()
      const written = files.bytesOf(directory, name)
      assert.strictEqual(recordsEndOf(name, written), end)

      const offsetInPayload = end - 100
      const lowestBit = 0
      files.replace(directory, name, flipped(written, offsetInPayload, lowestBit))
      expectDamaged(yield* Effect.result(openStore(files.layer)))
    })
  )

  it.effect("a record whose start is wiped is reported as damage if a later one is in the same sector", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const store = yield* openStore(files.layer)
      const { bytes, name } = lastSegment(files)
      const start = recordsEndOf(name, bytes)
      yield* writeAll(store, [vote(1, "n1"), vote(2, "n2")])
      files.kill()

      // Without its start mark, the first vote looks unwritten. Only the second shows that it was fsynced.
      files.replace(
        directory,
        name,
        withZeros(files.bytesOf(directory, name), start, start + recordStartBytes)
      )
      expectDamaged(yield* Effect.result(openStore(files.layer)))
    })
  )
})

describe("in a full segment", () => {
  const segment = "00000001.wal"

  /** Enough entries for three segments. */
  const batches = oneBatchPerEntry({ from: 1, to: 40, payloadBytes: 1000 })

  /** Writes `batches`. Returns the bytes of the first segment, and the offsets at which to damage them. */
  const writeLog = Effect.gen(function* () {
    const files = MemoryLogFileSystem.make()
    yield* withStore(files.layer, (store) => writeAll(store, batches))
    const bytes = files.bytesOf(directory, segment).slice()
    // Every 13th byte, up to the length of an empty record before the end of the last written sector.
    const stride = 13
    const writtenEnd = bytes.findLastIndex((byte) => byte !== 0) + 1
    const length = Math.ceil((writtenEnd - Record.emptyRecordBytes) / stride)
    const offsets = sample(Array.from({ length }, (_, count) => stride * count))
    return { files, bytes, offsets }
  })

  it.effect("a flipped bit is reported as damage, or loses nothing", () =>
    Effect.gen(function* () {
      const { bytes, files, offsets } = yield* writeLog
      const countRecovered = withStore(files.layer, (store) =>
        Effect.sync(() => countRecoveredBatches(batches, store))
      )
      assert.strictEqual(yield* countRecovered, batches.length)
      for (const offset of offsets) {
        files.replace(directory, segment, flipped(bytes, offset, someBit))
        const opened = yield* Effect.result(countRecovered)
        if (Result.isSuccess(opened)) assert.strictEqual(opened.success, batches.length, `byte ${offset}`)
        else expectDamaged(opened, `byte ${offset}`)
      }
    })
  )

  it.effect("a flipped bit does not hide that the later segments are missing", () =>
    Effect.gen(function* () {
      const { bytes, files, offsets } = yield* writeLog
      const laterSegments = files.namesOf(directory).filter((name) => name.endsWith(".wal") && name > segment)
      for (const name of laterSegments) files.remove(directory, name)
      for (const offset of offsets) {
        files.replace(directory, segment, flipped(bytes, offset, someBit))
        const opened = yield* Effect.result(withStore(files.layer, () => Effect.void))
        expectDamaged(opened, `byte ${offset}`)
      }
    })
  )
})
