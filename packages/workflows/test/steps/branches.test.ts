/** Steps in concurrent branches, where a signal, a failure or a replay can come in the middle of a step. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Workflow from "effect/workflow/Workflow"
import * as Step from "../../src/Step.ts"
import { makeFlakyProvider, Order, pass, sleep, stepTest, type World } from "../support/StepWorld.ts"

const concurrently = { concurrency: 2 } as const

const Approval = DurableDeferred.make("approval")
const awaitApproval = Step.wait(Approval, { timeout: "1 day" })
const approve = (world: World) => world.call(Step.signal(Order, {}, Approval, undefined))

/** A step that fails with a declared error after one second. */
const failingPick = Step.make("pick", Effect.delay(Effect.fail("no stock"), "1 second"), {
  error: Schema.String
})

/** A charge that takes three seconds. */
const slowCharge = (world: World) => Effect.delay(world.note("charge"), "3 seconds")

stepTest("a signal for another branch does not lift the limit of a step's attempts", function* (world) {
  const provider = makeFlakyProvider(world, "ship")
  const ship = Step.make("ship", provider.call, { maxAttempts: 2 })
  yield* world.start(Effect.all([awaitApproval, ship], concurrently))
  yield* pass("100 millis")
  yield* approve(world)
  yield* pass("5 seconds")
  assert.strictEqual(yield* world.state, "failed")
  assert.deepEqual(world.events, ["ship", "ship"])

  yield* provider.recover
  yield* world.retry
  yield* pass("1 second")
  assert.strictEqual(yield* world.state, "completed")
})

for (const abortable of [false, true]) {
  stepTest(`with abortable: ${abortable}, a signal for another branch undoes nothing`, function* (world) {
    const provider = makeFlakyProvider(world, "charge")
    const pay = Step.make("pay", provider.call, { abortable, undo: world.note("refund") })
    yield* world.start(Effect.all([awaitApproval, pay], concurrently))
    yield* pass("100 millis")
    yield* provider.recover
    yield* approve(world)
    yield* pass("2 seconds")
    assert.strictEqual(yield* world.state, "completed")
    assert.deepEqual(world.events, ["charge", "charge"])
  })
}

stepTest("the undo of an abortable step waits for an attempt that can't be cut off", function* (world) {
  const charge = Effect.uninterruptible(slowCharge(world))
  const pay = Step.make("pay", charge, { abortable: true, undo: world.note("refund") })
  yield* world.start(Effect.all([pay, failingPick], concurrently))
  yield* pass("5 seconds")
  assert.deepEqual(world.events, ["charge", "refund"])
})

stepTest("a failed branch of a compensation cuts off an abortable step", function* (world) {
  const pay = Step.make("pay", slowCharge(world), { abortable: true })
  const compensation = Effect.all([pay, failingPick], concurrently).pipe(Effect.interruptible, Effect.ignore)
  yield* world.start(
    Effect.andThen(
      Workflow.addFinalizer(() => compensation),
      Effect.fail("declined")
    )
  )
  yield* pass("5 seconds")
  assert.include(yield* world.show, { state: "failed", error: "declined" })
  assert.deepEqual(world.events, [])
})

// A replay looks up both results at once, and the branch that is listed first gets its result first.
for (const ending of ["at once", "after a replay", "after a replay with the branches swapped"]) {
  const catchPick = (pay: ReturnType<typeof Step.make<never>>) => {
    const branches = ending.endsWith("swapped") ? [failingPick, pay] : [pay, failingPick]
    const afterwards = ending === "at once" ? Effect.void : sleep("1 second")
    return Effect.andThen(Effect.ignore(Effect.all(branches, concurrently)), afterwards)
  }

  stepTest(
    `a workflow that catches a branch's failure and ends ${ending} keeps a finished step`,
    function* (world) {
      yield* world.start(catchPick(Step.make("pay", slowCharge(world), { undo: world.note("refund") })))
      yield* pass("6 seconds")
      assert.strictEqual(yield* world.state, "completed")
      assert.deepEqual(world.events, ["charge"])
    }
  )

  stepTest(
    `a workflow that catches a branch's failure and ends ${ending} undoes an unfinished step`,
    function* (world) {
      const options = { backoff: "1 hour", undo: world.note("refund") } as const
      yield* world.start(catchPick(Step.make("pay", Effect.fail("no reply"), options)))
      yield* pass("4 seconds")
      assert.strictEqual(yield* world.state, "completed")
      assert.deepEqual(world.events, ["refund"])
    }
  )
}

stepTest("with Effect.exit around each branch, a takeover loses no undo of a later step", function* (world) {
  const reserveAndPay = Effect.all([
    Step.make("check", Effect.void),
    Step.make("reserve", Effect.void),
    Step.make("pay", slowCharge(world), { undo: world.note("refund") })
  ])
  const branches = [Effect.exit(failingPick), Effect.exit(reserveAndPay)]
  const code = Effect.flatMap(Effect.all(branches, concurrently), (exits) => Effect.all(exits))
  yield* world.start(code)
  yield* pass("2 seconds")
  yield* world.deploy(code)
  yield* pass("5 seconds")
  assert.include(yield* world.show, { state: "failed", error: "no stock" })
  assert.deepEqual(world.events, ["charge", "refund"])
})

stepTest(
  "an interrupt between a step's last attempt and the suspension finishes the step",
  function* (world) {
    const provider = makeFlakyProvider(world, "charge")
    const pay = Workflow.withCompensation(Step.make("pay", provider.call, { maxAttempts: 2 }), () =>
      Step.make("refund", world.note("refund"))
    )
    // The workflow can't suspend while this step runs, which is two seconds longer than the attempts take.
    const pack = Step.make("pack", Effect.sleep("3 seconds"))
    yield* world.start(
      Effect.andThen(Effect.all([pay, pack], concurrently), Step.make("ship", world.note("ship")))
    )
    yield* pass("2 seconds")
    yield* provider.recover
    yield* world.interrupt
    // The interrupt takes effect in a replay, a minute after the suspension.
    yield* pass("65 seconds")
    assert.strictEqual(yield* world.state, "interrupted")
    assert.deepEqual(world.events, ["charge", "charge", "charge", "refund"])
  }
)
