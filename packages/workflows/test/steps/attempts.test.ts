/** Which failures of a step are retried and when, and what an operator sees and can do meanwhile. */
import { PermanentFailure, RetryAfter } from "@effect-raft/core/StateMachine"
import { assert } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as Workflow from "effect/workflow/Workflow"
import * as Step from "../../src/Step.ts"
import { makeFlakyProvider, pass, sleep, stepTest, type World } from "../support/StepWorld.ts"

/** Reserves a seat, which a compensation releases, and then runs `code`. */
const afterReserving = <A, E, R>(world: World, code: Effect.Effect<A, E, R>) =>
  Effect.andThen(
    Workflow.withCompensation(Step.make("reserve", Effect.void), () =>
      Step.make("release", world.note("release"))
    ),
    code
  )

/** An effect that ends like the first of `attempts` when it first runs, then like the second, and so on. */
const inTurn = <A>(...attempts: Array<Effect.Effect<A, unknown>>) =>
  Effect.suspend(() => attempts.shift() ?? Effect.die("one attempt too many"))

stepTest(
  "errors, defects and interruptions are retried and logged, and the value is saved",
  function* (world) {
    const execute = inTurn(Effect.fail("no reply"), Effect.die("a bug"), Effect.interrupt, Effect.succeed(42))
    const step = Step.make("pay", execute, { success: Schema.Int })
    yield* world.start(Effect.tap(step, () => sleep("1 second")))
    yield* pass("10 seconds")

    assert.strictEqual(yield* world.result, "42")
    const warnings = world.logs.linesAt("Warn")
    assert.lengthOf(warnings, 3)
    assert.match(warnings[0]!, /^Attempt 1 of the step "pay" of the workflow Order .* retrying in .*no reply/)
    assert.deepEqual(world.reports, ["a bug"])
  }
)

stepTest("a declared error is a result, and is not retried", function* (world) {
  yield* world.start(Step.make("pay", inTurn(Effect.fail("declined")), { error: Schema.String }))
  yield* pass("1 second")
  assert.include(yield* world.show, { state: "failed", error: "declined" })
})

stepTest("a timeout and a RetryAfter are retried, even if the declared errors match them", function* (world) {
  const hang = Effect.onInterrupt(Effect.never, () => world.note("cut off"))
  const busy = Effect.fail(new RetryAfter({ message: "busy", after: "1 second" }))
  const options = { error: Schema.Struct({ message: Schema.String }), timeout: "2 seconds" } as const
  yield* world.start(Effect.orDie(Step.make("pay", inTurn(hang, busy, Effect.void), options)))
  yield* pass("6 seconds")

  assert.strictEqual(yield* world.state, "completed")
  assert.deepEqual(world.events, ["cut off"])
  assert.include(world.logs.linesAt("Warn")[0], "timed out after 2 s")
})

stepTest("a RetryAfter uses up no attempt, until its waits would exceed ten minutes", function* (world) {
  const minutes: Array<number> = []
  const busy = Effect.flatMap(Clock.currentTimeMillis, (millis) => {
    minutes.push(Math.round(millis / 60_000))
    return Effect.fail(new RetryAfter({ message: "busy", after: "6 minutes" }))
  })
  yield* world.start(Step.make("pay", busy, { maxAttempts: 2 }))
  yield* pass("19 minutes")

  // Each of the two attempts has time for one free wait.
  assert.deepEqual(minutes, [0, 6, 12, 18])
  assert.strictEqual(yield* world.state, "failed")
})

for (const { after, backoff, problem } of [
  { problem: "of zero", after: 0, backoff: "1 second" },
  { problem: "whose backoff exceeds ten minutes", after: "1 second", backoff: "15 minutes" }
] as const) {
  stepTest(`a RetryAfter ${problem} counts as a failed attempt, as in a job`, function* (world) {
    yield* world.start(Step.make("pay", Effect.fail(new RetryAfter({ message: "busy", after })), { backoff }))
    yield* pass("100 millis")
    assert.match(world.logs.linesAt("Warn")[0]!, /^Attempt 1 of the step "pay" .* failed; retrying/)
  })
}

stepTest("after the last attempt, the workflow undoes nothing, and a retry continues it", function* (world) {
  const provider = makeFlakyProvider(world, "charge")
  const pay = Step.make("pay", provider.call, { maxAttempts: 2 })
  // The workflow must not be able to catch this.
  yield* world.start(afterReserving(world, Effect.exit(pay)))
  yield* pass("5 seconds")
  const { error, state } = yield* world.show
  assert.strictEqual(state, "failed")
  assert.include(error, 'attempt 2 of the step "pay" was its last, and failed: no reply')

  yield* provider.recover
  yield* world.retry
  yield* pass("1 second")
  assert.strictEqual(yield* world.state, "completed")
  assert.deepEqual(world.events, ["charge", "charge", "charge"])
})

stepTest("a workflow that waits after the last attempt can be retried from its start", function* (world) {
  const provider = makeFlakyProvider(world, "charge")
  const pay = Step.make("pay", provider.call, { maxAttempts: 2 })
  yield* world.start(Effect.andThen(Step.make("check", world.note("check")), pay))
  yield* pass("5 seconds")

  yield* provider.recover
  yield* world.operate((workflows, id) => workflows.retry(id, { fromStart: true }))
  yield* pass("1 second")
  assert.strictEqual(yield* world.state, "completed")
  assert.deepEqual(world.events, ["check", "charge", "charge", "check", "charge"])
})

for (const { maxAttempts, waitsFor } of [
  { waitsFor: "its next attempt", maxAttempts: 3 },
  { waitsFor: "an operator's retry", maxAttempts: 2 }
]) {
  stepTest(`a workflow that is deleted while it waits for ${waitsFor} does nothing more`, function* (world) {
    const pay = Step.make("pay", makeFlakyProvider(world, "charge").call, { maxAttempts })
    yield* world.start(afterReserving(world, pay))
    // The second attempt comes within a second, and the third at least 1.5 seconds later.
    yield* pass("1500 millis")
    yield* world.operate((workflows, id) => workflows.delete(id, { force: true }))
    yield* pass("10 seconds")
    assert.deepEqual(world.events, ["charge", "charge"])
  })
}

for (const { execute, problem, reason } of [
  {
    problem: "a PermanentFailure after a lost reply",
    execute: () =>
      inTurn<string>(Effect.fail("no reply"), Effect.fail(new PermanentFailure({ message: "bad key" }))),
    reason: /attempt 2 of the step "pay" was its last.*bad key/
  },
  {
    problem: "a value that can't be encoded",
    execute: () => Effect.succeed(""),
    reason: /the step "pay" has run, but has no result.*length/s
  },
  {
    problem: "a value that is too large",
    // A command may take 1 MiB.
    execute: () => Effect.succeed("x".repeat(2 ** 20)),
    reason: /the step "pay" has run, but has no result.*MessageTooLarge/
  }
]) {
  stepTest(`after ${problem}, the workflow waits for a corrected release`, function* (world) {
    const pay = (work: Effect.Effect<string, unknown>) =>
      afterReserving(world, Step.make("pay", work, { success: Schema.NonEmptyString }))
    yield* world.start(pay(execute()))
    yield* pass("5 seconds")
    assert.match((yield* world.show).error ?? "", reason)

    yield* world.deploy(pay(Effect.succeed("receipt")))
    yield* world.retry
    yield* pass("1 second")
    assert.strictEqual(yield* world.result, "receipt")
    assert.deepEqual(world.events, [])
  })
}

stepTest("a step that waits for its next attempt makes no lookups", function* (world) {
  let lookups = 0
  const { RequestWithKey } = world.machine
  const countingLookup = (...args: Parameters<typeof RequestWithKey>) => {
    lookups += 1
    return RequestWithKey(...args)
  }
  const pay = Step.make("pay", Effect.fail("no reply"), { backoff: "1 hour", undo: Effect.void })
  yield* world.deploy(pay, { RequestWithKey: Object.assign(countingLookup, RequestWithKey) })
  yield* world.execute
  yield* pass("1 second")
  const lookupsAtStart = lookups
  assert.isAbove(lookupsAtStart, 0)

  yield* pass("30 seconds")
  assert.strictEqual(lookups, lookupsAtStart)
})

stepTest("steps take the place of a finished and of a running activity", function* (world) {
  const reserve = Effect.as(world.note("reserve"), 7)
  const oldCode = Effect.andThen(
    Activity.make({ name: "reserve", success: Schema.Int, execute: reserve }),
    Activity.make({ name: "pay", execute: Effect.never })
  )
  yield* world.start(oldCode)
  yield* pass("1 second")

  const newCode = Effect.tap(Step.make("reserve", reserve, { success: Schema.Int }), () =>
    Step.make("pay", world.note("pay"))
  )
  yield* world.deploy(newCode)
  yield* pass("1 second")
  const { result, steps } = yield* world.show
  assert.strictEqual(result, '"7"')
  assert.deepEqual(world.events, ["reserve", "pay"])
  assert.deepEqual(
    steps.map(({ name }) => name),
    ["reserve", "pay"]
  )
})

stepTest("no attempt begins while the runner's lock may have expired", function* (world) {
  const provider = makeFlakyProvider(world, "charge")
  const clock = yield* Clock.Clock
  let frozenNanos = 0n
  const runnerClock: Clock.Clock = {
    currentTimeMillis: clock.currentTimeMillis,
    currentTimeMillisUnsafe: () => clock.currentTimeMillisUnsafe(),
    currentTimeNanos: clock.currentTimeNanos,
    currentTimeNanosUnsafe: () => clock.currentTimeNanosUnsafe(),
    sleep: (duration) => clock.sleep(duration),
    monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + frozenNanos,
    monotonicTimeNanos: Effect.map(clock.monotonicTimeNanos, (nanos) => nanos + frozenNanos)
  }
  yield* Effect.provideService(world.start(Step.make("pay", provider.call)), Clock.Clock, runnerClock)
  yield* pass("100 millis")

  // During the backoff, the runner finds that a minute has passed, which is longer than its locks last.
  frozenNanos = 60_000_000_000n
  yield* provider.recover
  yield* pass("1500 millis")
  assert.deepEqual(world.events, ["charge"])

  // The next renewal shows that no other runner has taken the lock.
  yield* pass("15 seconds")
  assert.deepEqual(world.events, ["charge", "charge"])
})
