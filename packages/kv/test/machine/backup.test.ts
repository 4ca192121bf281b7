/** The contents of the store's backups. */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as Backup from "@effect-raft/core/Backup"
import { backupStateBytes } from "@effect-raft/core/unstable"
import { restoreFrom } from "@effect-raft/testing/internal/disk/SimulatedDatabases"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as Digest from "effect/crypto/Digest"
import { Kv } from "../../src/Kv.ts"
import { KvMachine } from "../../src/KvMachine.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"

/** The machine that a backup restores. */
const restored = (bytes: Stream.Stream<Uint8Array, unknown>) =>
  Effect.gen(function* () {
    const backup = yield* Backup.open(bytes)
    const instance = Fixture.make()
    restoreFrom(instance, yield* Stream.runCollect(backupStateBytes(backup, KvMachine.key)))
    return { header: backup.header, view: instance.view() }
  }).pipe(Effect.scoped, Effect.provide(Digest.layerWebCrypto))

it.live(
  "a backup has all keys, values and revisions of the time at which it was taken, however late it is read",
  () =>
    Effect.gen(function* () {
      const kv = yield* Kv
      const large = new Uint8Array(700_000).fill(7)
      yield* kv.put("large", large)
      const revision = yield* kv.put("small", Uint8Array.of(1, 2))
      const { bytes } = yield* (yield* RaftNode).backup
      yield* kv.put("small", Uint8Array.of(3))
      yield* kv.put("new", Uint8Array.of(4))
      const { header, view } = yield* restored(bytes)
      assert.deepStrictEqual(
        header.snapshot.machines?.map(({ name }) => name),
        ["effect-raft/kv/KvMachine"]
      )
      assert.strictEqual(header.snapshot.lastIndex, revision)
      assert.strictEqual(view.size, 2)
      assert.deepStrictEqual(Uint8Array.from(view.get("large")?.value ?? []), large)
      assert.strictEqual(view.get("small")?.revision, revision)
    }).pipe(Effect.provide(Layer.provideMerge(Kv.layer, KvMachine.layerMemory)))
)
