/**
 * Tests what a backup of the key-value store contains. A real node in memory takes the backup, and a state
 * machine without a node (`Fixture.make`) restores it.
 */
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

/** Restores a backup into a new state machine. Returns the header of the backup, and the restored state. */
const restore = (bytes: Stream.Stream<Uint8Array, unknown>) =>
  Effect.gen(function* () {
    const backup = yield* Backup.open(bytes)
    const instance = Fixture.make()
    restoreFrom(instance, yield* Stream.runCollect(backupStateBytes(backup, KvMachine.key)))
    return { header: backup.header, state: instance.view() }
  }).pipe(Effect.scoped, Effect.provide(Digest.layerWebCrypto))

it.live(
  "a backup has all keys, values and revisions of the time at which it was taken, however late it is read",
  () =>
    Effect.gen(function* () {
      const kv = yield* Kv
      // This value spans several chunks of a snapshot, which have 256 KiB each.
      const large = new Uint8Array(700_000).fill(7)
      const largeRevision = yield* kv.put("large", large)
      const smallRevision = yield* kv.put("small", Uint8Array.of(1, 2))

      // Take the backup, but change the store before reading its bytes.
      const node = yield* RaftNode
      const { bytes } = yield* node.backup
      yield* kv.put("small", Uint8Array.of(3))
      yield* kv.put("new", Uint8Array.of(4))
      const { header, state } = yield* restore(bytes)

      assert.deepStrictEqual(
        header.snapshot.machines?.map(({ name }) => name),
        ["effect-raft/kv/KvMachine"]
      )
      // A revision is the log index of its write.
      assert.strictEqual(header.snapshot.lastIndex, smallRevision)
      assert.strictEqual(state.size, 2)
      assert.deepStrictEqual(Uint8Array.from(state.get("large")?.value ?? []), large)
      assert.strictEqual(state.get("large")?.revision, largeRevision)
      assert.deepStrictEqual(Uint8Array.from(state.get("small")?.value ?? []), Uint8Array.of(1, 2))
      assert.strictEqual(state.get("small")?.revision, smallRevision)
    }).pipe(Effect.provide(Layer.provideMerge(Kv.layer, KvMachine.layerMemory)))
)
