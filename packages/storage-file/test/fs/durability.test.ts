/** On real files, what the store acknowledges has reached the disk. */
import Fs from "node:fs"
import { newStore } from "@effect-raft/core/unstable"
import { snapshotOf, takeSnapshot } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { append, block, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { afterEach, beforeEach, describe, expect, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fsyncs from "../../../../tests/support/Fsyncs.ts"
import { FsyncPolicy } from "../../src/internal/fs/FsyncPolicy.ts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { fsyncBytes } from "../../src/internal/snapshots/SnapshotPart.ts"
import { Directories } from "../../src/unstable.ts"
import { lockFiles, openStore, segmentBytes, temporaryDirectory } from "../support/Stores.ts"

afterEach(() => {
  vi.restoreAllMocks()
})

const open = (directory: string) => openStore(NodeLogFileSystem.layer, { directory, segmentBytes })

const setUp = Effect.gen(function* () {
  const root = yield* temporaryDirectory
  return { root, disk: yield* Fsyncs.watch(root, lockFiles) }
})

describe.each(["on the event loop", "in the thread pool"])("with fsyncs %s", (place) => {
  // The policy belongs to the process, so earlier tests would otherwise decide where an fsync runs.
  beforeEach(() => {
    vi.spyOn(FsyncPolicy.prototype, "mayRunOnEventLoop").mockReturnValue(place === "on the event loop")
  })

  it.effect("an identity, a vote, entries and a snapshot are durable when they are acknowledged", () =>
    Effect.gen(function* () {
      const { disk, root } = yield* setUp
      const store = yield* open(root)
      for (const change of [
        store.saveIdentity(yield* newStore),
        store.write(vote(1, "n1")),
        store.write(append(block(1, 1, 3))),
        takeSnapshot(store, snapshotOf(3))
      ]) {
        yield* change
        expect(disk.unsynced()).toEqual(Fsyncs.nothing)
      }
      // A file that got its name before its contents could be found empty.
      const written = disk.takeHistory().flatMap((moment) => moment.written)
      expect(written.filter((name) => /\.(identity|snapshot)$/.test(name))).toEqual([])
    })
  )

  it.effect("a write fails if its fsync fails", () =>
    Effect.gen(function* () {
      const { disk, root } = yield* setUp
      const store = yield* open(root)
      disk.failNext("File")
      expect((yield* Effect.flip(store.write(vote(1, "n1")))).reason._tag).toBe("IoFailed")
    })
  )
})

describe("a data directory", () => {
  it.effect("is durable with all its new parents", () =>
    Effect.gen(function* () {
      const { disk, root } = yield* setUp
      yield* open(`${root}/data/cluster/n1`)
      expect(disk.unsynced()).toEqual(Fsyncs.nothing)
    })
  )

  it.effect("is made durable if an earlier process has only created it", () =>
    Effect.gen(function* () {
      const { disk, root } = yield* setUp
      Fs.mkdirSync(`${root}/n1`)
      yield* Directories.makeDirectory(`${root}/n1`)
      expect(disk.unsynced()).toEqual(Fsyncs.nothing)
    })
  )

  it.effect("has durable names after a start, whatever the earlier process has left unsynced", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* Effect.scoped(open(directory))
      const disk = yield* Fsyncs.watch(directory, lockFiles)
      yield* open(directory)
      expect(disk.unsynced()).toEqual(Fsyncs.nothing)
    })
  )

  it.effect("whose fsync fails is reported, at the start and later", () =>
    Effect.gen(function* () {
      const { disk, root } = yield* setUp
      disk.failNext("Directory")
      expect((yield* Effect.flip(open(root))).reason._tag).toBe("IoFailed")
      const store = yield* open(root)
      disk.failNext("Directory")
      expect((yield* Effect.flip(store.saveIdentity(yield* newStore))).reason._tag).toBe("IoFailed")
    })
  )

  it.effect("is accepted if this user may not read its parent", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      vi.spyOn(Fs.promises, "open").mockRejectedValueOnce(
        Object.assign(new Error("denied"), { code: "EACCES" })
      )
      yield* open(directory)
    })
  )
})

// The system reports a lost write only once, so the last fsync would succeed.
it.effect.each([1, 2])(
  "a snapshot of %d large writes fails if an fsync in the background has failed",
  (writes) =>
    Effect.gen(function* () {
      const { disk, root } = yield* setUp
      const writer = yield* (yield* open(root)).snapshots.writer({
        meta: snapshotOf(3).meta,
        purpose: "Take"
      })
      disk.failNext("File")
      const write = Effect.replicateEffect(writer.write(new Uint8Array(fsyncBytes)), writes)
      expect((yield* Effect.flip(Effect.andThen(write, writer.commit))).reason._tag).toBe("IoFailed")
    })
)

it.effect("an identity can be saved after a crash has left an unfinished one", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    Fs.writeFileSync(`${directory}/store.identity.new`, "{")
    const identity = yield* newStore
    yield* Effect.scoped(Effect.flatMap(open(directory), (store) => store.saveIdentity(identity)))
    expect((yield* open(directory)).recovered.identity?.storeId).toBe(identity.storeId)
  })
)
