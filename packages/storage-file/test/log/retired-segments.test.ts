/**
 * Segments that are no longer needed after a snapshot: some of their files are reused, also after a restart.
 */
import type { WriteBatch } from "@effect-raft/core/RaftStorage"
import { sumOf, writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import * as StorageModel from "@effect-raft/testing/internal/contracts/StorageModel"
import { append, beginAfter, block } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { ioFailed } from "../../src/internal/fs/FileErrors.ts"
import { overriding } from "../support/Retaining.ts"
import { directory, withStore } from "../support/Stores.ts"
import { watched } from "../support/WatchedFiles.ts"

const options = { directory, segmentBytes: 4096 }
/** The number of unneeded segments that are kept for reuse. */
const keptSegments = 4

/** Thirty entries of a kilobyte: ten segments. */
const thirty = Array.from({ length: 30 }, (_, position) => append(block(position + 1, 1, 1, 1000)))

/** Opens the store, which must have what these batches add up to. */
const expectFound = (files: MemoryLogFileSystem.MemoryLogFileSystem, written: ReadonlyArray<WriteBatch>) =>
  withStore(
    files.layer,
    (store) =>
      Effect.sync(() => {
        const found = StorageModel.ofRecovered(store.recovered)
        assert.isUndefined(StorageModel.difference(sumOf(written), found))
      }),
    options
  )

describe("a segment that is no longer needed", () => {
  it.effect("is reused for a later one, and its old records are not read again", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const written: Array<WriteBatch> = []
      for (let index = 1; index <= 120; index++) {
        written.push(append(block(index, 1, 1, 1000)))
        if (index % 10 === 0) written.push(beginAfter(index - 3, 1))
      }
      const operations: Array<string> = []
      yield* withStore(watched(files, operations), (store) => writeAll(store, written), options)
      const reused = operations.filter((name) => name === "rename .wal.old .wal.new").length
      const created = operations.filter((name) => name === "create .wal.new").length
      assert.isAbove(reused, 20)
      assert.isAbove(reused, 2 * created)
      yield* expectFound(files, written)
    })
  )

  it.effect("is not kept for reuse if it is larger than the others", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const large = append(block(1, 1, 1, 9000))
      const batches = [large, append(block(2, 1, 1, 3000)), append(block(3, 1, 1, 3000)), beginAfter(2, 1)]
      yield* withStore(files.layer, (store) => writeAll(store, batches), options)
      assert.deepStrictEqual(
        files.namesOf(directory).filter((name) => name.startsWith("00000002")),
        []
      )
    })
  )

  const retiredIn = (files: MemoryLogFileSystem.MemoryLogFileSystem) =>
    files.namesOf(directory).filter((name) => name.endsWith(".old"))

  /** Writes after a restart. Returns how many files were created, and how many were reused. */
  const createdAndReused = Effect.fnUntraced(function* (
    files: MemoryLogFileSystem.MemoryLogFileSystem,
    segmentBytes: number
  ) {
    const operations: Array<string> = []
    const later = Array.from({ length: 12 }, (_, position) => append(block(31 + position, 1, 1, 1000)))
    yield* withStore(watched(files, operations), (store) => writeAll(store, later), {
      directory,
      segmentBytes
    })
    const count = (wanted: string) => operations.filter((name) => name === wanted).length
    return [count("create .wal.new"), count("rename .wal.old .wal.new")]
  })

  const withRetired = Effect.fnUntraced(function* () {
    const files = MemoryLogFileSystem.make()
    yield* withStore(files.layer, (store) => writeAll(store, [...thirty, beginAfter(20, 1)]), options)
    assert.strictEqual(retiredIn(files).length, keptSegments)
    return files
  })

  it.effect("is not overwritten before the removal of its old name is durable", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const operations: Array<string> = []
      const batches = [...thirty, beginAfter(20, 1), append(block(31, 1, 2, 1000))]
      yield* withStore(watched(files, operations), (store) => writeAll(store, batches), options)
      const last = operations.findLastIndex((operation) => operation.endsWith(".kept .wal.old"))
      assert.isAbove(last, 0)
      assert.strictEqual(operations[last + 1], "sync names")
    })
  )

  it.effect("is reused after a restart, too", () =>
    Effect.gen(function* () {
      const files = yield* withRetired()
      const [, reused] = yield* createdAndReused(files, options.segmentBytes)
      assert.strictEqual(reused, keptSegments)
      const written = [...thirty, beginAfter(20, 1)]
      for (let index = 31; index <= 42; index++) written.push(append(block(index, 1, 1, 1000)))
      yield* expectFound(files, written)
    })
  )

  it.effect("is removed if the size of segments has changed", () =>
    Effect.gen(function* () {
      const files = yield* withRetired()
      const [created, reused] = yield* createdAndReused(files, 2 * options.segmentBytes)
      assert.isAbove(created!, 0)
      assert.strictEqual(reused, 0)
      assert.isBelow(retiredIn(files).length, keptSegments)
    })
  )

  it.effect("is removed if its file cannot be read, and the log continues", () =>
    Effect.gen(function* () {
      const files = yield* withRetired()
      const unreadable = overriding(files.layer, ({ open }) => ({
        open: (name) =>
          Effect.map(open(name), (file) =>
            name.endsWith(".old")
              ? { ...file, read: () => Effect.fail(ioFailed("read", name)(new Error("a bad sector"))) }
              : file
          )
      }))
      const later = Array.from({ length: 12 }, (_, position) => append(block(31 + position, 1, 1, 1000)))
      yield* withStore(unreadable, (store) => writeAll(store, later), options)
      assert.isEmpty(retiredIn(files))
      yield* expectFound(files, [...thirty, beginAfter(20, 1), ...later])
    })
  )

  it.effect("is removed if its file is damaged, or still has its old name as well", () =>
    Effect.gen(function* () {
      const damages: ReadonlyArray<(files: MemoryLogFileSystem.MemoryLogFileSystem, name: string) => void> = [
        (files, name) =>
          files.replace(directory, name, files.bytesOf(directory, name).slice().fill(7, 20, 30)),
        (files, name) => files.replace(directory, name, files.bytesOf(directory, "00000008.wal").slice()),
        (files, name) => files.replace(directory, name, new Uint8Array(100))
      ]
      for (const damage of damages) {
        const files = yield* withRetired()
        for (const name of retiredIn(files)) damage(files, name)
        const [created, reused] = yield* createdAndReused(files, options.segmentBytes)
        assert.isAbove(created!, 0)
        assert.strictEqual(reused, 0)
      }
      const files = yield* withRetired()
      // Otherwise the file would be removed anyway, as one too many.
      for (const retired of retiredIn(files)) files.remove(directory, retired)
      const name = files.namesOf(directory).find((one) => one.endsWith(".wal"))!
      files.replace(directory, `${name}.old`, files.bytesOf(directory, name))
      yield* withStore(files.layer, () => Effect.void, options)
      assert.notInclude(files.namesOf(directory), `${name}.old`)
    })
  )
})
