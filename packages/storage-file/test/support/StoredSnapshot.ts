/**
 * The fixture of the snapshot tests: a real store on files in memory, with a small snapshot. The log has been
 * compacted up to that snapshot, so the store cannot do without it.
 */
import type { LogStore } from "@effect-raft/core/RaftStorage"
import {
  type Snapshot,
  snapshotOf,
  takeSnapshot
} from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { beginAfter, block, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import * as SnapshotFormat from "../../src/internal/snapshots/SnapshotFormat.ts"
import * as Effect from "effect/Effect"
import { directory, withStore } from "./Stores.ts"

/**
 * A snapshot's file holds its contents in _chunks_, each with a checksum. They are tiny here, so that even a
 * small snapshot has several.
 */
export const chunkBytes = 64

const options = { directory, segmentBytes: 4096, snapshotChunkBytes: chunkBytes }

/** Opens the store in `files` while `use` runs. Two calls in a row stand for an orderly restart. */
export const withStoreIn = <A, E>(
  files: MemoryLogFileSystem.MemoryLogFileSystem,
  use: (store: LogStore) => Effect.Effect<A, E>
) => withStore(files.layer, use, options)

/** Tries to open the store in `files`, which must fail, and returns the reason. */
export const whyOpeningFails = (files: MemoryLogFileSystem.MemoryLogFileSystem) =>
  Effect.map(Effect.flip(withStoreIn(files, () => Effect.void)), ({ reason }) => reason)

/** The snapshot of the fixture. It ends at index 5, and has three full chunks and a last one of 8 bytes. */
export const snapshot = snapshotOf(5, { sizeBytes: 200 })

/** The name of the file that holds `snapshot`. */
export const snapshotName = SnapshotFormat.nameOf(snapshot.meta)

/** Makes new files with a closed store, which has `snapshot` and a log with the entries 6 to 9. */
export const makeFilesWithSnapshot = Effect.gen(function* () {
  const files = MemoryLogFileSystem.make()
  yield* withStoreIn(files, (store) =>
    Effect.gen(function* () {
      yield* store.write(vote(1, "n1", block(1, 1, 9)))
      yield* takeSnapshot(store, snapshot)
      yield* store.write(beginAfter(5, 1))
    })
  )
  return files
})

/**
 * Writes a snapshot up to the byte `until`, as a follower that receives it does, and commits it if that is
 * its end. If the store has an unfinished copy, the write continues that. Returns the offset at which the
 * write began.
 */
export const receiveUpTo = (store: LogStore, { bytes, meta }: Snapshot, until: number) =>
  Effect.scoped(
    Effect.gen(function* () {
      const writer = yield* store.snapshots.writer({ meta, purpose: "Receive", resume: true })
      const offset = writer.offset()
      yield* writer.write(bytes.subarray(offset, until))
      if (until === bytes.byteLength) yield* writer.commit
      return offset
    })
  )
