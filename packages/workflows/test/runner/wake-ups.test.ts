/** What wakes a runner that looks for messages only every 10 seconds. */
import { fromReason, NoLeader, Unreachable } from "@effect-raft/core/RaftError"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import { assert, it } from "@effect/vitest"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as Entity from "effect/cluster/Entity"
import * as EntityId from "effect/cluster/EntityId"
import * as ShardId from "effect/cluster/ShardId"
import { Sharding } from "effect/cluster/Sharding"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as EncodedMessage from "../../src/internal/storage/EncodedMessage.ts"
import { request } from "../support/Messages.ts"
import { limits } from "../support/Meta.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

const Bell = Entity.make("Bell", [Rpc.make("Ring", { payload: { number: Schema.Int } })]).annotateRpcs(
  ClusterSchema.Persisted,
  true
)
let rung: Array<readonly [number: number, atMillis: number]> = []
const layerOn = (machine: Layer.Layer<ClusterMachine>) =>
  Bell.toLayer({
    Ring: ({ payload }) =>
      Effect.map(Clock.currentTimeMillis, (atMillis) => void rung.push([payload.number, atMillis]))
  }).pipe(Layer.provideMerge(VirtualRunner.layer("one", machine)))
const layer = layerOn(ClusterMachine.layerMemory)

const pass = (millis: number) =>
  Effect.forEach(Array.from({ length: millis / 10 }), () => TestClock.adjust("10 millis"), { discard: true })

const save = Effect.fnUntraced(function* (entityId: string, number: number, deliverAtMillis: number | null) {
  const cluster = yield* ClusterMachine
  const { group, id } = (yield* Sharding).getShardId(EntityId.make(entityId), "default")
  const address = { shardId: { group, id }, entityType: "Bell", entityId }
  const message = EncodedMessage.toRequest(request(address, "Ring", { number }), null, deliverAtMillis)
  yield* cluster.SaveRequest({ request: message, ...limits })
  return message.shard
})

it.effect("a runner processes messages that nothing announced: at once, or when they are due", () =>
  Effect.gen(function* () {
    rung = []
    // The runner gets its shards, and has looked for messages.
    yield* pass(12_000)
    const sinceMillis = yield* Clock.currentTimeMillis
    yield* save("a", 1, null)
    yield* save("a", 2, sinceMillis + 1000)
    yield* save("a", 3, sinceMillis + 1020)
    yield* pass(1500)
    assert.deepStrictEqual(
      rung.map(([number]) => number),
      [1, 2, 3]
    )
    const lateMillis = [0, 1000, 1020].map((due, i) => rung[i]![1] - sinceMillis - due)
    for (const late of lateMillis) assert.isAtMost(late, 100)
  }).pipe(Effect.provide(layer))
)

it.effect("a runner reads a message a second after the read has failed that was for it", () => {
  let isFailing = false
  const machine = Layer.effect(
    ClusterMachine,
    Effect.map(ClusterMachine, (service) => ({
      ...service,
      Unprocessed: Object.assign(
        (...args: Parameters<typeof service.Unprocessed>) =>
          Effect.suspend(() => {
            if (!isFailing) return service.Unprocessed(...args)
            isFailing = false
            return Effect.fail(fromReason(new NoLeader({ waitedMillis: 1000 })))
          }),
        service.Unprocessed
      )
    }))
  ).pipe(Layer.provide(ClusterMachine.layerMemory))
  return Effect.gen(function* () {
    rung = []
    yield* pass(12_000)
    const dueMillis = (yield* Clock.currentTimeMillis) + 2000
    yield* save("a", 1, dueMillis)
    yield* pass(1000)
    isFailing = true
    yield* pass(2200)
    assert.isFalse(isFailing)
    assert.lengthOf(rung, 1)
  }).pipe(Effect.provide(layerOn(machine)))
})

it.effect(
  "a runner processes a delayed message in time although it was saved while another runner had the shard",
  () =>
    Effect.gen(function* () {
      rung = []
      const cluster = yield* ClusterMachine
      yield* pass(12_000)
      const address = (yield* cluster.Runners())[0]!.process
      const sinceMillis = yield* Clock.currentTimeMillis
      const dueMillis = sinceMillis + 45_000
      const shard = yield* save("a", 1, dueMillis)
      yield* cluster.ReleaseShard({ address, shard })
      yield* cluster.AcquireShards({ address: "other:1", shards: [shard], ttlMillis: 20_000 })
      // So the position of the last message for the runner stays the same when it gets the shard back.
      const names = Array.from({ length: 20 }, (_, i) => `b${i}`)
      const { getShardId } = yield* Sharding
      const elsewhere = names.find(
        (name) => ShardId.toString(getShardId(EntityId.make(name), "default")) !== shard
      )!
      yield* save(elsewhere, 2, null)
      yield* pass(56_000)
      assert.deepStrictEqual(
        rung.map(([number]) => number),
        [2, 1]
      )
      assert.isAtMost(rung[1]![1] - dueMillis, 1000)
    }).pipe(Effect.provide(layer))
)

it.effect("a runner processes delayed messages in time after its wall clock was set back by a day", () =>
  Effect.gen(function* () {
    rung = []
    const clock = new NodeClock(yield* Clock.Clock, 0)
    const dayMillis = 24 * 60 * 60 * 1000
    clock.jump(dayMillis)
    const services = yield* Effect.provideService(Layer.build(Layer.fresh(layer)), Clock.Clock, clock)
    yield* pass(12_000)
    clock.jump(-dayMillis)
    yield* pass(62_000)
    const dueMillis = clock.currentTimeMillisUnsafe() + 3000
    yield* Effect.provideContext(save("a", 1, dueMillis), services)
    yield* pass(5000)
    assert.lengthOf(rung, 1)
    assert.isAtMost(rung[0]![1] - dueMillis, 100)
  })
)

it.effect("a runner logs why it cannot follow new messages", () => {
  const lines: Array<string> = []
  const refused = fromReason(new Unreachable({ waitedMillis: 0, detail: "another cluster" }))
  const machine = Layer.effect(
    ClusterMachine,
    Effect.map(ClusterMachine, (service) => ({
      ...service,
      LastPosition: Object.assign(service.LastPosition.bind(undefined), service.LastPosition, {
        changes: () => Stream.fail(refused)
      })
    }))
  ).pipe(Layer.provide(ClusterMachine.layerMemory))
  const logger = Logger.layer([Logger.make((entry) => void lines.push(Logger.formatSimple.log(entry)))])
  return Effect.gen(function* () {
    yield* pass(3000)
    assert.match(lines.join("\n"), /Cannot watch for this runner's new messages.*another cluster/)
  }).pipe(Effect.provide(Layer.provide(layerOn(machine), logger)))
})
