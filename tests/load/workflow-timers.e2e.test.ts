/**
 * Tests a runner of Effect's cluster when many _delayed messages_ are due at once. These are messages with a
 * time of delivery, such as the timers of sleeping workflows. A runner works on at most `maxDelayedRequests`
 * of them at a time, but that limit must not let slow handlers block the remaining messages.
 *
 * Each test has one runner and an in-memory `ClusterMachine`, in virtual time.
 */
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

/** The number of delayed messages in each test. */
const count = 3 * maxDelayedRequests
const ids = Array.from({ length: count }, (_, id) => id)

/** How long each handler takes. The tests assert before the first handler has ended. */
const handlerDuration = "3 seconds"

/** Gives a new runner the time to acquire its shards. */
const letRunnerStart = TestClock.adjust("2 seconds")

/** Advances the clock in steps of 50 ms. */
const advanceInSteps = (millis: number) => Effect.replicateEffect(TestClock.adjust(50), millis / 50)

/**
 * An in-memory `ClusterMachine` that counts the timers of workflows. A timer is _in progress_ from when the
 * runner reads its message until the runner saves the request that wakes its workflow.
 */
const makeCountingMachine = () => {
  const timers = { read: 0, fired: 0, mostInProgress: 0 }
  const machine = Layer.effect(
    ClusterMachine,
    Effect.map(ClusterMachine, (service) => ({
      ...service,
      SaveRequest: (save: Parameters<typeof service.SaveRequest>[0]) => {
        // A timer wakes its workflow by completing a durable deferred.
        if (save.request.tag === "deferred") timers.fired++
        return service.SaveRequest(save)
      },
      // `Object.assign` keeps the properties of the query's method, such as `changes`.
      Unprocessed: Object.assign(
        (read: Parameters<typeof service.Unprocessed>[0]) =>
          Effect.tap(service.Unprocessed(read), ({ messages }) =>
            Effect.sync(() => {
              timers.read += messages.filter(({ entityType }) => entityType.endsWith("DurableClock")).length
              timers.mostInProgress = Math.max(timers.mostInProgress, timers.read - timers.fired)
            })
          ),
        service.Unprocessed
      )
    }))
  ).pipe(Layer.provide(ClusterMachine.layerMemory))
  return { machine, timers }
}

it.effect(
  "workflows that are due at once wake at most maxDelayedRequests at a time, and all wake before any ends its slow next step",
  () => {
    const { machine, timers } = makeCountingMachine()
    const Nap = Workflow.make("Nap", { payload: { id: Schema.Int }, idempotencyKey: ({ id }) => `${id}` })
    let awake = 0
    const slowStep = Effect.suspend(() => {
      awake += 1
      return Effect.sleep(handlerDuration)
    })
    const layer = Nap.toLayer(() =>
      Effect.andThen(
        // Without the threshold of 0, so short a sleep would stay in memory, and send no message.
        DurableClock.sleep({ name: "nap", duration: "1 second", inMemoryThreshold: 0 }),
        Activity.make({ name: "wait", execute: slowStep })
      )
    ).pipe(Layer.provideMerge(VirtualRunner.layer("one", machine)))

    return Effect.gen(function* () {
      yield* letRunnerStart
      yield* Effect.forEach(ids, (id) => Nap.execute({ id }, { discard: true }))
      // The naps end after one second, so the first slow step ends after four.
      yield* advanceInSteps(3000)
      assert.deepStrictEqual(
        { awake, mostInProgress: timers.mostInProgress },
        { awake: count, mostInProgress: maxDelayedRequests }
      )
      // Let the steps end before the runner stops.
      yield* TestClock.adjust(handlerDuration)
    }).pipe(Effect.provide(layer))
  }
)

/** The payload of a message that is delivered at `atMillis`. */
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
  let startedHandlers = 0
  const layer = Alarm.toLayer({
    Ring: () =>
      Effect.suspend(() => {
        startedHandlers += 1
        return Effect.sleep(handlerDuration)
      })
  }).pipe(Layer.provideMerge(VirtualRunner.layer("one", ClusterMachine.layerMemory)))

  return Effect.gen(function* () {
    yield* letRunnerStart
    const alarm = yield* Alarm.client
    // The clock is at 2 seconds. All messages are due at 3, so the first handler ends at 6.
    yield* Effect.forEach(ids, (id) => alarm(`${id}`).Ring(new Ring({ atMillis: 3000 }), { discard: true }))
    yield* advanceInSteps(2000)
    assert.strictEqual(startedHandlers, count)
    // Let the handlers end before the runner stops.
    yield* TestClock.adjust(handlerDuration)
  }).pipe(Effect.provide(layer))
})
