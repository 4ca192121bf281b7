/** Damage in acknowledged records is detected and changes nothing, in new and in reused segment files. */
import { join } from "node:path"
import { writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { append, block, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { sample } from "../../../../tools/vitest/Scale.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import * as Record from "../../src/internal/log/Record.ts"
import * as SectorFormat from "../../src/internal/log/SectorFormat.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import {
  bytesToTry,
  directory,
  endOf,
  lastSegment,
  openStore,
  segmentBytes,
  segmentOf,
  withStore
} from "../support/Stores.ts"
import {
  type End,
  flipped,
  type SegmentKind,
  segmentKinds,
  openOn,
  without,
  withZeros
} from "../support/WrittenLogs.ts"

const toSectorEnd = (offset: number) =>
  Math.ceil(offset / SectorFormat.sectorBytes) * SectorFormat.sectorBytes

describe.each(segmentKinds)("damage $name", (kind) => {
  it.effect("of an earlier record is reported with file and offset, and the file is not changed", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Killed")
      const { boundaries, bytes, files, segment } = log
      for (let record = 0; record < 3; record++) {
        const damaged = withZeros(bytes, boundaries[record]! + 8, boundaries[record + 1]!)
        const found = yield* openOn(log, damaged)
        assert.isTrue(Result.isFailure(found))
        if (Result.isSuccess(found)) return
        assert.deepInclude(found.failure.reason, {
          _tag: "DamagedStore",
          location: join(directory, segment),
          offset: boundaries[record]!
        })
        assert.deepStrictEqual(files.bytesOf(directory, segment), damaged)
      }
    })
  )

  it.effect("of one bit, in any byte, loses nothing silently after a crash", () =>
    expectNoBitLost(kind, "Killed")
  )

  it.effect("of one bit, in any byte, loses nothing silently after an orderly close", () =>
    expectNoBitLost(kind, "Closed")
  )

  it.effect("of the last batch is detected after an orderly close, even if the whole batch is missing", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Closed")
      const [start, end] = [log.boundaries[3]!, log.boundaries[4]!]
      for (const bytes of [withZeros(log.bytes, start, end), without(log, start, end)]) {
        const found = yield* openOn(log, bytes)
        assert.isTrue(Result.isFailure(found) && found.failure.reason._tag === "DamagedStore")
      }
    })
  )

  it.effect("is not taken for a torn write if lost sectors hide the headers of all later records", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Killed")
      const [from, to] = [toSectorEnd(log.boundaries[1]!), toSectorEnd(log.boundaries[3]!)]
      const found = yield* openOn(log, without(log, from, to))
      assert.isTrue(Result.isFailure(found) && found.failure.reason._tag === "DamagedStore")
    })
  )

  it.effect("is detected if the file was cut short in its last record", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Killed")
      const found = yield* openOn(log, log.bytes.slice(0, log.writtenEnd - SectorFormat.sectorBytes))
      assert.isTrue(Result.isFailure(found) && found.failure.reason._tag === "DamagedStore")
    })
  )

  it.effect("includes a copy of an earlier record after the last one", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Killed")
      const { bytes, segment } = log
      const { header, records, scan } = segmentOf(segment, bytes)
      const { stamp } = Record.marksOf(header)
      const [first, second] = scan.records.slice(-4)
      for (const end of [second!.at, second!.at - 8]) {
        const part = records.slice(first!.at, end)
        const copied = bytes.slice()
        for (const portion of SectorFormat.makeLayout()([part], scan.end, stamp))
          copied.set(portion.bytes, portion.offset)
        const found = yield* openOn(log, copied)
        assert.isTrue(Result.isFailure(found) && found.failure.reason._tag === "DamagedStore")
      }
    })
  )
})

describe("damage", () => {
  it.effect("is detected in a last record that ends exactly with its sector", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const store = yield* openStore(files.layer)
      const { bytes, name } = lastSegment(files)
      const end = SectorFormat.endOf(2)
      const payloadBytes = end - endOf(name, bytes) - Record.sizeOf(append(block(1, 1, 1, 0)))
      yield* store.write(append(block(1, 1, 1, payloadBytes)))
      files.kill()
      const written = files.bytesOf(directory, name)
      assert.strictEqual(endOf(name, written), end)
      files.replace(directory, name, flipped(written, end - 100, 0))
      assert.strictEqual((yield* Effect.flip(openStore(files.layer))).reason._tag, "DamagedStore")
    })
  )

  it.effect("is detected if the start of a record is wiped, and the last record is in the same sector", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const store = yield* openStore(files.layer)
      const { bytes, name } = lastSegment(files)
      const start = endOf(name, bytes)
      yield* writeAll(store, [vote(1, "n1"), vote(2, "n2")])
      files.kill()
      files.replace(directory, name, withZeros(files.bytesOf(directory, name), start, start + 8))
      assert.strictEqual((yield* Effect.flip(openStore(files.layer))).reason._tag, "DamagedStore")
    })
  )

  it.effect("is detected at any byte of a segment that is not the last one", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const many = Array.from({ length: 40 }, (_, position) => append(block(position + 1, 1, 1, 1000)))
      yield* withStore(files.layer, (store) => writeAll(store, many))
      const segment = "00000001.wal"
      const bytes = files.bytesOf(directory, segment).slice()
      const log = {
        files,
        segment,
        bytes,
        previous: bytes,
        boundaries: [],
        writtenEnd: 0,
        written: many,
        prepared: 0
      }
      const sealBytes = 72
      const used = bytes.findLastIndex((byte) => byte !== 0) + 1
      for (const at of sample(
        Array.from({ length: Math.ceil((used - sealBytes) / 13) }, (_, count) => 13 * count)
      )) {
        const found = yield* openOn(log, flipped(bytes, at, 3))
        const isSafe = Result.isSuccess(found)
          ? found.success.prefix === many.length
          : found.failure.reason._tag === "DamagedStore"
        assert.isTrue(isSafe, `byte ${at}`)
      }
    })
  )
})

/** Either the store opens with every batch, or it does not open. */
const expectNoBitLost = (kind: SegmentKind, end: End) =>
  Effect.gen(function* () {
    const log = yield* kind.write(end)
    const used = log.boundaries[4]! + (end === "Closed" ? Record.emptyRecordBytes : 0)
    let detected = 0
    const tried = bytesToTry({ edges: [0, ...log.boundaries], to: used + 64 })
    for (const at of tried) {
      const found = yield* openOn(log, flipped(log.bytes, at, at % 8))
      if (Result.isSuccess(found)) assert.strictEqual(found.success.prefix, 4, `byte ${at} of ${used}`)
      else {
        detected++
        assert.strictEqual(found.failure.reason._tag, "DamagedStore")
      }
    }
    assert.isAtMost(tried.length - detected, 144)
    assert.isAtMost(used, segmentBytes)
  })
