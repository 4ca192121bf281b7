/**
 * A log that begins after its snapshot. If the snapshot is missing or replaced, the error says what is wrong.
 * Also the number of reads that a snapshot needs.
 */
import { join } from "node:path"
import { RaftStorage } from "@effect-raft/core/RaftStorage"
import {
  expectNewest,
  snapshotOf,
  takeSnapshot
} from "@effect-raft/testing/internal/contracts/StorageContractKit"
import * as StorageWitness from "@effect-raft/testing/internal/disk/StorageWitness"
import * as FileStore from "@effect-raft/storage-file/internal/FileStore"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import * as SnapshotFile from "../../src/internal/snapshots/SnapshotFile.ts"
import * as SnapshotFormat from "../../src/internal/snapshots/SnapshotFormat.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { failureOf, name, open, snapshot, withSnapshot } from "../support/StoredSnapshot.ts"
import { directory, owner, withVersion } from "../support/Stores.ts"

describe("a store whose log begins after its snapshot", () => {
  it.effect("does not open without the snapshot", () =>
    Effect.gen(function* () {
      const files = yield* withSnapshot
      files.remove(directory, name)
      const reason = yield* failureOf(files)
      assert.deepInclude(reason, {
        _tag: "DamagedStore",
        location: directory,
        detail: "the log begins after index 5, but the newest snapshot ends at index 0"
      })
    })
  )

  it.effect("does not open with an older snapshot in its place", () =>
    Effect.gen(function* () {
      const files = yield* withSnapshot
      const others = MemoryLogFileSystem.make()
      const older = snapshotOf(4)
      yield* open(others, (store) => takeSnapshot(store, older))
      files.remove(directory, name)
      const olderName = SnapshotFormat.nameOf(older.meta)
      files.replace(directory, olderName, others.bytesOf(directory, olderName))
      assert.strictEqual((yield* failureOf(files))._tag, "DamagedStore")
    })
  )

  it.effect("does not open if the snapshot was truncated at any byte", () =>
    Effect.gen(function* () {
      const files = yield* withSnapshot
      const bytes = files.bytesOf(directory, name).slice()
      for (let length = 0; length < bytes.byteLength; length++) {
        files.replace(directory, name, bytes.slice(0, length))
        assert.deepInclude(yield* failureOf(files), {
          _tag: "DamagedStore",
          location: join(directory, name)
        })
      }
    })
  )

  it.effect("does not open with the snapshot of another node", () =>
    Effect.gen(function* () {
      const files = yield* withSnapshot
      const other = { ...owner, groupId: owner.groupId, clusterName: owner.clusterName }
      const header = SnapshotFormat.encodeHeader({
        owner: { ...other, nodeId: "n9" },
        meta: snapshot.meta,
        salt: 7,
        chunkBytes: 64
      })
      const foreign = new Uint8Array([...header, ...SnapshotFormat.encodeFooter(0, 7)])
      files.replace(directory, name, foreign)
      assert.strictEqual((yield* failureOf(files))._tag, "ForeignStore")
    })
  )

  it.effect("does not open with a snapshot of another format version", () =>
    Effect.gen(function* () {
      const files = yield* withSnapshot
      const header = SnapshotFormat.encodeHeader({ owner, meta: snapshot.meta, salt: 7, chunkBytes: 64 })
      const version = SnapshotFormat.formatVersion + 1
      files.replace(directory, name, withVersion(header, header.byteLength, version))
      assert.deepInclude(yield* failureOf(files), { _tag: "UnsupportedFormat", found: version })
    })
  )

  it.effect("does not open if all of its segments are missing", () =>
    Effect.gen(function* () {
      const files = yield* withSnapshot
      for (const file of files.namesOf(directory)) if (file.endsWith(".wal")) files.remove(directory, file)
      const { message } = yield* Effect.flip(open(files, () => Effect.void))
      assert.include(message, "00000001.wal")
      assert.include(message, `${name} shows that there was a log`)
    })
  )
})

describe("two snapshots at the same index, such as the node's own and the leader's", () => {
  it.effect("are both complete, so either may be there after a power failure", () => {
    const files = MemoryLogFileSystem.make()
    return Effect.gen(function* () {
      const { storage } = StorageWitness.make(yield* RaftStorage)
      const [first, second] = [snapshotOf(9, { id: "z" }), snapshotOf(9, { id: "a" })]
      yield* Effect.scoped(
        Effect.flatMap(storage.open(owner), (store) =>
          Effect.andThen(takeSnapshot(store, first), takeSnapshot(store, second))
        )
      )
      // The second has replaced the first, but the removal of the first was not fsynced.
      files.restart({ bytes: { firstBytes: 0 }, names: "Lost" })
      assert.lengthOf(
        files.namesOf(directory).filter((file) => file.endsWith(".snapshot")),
        2
      )
      yield* Effect.scoped(Effect.flatMap(storage.open(owner), (store) => expectNewest(store, first)))
    }).pipe(Effect.provide(Layer.provide(FileStore.layer({ directory, segmentBytes: 4096 }), files.layer)))
  })
})

it.effect("the last of several snapshots with the same id is the newest, also after a power failure", () => {
  const files = MemoryLogFileSystem.make()
  return Effect.gen(function* () {
    const storage = yield* RaftStorage
    for (let sizeBytes = 1; sizeBytes <= 12; sizeBytes++) {
      const next = snapshotOf(9, { sizeBytes })
      yield* Effect.scoped(Effect.flatMap(storage.open(owner), (store) => takeSnapshot(store, next)))
      files.restart({ bytes: { firstBytes: 0 }, names: "Lost" })
      yield* Effect.scoped(Effect.flatMap(storage.open(owner), (store) => expectNewest(store, next)))
    }
  }).pipe(Effect.provide(Layer.provide(FileStore.layer({ directory, segmentBytes: 4096 }), files.layer)))
})

describe("reading a snapshot", () => {
  it.effect("needs one read for a range, however many chunks the range has", () =>
    Effect.gen(function* () {
      const files = yield* withSnapshot
      const file = yield* (yield* files.files.openReadOnly(directory)).openToRead(name)
      let reads = 0
      const counted = {
        ...file,
        read: (position: number, bytes: number) => {
          reads += 1
          return file.read(position, bytes)
        }
      }
      const reader = SnapshotFile.toReader(counted, yield* SnapshotFile.examine(file, name))
      for (const [offset, maxBytes] of [
        [0, 200],
        [64, 128],
        [63, 2],
        [190, 64],
        [10, 0],
        [200, 64]
      ] as const) {
        reads = 0
        const expected = snapshot.bytes.subarray(offset, offset + maxBytes)
        assert.deepStrictEqual(yield* reader.read(offset, maxBytes), expected)
        assert.strictEqual(reads, expected.byteLength === 0 ? 0 : 1)
      }
    })
  )
})
