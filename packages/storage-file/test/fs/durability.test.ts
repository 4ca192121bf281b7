/**
 * Tests that the store, on real files, fsyncs what it acknowledges, and reports an fsync that fails.
 *
 * No power fails here. `Fsyncs.watch` replaces Node's fsync functions, and returns the `disk` of these tests.
 * Its `unsynced()` lists what a power failure could undo now, and `failNext` makes the next fsync of a file
 * or of a directory report an error.
 */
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

/** Opens the store until the Scope closes. */
const open = (directory: string) => openStore(NodeLogFileSystem.layer, { directory, segmentBytes })

/** A new directory whose fsyncs are watched. The files of the lock need not be durable, and are ignored. */
const setUp = Effect.gen(function* () {
  const root = yield* temporaryDirectory
  return { root, disk: yield* Fsyncs.watch(root, lockFiles) }
})

describe.each(["on the event loop", "in the thread pool"])("with fsyncs %s", (where) => {
  // `FsyncPolicy` chooses between the two by how long earlier fsyncs took. The whole process shares one
  // policy, so without this mock, earlier tests would decide where an fsync runs.
  beforeEach(() => {
    vi.spyOn(FsyncPolicy.prototype, "mayRunOnEventLoop").mockReturnValue(where === "on the event loop")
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
        expect(disk.unsynced()).toEqual(Fsyncs.allDurable)
      }

      // The identity and the snapshot must never have unsynced contents under their final names. Otherwise a
      // power failure could leave an empty file with such a name.
      const everUnsynced = disk.takeHistory().flatMap((moment) => moment.written)
      expect(everUnsynced.filter((name) => /\.(identity|snapshot)$/.test(name))).toEqual([])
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
  it.effect("is durable once the store has opened, and so are its new parents", () =>
    Effect.gen(function* () {
      const { disk, root } = yield* setUp
      yield* open(`${root}/data/cluster/n1`)
      expect(disk.unsynced()).toEqual(Fsyncs.allDurable)
    })
  )

  it.effect("is made durable if an earlier process has created it without an fsync", () =>
    Effect.gen(function* () {
      const { disk, root } = yield* setUp
      Fs.mkdirSync(`${root}/n1`)
      yield* Directories.makeDirectory(`${root}/n1`)
      expect(disk.unsynced()).toEqual(Fsyncs.allDurable)
    })
  )

  it.effect("has durable names after a start, whatever the earlier process has left unsynced", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* Effect.scoped(open(directory))
      // All that exists when the watch begins counts as unsynced.
      const disk = yield* Fsyncs.watch(directory, lockFiles)
      yield* open(directory)
      expect(disk.unsynced()).toEqual(Fsyncs.allDurable)
    })
  )

  it.effect("whose fsync fails makes opening the store fail, and later also saving the identity", () =>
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
      // The first call of `open` is for the fsync of the parent.
      vi.spyOn(Fs.promises, "open").mockRejectedValueOnce(
        Object.assign(new Error("denied"), { code: "EACCES" })
      )
      yield* open(directory)
    })
  )
})

// A snapshot's writer starts an fsync in the background after every `fsyncBytes`. The system reports a lost
// write only once, so the fsync of the commit would succeed. With one write, the commit has to notice the
// earlier failure. With two, the second write has to.
it.effect.each([1, 2])(
  "a snapshot of %d large writes fails if an fsync in the background has failed",
  (writes) =>
    Effect.gen(function* () {
      const { disk, root } = yield* setUp
      const store = yield* open(root)
      const writer = yield* store.snapshots.writer({
        meta: snapshotOf(3).meta,
        purpose: "Take"
      })
      disk.failNext("File")
      const writeContents = Effect.replicateEffect(writer.write(new Uint8Array(fsyncBytes)), writes)
      const { reason } = yield* Effect.flip(Effect.andThen(writeContents, writer.commit))
      expect(reason._tag).toBe("IoFailed")
    })
)

it.effect("an identity can be saved after a crash has left an unfinished one", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    // An identity is written under this name, and then renamed.
    Fs.writeFileSync(`${directory}/store.identity.new`, "{")
    const identity = yield* newStore
    yield* Effect.scoped(Effect.flatMap(open(directory), (store) => store.saveIdentity(identity)))
    expect((yield* open(directory)).recovered.identity?.storeId).toBe(identity.storeId)
  })
)
