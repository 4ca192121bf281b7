/**
 * Interrupted callers leave nothing behind. After thousands of interrupted proposals and reads, at the nodes
 * and through remote clients, all slots are free and no new fiber runs.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as Random from "effect/Random"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import type { Client, TallyCluster } from "../../support/ClientTest.ts"
import { clientTest } from "../../support/ClientTest.ts"

const rounds = scaled(100, 10)
const callsOfRound = 100

/** Counts the fibers that run now. */
const countFibers = () => {
  let alive = 0
  const service: Metric.FiberRuntimeMetricsService = {
    recordFiberStart: () => {
      alive++
    },
    recordFiberEnd: () => {
      alive--
    }
  }
  return { alive: () => alive, service }
}

type Calls = ReadonlyArray<Effect.Effect<unknown, unknown>>

const localCalls = (cluster: TallyCluster): Calls =>
  cluster.nodeIds.flatMap((nodeId) => [
    cluster.methods(nodeId).Append({ text: "x" }),
    cluster.node(nodeId).read((state) => state.length)
  ])

const remoteCalls = (client: Client): Calls => [
  client.Append({ text: "y" }),
  client.Count(),
  client.Count(undefined, { consistency: "stale" })
]

/** Starts many calls and interrupts them, each time at another stage. */
const interruptMany = Effect.fnUntraced(function* (
  cluster: TallyCluster,
  calls: Calls,
  afterRound: Effect.Effect<void>
) {
  for (let round = 0; round < rounds; round++) {
    const fibers: Array<Fiber.Fiber<unknown, unknown>> = []
    for (let place = 0; place < callsOfRound; place++) {
      const call = calls[yield* Random.nextIntBetween(0, calls.length - 1)]!
      fibers.push(yield* Effect.forkChild(Effect.exit(call), { startImmediately: place % 2 === 0 }))
    }
    for (let tick = round % 9; tick > 0; tick--) yield* Effect.yieldNow
    if (round % 10 === 9) yield* cluster.advance(1)
    yield* Fiber.interruptAll(fibers)
    yield* afterRound
  }
})

const waiting = (cluster: TallyCluster) =>
  Effect.forEach(cluster.nodeIds, (nodeId) => Effect.sync(cluster.local(nodeId).running.waiting))

const idle = { queued: 0, proposals: 0, reads: 0, forwarded: 0 }

clientTest(
  "thousands of interrupted proposals and reads leave no slot and no fiber behind",
  { size: 3, trace: false },
  (cluster) => {
    const { alive, service } = countFibers()
    return Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at(leader).Append({ text: "first" })
      const fibersBefore = alive()
      // A slot is free as soon as its caller was interrupted; the slot of a forwarded command at the leader
      // when the command is applied.
      const isFree = Effect.map(waiting(cluster), (counts) => {
        assert.deepStrictEqual(
          counts.map(({ forwarded, reads }) => ({ forwarded, reads })),
          counts.map(() => ({ forwarded: 0, reads: 0 }))
        )
      })
      yield* interruptMany(cluster, localCalls(cluster), isFree)
      yield* cluster.advance(1000)
      assert.deepStrictEqual(yield* waiting(cluster), [idle, idle, idle])
      assert.strictEqual(alive(), fibersBefore)
    }).pipe(Effect.provideService(Metric.FiberRuntimeMetrics, service))
  }
)

clientTest(
  "thousands of interrupted calls of a remote client leave no call, no slot and no fiber behind",
  { size: 3, trace: false },
  (cluster, remote) => {
    const { alive, service } = countFibers()
    return Effect.gen(function* () {
      yield* cluster.awaitLeader()
      const client = yield* remote.client()
      yield* cluster.drive(client.Append({ text: "first" }))
      const fibersBefore = alive()
      assert.isAbove(fibersBefore, 0)
      const isFree = Effect.map(Effect.sync(client.channel.pendingCalls), (calls) =>
        assert.strictEqual(calls, 0)
      )
      yield* interruptMany(cluster, remoteCalls(client), isFree)
      yield* cluster.advance(1000)
      assert.deepStrictEqual(yield* waiting(cluster), [idle, idle, idle])
      assert.strictEqual(alive(), fibersBefore)
      assert.strictEqual(remote.clientNetwork.connections(), 1)
    }).pipe(Effect.provideService(Metric.FiberRuntimeMetrics, service))
  }
)
