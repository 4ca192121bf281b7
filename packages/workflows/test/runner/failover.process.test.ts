/**
 * How work moves when a runner leaves, dies or is paused. A _runner_ is a process of Effect's cluster, which
 * executes the _shards_ whose locks it holds. A _singleton_ is a task that runs where its shard is.
 *
 * All tests use one Raft node in memory. The first two run a real runner under `TestClock`. The others test
 * `DeadRunners`, which implements the option `fastFailover`, in real time: a plain TCP server stands in for
 * the port of the runner that is watched.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Singleton from "effect/cluster/Singleton"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Net from "node:net"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as DeadRunners from "../../src/internal/runner/DeadRunners.ts"
import { makeDial } from "../../src/internal/runner/RunnerSockets.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

const withoutLogs = Effect.provideService(References.MinimumLogLevel, "None")

/** Advances the clock in steps of 50 ms, so that the runner's fibers get to run in between. */
const pass = (millis: number) =>
  Effect.forEach(Array.from({ length: millis / 50 }), () => TestClock.adjust("50 millis"), { discard: true })

/** All shards that a `VirtualRunner` knows. That is a real runner without sockets, for virtual time. */
const shards = ["default:1", "default:2", "default:3", "default:4"]

/** Longer than any of these tests, so that a lock with this duration never expires. */
const longTtlMillis = 600_000

/**
 * Registers a runner that exists only in the state machine, and gives it all shards that are free. Effect
 * assigns shards in proportion to `weight`. Returns the fields that name this runner in commands.
 */
const addFakeRunner = Effect.fnUntraced(function* (
  address: string,
  { weight = 1 }: { weight?: number } = {}
) {
  const cluster = yield* ClusterMachine
  const [host, port] = address.split(":")
  const runner = JSON.stringify({ address: { host, port: Number(port) }, groups: ["default"], weight })
  const sender = { address, process: `${address}/1` }
  yield* cluster.RegisterRunner({ ...sender, runner, isHealthy: true, ttlMillis: longTtlMillis })
  yield* cluster.AcquireShards({ ...sender, shards, ttlMillis: longTtlMillis })
  return sender
})

/** Wraps the state machine, and counts how often the list of runners is read through the wrapper. */
const countReadsOfRunners = (cluster: ClusterMachine["Service"]) => {
  const counts = { reads: 0 }
  const countedRead = () =>
    Effect.suspend(() => {
      counts.reads += 1
      return cluster.Runners()
    })
  const Runners = Object.assign(countedRead, { changes: cluster.Runners.changes })
  return { counts, machine: Layer.succeed(ClusterMachine, { ...cluster, Runners }) }
}

/** A clock whose monotonic time jumps ahead at `pause`, which is how a pause looks to the paused process. */
const makePausableClock = Effect.gen(function* () {
  const clock = yield* Clock.Clock
  let pausedNanos = 0n
  const pausableClock: Clock.Clock = Object.assign(Object.create(clock) as Clock.Clock, {
    monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + pausedNanos
  })
  const pause = (duration: Duration.Input) => {
    pausedNanos += BigInt(Duration.toMillis(duration)) * 1_000_000n
  }
  return { pausableClock, pause }
})

/** Opens a port that stands in for a runner's. After `close`, it refuses new connections. */
const openPort = Effect.gen(function* () {
  const connections = yield* Queue.unbounded<Net.Socket>()
  const server = Net.createServer((socket) => Queue.offerUnsafe(connections, socket))
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => {
      server.listen(0, "127.0.0.1", () => resume(Effect.void))
    }),
    () => Effect.sync(() => server.close())
  )
  const address = `127.0.0.1:${(server.address() as Net.AddressInfo).port}`
  return { address, nextConnection: Queue.take(connections), close: () => server.close() }
})

/** Starts to watch the registered runners, by keeping a TCP connection open to each. */
const startFastFailover = Effect.gen(function* () {
  const dial = yield* makeDial({})
  yield* Layer.build(DeadRunners.layer(DeadRunners.holdConnection(dial)))
})

/** Asks for all shards in the name of a successor, and returns those that it gets. */
const takeShards = ClusterMachine.use((cluster) =>
  cluster.AcquireShards({ address: "next:1", shards, ttlMillis: 1000 })
)

describe("a real runner", () => {
  it.effect(
    "a runner rarely reads the list of runners while it is unchanged, yet takes over at once when another leaves",
    () =>
      Effect.gen(function* () {
        const cluster = yield* ClusterMachine
        // With this weight, Effect assigns all shards to the other runner.
        const other = yield* addFakeRunner("other:1", { weight: 1000 })

        const { counts, machine } = countReadsOfRunners(cluster)
        let isRunning = false
        const singleton = Singleton.make(
          "task",
          Effect.sync(() => {
            isRunning = true
          })
        )
        const config = { refreshAssignmentsInterval: 10, shardLockExpiration: longTtlMillis }
        yield* Layer.build(Layer.provide(singleton, VirtualRunner.layer("one", machine, config)))

        // Effect asks for the list every 10 ms, but our storage holds the call back until the list changes or
        // two seconds have passed. That makes five reads in this time, and a few at the start.
        yield* pass(10_500)
        assert.isFalse(isRunning)
        assert.isAtMost(counts.reads, 8)

        // The other runner leaves in an orderly way.
        yield* cluster.ReleaseAllShards(other)
        yield* cluster.UnregisterRunner(other)
        // Effect asks for the locks of its shards once a second. It is now 10.5 seconds after the start, so
        // this includes its next attempt.
        yield* pass(700)
        assert.isTrue(isRunning)
      }).pipe(Effect.provide(ClusterMachine.layerMemory), withoutLogs)
  )

  it.effect(
    "after a pause that outlasts its lock, a singleton stops before any of its fibers continues, and restarts once the lock is renewed",
    () =>
      Effect.gen(function* () {
        const { pausableClock, pause } = yield* makePausableClock

        // The singleton has two fibers, each of which records an event every 100 ms.
        const events: Array<string> = []
        const note = (event: string) =>
          Effect.sync(() => {
            events.push(event)
          })
        const tick = (name: string) => Effect.forever(Effect.andThen(Effect.sleep("100 millis"), note(name)))
        const singleton = Singleton.make(
          "task",
          Effect.gen(function* () {
            yield* Effect.acquireRelease(note("start"), () => note("stop"))
            yield* Effect.forkScoped(tick("child"))
            return yield* tick("parent")
          })
        )
        const machine = Layer.succeed(ClusterMachine, yield* ClusterMachine)
        yield* Layer.build(Layer.provide(singleton, VirtualRunner.layer("one", machine))).pipe(
          Effect.provideService(Clock.Clock, pausableClock)
        )
        yield* pass(2000)
        assert.includeMembers(events, ["start", "parent", "child"])

        // The pause lasts 60 seconds, and the lock 35 by default. Neither fiber may record another event.
        events.length = 0
        pause("60 seconds")
        yield* pass(1000)
        assert.deepStrictEqual(events, ["stop"])

        // Effect renews its locks every 10 seconds. That succeeds, because no other runner has taken the
        // shard.
        yield* pass(10_000)
        assert.deepStrictEqual(events.slice(0, 2), ["stop", "start"])
        assert.includeMembers(events, ["parent", "child"])
      }).pipe(Effect.provide(ClusterMachine.layerMemory), withoutLogs)
  )
})

describe("watching the ports of runners", () => {
  it.live(
    "fastFailover releases the shards of a runner when its port refuses connections, but not when a connection merely breaks",
    () =>
      Effect.gen(function* () {
        const cluster = yield* ClusterMachine
        const port = yield* openPort
        yield* addFakeRunner(port.address)
        yield* startFastFailover

        // The connection breaks, but the port accepts the next one.
        const first = yield* port.nextConnection
        first.destroy()
        const second = yield* port.nextConnection
        assert.deepStrictEqual(yield* takeShards, [])

        // Now the port closes too, as when the process exits. Wait until the runner is taken off the list.
        port.close()
        second.destroy()
        yield* Stream.runHead(Stream.filter(cluster.Runners.changes(), (runners) => runners.length === 0))
        assert.deepStrictEqual(yield* takeShards, shards)
      }).pipe(Effect.provide(ClusterMachine.layerMemory), withoutLogs)
  )

  // Such an address may lead somewhere else from this host, as "localhost" does, while the runner is alive.
  it.live("fastFailover leaves the shards with a runner whose address has never answered", () =>
    Effect.gen(function* () {
      const cluster = yield* ClusterMachine
      // The unreachable runner is added first, so it holds all shards. The dying one only tells the test when
      // `DeadRunners` has done its work.
      const unreachable = yield* openPort
      const dying = yield* openPort
      unreachable.close()
      yield* addFakeRunner(unreachable.address)
      yield* addFakeRunner(dying.address)
      yield* startFastFailover
      const connection = yield* dying.nextConnection
      dying.close()
      connection.destroy()

      // The unreachable address was tried first, so it has refused by the time the dying runner is removed.
      const [remaining] = yield* cluster.Runners.changes().pipe(
        Stream.filter((runners) => runners.length < 2),
        Stream.take(1),
        Stream.runCollect
      )
      assert.deepStrictEqual(
        remaining!.map(({ address }) => address),
        [unreachable.address]
      )
      assert.deepStrictEqual(yield* takeShards, [])
    }).pipe(Effect.provide(ClusterMachine.layerMemory), withoutLogs)
  )
})
