/**
 * Readers that open a snapshot on real files while another one is committed, which creates, renames and
 * removes files. Each reader gets the complete old or new snapshot.
 */
import type { LogStore } from "@effect-raft/core/RaftStorage"
import {
  type Snapshot,
  snapshotOf,
  takeSnapshot
} from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { LogFileSystem } from "../../src/internal/fs/LogFileSystem.ts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import { temporaryDirectory, withStore } from "../support/Stores.ts"

const sizeBytes = 300

/** Reads the newest snapshot repeatedly until it is interrupted. */
const readOn = (store: LogStore) =>
  Effect.forever(
    Effect.scoped(
      Effect.gen(function* () {
        const reader = yield* store.snapshots.reader
        const bytes = yield* reader?.read(0, sizeBytes) ?? Effect.undefined
        assert.deepStrictEqual(bytes, snapshotOf(reader?.meta.lastIndex ?? 0, { sizeBytes }).bytes)
      })
    )
  )

/** Commits one snapshot after the other while four readers run. The test fails if a reader fails. */
const commitBesideReaders = (snapshots: ReadonlyArray<Snapshot>) =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    yield* withStore(
      NodeLogFileSystem.layer,
      (store) =>
        Effect.gen(function* () {
          yield* takeSnapshot(store, snapshotOf(1, { sizeBytes }))
          const readers = yield* Effect.forkChild(
            Effect.all([readOn(store), readOn(store), readOn(store), readOn(store)], { concurrency: 4 })
          )
          for (const snapshot of snapshots) yield* takeSnapshot(store, snapshot)
          assert.isUndefined(readers.pollUnsafe())
          yield* Fiber.interrupt(readers)
        }),
      { directory, segmentBytes: 16 * 1024, snapshotChunkBytes: 64 }
    )
  }).pipe(Effect.scoped)

it.live("readers get a complete snapshot while the same one is committed again, as after a lost reply", () =>
  commitBesideReaders(Array.from({ length: 100 }, () => snapshotOf(9, { sizeBytes })))
)

it.live("readers get a complete snapshot while another one of the same index is committed", () =>
  commitBesideReaders(Array.from({ length: 100 }, (_, at) => snapshotOf(9, { id: `take-${at}`, sizeBytes })))
)

it.live("readers get a complete snapshot while a later one is committed", () =>
  commitBesideReaders(Array.from({ length: 100 }, (_, at) => snapshotOf(2 + at, { sizeBytes })))
)

it.live("a snapshot is not removed while a reader is about to open it", () =>
  Effect.gen(function* () {
    const committed = yield* Latch.make()
    // The commit must wait for the reader, so in correct code it is the timeout that ends this wait.
    const delay = Effect.timeoutOption(committed.await, "1 second")
    const slowToOpen = Effect.map(LogFileSystem, (files) => ({
      ...files,
      openDirectory: (path: string) =>
        Effect.map(files.openDirectory(path), (directory) => ({
          ...directory,
          openToRead: (name: string) =>
            name.endsWith(".snapshot")
              ? Effect.andThen(delay, directory.openToRead(name))
              : directory.openToRead(name)
        }))
    }))
    yield* withStore(
      Layer.provide(Layer.effect(LogFileSystem, slowToOpen), NodeLogFileSystem.layer),
      Effect.fnUntraced(function* (store) {
        yield* takeSnapshot(store, snapshotOf(1, { sizeBytes }))
        const opening = yield* Effect.forkChild(store.snapshots.reader, { startImmediately: true })
        yield* Effect.andThen(takeSnapshot(store, snapshotOf(2, { sizeBytes })), committed.open)
        const reader = yield* Fiber.join(opening)
        assert.deepStrictEqual(yield* reader!.read(0, sizeBytes), snapshotOf(1, { sizeBytes }).bytes)
      }, Effect.scoped),
      { directory: yield* temporaryDirectory, segmentBytes: 16 * 1024 }
    )
  })
)
