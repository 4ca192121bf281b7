/**
 * Tests when the key-value store ends a lease that is not renewed, and deletes its keys. While there are
 * leases, the leader runs the scheduled command `LeaseExpire`, which removes those whose time to live (TTL)
 * is over.
 *
 * The tests run in virtual time, and all but one on a cluster of three nodes. They send the commands
 * themselves, so nothing renews a lease in the background. `lease.test.ts` tests the client that does.
 */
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

/** Starts a cluster whose nodes provide `Kv`, and waits for its leader. */
const start = Effect.gen(function* () {
  const cluster = Fixture.withPropose(yield* TestCluster.make(KvMachine, { size: 3, seed: "leases" }))
  for (const nodeId of cluster.nodeIds)
    yield* Layer.build(Layer.provide(Kv.layer, Fixture.layerOn(cluster, nodeId)))
  /** Grants a lease, and returns its id. */
  const grant = (ttlMillis: number) =>
    Effect.map(cluster.propose({ _tag: "LeaseGrant", ttlMillis }), (reply) =>
      typeof reply.value === "bigint" ? reply.value : assert.fail(reply._tag)
    )
  /** Writes a key that is deleted when the lease ends. */
  const put = (key: string, lease: bigint) =>
    cluster.propose({ _tag: "Put", key, value: new Uint8Array(1), lease })
  const has = (key: string) => cluster.read((view) => view.get(key) !== undefined)
  /** The last index of the leader's log. */
  const lastIndex = () => cluster.state(cluster.leaders()[0]!).log.lastIndex
  yield* cluster.awaitLeader()
  return { ...cluster, grant, put, has, lastIndex }
})

describe("a lease that is not renewed", () => {
  it.effect("ends within 200 ms of its TTL, which deletes its keys but not those of a longer lease", () =>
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

  it.effect("ends on time if it is granted while the leader waits for a much longer one", () =>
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
      const [timer, ...otherTimers] = yield* leader.scheduled()
      assert.deepStrictEqual([timer?.name, otherTimers], ["LeaseExpire", []])
      const { message } = yield* Effect.flip(cluster.drive(leader.cancelScheduled(timer!.id)))
      assert.include(message, "cannot be cancelled")

      yield* cluster.advance("10200 millis")
      assert.isFalse(yield* cluster.has("a"))
    })
  )

  it.effect("lasts two seconds into the next term if the leader dies just before it would end", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      yield* cluster.put("a", yield* cluster.grant(10_000))
      yield* cluster.advance("9900 millis")
      yield* cluster.kill(yield* cluster.awaitLeader())
      yield* cluster.awaitLeader()

      // No lease ends in the first two seconds of a term, so that its holder can find the new leader.
      yield* cluster.advance("1800 millis")
      assert.isTrue(yield* cluster.has("a"))
      yield* cluster.advance("400 millis")
      assert.isFalse(yield* cluster.has("a"))
    })
  )

  it.effect("ends, but not early, although the leader changes several times within its TTL", () =>
    Effect.gen(function* () {
      const cluster = yield* start
      yield* cluster.put("a", yield* cluster.grant(30_000))
      // If each new leader restarted the 30 seconds, the lease would never end. An election may delay its end
      // a little, so the loop runs for 45 seconds.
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

describe("a lease of Kv.layerMemory", () => {
  it.effect("ends one TTL after its renewal, although the wall clock jumped an hour ahead before that", () =>
    Effect.gen(function* () {
      // This clock follows the test clock with no drift, and its wall time can be moved.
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

      // Keep a lease alive for a minute.
      const renewals = 20
      const secondsBetweenRenewals = 3
      const lease = yield* grant(10_000)
      for (let renewal = 0; renewal < renewals; renewal++) {
        yield* advance(`${secondsBetweenRenewals} seconds`)
        yield* propose({ _tag: "LeaseKeepAlive", lease })
      }
      // The log has the grant, the renewals, and a `LeaseExpire` for each second. That command runs even if
      // no lease is due, because only log entries advance the clock of leases.
      const expiryRuns = renewals * secondsBetweenRenewals
      assert.closeTo(lastIndex(), before + 1 + renewals + expiryRuns, 2)
    })
  )
})
