/**
 * Tests what the operator's tools (inspect, recover, install and moveAside) do with two kinds of files that a
 * node does not need in order to start:
 *
 * - A _retained file_ (`*.kept`) is a segment of the log that a snapshot covers, and that is kept for peers
 *   that lag.
 * - A _spool_ (`*.spool`) is a temporary copy of the state for a peer.
 */
import { mkdirSync, readdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { ofVoters } from "@effect-raft/core/Membership"
import { newStore } from "@effect-raft/core/unstable"
import { snapshotOf } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { assert, it } from "@effect/vitest"
import { Effect, Stream } from "effect"
import * as FileAdmin from "../../src/FileAdmin.ts"
import * as Inspect from "../../src/internal/admin/Inspect.ts"
import * as Recover from "../../src/internal/admin/Recover.ts"
import * as MemoryLogFileSystem from "../../src/internal/testing/MemoryLogFileSystem.ts"
import { Directories } from "../../src/unstable.ts"
import { retainedIn, retainEight, smallSegments } from "../support/Retaining.ts"
import { directory, owner, temporaryDirectory, withStore } from "../support/Stores.ts"

/** The number of retained files that `retainEight` leaves in a store. */
const retainedCount = 8

/** Creates a store with retained files in memory, and returns its file system. */
const storeInMemory = Effect.gen(function* () {
  const files = MemoryLogFileSystem.make()
  const identity = yield* newStore
  yield* withStore(
    files.layer,
    (store) => Effect.andThen(store.saveIdentity(identity), retainEight(store)),
    smallSegments
  )
  assert.lengthOf(retainedIn(files), retainedCount)
  return files
})

/** Creates the same store in real files, with an empty spool that a crash has left. Returns its path. */
const storeInRealFiles = Effect.gen(function* () {
  const files = yield* storeInMemory
  const path = join(yield* temporaryDirectory, "n1")
  mkdirSync(path, { mode: 0o700 })
  for (const name of files.namesOf(directory)) writeFileSync(join(path, name), files.bytesOf(directory, name))
  writeFileSync(join(path, "copy-1.spool"), "")
  return path
})

const retainedAndSpoolsIn = (path: string) => readdirSync(path).filter((name) => /\.(kept|spool)$/.test(name))

it.effect("inspect lists retained files, and damage to them does not change its report", () =>
  Effect.gen(function* () {
    const files = yield* storeInMemory
    const inspect = Effect.provide(Inspect.inspect(directory), files.layer)
    const report = yield* inspect
    assert.deepStrictEqual(report.retainedFiles, retainedIn(files))
    // Overwrite the oldest retained file with garbage.
    files.bytesOf(directory, retainedIn(files)[0]!).fill(7)
    assert.deepStrictEqual(yield* inspect, report)
  })
)

it.effect("recover removes retained files, except in a dry run", () =>
  Effect.gen(function* () {
    const files = yield* storeInMemory
    for (const dryRun of [true, false]) {
      yield* Effect.provide(Recover.recover({ ...smallSegments, dryRun }), files.layer)
      assert.lengthOf(retainedIn(files), dryRun ? retainedCount : 0)
    }
  })
)

it.effect("install removes the retained files and spools of the earlier store", () =>
  Effect.gen(function* () {
    const path = yield* storeInRealFiles
    const from = join(path, ".restored")
    const snapshot = snapshotOf(42)
    const meta = { ...snapshot.meta, membership: ofVoters({ n1: "127.0.0.1:7001" }) }
    yield* FileAdmin.restore({ directory: from, owner, meta, contents: Stream.succeed(snapshot.bytes) })
    assert.isTrue(yield* Directories.install(path, from))
    assert.isEmpty(retainedAndSpoolsIn(path))
  })
)

it.effect("moveAside accepts retained files and spools as part of the store", () =>
  Effect.gen(function* () {
    const path = yield* storeInRealFiles
    // It would refuse a directory with files that don't belong to a store.
    const newPath = yield* Directories.moveAside(path)
    assert.lengthOf(retainedAndSpoolsIn(newPath), retainedCount + 1)
  })
)

it.effect("a directory with only retained files has lost its log, and does not start as a new store", () =>
  Effect.gen(function* () {
    const files = yield* storeInMemory
    for (const name of files.namesOf(directory)) if (!name.endsWith(".kept")) files.remove(directory, name)
    const { reason } = yield* Effect.flip(withStore(files.layer, () => Effect.void))
    assert.strictEqual(reason._tag, "DamagedStore")
  })
)
