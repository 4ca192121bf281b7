/** How many compacted segments a store retains, and when it deletes them. */
import type { LogStore } from "@effect-raft/core/RaftStorage"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { checkRead, expectEntries } from "@effect-raft/testing/internal/contracts/CatchUpContract"
import { writeAll } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { toHistory } from "@effect-raft/testing/internal/contracts/StorageModel"
import { append, beginAfter, block, truncate } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Logger } from "effect"
import * as TestClock from "effect/testing/TestClock"
import * as SectorFormat from "../../src/internal/log/SectorFormat.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import {
  eightCovered,
  mebibyte,
  onVolume,
  overriding,
  retain,
  retainedIn,
  retainEight,
  smallSegments
} from "../support/Retaining.ts"
import { directory, openStore, scanOf, withStore } from "../support/Stores.ts"

const { segmentBytes } = smallSegments

const withEight = Effect.suspend(() => {
  const files = MemoryLogFileSystem.make()
  return Effect.as(withStore(files.layer, retainEight, smallSegments), files)
})

const nextCheck = Effect.andThen(Effect.yieldNow, TestClock.adjust(500))

const read = (store: LogStore, from: number) => store.entries.read(LogIndex.make(from))

describe("a start", () => {
  it.effect("opens no retained file, and deletes none until it is told how much to retain", () =>
    Effect.gen(function* () {
      const files = yield* withEight
      const opened: Array<string> = []
      const noting =
        <A>(open: (name: string) => A) =>
        (name: string) => (opened.push(name), open(name))
      const watched = overriding(files.layer, (given) => ({
        open: noting(given.open),
        openToRead: noting(given.openToRead),
        read: noting(given.read)
      }))
      const store = yield* openStore(watched, smallSegments)
      yield* Effect.replicateEffect(nextCheck, 3)
      assert.closeTo(store.entries.bytesFrom(LogIndex.make(1))!, 35_000, 5000)
      assert.notInclude(opened.join(), ".kept")
      assert.lengthOf(retainedIn(files), 8)
      yield* expectEntries(store, eightCovered)
      assert.includeMembers(opened, retainedIn(files))
      retain(store, 0)
      yield* nextCheck
      assert.isEmpty(retainedIn(files))
    })
  )

  it.effect("on a volume that is nearly full deletes the retained files", () =>
    Effect.gen(function* () {
      const files = yield* withEight
      yield* openStore(
        onVolume(files.layer, 8000 * mebibyte, () => 900 * mebibyte),
        smallSegments
      )
      assert.isEmpty(retainedIn(files))
    })
  )

  it.effect("drops the retained name of a file that a crash has left with two names", () =>
    Effect.gen(function* () {
      const files = yield* withEight
      const names = retainedIn(files)
      files.replace(directory, "00000001.wal.old", files.bytesOf(directory, names[0]!))
      files.replace(directory, "00000009.wal.25-27.4096.kept", files.bytesOf(directory, "00000009.wal"))
      yield* expectEntries(yield* openStore(files.layer, smallSegments), eightCovered, 3)
      assert.deepStrictEqual(retainedIn(files), names.slice(1))
    })
  )
})

describe("a store", () => {
  it.effect.each([
    ["rounds the wanted amount up to whole files", 2.5 * segmentBytes, undefined, 3],
    ["rounds the cap down to whole files", Infinity, 2.5 * segmentBytes, 2],
    ["retains at most an eighth of the volume by default", Infinity, undefined, 5],
    ["retains more than an eighth of the volume with a higher cap", Infinity, 7 * segmentBytes, 7]
  ] as const)("$0", ([, bytes, maxBytes, expected]) =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const store = yield* openStore(
        onVolume(files.layer, 40 * segmentBytes, () => Infinity),
        smallSegments
      )
      retain(store, bytes, maxBytes)
      yield* writeAll(store, eightCovered)
      assert.lengthOf(retainedIn(files), expected)
      yield* expectEntries(store, eightCovered, 24 - 3 * expected)
    })
  )

  it.effect("frees a large surplus in steps of 64 MiB", () =>
    Effect.gen(function* () {
      const files = yield* withEight
      // The store takes the size of a file from its name.
      for (const name of retainedIn(files)) {
        files.replace(directory, name.replace(".4096.", `.${32 * mebibyte}.`), new Uint8Array(0))
        files.remove(directory, name)
      }
      retain(yield* openStore(files.layer, smallSegments), 0)
      const left = yield* Effect.replicateEffect(
        Effect.map(nextCheck, () => retainedIn(files).length),
        4
      )
      assert.deepStrictEqual(left, [6, 4, 2, 0])
    })
  )

  it.effect.each([
    ["an eighth of the volume", 8000, 1000, 1e9],
    ["a thirty-second of it while a peer is catching up", 8000, 250, Infinity],
    ["twice the reserve on a small volume", 400, 128, Infinity]
  ] as const)("that is idle deletes its oldest files to leave free $0", ([, volume, free, bytes]) =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      let fitting = 8
      const freeBytes = () => free * mebibyte + (fitting - retainedIn(files).length) * segmentBytes
      const store = yield* openStore(onVolume(files.layer, volume * mebibyte, freeBytes), smallSegments)
      yield* retainEight(store)
      store.entries.retain(() => ({ bytes, maxBytes: undefined }))
      for (fitting of [8, 5, 5, 0]) {
        yield* nextCheck
        assert.lengthOf(retainedIn(files), fitting)
        yield* expectEntries(store, eightCovered, 24 - 3 * fitting)
      }
    })
  )

  it.effect("deletes as many files as a copy of the database needs, and reports the size of the rest", () =>
    Effect.gen(function* () {
      const files = yield* withEight
      const freeBytes = () => 3000 * mebibyte + (8 - retainedIn(files).length) * segmentBytes
      const store = yield* openStore(onVolume(files.layer, 8000 * mebibyte, freeBytes), smallSegments)
      for (const lacking of [0, 3, 8]) {
        yield* store.entries.makeRoom(2000 * mebibyte + lacking * segmentBytes)
        assert.lengthOf(retainedIn(files), 8 - lacking)
        assert.strictEqual(store.entries.retainedBytes(), (8 - lacking) * segmentBytes)
        yield* expectEntries(store, eightCovered, 3 * lacking)
      }
    })
  )

  it.effect("keeps its files while a removed copy is about to free enough space", () =>
    Effect.gen(function* () {
      const files = yield* withEight
      let freeingBytes = 100 * mebibyte
      const space = Effect.sync(() => ({
        volumeBytes: 8000 * mebibyte,
        freeBytes: 900 * mebibyte,
        freeingBytes
      }))
      yield* openStore(
        overriding(files.layer, () => ({ space })),
        smallSegments
      )
      yield* nextCheck
      assert.lengthOf(retainedIn(files), 8)
      freeingBytes = 0
      yield* nextCheck
      assert.isEmpty(retainedIn(files))
    })
  )

  it.effect("deletes the files before one that was deleted by hand", () =>
    Effect.gen(function* () {
      const files = yield* withEight
      const store = yield* openStore(files.layer, smallSegments)
      files.remove(directory, retainedIn(files)[2]!)
      yield* Effect.flip(read(store, 8))
      yield* nextCheck
      assert.lengthOf(retainedIn(files), 5)
      yield* expectEntries(store, eightCovered, 9)
    })
  )

  it.effect("keeps writing during a slow read, but does not reuse the file", () =>
    Effect.gen(function* () {
      const files = yield* withEight
      const gate = Latch.makeUnsafe(true)
      const slow = overriding(files.layer, ({ openToRead }) => ({
        openToRead: (name) => Effect.tap(openToRead(name), name.endsWith(".kept") ? gate.await : Effect.void)
      }))
      const store = yield* openStore(slow, smallSegments)
      gate.closeUnsafe()
      const reading = yield* Effect.forkChild(checkRead(store, toHistory(eightCovered), 1), {
        startImmediately: true
      })
      retain(store, 0)
      for (let index = 30; index < 50; index++)
        yield* writeAll(store, [beginAfter(index, 1, block(index + 1, 1, 1, 1000))])
      gate.openUnsafe()
      assert.isTrue(yield* Fiber.join(reading))
    })
  )

  it.effect("keeps its log if any operation fails while it retains, reuses and deletes segments", () =>
    Effect.gen(function* () {
      const failed: Array<string> = []
      const [compaction, later] = [beginAfter(24, 1), beginAfter(30, 1, block(31, 1, 9, 1000))]
      const batches = [...eightCovered.slice(0, 30), compaction, later]
      for (let operation = 0; !failed.includes("sync"); operation++) {
        const files = MemoryLogFileSystem.make()
        // The count begins at the rename of the first segment.
        let isArmed = true
        const failing = overriding(files.layer, ({ rename }) => ({
          rename: (from, to) => {
            if (isArmed && to.endsWith(".kept")) {
              isArmed = false
              files.failAfter(operation, "EIO", (name) => failed.push(name))
            }
            return rename(from, to)
          }
        }))
        for (const written of [batches, []])
          yield* Effect.scoped(
            Effect.gen(function* () {
              const store = yield* openStore(failing, smallSegments)
              retain(store, 2 * segmentBytes)
              yield* writeAll(store, written)
              yield* nextCheck
              yield* expectEntries(store, batches, 27)
            })
          )
        assert.lengthOf(failed, operation + 1)
        assert.lengthOf(retainedIn(files), 2)
      }
      assert.includeMembers(failed, ["rename", "remove"])
    }).pipe(Effect.provide(Logger.layer([])))
  )
})

describe("damage that hides a truncation", () => {
  it.effect.each(["before", "after"])("fails the read %s a restart", (when) =>
    Effect.gen(function* () {
      const files = MemoryLogFileSystem.make()
      const batches = [
        append(block(1, 1, 3)),
        truncate(2, block(2, 2, 2)),
        append(block(4, 2, 1, 5000)),
        beginAfter(3, 2)
      ]
      const write = (store: LogStore) => (retain(store, Infinity), writeAll(store, batches))
      if (when === "after") yield* withStore(files.layer, write, smallSegments)
      const store = yield* openStore(files.layer, smallSegments)
      if (when === "before") yield* write(store)
      const name = retainedIn(files)[0]!
      const bytes = files.bytesOf(directory, name)
      bytes[SectorFormat.offsetOf(scanOf(name, bytes).records[1]!.at + 10)]! ^= 1
      assert.strictEqual((yield* Effect.flip(read(store, 2))).reason._tag, "DamagedStore")
      yield* expectEntries(store, batches, 3)
      yield* store.write(append(block(5, 2)))
    })
  )
})
