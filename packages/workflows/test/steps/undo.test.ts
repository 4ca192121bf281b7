/** When the `undo` of a step runs, and that it is never lost. */
import { PermanentFailure } from "@effect-raft/core/StateMachine"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Workflow from "effect/workflow/Workflow"
import * as Step from "../../src/Step.ts"
import { makeFlakyProvider, pass, sleep, stepTest, type World } from "../support/StepWorld.ts"

const undoable = (world: World, name: string) =>
  Step.make(name, world.note(name), { undo: world.note(`undo ${name}`) })

stepTest("a workflow that fails after a replay undoes each step once, the last one first", function* (world) {
  const steps = [
    undoable(world, "reserve"),
    undoable(world, "pay"),
    sleep("1 second"),
    Effect.fail("no stock")
  ]
  yield* world.start(Effect.all(steps))
  yield* pass("2 seconds")
  assert.deepEqual(world.events, ["reserve", "pay", "undo pay", "undo reserve"])
})

stepTest("a workflow that succeeds after a retry undoes nothing", function* (world) {
  // The first pass through the code ends while "pay" has no result, because "check" uses up its attempts.
  const provider = makeFlakyProvider(world, "check")
  const check = Step.make("check", provider.call, { maxAttempts: 2 })
  yield* world.start(Step.make("pay", check, { undo: world.note("refund") }))
  yield* pass("2 seconds")
  assert.strictEqual(yield* world.state, "failed")

  yield* provider.recover
  yield* world.retry
  yield* pass("1 second")
  assert.strictEqual(yield* world.state, "completed")
  assert.notInclude(world.events, "refund")
})

stepTest("after a forced retry, an undo that has already run runs again", function* (world) {
  let isDeclined = true
  const charge = Effect.suspend(() => (isDeclined ? Effect.fail("declined") : world.note("charge")))
  const steps = [
    Step.make("check", world.note("check")),
    Step.make("charge", charge, { error: Schema.String, undo: world.note("refund") }),
    Step.make("ship", Effect.fail("no stock"), { error: Schema.String })
  ]
  yield* world.start(Effect.all(steps))
  yield* pass("1 second")
  assert.deepEqual(world.events, ["check", "refund"])

  isDeclined = false
  yield* world.operate((workflows, id) => workflows.retry(id, { force: true }))
  yield* pass("1 second")
  assert.include(yield* world.show, { state: "failed", error: "no stock" })
  assert.deepEqual(world.events, ["check", "refund", "charge", "refund"])
})

stepTest("a declared error that the workflow handles is not undone", function* (world) {
  const pay = Step.make("pay", Effect.fail("declined"), { error: Schema.String, undo: world.note("refund") })
  yield* world.start(Effect.orElseSucceed(pay, () => "invoice"))
  yield* pass("1 second")
  assert.strictEqual(yield* world.result, "invoice")
  assert.deepEqual(world.events, [])
})

for (const isCaught of [false, true]) {
  const state = isCaught ? "completed" : "failed"
  stepTest(`a step that dies after its last attempt is undone in a ${state} workflow`, function* (world) {
    const charge = makeFlakyProvider(world, "charge").call
    const pay = Step.make("pay", charge, { maxAttempts: 2, undo: world.note("refund") })
    yield* world.start(isCaught ? Effect.exit(pay) : pay)
    yield* pass("2 seconds")
    assert.strictEqual(yield* world.state, state)
    assert.deepEqual(world.events, ["charge", "charge", "refund"])
  })
}

for (const { error, problem, state } of [
  { problem: "has used up its attempts", error: "no reply", state: "failed" },
  { problem: "fails permanently", error: new PermanentFailure({ message: "bad key" }), state: "interrupted" }
]) {
  stepTest(`an undo that ${problem} logs errors, and retries until it succeeds`, function* (world) {
    const provider = makeFlakyProvider(world, "refund")
    const undo = Effect.mapError(provider.call, () => error)
    const pay = Step.make("pay", Effect.void, { maxAttempts: 2, undo })
    yield* world.start(
      Effect.all([undoable(world, "reserve"), pay, sleep("1 second"), Effect.fail("no stock")])
    )
    // Either way, the undo begins after about a second.
    yield* pass("900 millis")
    if (state === "interrupted") yield* world.interrupt
    yield* pass("2 seconds")
    assert.strictEqual(yield* world.state, "running")
    assert.match(
      world.logs.linesAt("Error").at(-1)!,
      /^Attempt 2 of the step "undo pay" .* can't end without/
    )

    yield* provider.recover
    yield* pass("2 seconds")
    assert.strictEqual(yield* world.state, state)
    assert.deepEqual(world.events, ["reserve", "refund", "refund", "refund", "undo reserve"])
  })
}

stepTest("another runner continues an undo", function* (world) {
  const provider = makeFlakyProvider(world, "refund")
  const pay = Step.make("pay", world.note("charge"), { backoff: "1 hour", undo: provider.call })
  const code = Effect.andThen(pay, Effect.fail("no stock"))
  yield* world.start(code)
  yield* pass("5 seconds")
  yield* provider.recover
  yield* world.deploy(code)
  yield* pass("1 second")
  assert.include(yield* world.show, { state: "failed", error: "no stock" })
  assert.deepEqual(world.events, ["charge", "refund", "refund"])
})

stepTest("a forced deletion ends an undo that keeps failing", function* (world) {
  const pay = Step.make("pay", Effect.void, { undo: makeFlakyProvider(world, "refund").call })
  yield* world.start(Effect.all([undoable(world, "reserve"), pay, Effect.fail("no stock")]))
  yield* pass("100 millis")
  yield* world.operate((workflows, id) => workflows.delete(id, { force: true }))
  yield* pass("10 seconds")
  assert.deepEqual(world.events, ["reserve", "refund"])
})

stepTest("the undo of a step inside a compensation does not run", function* (world) {
  yield* world.start(
    Effect.andThen(
      Workflow.addFinalizer(() => undoable(world, "credit")),
      Effect.fail("no stock")
    )
  )
  yield* pass("1 second")
  assert.deepEqual(world.events, ["credit"])
})

stepTest("an undo inside a saved race, which a replay would lose, is reported", function* (world) {
  const effects = [undoable(world, "pay"), sleep("1 hour")] as const
  yield* world.start(
    DurableDeferred.raceAll({ name: "race", success: Schema.Void, error: Schema.Never, effects })
  )
  yield* pass("1 second")
  assert.lengthOf(world.reports, 1)
  assert.include(world.reports[0], "a replay loses its undo")
})

for (const state of ["failed", "interrupted"]) {
  stepTest(
    `an undo that waits in a ${state} workflow backs off, and no other overtakes it`,
    function* (world) {
      const wait = Step.wait(DurableDeferred.make("confirmation"), { timeout: "5 seconds" })
      const undo = Effect.all([world.note("ask"), wait, world.note("refund")])
      const end = state === "failed" ? Effect.fail("no stock") : sleep("1 hour")
      yield* world.start(
        Effect.all([undoable(world, "reserve"), Step.make("pay", Effect.void, { undo }), end])
      )
      yield* pass("100 millis")
      if (state === "interrupted") yield* world.interrupt
      yield* pass("10 seconds")

      assert.strictEqual(yield* world.state, state)
      // The backoffs are 1, 2 and 4 seconds, minus up to a quarter, so the fourth attempt is past the
      // deadline.
      assert.deepEqual(world.events, ["reserve", "ask", "ask", "ask", "ask", "refund", "undo reserve"])
      assert.deepEqual(world.reports, [])
    }
  )
}
