/**
 * Tests readers that open the newest snapshot while another one is committed. A commit renames the new file
 * and removes the old one, and each reader must still get the complete old or new snapshot.
 *
 * These tests use real files, because operations on the files in memory never wait, and so would not overlap.
 */
import type { LogStore } from "@effect-raft/core/RaftStorage"
import {
  type Snapshot,
  snapshotOf,
  takeSnapshot
} from "@effect-raft/testing/internal/contracts/StorageContractKit"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import { overriding } from "../support/Retaining.ts"
import { temporaryDirectory, withStore } from "../support/Stores.ts"

/** The size of every snapshot here. So the bytes that `snapshotOf` makes depend only on the index. */
const sizeBytes = 300

/** The tests repeat the commit this often, because a race shows only in some of the commits. */
const commitCount = 100

/**
 * Reads the newest snapshot again and again, and asserts that its bytes are those that belong to its index.
 */
const readForever = (store: LogStore) =>
  Effect.forever(
    Effect.scoped(
      Effect.gen(function* () {
        const reader = yield* store.snapshots.reader
        const bytes = yield* reader?.read(0, sizeBytes) ?? Effect.undefined
        assert.deepStrictEqual(bytes, snapshotOf(reader?.meta.lastIndex ?? 0, { sizeBytes }).bytes)
      })
    )
  )

/** Starts with a snapshot at index 1, and commits these snapshots in order while four readers run. */
const commitWhileReading = (snapshots: ReadonlyArray<Snapshot>) =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    yield* withStore(
      NodeLogFileSystem.layer,
      (store) =>
        Effect.gen(function* () {
          yield* takeSnapshot(store, snapshotOf(1, { sizeBytes }))
          const readers = yield* Effect.forkChild(
            Effect.all(
              Array.from({ length: 4 }, () => readForever(store)),
              { concurrency: 4 }
            )
          )
          for (const snapshot of snapshots) yield* takeSnapshot(store, snapshot)
          // The readers end only if one of them fails, so they must still be running.
          assert.isUndefined(readers.pollUnsafe())
          yield* Fiber.interrupt(readers)
        }),
      { directory, segmentBytes: 16 * 1024, snapshotChunkBytes: 64 }
    )
  }).pipe(Effect.scoped)

// A leader sends the same snapshot again if the follower's reply was lost.
it.live("readers get a complete snapshot while the same one is committed again", () =>
  commitWhileReading(Array.from({ length: commitCount }, () => snapshotOf(9, { sizeBytes })))
)

it.live("readers get a complete snapshot while another one of the same index is committed", () =>
  commitWhileReading(
    Array.from({ length: commitCount }, (_, at) => snapshotOf(9, { id: `take-${at}`, sizeBytes }))
  )
)

it.live("readers get a complete snapshot while a later one is committed", () =>
  commitWhileReading(Array.from({ length: commitCount }, (_, at) => snapshotOf(2 + at, { sizeBytes })))
)

it.live("a snapshot is not removed while a reader is about to open it", () =>
  Effect.gen(function* () {
    // This file system delays the opening of a snapshot until the next one has been committed. In correct
    // code that commit waits for the reader, so it is the timeout that ends the delay.
    const committed = yield* Latch.make()
    const delay = Effect.timeoutOption(committed.await, "1 second")
    const slowToOpen = overriding(NodeLogFileSystem.layer, ({ openToRead }) => ({
      openToRead: (name) =>
        name.endsWith(".snapshot") ? Effect.andThen(delay, openToRead(name)) : openToRead(name)
    }))

    const older = snapshotOf(1, { sizeBytes })
    const newer = snapshotOf(2, { sizeBytes })
    yield* withStore(
      slowToOpen,
      Effect.fnUntraced(function* (store) {
        yield* takeSnapshot(store, older)
        // The reader looks up the name of the older snapshot, and is then delayed.
        const opening = yield* Effect.forkChild(store.snapshots.reader, { startImmediately: true })
        yield* takeSnapshot(store, newer)
        yield* committed.open
        const reader = yield* Fiber.join(opening)
        assert.deepStrictEqual(yield* reader!.read(0, sizeBytes), older.bytes)
      }, Effect.scoped),
      { directory: yield* temporaryDirectory, segmentBytes: 16 * 1024 }
    )
  })
)
