/** What the operator's tools do with retained segments. */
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

const inMemory = Effect.gen(function* () {
  const [files, identity] = [MemoryLogFileSystem.make(), yield* newStore]
  yield* withStore(
    files.layer,
    (store) => Effect.andThen(store.saveIdentity(identity), retainEight(store)),
    smallSegments
  )
  assert.lengthOf(retainedIn(files), 8)
  return files
})

/** The same store in real files, with a spool file that a crash has left. */
const inFiles = Effect.gen(function* () {
  const [files, path] = [yield* inMemory, join(yield* temporaryDirectory, "n1")]
  mkdirSync(path, { mode: 0o700 })
  for (const name of [...files.namesOf(directory), "copy-1.spool"])
    writeFileSync(join(path, name), files.bytesOf(directory, name))
  return path
})

const leftIn = (path: string) => readdirSync(path).filter((name) => /\.(kept|spool)$/.test(name))

it.effect("inspect lists retained files, and damage to them does not change its report", () =>
  Effect.gen(function* () {
    const files = yield* inMemory
    const inspect = Effect.provide(Inspect.inspect(directory), files.layer)
    const report = yield* inspect
    assert.deepStrictEqual(report.retainedFiles, retainedIn(files))
    files.bytesOf(directory, retainedIn(files)[0]!).fill(7)
    assert.deepStrictEqual(yield* inspect, report)
  })
)

it.effect("recover removes retained files, except in a dry run", () =>
  Effect.gen(function* () {
    const files = yield* inMemory
    for (const dryRun of [true, false]) {
      yield* Effect.provide(Recover.recover({ ...smallSegments, dryRun }), files.layer)
      assert.lengthOf(retainedIn(files), dryRun ? 8 : 0)
    }
  })
)

it.effect("install removes the retained files and spools of the earlier store", () =>
  Effect.gen(function* () {
    const path = yield* inFiles
    const [from, snapshot] = [join(path, ".restored"), snapshotOf(42)]
    const meta = { ...snapshot.meta, membership: ofVoters({ n1: "127.0.0.1:7001" }) }
    yield* FileAdmin.restore({ directory: from, owner, meta, contents: Stream.succeed(snapshot.bytes) })
    assert.isTrue(yield* Directories.install(path, from))
    assert.isEmpty(leftIn(path))
  })
)

it.effect("moveAside accepts retained files and spools as part of the store", () =>
  Effect.gen(function* () {
    assert.lengthOf(leftIn(yield* Directories.moveAside(yield* inFiles)), 9)
  })
)

it.effect("a directory with only retained files has lost its log, and does not start as a new store", () =>
  Effect.gen(function* () {
    const files = yield* inMemory
    for (const name of files.namesOf(directory)) if (!name.endsWith(".kept")) files.remove(directory, name)
    const { reason } = yield* Effect.flip(withStore(files.layer, () => Effect.void))
    assert.strictEqual(reason._tag, "DamagedStore")
  })
)
