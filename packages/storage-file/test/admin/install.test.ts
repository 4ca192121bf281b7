/** A restored store replaces that of a node without a cluster, completely or not at all. */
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

const snapshot = snapshotOf(42, { sizeBytes: 1_300, term: 7 })
const membership = ofVoters({ n1: "127.0.0.1:7001" })

const setUp = Effect.fnUntraced(function* (directory: string, hasCluster: boolean) {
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

/** Real files whose process ends before its nth removal or fsync of a directory. */
const crashingAt = (n: number) =>
  Effect.updateService(LogFileSystem, (files) => {
    const step = Effect.suspend(() => (n-- === 0 ? Effect.die("crash") : Effect.void))
    return {
      ...files,
      openDirectory: (path) =>
        Effect.map(files.openDirectory(path), (opened) => ({
          ...opened,
          sync: Effect.andThen(step, opened.sync),
          remove: (name) => Effect.andThen(step, opened.remove(name))
        }))
    }
  })

if (includesSlow)
  it.effect(
    "after a crash at any step no node starts on a mixture, and a second call completes the store",
    () =>
      Effect.gen(function* () {
        const whole = { isEarlier: false, hasSnapshot: true }
        for (let step = 0; ; step++) {
          const directory = yield* temporaryDirectory
          const { from, open } = yield* setUp(directory, false)
          const install = Effect.provide(
            crashingAt(step)(Install.install(directory, from)),
            NodeLogFileSystem.layer
          )
          const exit = yield* Effect.exit(install)
          expect([whole, "NotAStore"]).toContainEqual(
            yield* Effect.catch(open, ({ reason }) => Effect.succeed(reason._tag))
          )
          expect(yield* Directories.install(directory, from)).toBe(true)
          expect(yield* open).toEqual(whole)
          if (Exit.isSuccess(exit)) return expect(step).toBeGreaterThan(10)
        }
      })
  )

it.effect("a power failure at any step neither loses a restored file nor mixes the two stores", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const disk = yield* Fsyncs.watch(directory, lockFiles)
    const { from } = yield* setUp(directory, false)
    expect(disk.unsynced()).toEqual(Fsyncs.nothing)
    disk.takeHistory()
    yield* Directories.install(directory, from)
    expect(disk.unsynced()).toEqual(Fsyncs.nothing)
    const additions = disk.takeHistory().filter(({ created }) => created.length > 0)
    expect(additions.flatMap(({ created }) => created)).toContain("store.identity")
    // While a new name can be lost, the old name of that file is still durable, and so are all earlier steps.
    for (const { created, removed } of additions) {
      expect(created).toHaveLength(1)
      expect(removed).toEqual(created[0] === "store.restoring" ? [] : [`.restored/${created[0]}`])
    }
  })
)

it.effect("the earlier store's database is removed, but files that don't belong to a store stay", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const { from } = yield* setUp(directory, false)
    const foreign = ["notes.txt", "state-before-upgrade.db", "store.backup", "store.identity.bak"]
    const names = ["state.0.db", ...foreign]
    for (const name of names) writeFileSync(`${directory}/${name}`, "")
    yield* Directories.install(directory, from)
    expect(names.filter((name) => existsSync(`${directory}/${name}`))).toEqual(foreign)
  })
)

it.effect("a store that has a cluster stays as it is", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const { from, open } = yield* setUp(directory, true)
    expect(yield* Directories.install(directory, from)).toBe(false)
    expect(yield* open).toEqual({ isEarlier: true, hasSnapshot: false })
  })
)
