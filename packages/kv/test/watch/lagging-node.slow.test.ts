/**
 * Watches and locks at a _lagging_ follower: one that still hears from the leader, but no longer applies
 * entries because its disk hangs. Its watches would stay silent forever, so the node must end them.
 *
 * The tests use three real nodes in virtual time (`VirtualNodes`). `drive` runs an effect and advances the
 * time until it ends.
 */
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import * as Stream from "effect/Stream"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import { Kv } from "../../src/Kv.ts"
import * as Lock from "../../src/Lock.ts"
import * as VirtualNodes from "../support/VirtualNodes.ts"

const mebibyte = 1024 * 1024

/**
 * Starts a healthy cluster. `sick` is the follower that `fallBehind` makes lag, and `writer` is the `Kv` on
 * the leader.
 */
const start = Effect.gen(function* () {
  // The change history must hold all writes that the sick node misses. Otherwise a watch that moves to
  // another node could rightly end with `Compacted`. So `maxInflightBytes` must not grow with the scale.
  const historyBytes = 64 * mebibyte
  const cluster = yield* VirtualNodes.make("lagging", historyBytes, {
    maxInflightBytes: Math.min(scaled(8, 2), 8) * mebibyte
  })
  const [sick, leader] = cluster.nodeIds as [NodeId, NodeId]
  const elected = yield* cluster.awaitLeader()
  if (elected !== leader) yield* cluster.drive(cluster.node(elected).transferLeadership({ to: leader }))
  const writer = yield* cluster.kvAt(leader)
  /**
   * Hangs the sick node's disk, and writes twice as much as the leader sends to a follower that acknowledges
   * nothing. So the node does not even receive the later entries.
   */
  const fallBehind = Effect.gen(function* () {
    yield* cluster.disk.hang(cluster.ownerOf(sick))
    const { maxInflightBytes } = cluster.state(leader).config
    const value = new Uint8Array(512 * 1024)
    for (let bytes = 0; bytes <= 2 * maxInflightBytes; bytes += value.byteLength)
      yield* cluster.drive(writer.put("other", value))
  })
  return { ...cluster, sick, writer, fallBehind }
})

const fork = Effect.forkChild({ startImmediately: true })

/** A remote client picks the node for its streams at random. With this seed, it picks the sick one. */
const preferSickNode = Random.withSeed(1)

it.effect("when a node lags, a remote watch continues at another node, and a local one fails", () =>
  Effect.gen(function* () {
    const { advance, drive, fallBehind, makeClient, kvAt, node, sick, writer } = yield* start
    const remoteWatch = (yield* preferSickNode(makeClient)).watch("config")
    const remote = yield* fork(Stream.runCollect(Stream.take(remoteWatch, 1)))
    const local = yield* fork(Effect.flip(Stream.runDrain((yield* kvAt(sick)).watch("config"))))
    yield* advance("1 second")
    const usage = yield* node(sick).read((state) => state.usage(), { consistency: "stale" })
    assert.strictEqual(usage.watches, 2, "both watches must begin at the sick node")

    yield* fallBehind
    yield* drive(writer.put("config", new Uint8Array(1)))
    assert.lengthOf(yield* drive(Fiber.join(remote)), 1)
    assert.match((yield* drive(Fiber.join(local))).message, /This node is lagging/)
  })
)

it.effect(
  "a caller that waits for a lock on a lagging node fails with LeaseLost, and the next one gets the lock",
  () =>
    Effect.gen(function* () {
      const { advance, drive, fallBehind, kvAt, sick, writer } = yield* start
      const lock = (kv: Kv["Service"], use: Effect.Effect<void>) =>
        Effect.provideService(
          Lock.withLock("job")(() => use),
          Kv,
          kv
        )

      // A caller on the leader holds the lock, and one on the sick node waits for it.
      const release = yield* Deferred.make<void>()
      yield* fork(lock(writer, Deferred.await(release)))
      yield* advance("1 second")
      const waiter = yield* fork(Effect.flip(lock(yield* kvAt(sick), Effect.void)))
      yield* advance("1 second")

      // The waiter's turn comes, but its node cannot learn of that. It must not block a third caller.
      yield* fallBehind
      yield* Deferred.succeed(release, undefined)
      yield* drive(lock(writer, Effect.void), { within: "30 seconds" })
      assert.strictEqual((yield* drive(Fiber.join(waiter))).reason._tag, "LeaseLost")
    })
)

it.effect("a watch of an unchanged key is told the lagging node's last revision before it fails", () =>
  Effect.gen(function* () {
    const { advance, drive, fallBehind, kvAt, node, sick } = yield* start
    // A client resumes from the last revision that it was told. If that is old, the next node may no longer
    // have the changes since then.
    let knownRevision = 0
    const watch = (yield* kvAt(sick)).watch("config", { progress: true })
    const recordRevisions = Stream.runForEach(watch, ({ revision }) =>
      Effect.sync(() => {
        knownRevision = revision
      })
    )
    const failure = yield* fork(Effect.flip(recordRevisions))
    yield* advance("1 second")
    yield* fallBehind
    yield* drive(Fiber.join(failure))
    const lastRevision = yield* node(sick).read((state) => state.revision, { consistency: "stale" })
    assert.strictEqual(knownRevision, lastRevision)
  })
)
