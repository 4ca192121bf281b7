/** A replay, after a release, a retry or an interrupt, takes the path that the saved outcomes dictate. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as Workflow from "effect/workflow/Workflow"
import * as Step from "../../src/Step.ts"
import { makeFlakyProvider, Order, pass, sleep, stepTest } from "../support/StepWorld.ts"

stepTest("a step that replaces an activity which has died returns that defect", function* (world) {
  const pay = Step.make("pay", world.note("charge"), { undo: world.note("refund") })
  const mail = Activity.make({ name: "mail", execute: Effect.die("a bug") })
  yield* world.start(Effect.all([Effect.exit(mail), pay, sleep("1 hour")]))
  yield* pass("1 second")

  yield* world.deploy(Effect.all([Effect.exit(Step.make("mail", world.note("mail"))), pay, sleep("1 hour")]))
  yield* world.interrupt
  yield* pass("2 seconds")
  assert.strictEqual(yield* world.state, "interrupted")
  assert.deepEqual(world.events, ["charge", "refund"])
})

stepTest("a retry continues a blocked fallback, and does not repeat the step that died", function* (world) {
  const first = makeFlakyProvider(world, "charge A")
  const second = makeFlakyProvider(world, "charge B")
  const pay = Step.make("A", first.call, { maxAttempts: 2, undo: world.note("refund A") })
  yield* world.start(Effect.catchDefect(pay, () => Step.make("B", second.call, { maxAttempts: 2 })))
  yield* pass("3 seconds")
  assert.deepEqual(world.events.splice(0), ["charge A", "charge A", "charge B", "charge B"])

  yield* Effect.all([first.recover, second.recover, world.retry])
  yield* pass("1 second")
  assert.strictEqual(yield* world.state, "completed")
  assert.deepEqual(world.events, ["charge B", "refund A"])
})

stepTest("under SuspendOnFailure, an interrupt does not repeat a step that has failed", function* (world) {
  const pay = Step.make("pay", Effect.void, { undo: world.note("refund") })
  const ship = Step.make("ship", makeFlakyProvider(world, "ship").call, { error: Schema.String })
  const Suspending = Order.annotate(Workflow.SuspendOnFailure, true)
  yield* world.deployLayer(Suspending.toLayer(() => Effect.as(Effect.all([pay, ship]), "shipped")))
  yield* world.call(Suspending.execute({}, { discard: true }))
  yield* pass("1 second")

  yield* world.interrupt
  yield* pass("2 seconds")
  assert.strictEqual(yield* world.state, "interrupted")
  assert.deepEqual(world.events, ["ship", "refund"])
})

stepTest("a plain retry finishes the undos that an unreadable payload has stopped", function* (world) {
  const provider = makeFlakyProvider(world, "refund")
  const code = Effect.andThen(Step.make("pay", Effect.void, { undo: provider.call }), Effect.fail("no stock"))
  yield* world.start(code)
  yield* pass("100 millis")

  const Changed = Workflow.make("Order", { payload: { added: Schema.Int }, idempotencyKey: () => "one" })
  yield* world.deployLayer(Changed.toLayer(() => Effect.void))
  yield* pass("2 seconds")
  assert.match((yield* world.show).error ?? "", /can't decode the payload/)

  yield* Effect.all([provider.recover, world.deploy(code), world.retry])
  yield* pass("2 seconds")
  assert.include(yield* world.show, { state: "failed", error: "no stock" })
  assert.deepEqual(world.events, ["refund", "refund"])
})
