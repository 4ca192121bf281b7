/** What becomes of a step when its workflow is interrupted, or another branch fails or wins. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Workflow from "effect/workflow/Workflow"
import * as Step from "../../src/Step.ts"
import { makeFlakyProvider, Order, pass, sleep, stepTest, type World } from "../support/StepWorld.ts"

/** A charge that takes five seconds. */
const slowCharge = (world: World) => Effect.delay(world.note("charge"), "5 seconds")

/** Gives a step that has no `undo` a refund, which is registered only with the step's result. */
const withRefund = <A, E, R>(world: World, step: Effect.Effect<A, E, R>) =>
  Workflow.withCompensation(step, () => Step.make("refund", world.note("refund")))

/** Runs `step` between two others. The first makes a replay slower than the delivery of an interrupt. */
const inOrder = <A, E, R>(world: World, step: Effect.Effect<A, E, R>) =>
  Effect.all([Step.make("reserve", Effect.void), step, Step.make("ship", world.note("ship"))])

stepTest("an interrupt prevents the next attempt of a step with undo", function* (world) {
  const charge = makeFlakyProvider(world, "charge").call
  yield* world.start(Step.make("pay", charge, { backoff: "1 hour", undo: world.note("refund") }))
  yield* pass("1 second")
  yield* world.interrupt
  yield* pass("1 second")
  assert.strictEqual(yield* world.state, "interrupted")
  assert.deepEqual(world.events, ["charge", "refund"])
})

for (const { abortable, events, effect } of [
  { abortable: false, effect: "waits for", events: ["charge", "refund"] },
  { abortable: true, effect: "cuts off", events: ["refund"] }
]) {
  const pay = (world: World) => Step.make("pay", slowCharge(world), { abortable, undo: world.note("refund") })

  stepTest(`with abortable: ${abortable}, an interrupt ${effect} the running attempt`, function* (world) {
    yield* world.start(inOrder(world, pay(world)))
    yield* pass("1 second")
    yield* world.interrupt
    yield* pass("6 seconds")
    assert.strictEqual(yield* world.state, "interrupted")
    assert.deepEqual(world.events, events)
  })

  stepTest(`with abortable: ${abortable}, a failed branch ${effect} the running attempt`, function* (world) {
    const pick = Step.make("pick", Effect.delay(Effect.fail("no stock"), "1 second"), {
      error: Schema.String
    })
    yield* world.start(Effect.all([pay(world), pick], { concurrency: 2 }))
    yield* pass("7 seconds")
    assert.include(yield* world.show, { state: "failed", error: "no stock" })
    assert.deepEqual(world.events, events)
  })
}

stepTest("a signal for another branch does not restart a running attempt", function* (world) {
  const Approval = DurableDeferred.make("approval")
  const pay = Step.make("pay", Effect.andThen(world.note("begin"), slowCharge(world)))
  yield* world.start(Effect.all([pay, Step.wait(Approval, { timeout: "1 day" })], { concurrency: 2 }))
  yield* pass("1 second")
  yield* world.call(Step.signal(Order, {}, Approval, undefined))
  yield* pass("7 seconds")
  assert.strictEqual(yield* world.state, "completed")
  assert.deepEqual(world.events, ["begin", "charge"])
})

stepTest("an interrupt waits for a step without undo, even beyond its last attempt", function* (world) {
  const provider = makeFlakyProvider(world, "charge")
  yield* world.start(inOrder(world, withRefund(world, Step.make("pay", provider.call, { maxAttempts: 2 }))))
  yield* pass("100 millis")
  yield* world.interrupt
  yield* pass("2 seconds")
  assert.include(yield* world.show, { state: "running", isInterrupting: true })
  assert.match(world.logs.linesAt("Error")[0]!, /^Attempt 2 of the step "pay" .* can't end without this step/)

  yield* provider.recover
  yield* pass("2 seconds")
  assert.strictEqual(yield* world.state, "interrupted")
  assert.deepEqual(world.events, ["charge", "charge", "charge", "refund"])
})

stepTest("an interrupt after the last attempt first finishes a step without undo", function* (world) {
  const provider = makeFlakyProvider(world, "charge")
  yield* world.start(inOrder(world, withRefund(world, Step.make("pay", provider.call, { maxAttempts: 2 }))))
  yield* pass("2 seconds")
  assert.strictEqual(yield* world.state, "failed")

  yield* provider.recover
  yield* world.interrupt
  yield* pass("1 second")
  assert.strictEqual(yield* world.state, "interrupted")
  assert.deepEqual(world.events, ["charge", "charge", "charge", "refund"])
})

for (const { events, kind, makeStep } of [
  {
    kind: "without undo is finished",
    makeStep: (world: World) => withRefund(world, Step.make("pay", slowCharge(world))),
    events: ["charge", "refund"]
  },
  {
    kind: "with undo is given up",
    makeStep: (world: World) => Step.make("pay", slowCharge(world), { undo: world.note("refund") }),
    events: ["refund"]
  }
]) {
  stepTest(`after an interrupt and a change of runner, a step ${kind}, and refunded`, function* (world) {
    const code = inOrder(world, makeStep(world))
    yield* world.start(code)
    yield* pass("1 second")
    yield* world.interrupt
    yield* pass("1 second")
    yield* world.deploy(code)
    yield* pass("7 seconds")
    assert.strictEqual(yield* world.state, "interrupted")
    assert.deepEqual(world.events, events)
  })
}

stepTest(
  "a runner that stops while a failed branch waits for a step leaves it to the next",
  function* (world) {
    const pick = Step.make("pick", Effect.delay(Effect.fail("no stock"), "1 second"), {
      error: Schema.String
    })
    const pay = Step.make("pay", Effect.never, { undo: world.note("refund"), timeout: "10 seconds" })
    const code = Effect.all([pay, pick], { concurrency: 2 })
    yield* world.start(code)
    yield* pass("2 seconds")
    yield* world.deploy(code)
    yield* pass("11 seconds")
    assert.include(yield* world.show, { state: "failed", error: "no stock" })
    assert.deepEqual(world.events, ["refund"])
  }
)

stepTest(
  "a deleted workflow stops at its next step, even if it catches the step's failures",
  function* (world) {
    const pay = Effect.catchCause(Step.make("pay", world.note("charge")), () => world.note("caught"))
    yield* world.start(Effect.delay(pay, "2 seconds"))
    yield* pass("1 second")
    yield* world.operate((workflows, id) => workflows.delete(id, { force: true }))
    yield* pass("2 seconds")
    assert.deepEqual(world.events, [])
  }
)

stepTest("a failed branch waits for a step without undo, even beyond its last attempt", function* (world) {
  const provider = makeFlakyProvider(world, "charge")
  const pay = Step.make("pay", provider.call, { maxAttempts: 2 })
  yield* world.start(
    Effect.all([pay, Effect.delay(Effect.fail("no stock"), "100 millis")], { concurrency: 2 })
  )
  yield* pass("2 seconds")
  assert.strictEqual(yield* world.state, "running")

  yield* provider.recover
  yield* pass("2 seconds")
  assert.include(yield* world.show, { state: "failed", error: "no stock" })
  assert.deepEqual(world.events, ["charge", "charge", "charge"])
})

stepTest("an interrupt cuts off an abortable step that has no undo", function* (world) {
  yield* world.start(inOrder(world, Step.make("pay", slowCharge(world), { abortable: true })))
  yield* pass("1 second")
  yield* world.interrupt
  yield* pass("6 seconds")
  assert.strictEqual(yield* world.state, "interrupted")
  assert.deepEqual(world.events, [])
})

stepTest(
  "a parent that is interrupted during its child's step waits for the child, and refunds",
  function* (world) {
    const Pay = Workflow.make("Pay", { payload: {}, idempotencyKey: () => "one" })
    const child = Pay.toLayer(() =>
      Effect.andThen(Step.make("charge", slowCharge(world)), Step.make("receipt", Effect.void))
    )
    yield* world.deploy(Effect.andThen(withRefund(world, Pay.execute({})), sleep("1 hour")))
    const scope = yield* Effect.scope
    yield* world.call(Layer.buildWithScope(child, scope))
    yield* world.execute
    yield* pass("1 second")
    yield* world.interrupt
    yield* pass("10 seconds")
    assert.strictEqual(yield* world.state, "interrupted")
    assert.deepEqual(world.events, ["charge", "refund"])
  }
)

stepTest("an interrupt before the start does not affect the workflow", function* (world) {
  yield* world.deploy(Step.make("send", world.note("send"), { abortable: true }))
  yield* world.call(Effect.flatMap(Order.executionId({}), (id) => Order.interrupt(id)))
  yield* pass("1 second")
  yield* world.execute
  yield* pass("1 second")
  assert.strictEqual(yield* world.state, "completed")
  assert.deepEqual(world.events, ["send"])
})
