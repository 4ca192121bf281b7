/**
 * `WakeUps` makes a _runner_, a process of Effect's cluster, read a stored message as soon as it is due. On
 * its own, the runner reads only when the sender notifies it, or else every 10 seconds.
 *
 * The tests write their messages straight into the state machine, so no sender notifies the runner. A message
 * that is handled well before the next regular read thus shows that `WakeUps` has worked. There is one
 * runner, on one Raft node in memory, under `TestClock`.
 */
import { fromReason, NoLeader, Unreachable } from "@effect-raft/core/RaftError"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import { assert, beforeEach, it } from "@effect/vitest"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as Entity from "effect/cluster/Entity"
import * as EntityId from "effect/cluster/EntityId"
import * as ShardId from "effect/cluster/ShardId"
import { Sharding } from "effect/cluster/Sharding"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as EncodedMessage from "../../src/internal/storage/EncodedMessage.ts"
import { request } from "../support/Messages.ts"
import { generousLimits } from "../support/Meta.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

/** The entity that gets the messages. Each `Ring` has a number, by which a test recognizes it. */
const Bell = Entity.make("Bell", [Rpc.make("Ring", { payload: { number: Schema.Int } })]).annotateRpcs(
  ClusterSchema.Persisted,
  true
)

/**
 * The messages that were handled, in order, with the time by the runner's clock. It is emptied before each
 * test.
 */
let rung: Array<{ readonly number: number; readonly atMillis: number }> = []
beforeEach(() => {
  rung = []
})

/** A runner that executes the bells, and stores its messages in this state machine. */
const runnerOn = (machine: Layer.Layer<ClusterMachine>) =>
  Bell.toLayer({
    Ring: ({ payload }) =>
      Effect.map(Clock.currentTimeMillis, (atMillis) => {
        rung.push({ number: payload.number, atMillis })
      })
  }).pipe(Layer.provideMerge(VirtualRunner.layer("one", machine)))

const runner = runnerOn(ClusterMachine.layerMemory)

/** Advances the clock in steps of 10 ms, so that the runner's fibers get to run in between. */
const pass = (millis: number) =>
  Effect.forEach(Array.from({ length: millis / 10 }), () => TestClock.adjust("10 millis"), { discard: true })

/**
 * After this time, the runner has its shards and has made a regular read. The next is about 8 seconds away.
 */
const startUpMillis = 12_000

/** How late a message may be handled. `WakeUps` waits 50 ms before it requests the read of a new message. */
const toleranceMillis = 100

/** Saves a `Ring` for a bell. Without `dueMillis`, it is due at once. Returns the bell's shard. */
const saveRing = Effect.fnUntraced(function* (ring: { bell: string; number: number; dueMillis?: number }) {
  const { bell: entityId, dueMillis, number } = ring
  const cluster = yield* ClusterMachine
  const { group, id } = (yield* Sharding).getShardId(EntityId.make(entityId), "default")
  const address = { shardId: { group, id }, entityType: "Bell", entityId }
  const message = EncodedMessage.toRequest(request(address, "Ring", { number }), null, dueMillis ?? null)
  yield* cluster.SaveRequest({ request: message, ...generousLimits })
  return message.shard
})

/** Returns the name of a bell that is not on this shard. */
const findBellOutside = Effect.fnUntraced(function* (shard: string) {
  const { getShardId } = yield* Sharding
  const names = Array.from({ length: 20 }, (_, i) => `b${i}`)
  return names.find((name) => ShardId.toString(getShardId(EntityId.make(name), "default")) !== shard)!
})

type Methods = ClusterMachine["Service"]

/** The in-memory state machine, with some of its methods replaced. */
const machineWith = (overrides: (original: Methods) => Partial<Methods>) =>
  Layer.effect(
    ClusterMachine,
    Effect.map(ClusterMachine, (original) => ({ ...original, ...overrides(original) }))
  ).pipe(Layer.provide(ClusterMachine.layerMemory))

/** A state machine whose next read of messages fails if `fault.failsNextRead` is set. That read clears it. */
const makeMachineWithFailingRead = () => {
  const fault = { failsNextRead: false }
  const machine = machineWith(({ Unprocessed }) => {
    const read = (...args: Parameters<typeof Unprocessed>) =>
      Effect.suspend(() => {
        if (!fault.failsNextRead) return Unprocessed(...args)
        fault.failsNextRead = false
        return Effect.fail(fromReason(new NoLeader({ waitedMillis: 1000 })))
      })
    // A query method has properties, such as `changes`, which the wrapper needs too.
    return { Unprocessed: Object.assign(read, Unprocessed) }
  })
  return { fault, machine }
}

/** A state machine that fails each watch of `LastPosition`, by which a runner learns of new messages. */
const machineWithFailingWatch = (error: ReturnType<typeof fromReason>) =>
  machineWith(({ LastPosition }) => {
    const copy = Object.assign(LastPosition.bind(undefined), LastPosition)
    return { LastPosition: Object.assign(copy, { changes: () => Stream.fail(error) }) }
  })

it.effect(
  "a runner that is not notified handles a new message at once, and a delayed one when it is due",
  () =>
    Effect.gen(function* () {
      yield* pass(startUpMillis)
      const sinceMillis = yield* Clock.currentTimeMillis
      yield* saveRing({ bell: "a", number: 1 })
      yield* saveRing({ bell: "a", number: 2, dueMillis: sinceMillis + 1000 })
      // This one is due so soon after the second that it could be missed while the runner handles that.
      yield* saveRing({ bell: "a", number: 3, dueMillis: sinceMillis + 1020 })
      yield* pass(1500)
      assert.deepStrictEqual(
        rung.map(({ number }) => number),
        [1, 2, 3]
      )
      for (const [i, delayMillis] of [0, 1000, 1020].entries()) {
        const lateMillis = rung[i]!.atMillis - (sinceMillis + delayMillis)
        assert.isAtLeast(lateMillis, 0)
        assert.isAtMost(lateMillis, toleranceMillis)
      }
    }).pipe(Effect.provide(runner))
)

it.effect("when the read of a due message fails, the runner reads again a second later", () => {
  const { fault, machine } = makeMachineWithFailingRead()
  return Effect.gen(function* () {
    yield* pass(startUpMillis)
    const dueMillis = (yield* Clock.currentTimeMillis) + 2000
    yield* saveRing({ bell: "a", number: 1, dueMillis })
    yield* pass(1000)

    // The message is due in a second, and that read fails. The retry comes after another second.
    fault.failsNextRead = true
    yield* pass(2200)
    assert.isFalse(fault.failsNextRead)
    assert.lengthOf(rung, 1)
  }).pipe(Effect.provide(runnerOn(machine)))
})

it.effect("a runner handles a delayed message on time after it has lost the shard and got it back", () =>
  Effect.gen(function* () {
    const cluster = yield* ClusterMachine
    yield* pass(startUpMillis)
    const runnerProcess = (yield* cluster.Runners())[0]!.process
    const sinceMillis = yield* Clock.currentTimeMillis
    const dueMillis = sinceMillis + 45_000
    const shard = yield* saveRing({ bell: "a", number: 1, dueMillis })

    // Another runner takes the shard, and lets the lock expire after 20 seconds, before the message is due.
    yield* cluster.ReleaseShard({ address: runnerProcess, shard })
    yield* cluster.AcquireShards({ address: "other:1", shards: [shard], ttlMillis: 20_000 })

    // Save a newer message on another shard. The log index of the runner's latest message then stays the same
    // when it gets the shard back, so a change of that index can't be what tells it of the delayed message.
    const bellOnOtherShard = yield* findBellOutside(shard)
    yield* saveRing({ bell: bellOnOtherShard, number: 2 })

    // Wait until 11 seconds after the due time, so that even a regular read would have found the message.
    yield* pass(56_000)
    assert.deepStrictEqual(
      rung.map(({ number }) => number),
      [2, 1]
    )
    assert.isAtMost(rung[1]!.atMillis - dueMillis, 1000)
  }).pipe(Effect.provide(runner))
)

it.effect("a runner handles a delayed message on time after its wall clock was set back by a day", () =>
  Effect.gen(function* () {
    // The runner starts with a wall clock that is a day ahead. `NodeClock` can jump, and here has no drift.
    const clock = new NodeClock(yield* Clock.Clock, 0)
    const dayMillis = 24 * 60 * 60 * 1000
    clock.jump(dayMillis)
    const services = yield* Effect.provideService(Layer.build(Layer.fresh(runner)), Clock.Clock, clock)
    yield* pass(startUpMillis)

    // The clock is corrected. `WakeUps` reads the wall clock at least once a minute, so it notices that.
    clock.jump(-dayMillis)
    yield* pass(62_000)

    const dueMillis = clock.currentTimeMillisUnsafe() + 3000
    yield* Effect.provideContext(saveRing({ bell: "a", number: 1, dueMillis }), services)
    yield* pass(5000)
    assert.lengthOf(rung, 1)
    assert.isAtMost(rung[0]!.atMillis - dueMillis, toleranceMillis)
  })
)

it.effect("a runner that cannot watch for new messages logs the reason", () => {
  const logs = LogCapture.make()
  const refused = fromReason(new Unreachable({ waitedMillis: 0, detail: "another cluster" }))
  const machine = machineWithFailingWatch(refused)
  return Effect.gen(function* () {
    yield* pass(3000)
    assert.match(logs.lines.join("\n"), /Cannot watch for this runner's new messages.*another cluster/)
  }).pipe(Effect.provide(Layer.provide(runnerOn(machine), logs.layer)))
})
