/** How soon work moves when a runner leaves, dies or was suspended. */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Singleton from "effect/cluster/Singleton"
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

const quiet = Effect.provideService(References.MinimumLogLevel, "None")

const pass = (millis: number) =>
  Effect.forEach(Array.from({ length: millis / 50 }), () => TestClock.adjust("50 millis"), { discard: true })

const shards = ["default:1", "default:2", "default:3", "default:4"]

/** A runner that exists only in the state machine, and holds all shards. */
const addRunner = Effect.fnUntraced(function* (address: string, weight: number = 1) {
  const cluster = yield* ClusterMachine
  const [host, port] = address.split(":")
  const runner = JSON.stringify({ address: { host, port: Number(port) }, groups: ["default"], weight })
  const sender = { address, process: `${address}/1` }
  yield* cluster.RegisterRunner({ ...sender, runner, isHealthy: true, ttlMillis: 600_000 })
  yield* cluster.AcquireShards({ ...sender, shards, ttlMillis: 600_000 })
  return sender
})

it.effect("a runner takes over at once when another has left, and asks rarely while nothing changes", () =>
  Effect.gen(function* () {
    const cluster = yield* ClusterMachine
    const other = yield* addRunner("other:1", 1000)
    let reads = 0
    const Runners = Object.assign(() => Effect.suspend(() => (reads++, cluster.Runners())), {
      changes: cluster.Runners.changes
    })
    const machine = Layer.succeed(ClusterMachine, { ...cluster, Runners })
    let isRunning = false
    const singleton = Singleton.make(
      "task",
      Effect.sync(() => void (isRunning = true))
    )
    const config = { refreshAssignmentsInterval: 10, shardLockExpiration: 600_000 }
    yield* Layer.build(Layer.provide(singleton, VirtualRunner.layer("one", machine, config)))
    yield* pass(10_500)
    assert.isFalse(isRunning)
    assert.isAtMost(reads, 8)

    yield* cluster.ReleaseAllShards(other)
    yield* cluster.UnregisterRunner(other)
    // Effect asks for the locks of its shards once a second.
    yield* pass(700)
    assert.isTrue(isRunning)
  }).pipe(Effect.provide(ClusterMachine.layerMemory), quiet)
)

it.effect(
  "no fiber of a singleton takes a step after a pause that outlasts its lock, until that is renewed",
  () =>
    Effect.gen(function* () {
      const clock = yield* Clock.Clock
      let pausedNanos = 0n
      const pausable: Clock.Clock = Object.assign(Object.create(clock) as Clock.Clock, {
        monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + pausedNanos
      })
      const events: Array<string> = []
      const note = (event: string) => Effect.sync(() => void events.push(event))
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
        Effect.provideService(Clock.Clock, pausable)
      )
      yield* pass(2000)
      assert.includeMembers(events, ["start", "parent", "child"])

      events.length = 0
      pausedNanos = 60_000_000_000n
      yield* pass(1000)
      assert.deepStrictEqual(events, ["stop"])

      // No other runner has taken the shard.
      yield* pass(10_000)
      assert.deepStrictEqual(events.slice(0, 2), ["stop", "start"])
      assert.includeMembers(events, ["parent", "child"])
    }).pipe(Effect.provide(ClusterMachine.layerMemory), quiet)
)

/** The port of a runner. */
const listen = Effect.gen(function* () {
  const connections = yield* Queue.unbounded<Net.Socket>()
  const server = Net.createServer((socket) => Queue.offerUnsafe(connections, socket))
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void))),
    () => Effect.sync(() => server.close())
  )
  const address = `127.0.0.1:${(server.address() as Net.AddressInfo).port}`
  return { address, nextConnection: Queue.take(connections), close: () => server.close() }
})

const takeShards = ClusterMachine.use((cluster) =>
  cluster.AcquireShards({ address: "next:1", shards, ttlMillis: 1000 })
)

it.live(
  "fastFailover releases the shards of a runner when its port refuses, but not when a connection breaks",
  () =>
    Effect.gen(function* () {
      const cluster = yield* ClusterMachine
      const port = yield* listen
      yield* addRunner(port.address)
      yield* Layer.build(DeadRunners.layer(DeadRunners.holdConnection(yield* makeDial({}))))
      ;(yield* port.nextConnection).destroy()
      const second = yield* port.nextConnection
      assert.deepStrictEqual(yield* takeShards, [])

      port.close()
      second.destroy()
      yield* Stream.runHead(Stream.filter(cluster.Runners.changes(), (runners) => runners.length === 0))
      assert.deepStrictEqual(yield* takeShards, shards)
    }).pipe(Effect.provide(ClusterMachine.layerMemory), quiet)
)

it.live("fastFailover leaves the shards with a runner whose address has never answered", () =>
  Effect.gen(function* () {
    const cluster = yield* ClusterMachine
    const [unreachable, dying] = [yield* listen, yield* listen]
    unreachable.close()
    yield* addRunner(unreachable.address)
    yield* addRunner(dying.address)
    yield* Layer.build(DeadRunners.layer(DeadRunners.holdConnection(yield* makeDial({}))))
    const connection = yield* dying.nextConnection
    dying.close()
    connection.destroy()
    // The first address was tried before the second.
    const [left] = yield* cluster.Runners.changes().pipe(
      Stream.filter((runners) => runners.length < 2),
      Stream.take(1),
      Stream.runCollect
    )
    assert.deepStrictEqual(
      left!.map(({ address }) => address),
      [unreachable.address]
    )
    assert.deepStrictEqual(yield* takeShards, [])
  }).pipe(Effect.provide(ClusterMachine.layerMemory), quiet)
)
