/** Snapshots with a changed bit: the bit is detected, or changes nothing that is read. */
import { join } from "node:path"
import type { LogStore, StorageError } from "@effect-raft/core/RaftStorage"
import {
  type Snapshot,
  snapshotOf,
  sumOf,
  writeAll
} from "@effect-raft/testing/internal/contracts/StorageContractKit"
import * as StorageModel from "@effect-raft/testing/internal/contracts/StorageModel"
import { append, beginAfter, block, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { includesSlow, sample } from "../../../../tools/vitest/Scale.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import * as SnapshotFormat from "../../src/internal/snapshots/SnapshotFormat.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { flip, name, open, snapshot, withSnapshot, writePart } from "../support/StoredSnapshot.ts"
import { bytesToTry, directory, expectSnapshot } from "../support/Stores.ts"

/** The bytes of a file, always with those on both sides of an edge. */
const bytesOfSnapshot = (length: number, ...edges: ReadonlyArray<number>) =>
  sample(
    Array.from({ length }, (_, at) => at),
    (at) => edges.includes(at) || edges.includes(at + 1)
  )

describe("a changed bit", () => {
  it.effect("at any byte of a snapshot is detected", () =>
    Effect.gen(function* () {
      const files = yield* withSnapshot
      const bytes = files.bytesOf(directory, name).slice()
      for (const at of bytesOfSnapshot(bytes.byteLength, bytes.byteLength - SnapshotFormat.footerBytes)) {
        files.replace(directory, name, flip(bytes, at, at % 8))
        const read = yield* Effect.result(open(files, (store) => expectSnapshot(store, snapshot)))
        if (Result.isSuccess(read)) return assert.fail(`byte ${at} of ${bytes.byteLength}`)
        const { reason } = read.failure
        if (reason._tag !== "DamagedStore") return assert.fail(`byte ${at}: ${read.failure.message}`)
        assert.strictEqual(reason.location, join(directory, name))
      }
    })
  )

  it.effect("is not the only detected damage: two swapped chunks are detected, too", () =>
    Effect.gen(function* () {
      const files = yield* withSnapshot
      const bytes = files.bytesOf(directory, name).slice()
      const chunk = 64 + SnapshotFormat.chunkHeaderBytes
      const end = bytes.byteLength - SnapshotFormat.footerBytes - (200 % 64) - SnapshotFormat.chunkHeaderBytes
      bytes.copyWithin(end - 2 * chunk, end - chunk, end)
      bytes.set(files.bytesOf(directory, name).subarray(end - 2 * chunk, end - chunk), end - chunk)
      files.replace(directory, name, bytes)
      const { reason } = yield* Effect.flip(open(files, (store) => expectSnapshot(store, snapshot)))
      assert.deepInclude(reason, { _tag: "DamagedStore", offset: end - 2 * chunk })
    })
  )

  it.effect("after the end of an unfinished snapshot does not get into the snapshot", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* open(files, (store) => writePart(store, snapshot, 190))
      const junk = new Uint8Array(500).fill(7)
      files.replace(
        directory,
        "receive.part",
        new Uint8Array([...files.bytesOf(directory, "receive.part"), ...junk])
      )
      assert.strictEqual(yield* open(files, (store) => writePart(store, snapshot, 200)), 128)
      yield* open(files, (store) => expectSnapshot(store, snapshot))
    })
  )

  it.effect("at any byte of an unfinished snapshot invalidates only the bytes from there on", () =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      yield* open(files, (store) => writePart(store, snapshot, 190))
      const bytes = files.bytesOf(directory, "receive.part").slice()
      const headerBytes = bytes.byteLength - 2 * (64 + SnapshotFormat.chunkHeaderBytes)
      for (const at of bytesOfSnapshot(bytes.byteLength, headerBytes, headerBytes + 72)) {
        files.replace(directory, "receive.part", flip(bytes, at, at % 8))
        const offset = yield* open(files, (store) => writePart(store, snapshot, 200))
        const wholeChunks = Math.max(0, Math.floor((at - headerBytes) / 72))
        assert.strictEqual(offset, at < headerBytes ? 0 : wholeChunks * 64, `byte ${at}`)
        yield* open(files, (store) => expectSnapshot(store, snapshot))
      }
    })
  )

  if (includesSlow)
    it.effect("anywhere in a compacted store is detected or changes nothing that is read", () =>
      Effect.gen(function* () {
        const batches = [
          vote(1, "n1", block(1, 1, 9, 150)),
          append(block(10, 1, 9, 200)),
          beginAfter(11, 1),
          append(block(19, 1, 9, 200)),
          vote(2, null, block(28, 2, 9, 150))
        ]
        const files = MemoryLogFileSystem.make()
        yield* open(files, (store) => writeAll(store, batches))
        const names = files.namesOf(directory)
        assert.isFalse(names.includes("00000001.wal"))
        assert.isAtLeast(names.length, 3)
        const copies = names.map((file) => [file, files.bytesOf(directory, file).slice()] as const)
        for (const [file, bytes] of copies) {
          for (const at of bytesToTry({ edges: [0, 512], to: bytes.byteLength })) {
            for (const [other, whole] of copies) files.replace(directory, other, whole.slice())
            files.replace(directory, file, flip(bytes, at, at % 8))
            const problem = yield* open(files, (store) =>
              readAll(store, sumOf(batches), snapshotOf(11))
            ).pipe(Effect.catchIf(isDamage, () => Effect.undefined))
            assert.isUndefined(problem, `${file}, byte ${at}`)
          }
        }
      })
    )
})

const isDamage = ({ reason }: StorageError) => reason._tag === "DamagedStore"

const readAll = (store: LogStore, expected: StorageModel.StorageModel, taken: Snapshot) =>
  Effect.as(
    expectSnapshot(store, taken),
    StorageModel.difference(expected, StorageModel.ofRecovered(store.recovered))
  )
