/**
 * Tests the reuse of the log's files, with the real store on files in memory.
 *
 * A _segment_ is one file of the log, such as `00000007.wal`. When a snapshot covers it and no peer needs it,
 * the store may _retire_ it: the file is renamed to `00000007.wal.old`, and later reused for a new segment. A
 * new segment is called `….wal.new` until it is ready, whether its file was created or reused.
 *
 * Before a batch that compacts the log, `writeAll` takes the snapshot that the compaction needs.
 */
import type { WriteBatch } from "@effect-raft/core/RaftStorage"
import { sumOf, writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import * as StorageModel from "@effect-raft/testing/internal/contracts/StorageModel"
import { append } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { ioFailed } from "../../src/internal/fs/FileErrors.ts"
import { compactUpTo, entries, entry, oneBatchPerEntry } from "../support/Entries.ts"
import { overriding } from "../support/Retaining.ts"
import { directory, withStore } from "../support/Stores.ts"
import { watched } from "../support/WatchedFiles.ts"

type Files = MemoryLogFileSystem.MemoryLogFileSystem

/** A segment of this size has room for three entries of 1000 bytes. */
const options = { directory, segmentBytes: 4096 }

/** The largest number of retired files that a store keeps (`RetainedSegments.maxRetired`). */
const maxRetired = 4

/** Fills ten segments, and then compacts the log, so that it no longer needs the first six. */
const retiringBatches = [
  ...oneBatchPerEntry({ from: 1, to: 30, payloadBytes: 1000 }),
  compactUpTo({ index: 20 })
]

/** Continues `retiringBatches`, and fills four more segments, one for each retired file. */
const laterBatches = oneBatchPerEntry({ from: 31, to: 42, payloadBytes: 1000 })

const retiredIn = (files: Files) => files.namesOf(directory).filter((name) => name.endsWith(".old"))

/** Makes new files with a closed store, which has `retiringBatches` and `maxRetired` retired files. */
const makeFilesWithRetired = Effect.fnUntraced(function* () {
  const files = MemoryLogFileSystem.make()
  yield* withStore(files.layer, (store) => writeAll(store, retiringBatches), options)
  assert.strictEqual(retiredIn(files).length, maxRetired)
  return files
})

/** Opens the store and writes the batches. Returns how many segment files it has created, and reused. */
const writeAndCountFiles = Effect.fnUntraced(function* (
  files: Files,
  batches: ReadonlyArray<WriteBatch>,
  segmentBytes: number = options.segmentBytes
) {
  const operations: Array<string> = []
  yield* withStore(watched(files, operations), (store) => writeAll(store, batches), {
    directory,
    segmentBytes
  })
  const count = (wanted: string) => operations.filter((operation) => operation === wanted).length
  return { created: count("create .wal.new"), reused: count("rename .wal.old .wal.new") }
})

/** Opens the store, and asserts that it recovers exactly the result of these batches. */
const expectRecovered = (files: Files, written: ReadonlyArray<WriteBatch>) =>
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
  it.effect("has its file reused for a later segment, and its old records are not recovered", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      // About 40 segments, with a compaction after every tenth entry.
      const written: Array<WriteBatch> = []
      for (let index = 1; index <= 120; index++) {
        written.push(append(entry({ index, payloadBytes: 1000 })))
        if (index % 10 === 0) written.push(compactUpTo({ index: index - 3 }))
      }
      const { created, reused } = yield* writeAndCountFiles(files, written)
      // Most of the segments must be in reused files.
      assert.isAbove(reused, 20)
      assert.isAbove(reused, 2 * created)
      yield* expectRecovered(files, written)
    })
  )

  it.effect("is deleted instead of retired if it is larger than the others", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      // This entry does not fit into segment 1, so it gets segment 2, which is made large enough for it.
      const large = append(entry({ index: 1, payloadBytes: 9000 }))
      const batches = [
        large,
        append(entry({ index: 2, payloadBytes: 3000 })),
        append(entry({ index: 3, payloadBytes: 3000 })),
        compactUpTo({ index: 2 })
      ]
      yield* withStore(files.layer, (store) => writeAll(store, batches), options)
      assert.deepStrictEqual(
        files.namesOf(directory).filter((name) => name.startsWith("00000002")),
        []
      )
    })
  )

  // Otherwise a power failure could bring back the old name for a file that already holds a new segment.
  it.effect("is not overwritten before the rename that retires it is durable", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const operations: Array<string> = []
      const batches = [...retiringBatches, append(entries({ from: 31, to: 32, payloadBytes: 1000 }))]
      yield* withStore(watched(files, operations), (store) => writeAll(store, batches), options)
      // `watched` records a rename as the old and the new ending, and the directory's fsync as "sync names".
      // A segment that leaves the log is first renamed to `….kept`, and then retired from there.
      const lastRetirement = operations.findLastIndex((operation) => operation.endsWith(".kept .wal.old"))
      assert.isAbove(lastRetirement, 0)
      // The very next operation must be the fsync of the directory.
      assert.strictEqual(operations[lastRetirement + 1], "sync names")
    })
  )
})

describe("a retired file that the store finds after a restart", () => {
  it.effect("is reused", () =>
    Effect.gen(function* () {
      const files = yield* makeFilesWithRetired()
      const { reused } = yield* writeAndCountFiles(files, laterBatches)
      assert.strictEqual(reused, maxRetired)
      yield* expectRecovered(files, [...retiringBatches, ...laterBatches])
    })
  )

  it.effect("is removed instead of reused if the size of segments has changed", () =>
    Effect.gen(function* () {
      const files = yield* makeFilesWithRetired()
      const { created, reused } = yield* writeAndCountFiles(files, laterBatches, 2 * options.segmentBytes)
      assert.isAbove(created, 0)
      assert.strictEqual(reused, 0)
      // The store examines one retired file for each new segment, so some of them may be left.
      assert.isBelow(retiredIn(files).length, maxRetired)
    })
  )

  it.effect("is removed if it cannot be read, and the log continues", () =>
    Effect.gen(function* () {
      const files = yield* makeFilesWithRetired()
      const withUnreadableRetired = overriding(files.layer, ({ open }) => ({
        open: (name) =>
          Effect.map(open(name), (file) =>
            name.endsWith(".old")
              ? { ...file, read: () => Effect.fail(ioFailed("read", name)(new Error("a bad sector"))) }
              : file
          )
      }))
      yield* withStore(withUnreadableRetired, (store) => writeAll(store, laterBatches), options)
      assert.isEmpty(retiredIn(files))
      yield* expectRecovered(files, [...retiringBatches, ...laterBatches])
    })
  )

  /** Each function returns the damaged contents for the retired file with this name. */
  const damages: Record<string, (files: Files, name: string) => Uint8Array> = {
    "its header is damaged": (files, name) => {
      const bytes = files.bytesOf(directory, name).slice()
      const junk = new Uint8Array(10).fill(7)
      const offsetInHeader = 20
      bytes.set(junk, offsetInHeader)
      return bytes
    },
    "it holds another segment": (files) => files.bytesOf(directory, "00000008.wal").slice(),
    "it is shorter than a header": () => new Uint8Array(100)
  }

  for (const [problem, damagedContents] of Object.entries(damages))
    it.effect(`is removed instead of reused if ${problem}`, () =>
      Effect.gen(function* () {
        const files = yield* makeFilesWithRetired()
        for (const name of retiredIn(files)) files.replace(directory, name, damagedContents(files, name))
        const { created, reused } = yield* writeAndCountFiles(files, laterBatches)
        assert.isAbove(created, 0)
        assert.strictEqual(reused, 0)
        assert.isEmpty(retiredIn(files))
      })
    )

  // A crash can leave one file with both names. Reusing it would then overwrite a segment of the log.
  it.effect("is removed if the same segment still has its name in the log", () =>
    Effect.gen(function* () {
      const files = yield* makeFilesWithRetired()
      // Without this, the file under test would be removed anyway, for exceeding `maxRetired`.
      for (const retired of retiredIn(files)) files.remove(directory, retired)
      const segment = files.namesOf(directory).find((name) => name.endsWith(".wal"))!
      files.replace(directory, `${segment}.old`, files.bytesOf(directory, segment))
      yield* withStore(files.layer, () => Effect.void, options)
      assert.notInclude(files.namesOf(directory), `${segment}.old`)
    })
  )
})
