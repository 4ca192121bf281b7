/** `Step.wait` and `Step.signal`: only the time at which the log got a value decides whether it counts. */
import { RaftError } from "@effect-raft/core"
import { assert } from "@effect/vitest"
import * as Clock from "effect/Clock"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Step from "../../src/Step.ts"
import { Order, pass, sleep, stepTest, type World } from "../support/StepWorld.ts"

const Approval = DurableDeferred.make("approval", { success: Schema.String, error: Schema.String })

const wait = (timeout: Duration.Input, name?: string) =>
  Effect.map(
    Step.wait(Approval, { timeout, name }),
    Option.getOrElse(() => "expired")
  )

const approve = (world: World, value = "yes") => world.call(Step.signal(Order, {}, Approval, value))

const reject = (world: World) =>
  world.call(
    Effect.flatMap(DurableDeferred.tokenFromPayload(Approval, { workflow: Order, payload: {} }), (token) =>
      DurableDeferred.fail(Approval, { token, error: "rejected" })
    )
  )

/**
 * Lets `meanwhile` happen while no runner executes the workflow, and then continues it with `code`. A new
 * runner takes no shards while the schedule is paused, as after a restore.
 */
const pauseDuring = Effect.fnUntraced(function* <E>(
  world: World,
  code: Parameters<World["deploy"]>[0],
  meanwhile: Effect.Effect<unknown, E>
) {
  yield* world.stopRunner
  yield* world.node.pauseSchedule()
  yield* world.deploy(code)
  yield* meanwhile
  yield* world.node.resumeSchedule()
  yield* pass("15 seconds")
})

for (const { outcome, send, sentAfter, what } of [
  { what: "a value", send: approve, sentAfter: "3 seconds", outcome: { result: '"yes"' } },
  { what: "a value", send: approve, sentAfter: "5 seconds", outcome: { result: '"expired"' } },
  { what: "an error", send: reject, sentAfter: "3 seconds", outcome: { error: "rejected" } },
  { what: "an error", send: reject, sentAfter: "5 seconds", outcome: { result: '"expired"' } }
] as const) {
  stepTest(
    `${what} that comes ${sentAfter} into a pause gives ${Object.values(outcome)[0]}`,
    function* (world) {
      // The pause begins one second into the wait, so the deadline is four seconds into the pause.
      const code = wait("5 seconds")
      yield* world.start(code)
      yield* pass("1 second")
      yield* pauseDuring(
        world,
        code,
        Effect.all([pass(sentAfter), Effect.forkChild(send(world)), pass("3 seconds")])
      )
      assert.include(yield* world.show, outcome)
    }
  )
}

stepTest(
  "a late value does not change the verdict in a replay, but counts for a second wait",
  function* (world) {
    yield* world.start(
      Effect.all([wait("2 seconds"), wait("1 hour", "after the reminder"), sleep("1 second")])
    )
    yield* pass("3 seconds")
    yield* approve(world)
    yield* pass("2 seconds")
    assert.strictEqual(yield* world.result, "expired,yes,")
    assert.deepEqual(world.reports, [])
  }
)

for (const timeout of ["1 hour", 0, "-1 second"] as const) {
  stepTest(`with the timeout ${timeout}, the first value from before the start counts`, function* (world) {
    yield* world.deploy(wait(timeout))
    yield* approve(world, "first")
    yield* approve(world, "second")
    yield* pass("1 second")
    yield* world.execute
    yield* pass("1 second")
    assert.strictEqual(yield* world.result, "first")
  })
}

for (const { result, sentAfter } of [
  { sentAfter: "4 seconds", result: "yes" },
  { sentAfter: "6 seconds", result: "expired" }
] as const) {
  stepTest(
    `if a slow clock has started a wait of 5 seconds, a value after ${sentAfter} gives ${result}`,
    function* (world) {
      // The workflow's clock is two seconds slow until the wait has begun, so its timer is due that much too
      // early.
      let lagMillis = 2000
      const clock = yield* Clock.Clock
      const currentTimeMillisUnsafe = () => clock.currentTimeMillisUnsafe() - lagMillis
      const slowClock: Clock.Clock = Object.assign(Object.create(clock) as Clock.Clock, {
        currentTimeMillisUnsafe,
        currentTimeMillis: Effect.sync(currentTimeMillisUnsafe)
      })
      yield* pass("2 seconds")
      yield* world.start(Effect.provideService(wait("5 seconds"), Clock.Clock, slowClock))
      yield* pass("100 millis")
      lagMillis = 0
      yield* pass(sentAfter)
      yield* approve(world)
      yield* pass("4 seconds")
      assert.strictEqual(yield* world.result, result)
    }
  )
}

stepTest("a wait with a negative timeout and no value expires at once", function* (world) {
  yield* world.start(wait("-1 second"))
  yield* pass("1 second")
  assert.strictEqual(yield* world.result, "expired")
})

for (const { newTimeout, result, sentAfter } of [
  { newTimeout: "2 seconds", sentAfter: "3 seconds", result: "yes" },
  { newTimeout: "1 hour", sentAfter: "5 seconds", result: "expired" }
] as const) {
  stepTest(`a wait keeps its timeout if a release changes the option to ${newTimeout}`, function* (world) {
    yield* world.start(wait("5 seconds"))
    yield* pass("1 second")
    const approveLater = Effect.all([pass(sentAfter), Effect.forkChild(approve(world)), pass("1 second")])
    yield* pauseDuring(world, wait(newTimeout), approveLater)
    assert.strictEqual(yield* world.result, result)
  })
}

stepTest("a workflow that has failed with its deferred keeps its deadline in a retry", function* (world) {
  yield* world.start(wait("1 minute"))
  yield* pass("1 second")
  yield* reject(world)
  // A retry is refused for 30 seconds, because the runner may still cache the deferred.
  yield* pass("31 seconds")
  yield* world.retry
  yield* pass("1 second")
  assert.strictEqual(yield* world.state, "suspended")
  yield* pass("30 seconds")
  assert.strictEqual(yield* world.result, "expired")
})

stepTest("a value that this release can't decode lets the workflow wait for a retry", function* (world) {
  const Mistaken = DurableDeferred.make("approval", { success: Schema.Int })
  yield* world.start(Step.wait(Mistaken, { timeout: "5 seconds" }))
  yield* pass("1 second")
  yield* approve(world)
  yield* pass("10 seconds")
  assert.strictEqual(yield* world.state, "failed")

  yield* world.deploy(wait("5 seconds"))
  yield* world.retry
  yield* pass("1 second")
  assert.strictEqual(yield* world.result, "yes")
})

stepTest(
  "while a node can't say when a value was saved, the wait warns, and decides later",
  function* (world) {
    // A node of an earlier release does not know the query.
    let isUpgraded = false
    const { SavedMillis } = world.machine
    const unknownQuery = RaftError.fromReason(new RaftError.VersionNotActive({ needed: 2, current: 1 }))
    const lookUp = (...args: Parameters<typeof SavedMillis>) =>
      Effect.suspend(() => (isUpgraded ? SavedMillis(...args) : Effect.fail(unknownQuery)))
    yield* world.deploy(wait("5 seconds"), { SavedMillis: Object.assign(lookUp, SavedMillis) })
    yield* world.execute
    yield* pass("1 second")
    yield* approve(world)
    yield* pass("10 seconds")
    assert.strictEqual(yield* world.state, "running")
    assert.include(world.logs.linesAt("Warn")[0], "keeps trying")

    isUpgraded = true
    yield* pass("2 seconds")
    assert.strictEqual(yield* world.result, "yes")
  }
)
