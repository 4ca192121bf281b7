/**
 * Tests `install`, which moves a store that was restored from a backup into a node's data directory, in place
 * of the node's earlier store. It does so only if the node belongs to no cluster, and returns whether the
 * restored store is in place.
 *
 * The files are real. They are moved one by one, and meanwhile the marker file `store.restoring` keeps a node
 * from starting on a mixture of the two stores.
 */
import { existsSync, writeFileSync } from "node:fs"
import { ClusterId } from "@effect-raft/core/Identity"
import { ofVoters } from "@effect-raft/core/Membership"
import { newStore } from "@effect-raft/core/unstable"
import { snapshotOf } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { expect, it } from "@effect/vitest"
import { Effect, Exit, Stream } from "effect"
import * as Fsyncs from "../../../../tests/support/Fsyncs.ts"
import * as FileAdmin from "../../src/FileAdmin.ts"
import * as Install from "../../src/internal/admin/Install.ts"
import { LogFileSystem } from "../../src/internal/fs/LogFileSystem.ts"
import * as NodeLogFileSystem from "../../src/internal/fs/NodeLogFileSystem.ts"
import { Directories } from "../../src/unstable.ts"
import { lockFiles, owner, temporaryDirectory, withStore } from "../support/Stores.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

/** The backup. Its index, size and term are arbitrary. */
const snapshot = snapshotOf(42, { sizeBytes: 1_300, term: 7 })
const membership = ofVoters({ n1: "127.0.0.1:7001" })

/**
 * Creates the earlier store in `directory`, and a restored one in its subdirectory `from`. The returned
 * `open` opens `directory` and tells which of the two it finds. Only the restored store has a snapshot.
 */
const setUp = Effect.fnUntraced(function* (
  directory: string,
  { hasCluster }: { readonly hasCluster: boolean }
) {
  const from = `${directory}/.restored`
  const cluster = hasCluster ? { id: ClusterId.make("c".repeat(32)), isCreated: false, membership } : null
  const identity = { ...(yield* newStore), cluster }
  yield* withStore(NodeLogFileSystem.layer, (store) => store.saveIdentity(identity), { directory })
  const meta = { ...snapshot.meta, membership }
  yield* FileAdmin.restore({ directory: from, owner, meta, contents: Stream.succeed(snapshot.bytes) })
  const open = withStore(
    NodeLogFileSystem.layer,
    ({ recovered }) =>
      Effect.succeed({
        isEarlier: recovered.identity?.storeId === identity.storeId,
        hasSnapshot: recovered.snapshot !== undefined
      }),
    { directory }
  )
  return { from, open }
})

/**
 * Makes an effect die, as if its process had crashed, after `steps` steps. A step is the removal of a file or
 * the fsync of a directory.
 */
const crashingAfter = (steps: number) =>
  Effect.updateService(LogFileSystem, (files) => {
    let begunSteps = 0
    const crashIfDue = Effect.suspend(() => {
      const isDue = begunSteps === steps
      begunSteps += 1
      return isDue ? Effect.die("crash") : Effect.void
    })
    return {
      ...files,
      openDirectory: (path) =>
        Effect.map(files.openDirectory(path), (opened) => ({
          ...opened,
          sync: Effect.andThen(crashIfDue, opened.sync),
          remove: (name) => Effect.andThen(crashIfDue, opened.remove(name))
        }))
    }
  })

if (includesSlow)
  it.effect(
    "after a crash at any step no node starts on a mixture, and a second call completes the store",
    () =>
      Effect.gen(function* () {
        const restoredStore = { isEarlier: false, hasSnapshot: true }
        // Crash one step later each time, until `install` ends before the crash is due.
        for (let steps = 0; ; steps++) {
          const directory = yield* temporaryDirectory
          const { from, open } = yield* setUp(directory, { hasCluster: false })
          const crashingInstall = Install.install(directory, from).pipe(
            crashingAfter(steps),
            Effect.provide(NodeLogFileSystem.layer)
          )
          const exit = yield* Effect.exit(crashingInstall)

          // Either the store is complete, or the marker has it refused as `NotAStore`.
          const afterCrash = yield* Effect.catch(open, ({ reason }) => Effect.succeed(reason._tag))
          expect([restoredStore, "NotAStore"]).toContainEqual(afterCrash)

          expect(yield* Directories.install(directory, from)).toBe(true)
          expect(yield* open).toEqual(restoredStore)

          if (Exit.isSuccess(exit)) {
            // If there were hardly any steps, `crashingAfter` would no longer see what `install` does.
            expect(steps).toBeGreaterThan(10)
            return
          }
        }
      })
  )

it.effect("a power failure at any step neither loses a restored file nor mixes the two stores", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    // No power fails here. `disk` records at each fsync what a power failure could have undone.
    const disk = yield* Fsyncs.watch(directory, lockFiles)
    const { from } = yield* setUp(directory, { hasCluster: false })
    expect(disk.unsynced()).toEqual(Fsyncs.allDurable)
    // Discard the history of the set-up.
    disk.takeHistory()

    yield* Directories.install(directory, from)
    expect(disk.unsynced()).toEqual(Fsyncs.allDurable)

    const momentsWithNewNames = disk.takeHistory().filter(({ created }) => created.length > 0)
    expect(momentsWithNewNames.flatMap(({ created }) => created)).toContain("store.identity")
    // Whenever a power failure could undo a new name, that is the only step which it could undo. If the file
    // was moved, the removal of its old name is not durable either, so the file cannot get lost.
    for (const { created, removed } of momentsWithNewNames) {
      expect(created).toHaveLength(1)
      const isMarker = created[0] === "store.restoring"
      expect(removed).toEqual(isMarker ? [] : [`.restored/${created[0]}`])
    }
  })
)

it.effect("the earlier store's database is removed, but files that don't belong to a store stay", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const { from } = yield* setUp(directory, { hasCluster: false })
    // The last three only look like files of a store.
    const foreign = ["notes.txt", "state-before-upgrade.db", "store.backup", "store.identity.bak"]
    const names = ["state.0.db", ...foreign]
    for (const name of names) writeFileSync(`${directory}/${name}`, "")
    yield* Directories.install(directory, from)
    expect(names.filter((name) => existsSync(`${directory}/${name}`))).toEqual(foreign)
  })
)

it.effect("a store that belongs to a cluster is not replaced", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const { from, open } = yield* setUp(directory, { hasCluster: true })
    expect(yield* Directories.install(directory, from)).toBe(false)
    expect(yield* open).toEqual({ isEarlier: true, hasSnapshot: false })
  })
)
