/** The end of leases in a cluster: the leader removes those that were not renewed. */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import { Kv } from "../src/Kv.ts"
import { KvMachine } from "../src/KvMachine.ts"
import * as Fixture from "../../../tests/support/fixtures/KvFixture.ts"

/** A cluster whose nodes provide `Kv`. */
const start = Effect.gen(function* () {
  const cluster = Fixture.withPropose(yield* TestCluster.make(KvMachine, { size: 3, seed: "leases" }))
  for (const nodeId of cluster.nodeIds)
    yield* Layer.build(Layer.provide(Kv.layer, Fixture.layerOn(cluster, nodeId)))
  const grant = (ttlMillis: number) =>
    Effect.map(cluster.propose({ _tag: "LeaseGrant", ttlMillis }), (reply) =>
      typeof reply.value === "bigint" ? reply.value : assert.fail(reply._tag)
    )
  const put = (key: string, lease: bigint) =>
    cluster.propose({ _tag: "Put", key, value: new Uint8Array(1), lease })
  const has = (key: string) => cluster.read((view) => view.get(key) !== undefined)
  const lastIndex = () => cluster.state(cluster.leaders()[0]!).log.lastIndex
  yield* cluster.awaitLeader()
  return { ...cluster, grant, put, has, lastIndex }
})

describe("a lease that is not renewed", () => {
  it.effect("ends after its duration, and its keys are deleted", () =>
    Effect.gen(function* () {
      const { advance, grant, has, put } = yield* start
      yield* put("long", yield* grant(60_000))
      yield* put("short", yield* grant(10_000))
      yield* advance("9800 millis")
      assert.deepStrictEqual([yield* has("short"), yield* has("long")], [true, true])
      yield* advance("400 millis")
      assert.deepStrictEqual([yield* has("short"), yield* has("long")], [false, true])
      yield* advance("50 seconds")
      assert.isFalse(yield* has("long"))
    })
  )

  it.effect("ends also if it is granted while a longer one exists", () =>
    Effect.gen(function* () {
      const { advance, grant, has, put } = yield* start
      yield* put("long", yield* grant(24 * 60 * 60 * 1000))
      yield* advance("1 minute")
      yield* put("short", yield* grant(1000))
      yield* advance("1100 millis")
      assert.deepStrictEqual([yield* has("short"), yield* has("long")], [false, true])
    })
  )

  it.effect("ends although an operator tries to cancel its expiry", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      yield* cluster.put("a", yield* cluster.grant(10_000))
      const leader = cluster.node(yield* cluster.awaitLeader())
      const [item, ...others] = yield* leader.scheduled()
      assert.deepStrictEqual([item?.name, others], ["LeaseExpire", []])
      const { message } = yield* Effect.flip(cluster.drive(leader.cancelScheduled(item!.id)))
      assert.include(message, "cannot be cancelled")
      yield* cluster.advance("10200 millis")
      assert.isFalse(yield* cluster.has("a"))
    })
  )

  it.effect("gets two seconds from the next leader, which ends it", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      yield* cluster.put("a", yield* cluster.grant(10_000))
      yield* cluster.advance("9900 millis")
      yield* cluster.kill(yield* cluster.awaitLeader())
      yield* cluster.awaitLeader()
      yield* cluster.advance("1800 millis")
      assert.isTrue(yield* cluster.has("a"))
      yield* cluster.advance("400 millis")
      assert.isFalse(yield* cluster.has("a"))
    })
  )

  it.effect("ends although the leader changes more often than it lasts, and not early", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      yield* cluster.put("a", yield* cluster.grant(30_000))
      for (let seconds = 5; seconds <= 45; seconds += 5) {
        yield* cluster.advance("5 seconds")
        if (seconds < 30) assert.isTrue(yield* cluster.has("a"))
        yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).transferLeadership())
      }
      yield* cluster.awaitLeader()
      assert.isFalse(yield* cluster.has("a"))
    })
  )
})

describe("a lease in memory", () => {
  it.effect("ends in time although the wall clock was set ahead before it was renewed", () =>
    Effect.gen(function* () {
      const clock = new NodeClock(yield* Clock.Clock, 0)
      const withClock = Effect.provideService(Clock.Clock, clock)
      const kv = Context.get(yield* withClock(Layer.build(Kv.layerMemory)), Kv)
      const lease = yield* withClock(kv.leases.grant("10 seconds"))
      yield* withClock(kv.put("a", new Uint8Array(1), { lease }))
      yield* TestClock.adjust("2 seconds")
      clock.jump(3_600_000)
      yield* withClock(kv.leases.renew(lease))
      yield* TestClock.adjust("9 seconds")
      assert.isTrue(Option.isSome(yield* kv.get("a")))
      yield* TestClock.adjust("3 seconds")
      assert.isTrue(Option.isNone(yield* kv.get("a")))
    })
  )
})

describe("the leader", () => {
  it.effect("adds nothing to the log while there is no lease, and an entry a second while there is one", () =>
    Effect.gen(function* () {
      const { advance, grant, lastIndex, propose } = yield* start
      const before = lastIndex()
      yield* advance("1 minute")
      assert.strictEqual(lastIndex(), before)
      const lease = yield* grant(10_000)
      for (let renewal = 0; renewal < 20; renewal++) {
        yield* advance("3 seconds")
        yield* propose({ _tag: "LeaseKeepAlive", lease })
      }
      // The grant, the renewals, and the commands that record the time.
      assert.closeTo(lastIndex(), before + 21 + 60, 2)
    })
  )
})
