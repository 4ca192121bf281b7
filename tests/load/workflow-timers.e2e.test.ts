/** Many delayed messages that are due at the same time. */
import { assert, it } from "@effect/vitest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as DeliverAt from "effect/cluster/DeliverAt"
import * as Entity from "effect/cluster/Entity"
import * as Rpc from "effect/rpc/Rpc"
import * as TestClock from "effect/testing/TestClock"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
import { maxDelayedRequests } from "@effect-raft/workflows/internal/storage/LocalRunner"
import * as VirtualRunner from "../../packages/workflows/test/support/VirtualRunner.ts"

const count = 3 * maxDelayedRequests
const ids = Array.from({ length: count }, (_, id) => id)

const pass = (millis: number) => Effect.replicateEffect(TestClock.adjust(50), millis / 50)

it.effect("workflows wake a few at a time, also if each of them then has a step that waits for all", () => {
  const timers = { read: 0, fired: 0, most: 0 }
  const machine = Layer.effect(
    ClusterMachine,
    Effect.map(ClusterMachine, (service) => ({
      ...service,
      SaveRequest: (save: Parameters<typeof service.SaveRequest>[0]) => {
        if (save.request.tag === "deferred") timers.fired++
        return service.SaveRequest(save)
      },
      Unprocessed: Object.assign(
        (read: Parameters<typeof service.Unprocessed>[0]) =>
          Effect.tap(service.Unprocessed(read), ({ messages }) =>
            Effect.sync(() => {
              timers.read += messages.filter(({ entityType }) => entityType.endsWith("DurableClock")).length
              timers.most = Math.max(timers.most, timers.read - timers.fired)
            })
          ),
        service.Unprocessed
      )
    }))
  ).pipe(Layer.provide(ClusterMachine.layerMemory))
  const Nap = Workflow.make("Nap", { payload: { id: Schema.Int }, idempotencyKey: ({ id }) => `${id}` })
  let awake = 0
  const wait = Effect.suspend(() => Effect.andThen(Effect.succeed(awake++), Effect.sleep("3 seconds")))
  const layer = Nap.toLayer(() =>
    Effect.andThen(
      DurableClock.sleep({ name: "nap", duration: "1 second", inMemoryThreshold: 0 }),
      Activity.make({ name: "wait", execute: wait })
    )
  ).pipe(Layer.provideMerge(VirtualRunner.layer("one", machine)))
  return Effect.gen(function* () {
    yield* TestClock.adjust("2 seconds")
    yield* Effect.forEach(ids, (id) => Nap.execute({ id }, { discard: true }))
    yield* pass(3000)
    assert.deepStrictEqual({ awake, most: timers.most }, { awake: count, most: maxDelayedRequests })
    yield* TestClock.adjust("3 seconds")
  }).pipe(Effect.provide(layer))
})

class Ring extends Schema.Class<Ring>("Ring")({ atMillis: Schema.Int }) {
  [DeliverAt.symbol]() {
    return DateTime.makeUnsafe(this.atMillis)
  }
}

it.effect("delayed messages whose handlers take long do not hold up the others", () => {
  const Alarm = Entity.make("Alarm", [Rpc.make("Ring", { payload: Ring })]).annotateRpcs(
    ClusterSchema.Persisted,
    true
  )
  let ringing = 0
  const layer = Alarm.toLayer({
    Ring: () => Effect.suspend(() => Effect.andThen(Effect.succeed(ringing++), Effect.sleep("3 seconds")))
  }).pipe(Layer.provideMerge(VirtualRunner.layer("one", ClusterMachine.layerMemory)))
  return Effect.gen(function* () {
    yield* TestClock.adjust("2 seconds")
    const alarm = yield* Alarm.client
    yield* Effect.forEach(ids, (id) => alarm(`${id}`).Ring(new Ring({ atMillis: 3000 }), { discard: true }))
    yield* pass(2000)
    assert.strictEqual(ringing, count)
    yield* TestClock.adjust("3 seconds")
  }).pipe(Effect.provide(layer))
})
