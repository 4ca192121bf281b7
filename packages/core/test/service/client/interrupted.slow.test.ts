/**
 * Tests that interrupted calls leak nothing. After thousands of interrupted commands and reads, made at the
 * nodes or through a remote client, no more fibers run than before, and every _slot_ is free. A slot is a
 * call's place in one of a node's bounded lists of waiting calls.
 *
 * The nodes and the client are real, but the networks, disks and clock are simulated.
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
const callsPerRound = 100

/** `alive` returns how many of the fibers that were started with `service` have not ended yet. */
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

/** A command and a linearizable read at each node. Followers forward their commands to the leader. */
const localCalls = (cluster: TallyCluster): Calls =>
  cluster.nodeIds.flatMap((nodeId) => [
    cluster.methods(nodeId).Append({ text: "x" }),
    cluster.node(nodeId).read((state) => state.length)
  ])

/** A command, a linearizable query and a stale query. */
const remoteCalls = (client: Client): Calls => [
  client.Append({ text: "y" }),
  client.Count(),
  client.Count(undefined, { consistency: "stale" })
]

/**
 * In each round, starts many calls that are drawn at random from `calls`, interrupts them all, and runs
 * `afterRound`.
 */
const interruptMany = Effect.fnUntraced(function* (
  cluster: TallyCluster,
  calls: Calls,
  afterRound: Effect.Effect<void>
) {
  for (let round = 0; round < rounds; round++) {
    const fibers: Array<Fiber.Fiber<unknown, unknown>> = []
    for (let at = 0; at < callsPerRound; at++) {
      const call = calls[yield* Random.nextIntBetween(0, calls.length - 1)]!
      fibers.push(yield* Effect.forkChild(Effect.exit(call), { startImmediately: at % 2 === 0 }))
    }
    // Vary how far the calls get before they are interrupted: they run for 0 to 8 steps of the
    // scheduler, and in every tenth round for a millisecond too.
    for (let tick = round % 9; tick > 0; tick--) yield* Effect.yieldNow
    if (round % 10 === 9) yield* cluster.advance(1)
    yield* Fiber.interruptAll(fibers)
    yield* afterRound
  }
})

/** For each node, how many calls hold a slot, by what they are waiting for. */
const waitingCalls = (cluster: TallyCluster) =>
  Effect.forEach(cluster.nodeIds, (nodeId) => Effect.sync(cluster.local(nodeId).running.waiting))

const noneWaiting = { queued: 0, proposals: 0, reads: 0, forwarded: 0 }

clientTest(
  "thousands of interrupted proposals and reads leave no slot and no fiber behind",
  { size: 3, trace: false },
  (cluster) => {
    const { alive, service } = countFibers()
    return Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.at(leader).Append({ text: "first" })
      const fibersBefore = alive()
      // A read, and a command that a follower has forwarded, free their slots as soon as they are
      // interrupted. The leader's slot for a forwarded command is free only once that is applied, so the
      // leader's commands are checked at the end.
      const assertSlotsFree = Effect.map(waitingCalls(cluster), (counts) => {
        assert.deepStrictEqual(
          counts.map(({ forwarded, reads }) => ({ forwarded, reads })),
          counts.map(() => ({ forwarded: 0, reads: 0 }))
        )
      })
      yield* interruptMany(cluster, localCalls(cluster), assertSlotsFree)
      yield* cluster.advance(1000)
      assert.deepStrictEqual(yield* waitingCalls(cluster), [noneWaiting, noneWaiting, noneWaiting])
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
      const assertNoPendingCalls = Effect.map(Effect.sync(client.channel.pendingCalls), (calls) =>
        assert.strictEqual(calls, 0)
      )
      yield* interruptMany(cluster, remoteCalls(client), assertNoPendingCalls)
      yield* cluster.advance(1000)
      assert.deepStrictEqual(yield* waitingCalls(cluster), [noneWaiting, noneWaiting, noneWaiting])
      assert.strictEqual(alive(), fibersBefore)
      assert.strictEqual(remote.clientNetwork.connections(), 1)
    }).pipe(Effect.provideService(Metric.FiberRuntimeMetrics, service))
  }
)
