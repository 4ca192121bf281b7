/**
 * Runs Effect's durable workflows on the in-memory `ClusterMachine`, with one real runner and a test clock.
 * The runner polls for messages only once a minute, so a workflow continues on time only if the storage wakes
 * the runner.
 */
import { assert, describe, it } from "@effect/vitest"
import * as ClusterWorkflowEngine from "effect/cluster/ClusterWorkflowEngine"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import type * as RaftMessageStorage from "../../src/internal/storage/RaftMessageStorage.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const definition = {
  payload: { id: Schema.String },
  success: Schema.String,
  idempotencyKey: ({ id }: { id: string }) => id
}
const Child = Workflow.make("Child", definition)
const Trip = Workflow.make("Trip", definition)
const Nap = Workflow.make("Nap", definition)

/** The steps that have run. A test that reads this list empties it first. */
let steps: Array<{ readonly name: string; readonly atMillis: number }> = []

/** An activity that adds itself to `steps`. */
const step = (name: string) =>
  Activity.make({
    name,
    success: Schema.Void,
    execute: Effect.map(Clock.currentTimeMillis, (atMillis) => {
      steps.push({ name, atMillis })
    })
  })

/** How long a `Trip` sleeps. Its sleep ends just after the runner's poll at one minute. */
const tripSleepMillis = 63_000

/**
 * A `Nap` only sleeps. A `Trip` runs a step, a `Child`, a sleep and another step. With `inMemoryThreshold:
 * 0`, even a short sleep suspends the workflow and stores a timer.
 */
const workflows = Layer.mergeAll(
  Nap.toLayer(() =>
    Effect.as(DurableClock.sleep({ name: "nap", duration: "2 seconds", inMemoryThreshold: 0 }), "awake")
  ),
  Child.toLayer(({ id }) => Effect.as(step("child"), `child ${id}`)),
  Trip.toLayer(({ id }) =>
    Effect.gen(function* () {
      yield* step("first")
      const answer = yield* Child.execute({ id })
      yield* DurableClock.sleep({ name: "nap", duration: tripSleepMillis, inMemoryThreshold: 0 })
      yield* step("second")
      return answer
    })
  )
)

/** The workflows on a runner with these storage options. */
const layerWith = (
  options: RaftMessageStorage.Options,
  machine: Layer.Layer<ClusterMachine> = ClusterMachine.layerMemory
) =>
  workflows.pipe(
    Layer.provideMerge(ClusterWorkflowEngine.layer),
    Layer.provideMerge(
      VirtualRunner.layer("one", machine, { entityMessagePollInterval: "1 minute" }, options)
    )
  )

/** Runs the effect, and advances the test clock until it ends, but at most by 200 seconds. */
const runWithClock = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    const fiber = yield* Effect.forkChild(effect)
    for (let i = 0; i < 20_000 && fiber.pollUnsafe() === undefined; i++) yield* TestClock.adjust("10 millis")
    return yield* Fiber.join(fiber)
  })

describe("a workflow", () => {
  if (includesSlow)
    it.effect("continues when its sleep ends, although its runner polls only every minute", () =>
      Effect.gen(function* () {
        steps = []
        // The runner needs its shards first.
        yield* runWithClock(Effect.sleep("5 seconds"))
        assert.strictEqual(yield* runWithClock(Trip.execute({ id: "1" })), "child 1")
        assert.deepStrictEqual(
          steps.map(({ name }) => name),
          ["first", "child", "second"]
        )
        const sleptMillis = steps[2]!.atMillis - steps[1]!.atMillis
        assert.isAtLeast(sleptMillis, tripSleepMillis)
        // A runner that waited for its poll at two minutes would take about 115 seconds.
        assert.isBelow(sleptMillis, 100_000)

        // The request that ran the child names its parent's request. That link keeps the child's result from
        // expiring while the parent may still need it.
        const cluster = yield* ClusterMachine
        const executionId = yield* Child.executionId({ id: "1" })
        const childRuns = yield* cluster.RequestsOfEntity({
          entityType: "Workflow/Child",
          entityId: executionId,
          tag: "run"
        })
        const parent = yield* cluster.RequestWithKey({ primaryKey: childRuns[0]!.parent! })
        assert.isNotNull(parent, "the result of the child is kept for its parent")
      }).pipe(Effect.provide(layerWith({})))
    )

  if (includesSlow)
    it.effect("runs each step once although keepFinished is 0", () =>
      Effect.gen(function* () {
        // While the workflow sleeps, its caller keeps sending the request again. If the workflow were deleted
        // as soon as it ends, the next request would run it anew. So the storage keeps it for a minimum time.
        steps = []
        yield* runWithClock(Trip.execute({ id: "1" }))
        assert.deepStrictEqual(
          steps.map(({ name }) => name),
          ["first", "child", "second"]
        )
      }).pipe(Effect.provide(layerWith({ keepFinished: 0 })))
    )

  it.effect(
    "continues if its timer fires while the runner still waits to learn that its suspension was saved",
    () => {
      // The first reply that says "suspended" is saved at once, but the runner learns that only after 6
      // seconds. That is after the nap of 2 seconds, and after the 5 seconds in which most calls of the
      // storage time out.
      let hasDelayed = false
      const machine = Layer.effect(
        ClusterMachine,
        Effect.map(ClusterMachine, (service) => ({
          ...service,
          SaveReplies: (...args: Parameters<typeof service.SaveReplies>) =>
            Effect.tap(service.SaveReplies(...args), () => {
              const savesSuspension = args[0].replies.some(({ isSuspended }) => isSuspended)
              if (hasDelayed || !savesSuspension) return Effect.void
              hasDelayed = true
              return Effect.sleep("6 seconds")
            })
        }))
      ).pipe(Layer.provide(ClusterMachine.layerMemory))
      return Effect.gen(function* () {
        assert.strictEqual(yield* runWithClock(Nap.execute({ id: "1" })), "awake")
        assert.isTrue(hasDelayed)
      }).pipe(Effect.provide(layerWith({}, machine)))
    }
  )
})
