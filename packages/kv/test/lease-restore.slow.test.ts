/** Leases in a cluster that was restored: from a backup of the store, or from an import. */
import * as Backup from "@effect-raft/core/Backup"
import * as Membership from "@effect-raft/core/Membership"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import { newStore } from "@effect-raft/core/internal/raft/model/ClusterIdentity"
import * as Term from "@effect-raft/core/internal/raft/model/Term"
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Kv } from "../src/Kv.ts"
import * as KvImport from "../src/internal/KvImport.ts"
import { KvMachine } from "../src/KvMachine.ts"

const [hourMillis, value] = [3_600_000, new Uint8Array(1)]

/** Both have a key whose lease has 10 seconds left. */
const backups = {
  "a backup": Effect.gen(function* () {
    const kv = yield* Kv
    yield* kv.put("a", value, { lease: yield* kv.leases.grant("30 seconds") })
    yield* TestClock.adjust("20 seconds")
    return yield* Stream.runCollect((yield* (yield* RaftNode).backup).bytes)
  }).pipe(Effect.scoped, Effect.provide(Layer.provideMerge(Kv.layer, KvMachine.layerMemory))),

  "an import": Effect.gen(function* () {
    const imported = KvImport.make(7)
    yield* imported.addLease(1n, 10_000)
    yield* imported.add({ key: "a", value, revision: 7, createRevision: 7, version: 1, lease: 1n })
    // The import starts a node, whose election needs a clock that runs.
    return yield* TestClock.withLive(Stream.runCollect(imported.backup))
  })
}

/** Writes a store as `FileAdmin.restore` does, and starts the only member of the backup on it. */
const layerRestored = (bytes: ReadonlyArray<Uint8Array>) =>
  Effect.gen(function* () {
    const { contents, header } = yield* Backup.open(Stream.fromArray(bytes))
    const { clusterName, groupId, nodeId, snapshot } = header
    const members = { [nodeId]: `memory:${nodeId}` }
    const meta = { ...snapshot, membership: Membership.ofVoters(members) }
    const store = yield* (yield* RaftStorage.RaftStorage).open({ clusterName, groupId, nodeId })
    const writer = yield* store.snapshots.writer({ meta, purpose: "Receive" })
    yield* Effect.andThen(Stream.runForEach(contents, writer.write), writer.commit)
    yield* store.write({
      hardState: { currentTerm: Term.next(meta.lastTerm), votedFor: null },
      base: { index: meta.lastIndex, term: meta.lastTerm },
      blocks: []
    })
    yield* store.saveIdentity(yield* newStore)
    return Layer.provide(Kv.layer, KvMachine.layer({ clusterName, groupId, nodeId, members }))
  }).pipe(
    Effect.scoped,
    Layer.unwrap,
    Layer.provide([RaftStorage.layerMemory, RaftTransport.layerMemory, Digest.layerWebCrypto])
  )

describe.each(["a backup", "an import"] as const)("a lease in %s", (source) => {
  it.effect.each([
    [24, 13_000],
    // The log's time runs at half speed while it is ahead of the wall clock.
    [-24, 24_000]
  ] as const)(
    "has the rest of its time after a restore %i hours later, and then ends",
    ([hours, endMillis]) =>
      Effect.gen(function* () {
        const nowMillis = yield* TestClock.withLive(Clock.currentTimeMillis)
        yield* TestClock.setTime(nowMillis)
        const bytes = yield* backups[source]
        yield* TestClock.setTime(nowMillis + hours * hourMillis)
        yield* Effect.gen(function* () {
          const kv = yield* Kv
          yield* TestClock.adjust(9_900)
          assert.isTrue(Option.isSome(yield* kv.get("a")), "it has ended early")
          yield* TestClock.adjust(endMillis - 9_900)
          assert.isTrue(Option.isNone(yield* kv.get("a")), "it has not ended")
        }).pipe(Effect.provide(layerRestored(bytes)))
      })
  )
})
