/**
 * Tests that a lease keeps its remaining time when a cluster is restored from a backup, whatever the wall
 * clock says by then. The backup comes either from a node of the key-value store, or from `KvImport`, which
 * makes one from another system's data. The restored cluster is a single node with in-memory storage, on the
 * test clock.
 */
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

const dayMillis = 24 * 3_600_000
const value = new Uint8Array(1)

/** Just short of the 10 seconds that the lease has left in each backup. */
const stillAliveMillis = 9_900

/** Two ways to make the bytes of a backup. Each has the key "a", whose lease has 10 seconds left. */
const backups = {
  "a backup": Effect.gen(function* () {
    const kv = yield* Kv
    yield* kv.put("a", value, { lease: yield* kv.leases.grant("30 seconds") })
    yield* TestClock.adjust("20 seconds")
    const node = yield* RaftNode
    const backup = yield* node.backup
    return yield* Stream.runCollect(backup.bytes)
  }).pipe(Effect.scoped, Effect.provide(Layer.provideMerge(Kv.layer, KvMachine.layerMemory))),

  "an import": Effect.gen(function* () {
    // The revision at which the other system was read. Any number would do.
    const revision = 7
    const imported = KvImport.make(revision)
    yield* imported.addLease(1n, 10_000)
    yield* imported.add({ key: "a", value, revision, createRevision: revision, version: 1, lease: 1n })
    // The import starts a node, whose election needs a clock that runs.
    return yield* TestClock.withLive(Stream.runCollect(imported.backup))
  })
}

/**
 * Restores a backup into in-memory storage, as `FileAdmin.restore` does into files, and provides the `Kv` of
 * a single node that starts from it.
 */
const layerRestored = (bytes: ReadonlyArray<Uint8Array>) =>
  Effect.gen(function* () {
    const { contents, header } = yield* Backup.open(Stream.fromArray(bytes))
    const { clusterName, groupId, nodeId, snapshot } = header
    const members = { [nodeId]: `memory:${nodeId}` }
    const meta = { ...snapshot, membership: Membership.ofVoters(members) }
    const storage = yield* RaftStorage.RaftStorage
    const store = yield* storage.open({ clusterName, groupId, nodeId })

    // The backup becomes the node's snapshot, and the log continues after it in a new term.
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
  // By `endedMillis` after the restore, the lease must have ended. That includes a margin for the election.
  it.effect.each([
    { clock: "a day ahead", shiftMillis: dayMillis, endedMillis: 13_000 },
    // The log's time runs at half speed while it is ahead of the wall clock, so the lease lasts twice as
    // long.
    { clock: "a day behind", shiftMillis: -dayMillis, endedMillis: 24_000 }
  ])(
    "keeps its remaining time and then ends, if the clock is $clock at the restore",
    ({ endedMillis, shiftMillis }) =>
      Effect.gen(function* () {
        // An import is made on the real clock, so the test clock starts at the real time too.
        const nowMillis = yield* TestClock.withLive(Clock.currentTimeMillis)
        yield* TestClock.setTime(nowMillis)
        const bytes = yield* backups[source]

        yield* TestClock.setTime(nowMillis + shiftMillis)
        yield* Effect.gen(function* () {
          const kv = yield* Kv
          yield* TestClock.adjust(stillAliveMillis)
          assert.isTrue(Option.isSome(yield* kv.get("a")), "the lease has ended early")
          yield* TestClock.adjust(endedMillis - stillAliveMillis)
          assert.isTrue(Option.isNone(yield* kv.get("a")), "the lease has not ended")
        }).pipe(Effect.provide(layerRestored(bytes)))
      })
  )
})
