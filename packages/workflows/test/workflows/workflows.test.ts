/** Durable workflows of Effect on the cluster's state machine, with one runner. */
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

let steps: Array<readonly [name: string, atMillis: number]> = []
const step = (name: string) =>
  Activity.make({
    name,
    success: Schema.Void,
    execute: Effect.map(Clock.currentTimeMillis, (atMillis) => void steps.push([name, atMillis]))
  })

const workflows = Layer.mergeAll(
  Nap.toLayer(() =>
    Effect.as(DurableClock.sleep({ name: "nap", duration: "2 seconds", inMemoryThreshold: 0 }), "awake")
  ),
  Child.toLayer(({ id }) => Effect.as(step("child"), `child ${id}`)),
  Trip.toLayer(({ id }) =>
    Effect.gen(function* () {
      yield* step("first")
      const answer = yield* Child.execute({ id })
      yield* DurableClock.sleep({ name: "nap", duration: "63 seconds", inMemoryThreshold: 0 })
      yield* step("second")
      return answer
    })
  )
)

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

/** Lets the time pass until the effect ends. */
const drive = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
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
        yield* drive(Effect.sleep("5 seconds"))
        assert.strictEqual(yield* drive(Trip.execute({ id: "1" })), "child 1")
        assert.deepStrictEqual(
          steps.map(([name]) => name),
          ["first", "child", "second"]
        )
        const sleptMillis = steps[2]![1] - steps[1]![1]
        assert.isAtLeast(sleptMillis, 63_000)
        // Hashes are made in other threads, while the time of the test passes.
        assert.isBelow(sleptMillis, 100_000)

        const cluster = yield* ClusterMachine
        const executionId = yield* Child.executionId({ id: "1" })
        const runs = yield* cluster.RequestsOfEntity({
          entityType: "Workflow/Child",
          entityId: executionId,
          tag: "run"
        })
        const parent = yield* cluster.RequestWithKey({ primaryKey: runs[0]!.parent! })
        assert.isNotNull(parent, "the result of the child is kept for its parent")
      }).pipe(Effect.provide(layerWith({})))
    )

  if (includesSlow)
    it.effect("runs once although finished workflows are kept for no time, and its caller asks again", () =>
      Effect.gen(function* () {
        steps = []
        yield* drive(Trip.execute({ id: "1" }))
        assert.deepStrictEqual(
          steps.map(([name]) => name),
          ["first", "child", "second"]
        )
      }).pipe(Effect.provide(layerWith({ keepFinished: 0 })))
    )

  it.effect("continues when its sleep ends before the log has answered that it sleeps", () => {
    let isLate = true
    const machine = Layer.effect(
      ClusterMachine,
      Effect.map(ClusterMachine, (service) => ({
        ...service,
        SaveReplies: (...args: Parameters<typeof service.SaveReplies>) =>
          Effect.tap(service.SaveReplies(...args), () => {
            if (!isLate || !args[0].replies.some(({ isSuspended }) => isSuspended)) return Effect.void
            isLate = false
            return Effect.sleep("6 seconds")
          })
      }))
    ).pipe(Layer.provide(ClusterMachine.layerMemory))
    return Effect.gen(function* () {
      assert.strictEqual(yield* drive(Nap.execute({ id: "1" })), "awake")
      assert.isFalse(isLate)
    }).pipe(Effect.provide(layerWith({}, machine)))
  })
})
