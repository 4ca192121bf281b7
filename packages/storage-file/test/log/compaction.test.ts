/** Segments that are removed when a snapshot has replaced them. */
import { join } from "node:path"
import {
  snapshotOf,
  sumOf,
  takeSnapshot,
  writeAll
} from "@effect-raft/testing/internal/contracts/StorageContractKit"
import * as StorageModel from "@effect-raft/testing/internal/contracts/StorageModel"
import {
  append,
  beginAfter,
  block,
  truncate,
  vote
} from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { offsetOf } from "../../src/internal/log/SectorFormat.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { directory, prefixOf, scanOf, withStore } from "../support/Stores.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const segmentBytes = 4096
const options = { directory, segmentBytes }
/** The number of unneeded segments that are kept for reuse. */
const keptSegments = 4

const segmentsOf = (files: MemoryLogFileSystem.MemoryLogFileSystem) =>
  files
    .namesOf(directory)
    .filter((name) => name.endsWith(".wal"))
    .toSorted()

/** Thirty entries of a kilobyte: ten segments. */
const thirty = Array.from({ length: 30 }, (_, position) => append(block(position + 1, 1, 1, 1000)))

describe("segments", () => {
  it.effect("are removed when the log begins after them, and the others are read", () =>
    Effect.gen(function* () {
      for (let index = 1; index <= 30; index++) {
        const files = MemoryLogFileSystem.make()
        const batches = [...thirty, beginAfter(index, 1), append(block(31, 1, 1, 1000))]
        yield* withStore(files.layer, (store) => writeAll(store, batches), options)
        const kept = segmentsOf(files).length
        assert.isAtMost(kept, Math.ceil((31 - index) / 3) + 2, `after ${index}`)
        const found = yield* withStore(
          files.layer,
          (store) => Effect.succeed(StorageModel.ofRecovered(store.recovered)),
          options
        )
        assert.isUndefined(StorageModel.difference(sumOf(batches), found))
      }
    })
  )

  it.effect.each([2, 6, 7])(
    "are read if a truncation from index %d follows segments that have been removed",
    (from) =>
      Effect.gen(function* () {
        const files = MemoryLogFileSystem.make()
        const batches = [
          ...thirty.slice(0, 7),
          truncate(from, block(from, 2, 8)),
          beginAfter(6, from > 6 ? 1 : 2)
        ]
        yield* withStore(files.layer, (store) => writeAll(store, batches), options)
        assert.strictEqual(segmentsOf(files)[0], "00000003.wal")
        assert.strictEqual(
          prefixOf(batches, yield* withStore(files.layer, Effect.succeed, options)),
          batches.length
        )
      })
  )

  it.effect("that have lost their last batch are reported, even if it did not change the log's length", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const batches = [...thirty.slice(0, 2), truncate(2, block(2, 2, 1, 1000)), append(block(3, 2, 1, 1000))]
      yield* withStore(files.layer, (store) => writeAll(store, batches), options)
      const name = "00000001.wal"
      const bytes = files.bytesOf(directory, name)
      files.replace(directory, name, bytes.slice().fill(0, offsetOf(scanOf(name, bytes).records[2]!.at)))
      const { reason } = yield* Effect.flip(withStore(files.layer, () => Effect.void, options))
      assert.deepInclude(reason, { _tag: "DamagedStore", location: join(directory, name) })
    })
  )

  it.effect("that are still needed are reported if they are missing", () =>
    Effect.gen(function* () {
      const batches = [...thirty, beginAfter(14, 1), append(block(31, 1, 1, 1000))]
      const files = MemoryLogFileSystem.make()
      yield* withStore(files.layer, (store) => writeAll(store, batches), options)
      for (const name of segmentsOf(files)) {
        const bytes = files.bytesOf(directory, name)
        files.remove(directory, name)
        const { message, reason } = yield* Effect.flip(withStore(files.layer, () => Effect.void, options))
        assert.strictEqual(reason._tag, "DamagedStore")
        assert.include(message, name)
        files.replace(directory, name, bytes)
      }
    })
  )

  it.effect("of different logs are detected, because a segment identifies the previous one", () =>
    Effect.gen(function* () {
      const writtenBy = (term: number, candidate: string) =>
        Effect.gen(function* () {
          const files = MemoryLogFileSystem.make()
          const batches = [vote(term, candidate, block(1, 1, 1, 1000)), ...thirty.slice(1, 9)]
          yield* withStore(files.layer, (store) => writeAll(store, batches), options)
          return files
        })
      const one = yield* writtenBy(1, "n1")
      for (const two of [yield* writtenBy(1, "n2"), yield* writtenBy(2, "n1")]) {
        one.replace(directory, "00000001.wal", two.bytesOf(directory, "00000001.wal"))
        const { reason } = yield* Effect.flip(withStore(one.layer, () => Effect.void, options))
        assert.deepInclude(reason, { _tag: "DamagedStore", location: join(directory, "00000002.wal") })
      }
    })
  )

  it.effect("whose removal was lost in a crash are removed again", () =>
    Effect.gen(function* () {
      for (let subset = 0; subset < 16; subset++) {
        const files = MemoryLogFileSystem.make()
        yield* withStore(files.layer, (store) => writeAll(store, thirty), options)
        const before = segmentsOf(files).slice(0, 4)
        const bytes = before.map((name) => files.bytesOf(directory, name))
        const batches = [...thirty, beginAfter(20, 1)]
        yield* withStore(files.layer, (store) => writeAll(store, batches.slice(30)), options)
        const after = segmentsOf(files)
        assert.isFalse(before.some((name) => after.includes(name)))
        for (const [position, name] of before.entries()) {
          if ((subset & (1 << position)) !== 0) files.replace(directory, name, bytes[position]!)
        }
        const found = yield* withStore(
          files.layer,
          (store) => Effect.succeed(StorageModel.ofRecovered(store.recovered)),
          options
        )
        assert.isUndefined(StorageModel.difference(sumOf(batches), found))
        assert.deepStrictEqual(segmentsOf(files), after)
      }
    })
  )

  it.effect("that a start has removed do not come back after a power failure", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* withStore(
        files.layer,
        (store) => writeAll(store, [...thirty.slice(0, 7), beginAfter(6, 1)]),
        options
      )
      files.replace(directory, "00000001.wal", new Uint8Array(segmentBytes))
      yield* withStore(files.layer, () => Effect.void, options)
      files.restart({ bytes: { firstBytes: 0 }, names: "Lost" })
      assert.notInclude(segmentsOf(files), "00000001.wal")
    })
  )

  it.effect("that cannot be removed are removed later, and the log accepts writes meanwhile", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* withStore(
        files.layer,
        (store) =>
          Effect.gen(function* () {
            yield* writeAll(store, thirty)
            yield* takeSnapshot(store, snapshotOf(20))
            const before = segmentsOf(files)
            files.failAfter(2, "EIO")
            yield* store.write(beginAfter(20, 1))
            assert.deepStrictEqual(segmentsOf(files), before)
            yield* writeAll(store, [append(block(31, 1, 1, 100)), beginAfter(21, 1)])
            assert.isFalse(segmentsOf(files).includes(before[6]!))
            assert.isTrue(segmentsOf(files).includes(before[7]!))
          }),
        options
      )
    })
  )

  if (includesSlow)
    it.effect("keep a directory small however much is written", () =>
      Effect.gen(function* () {
        const files = MemoryLogFileSystem.make()
        yield* withStore(
          files.layer,
          (store) =>
            Effect.gen(function* () {
              for (let index = 1; index <= 500; index++) {
                yield* store.write(append(block(index, 1, 1, 1000)))
                if (index % 10 === 0) yield* writeAll(store, [beginAfter(index - 5, 1)])
                const bytes = files
                  .namesOf(directory)
                  .reduce((total, name) => total + files.bytesOf(directory, name).byteLength, 0)
                assert.isAtMost(bytes, 15 * 1100 + (3 + keptSegments) * segmentBytes + 2000, `entry ${index}`)
              }
            }),
          options
        )
      })
    )
})
