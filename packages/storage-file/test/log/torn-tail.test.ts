/** A torn write is removed and reported wherever it was torn, in new and in reused segment files. */
import { append, block } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { offsetOf, sectorBytes } from "../../src/internal/log/SectorFormat.ts"
import * as SegmentHeader from "../../src/internal/log/SegmentHeader.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { bytesToTry, directory, endOf, prefixOf, withStore } from "../support/Stores.ts"
import { segmentKinds, openOn, without, withZeros, type WrittenLog } from "../support/WrittenLogs.ts"

/** Disks tear between sectors; the files in memory tear between words. */
const wordBytes = 4

/**
 * Whether this byte may remain after the removal of a write that was torn at `cut`. It may in the stamp of
 * the sector in which the previous record ends, and in a partially written sector. No real disk leaves such a
 * sector, and it counts as not written.
 */
const mayRemain = ({ boundaries }: WrittenLog, at: number, cut: number): boolean => {
  const sector = Math.floor(at / sectorBytes)
  return sector === Math.floor(boundaries[3]! / sectorBytes)
    ? at % sectorBytes >= sectorBytes - 4
    : sector === Math.floor(cut / sectorBytes)
}

/** Places in the last record. */
const cutsOf = ({ boundaries: [, , , start = 0, end = 0] }: WrittenLog) =>
  bytesToTry({ edges: [start, end], from: start, step: wordBytes, to: end })

describe.each(segmentKinds)("a torn last record $name", (kind) => {
  it.effect("is removed and reported wherever it was torn, and the next write replaces it", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Killed")
      const { boundaries, files, prepared, segment, writtenEnd, written } = log
      const start = boundaries[3]!
      for (const cut of cutsOf(log)) {
        const found = yield* openOn(log, without(log, cut, writtenEnd))
        if (Result.isFailure(found)) return assert.fail(`cut at ${cut - start}: ${found.failure.message}`)
        assert.strictEqual(found.success.prefix, 3, `cut at ${cut - start}`)
        assert.strictEqual(found.success.notes.length, cut === start ? 0 : 1)
        const left = files.bytesOf(directory, segment).subarray(start, cut)
        assert.isTrue(
          left.every((byte, at) => byte === 0 || mayRemain(log, start + at, cut)),
          `cut at ${cut - start}`
        )
        yield* withStore(files.layer, (store) => store.write(written[prepared + 3]!))
        const prefix = yield* withStore(files.layer, (store) => Effect.sync(() => prefixOf(written, store)))
        assert.strictEqual(prefix, written.length)
      }
    })
  )

  it.effect("is removed if only some of its sectors were written", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Killed")
      const { boundaries, bytes, previous, writtenEnd } = log
      const start = boundaries[3]!
      const first = Math.floor(start / sectorBytes)
      const sectors = Math.ceil(writtenEnd / sectorBytes) - first
      assert.isAtLeast(sectors, 4)
      for (let subset = 0; subset < 2 ** sectors - 1; subset++) {
        const torn = bytes.slice()
        for (let sector = 0; sector < sectors; sector++) {
          if ((subset & (1 << sector)) !== 0) continue
          const from = Math.max(start, (first + sector) * sectorBytes)
          const to = Math.min(writtenEnd, (first + sector + 1) * sectorBytes)
          torn.set(previous.subarray(from, to), from)
        }
        const found = yield* openOn(log, torn)
        assert.isTrue(Result.isSuccess(found) && found.success.prefix === 3, `sectors ${subset.toString(2)}`)
      }
    })
  )

  it.effect("is removed if an earlier recovery crashed while it removed the record", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Killed")
      const [start, end] = [log.boundaries[3]!, log.boundaries[4]!]
      const torn = without(log, end - 100, log.writtenEnd)
      for (const cleared of cutsOf(log)) {
        const found = yield* openOn(log, withZeros(torn, start, cleared))
        assert.isTrue(Result.isSuccess(found) && found.success.prefix === 3, `cleared ${cleared - start}`)
      }
    })
  )

  it.effect("is removed if another torn record was removed at the same place before", () =>
    Effect.gen(function* () {
      const log = yield* kind.write("Killed")
      const { boundaries, bytes, previous } = log
      const [start, end] = [boundaries[3]!, boundaries[4]!]
      for (const cut of cutsOf(log)) {
        const torn = withZeros(previous, start, Math.ceil((end + 2000) / sectorBytes) * sectorBytes)
        torn.set(bytes.subarray(0, cut))
        const found = yield* openOn(log, torn)
        assert.isTrue(Result.isSuccess(found) && found.success.prefix === 3, `cut at ${cut - start}`)
      }
    })
  )
})

it.effect(
  "a torn record whose header continues in a sector with a part of an earlier torn write is removed",
  () =>
    Effect.gen(function* () {
      const segment = SegmentHeader.nameOf(1)
      let tested = 0
      for (let payloadBytes = 200; payloadBytes < 200 + sectorBytes; payloadBytes += 8) {
        const files = MemoryLogFileSystem.make()
        yield* withStore(files.layer, (store) =>
          Effect.andThen(store.write(append(block(1, 1, 1, payloadBytes))), Effect.sync(files.kill))
        )
        const before = files.bytesOf(directory, segment).slice()
        const start = offsetOf(endOf(segment, before))
        const nextSector = Math.ceil(start / sectorBytes) * sectorBytes
        yield* withStore(files.layer, (store) =>
          Effect.andThen(store.write(append(block(2, 1, 1, 8))), Effect.sync(files.kill))
        )
        const written = files.bytesOf(directory, segment).slice()
        if (nextSector - start >= 64 || nextSector === start) continue
        // The second sector has the end of another header, and no stamp.
        written.fill(0, nextSector + 64, nextSector + sectorBytes)
        written[nextSector] = written[nextSector]! ^ 1
        files.replace(directory, segment, written)
        yield* withStore(files.layer, ({ recovered }) =>
          Effect.sync(() => {
            assert.strictEqual(recovered.notes.length, 1)
            assert.deepStrictEqual(
              recovered.blocks.map(({ firstIndex }) => firstIndex),
              [1]
            )
          })
        )
        tested++
      }
      assert.isAbove(tested, 3)
    })
)

it.effect(
  "fsynced sectors at the end that read as zeros take several records with them, and the store opens",
  () =>
    Effect.gen(function* () {
      const log = yield* segmentKinds[0]!.write("Killed")
      const lost = Math.ceil(log.boundaries[1]! / sectorBytes) * sectorBytes
      const found = yield* openOn(log, withZeros(log.bytes, lost, log.writtenEnd))
      assert.strictEqual(Result.getOrThrow(found).prefix, 1)
    })
)
