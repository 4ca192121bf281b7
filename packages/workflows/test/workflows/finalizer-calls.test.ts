/** Tests the steps and children of finalizers. `late-interrupts.slow.test.ts` has more cases for steps. */
import { expect, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { Activity, DurableDeferred, Workflow } from "effect/workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { markAbandoned } from "../../src/internal/storage/Abandonment.ts"
import { despiteInterrupt } from "../../src/internal/workflows/InterruptFlag.ts"
import * as Step from "../../src/Step.ts"
import * as Releases from "../support/Releases.ts"
import { byId, drive, Order, provideNode, show } from "../support/Releases.ts"
import * as StepWorld from "../support/StepWorld.ts"
import { pass, stepTest } from "../support/StepWorld.ts"

const Refund = Workflow.make("Refund", byId)
const Silence = DurableDeferred.make("silence")

it.effect.each(["failed", "interrupted"])(
  "the replay of a workflow that ends as %s does not interrupt the child that its compensation has started",
  (state) =>
    Effect.gen(function* () {
      const app = Releases.make()
      const compensate = () => Effect.andThen(app.step("notify"), Refund.execute({ id: "1" }))
      const end = state === "failed" ? Effect.fail("sold out") : DurableDeferred.await(Silence)
      const release = (callBank: Effect.Effect<void>) =>
        Layer.merge(
          Order.toLayer(() => Effect.andThen(Workflow.withCompensation(app.step("charge"), compensate), end)),
          Refund.toLayer(() =>
            Effect.andThen(Activity.make({ name: "bank", execute: callBank }), app.step("refund"))
          )
        )

      // The runner stops while the child waits for the bank.
      const startCompensation = Effect.gen(function* () {
        const id = yield* Order.execute({ id: "1" }, { discard: true })
        yield* Effect.sleep("1 second")
        if (state === "interrupted") yield* Order.interrupt(id)
        return yield* Effect.delay(Effect.succeed(id), "1 second")
      })
      const id = yield* Releases.whileTimePasses(app.during(release(Effect.never), startCompensation))
      expect(app.done).toEqual(["charge", "notify"])

      const slowBank = Effect.sleep("1 second")
      const ended = yield* app.during(release(slowBank), Effect.andThen(drive(Effect.void), show(id)))
      expect(app.done).toEqual(["charge", "notify", "refund"])
      expect(ended).toMatchObject({ state })
    }).pipe(provideNode)
)

stepTest("a finalizer's step does not interrupt a child of a workflow that succeeds", function* (world) {
  const order = Effect.gen(function* () {
    yield* Workflow.provideScope(Refund.execute({ id: "1" }, { discard: true }))
    yield* Workflow.addFinalizer(() => Step.make("notify", world.note("notify")))
    return "done"
  })
  const refund = Effect.andThen(StepWorld.sleep("2 seconds"), Step.make("refund", world.note("refund")))
  yield* world.deployLayer(
    Layer.merge(
      StepWorld.Order.toLayer(() => order),
      Refund.toLayer(() => refund)
    )
  )
  yield* world.execute
  yield* pass("5 seconds")
  expect(world.events).toEqual(["notify", "refund"])
})

stepTest("the step of an acquireRelease runs after an interrupt during the last step", function* (world) {
  const lock = Effect.acquireRelease(world.note("lock"), () => Step.make("unlock", world.note("unlock")))
  yield* world.start(Effect.andThen(lock, Step.make("pack", Effect.sleep("2 seconds"))))
  yield* pass("1 second")
  yield* world.interrupt
  yield* pass("3 seconds")
  expect(world.events).toEqual(["lock", "unlock"])
  expect(yield* world.state).toBe("completed")
})

it.effect("abandoning a step that runs despite an interrupt also abandons its workflow", () =>
  Effect.gen(function* () {
    const instance = WorkflowInstance.initial(Order, "1")
    const abandonedStep = Effect.map(Effect.context(), markAbandoned)
    yield* Effect.provideService(despiteInterrupt(abandonedStep), WorkflowInstance, instance)
    expect(instance).toMatchObject({ abandoned: true, interrupted: false })
  })
)
