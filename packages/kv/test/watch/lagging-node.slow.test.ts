/**
 * Watches and locks at a follower that hears the leader, but no longer applies entries because its disk
 * hangs.
 */
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import { Kv } from "../../src/Kv.ts"
import * as Lock from "../../src/Lock.ts"
import * as VirtualNodes from "../support/VirtualNodes.ts"

/** Clients ask the first node first, and another one is the leader. */
const start = Effect.gen(function* () {
  // The history must hold what the sick node misses, or its watch rightly ends with `Compacted`.
  const cluster = yield* VirtualNodes.make("lagging", 64 * 1024 * 1024, {
    maxInflightBytes: Math.min(scaled(8, 2), 8) * 1024 * 1024
  })
  const [sick, leader] = cluster.nodeIds as [NodeId, NodeId]
  const first = yield* cluster.awaitLeader()
  if (first !== leader) yield* cluster.drive(cluster.node(first).transferLeadership({ to: leader }))
  const writer = yield* cluster.kvAt(leader)
  /** More than the leader sends to a follower that acknowledges nothing. */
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

it.effect("a remote watch continues at another node, and a local one fails", () =>
  Effect.gen(function* () {
    const { advance, drive, fallBehind, kv, kvAt, sick, writer } = yield* start
    const remote = yield* fork(Stream.runCollect(Stream.take((yield* kv).watch("config"), 1)))
    const local = yield* fork(Effect.flip(Stream.runDrain((yield* kvAt(sick)).watch("config"))))
    yield* advance("1 second")
    yield* fallBehind
    yield* drive(writer.put("config", new Uint8Array(1)))
    assert.lengthOf(yield* drive(Fiber.join(remote)), 1)
    assert.match((yield* drive(Fiber.join(local))).message, /This node is lagging/)
  })
)

it.effect("a waiter that has no other node leaves the queue, so that the next one gets the lock", () =>
  Effect.gen(function* () {
    const { advance, drive, fallBehind, kvAt, sick, writer } = yield* start
    const lock = (kv: Kv["Service"], use: Effect.Effect<void>) =>
      Effect.provideService(
        Lock.withLock("job")(() => use),
        Kv,
        kv
      )
    const release = yield* Deferred.make<void>()
    yield* fork(lock(writer, Deferred.await(release)))
    yield* advance("1 second")
    const waiter = yield* fork(Effect.flip(lock(yield* kvAt(sick), Effect.void)))
    yield* advance("1 second")
    yield* fallBehind
    yield* Deferred.succeed(release, undefined)
    yield* drive(lock(writer, Effect.void), { within: "30 seconds" })
    assert.strictEqual((yield* drive(Fiber.join(waiter))).reason._tag, "LeaseLost")
  })
)

it.effect("a watch of quiet keys learns the node's last revision before it ends", () =>
  Effect.gen(function* () {
    const { advance, drive, fallBehind, kvAt, node, sick } = yield* start
    let known = 0
    const watch = (yield* kvAt(sick)).watch("config", { progress: true })
    const end = yield* fork(
      Effect.flip(Stream.runForEach(watch, ({ revision }) => Effect.sync(() => (known = revision))))
    )
    yield* advance("1 second")
    yield* fallBehind
    yield* drive(Fiber.join(end))
    assert.strictEqual(known, yield* node(sick).read((state) => state.revision, { consistency: "stale" }))
  })
)
