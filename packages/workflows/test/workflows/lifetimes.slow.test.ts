/**
 * What deletions, restarts and forced retries do to workflows that Effect's engine really executes. Each test
 * runs one runner, with an in-memory state machine, on virtual time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as Workflow from "effect/workflow/Workflow"
import type { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import type { Scope } from "effect/Scope"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import { type ActionError, layer, RaftWorkflows } from "../../src/RaftWorkflows.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

/** One workflow for all tests. Its `name` is its key, and selects its body. */
const Flow = Workflow.make("Flow", {
  payload: { name: Schema.String, detail: Schema.optionalKey(Schema.Int) },
  error: Schema.String,
  idempotencyKey: ({ name }) => name
})
type Body = (detail?: number) => Effect.Effect<unknown, string, Scope | WorkflowEngine | WorkflowInstance>

const start = (name: string) => Flow.execute({ name }, { discard: true })
const call = (name: string) => Flow.execute({ name })
const nap = (seconds: number) =>
  DurableClock.sleep({ name: "nap", duration: seconds * 1000, inMemoryThreshold: 0 })
const stateOf = (id: string) => RaftWorkflows.use(({ show }) => Effect.map(show(id), ({ state }) => state))
const refusalOf = (action: Effect.Effect<void, ActionError>) =>
  Effect.map(Effect.flip(action), ({ message }) => message)
/** Long enough for any workflow here to stop, and for its runner to drop its cache. */
const settle = Effect.sleep("40 seconds")

const makeFixture = () => {
  const events: Array<string> = []
  const broken = new Set(["ship"])
  const note = (event: string) => Effect.sync(() => void events.push(event))
  const step = (name: string, seconds = 0) => {
    const work = Effect.suspend(() => (broken.has(name) ? Effect.fail("down") : note(name)))
    return Activity.make({
      name,
      error: Schema.String,
      execute: Effect.andThen(work, Effect.sleep(seconds * 1000))
    })
  }
  const run = Effect.fnUntraced(function* <E>(
    bodies: Readonly<Record<string, Body>>,
    test: (workflows: RaftWorkflows["Service"]) => Effect.Effect<void, E, RaftWorkflows | WorkflowEngine>
  ) {
    const flow = Flow.toLayer(({ detail, name }) => Effect.asVoid(bodies[name]?.(detail) ?? Effect.void))
    const runner = VirtualRunner.layer("one", ClusterMachine.layerMemory, {}, { keepFinished: "5 minutes" })
    const app = Layer.provideMerge(Layer.merge(layer, flow), runner)
    const fiber = yield* Effect.forkChild(Effect.provide(RaftWorkflows.use(test), app))
    while (fiber.pollUnsafe() === undefined) yield* TestClock.adjust("1 second")
    yield* Fiber.join(fiber)
  })
  return { broken, events, note, run, step }
}

describe("a forced deletion", () => {
  it.effect("ends a caller's wait, and a new start, with WorkflowDeleted until the key has expired", () => {
    const { events, run, step } = makeFixture()
    return run(
      { order: () => Effect.andThen(step("charge"), nap(3600)) },
      Effect.fnUntraced(function* (workflows) {
        const caller = yield* Effect.forkChild(call("order"))
        yield* settle
        yield* workflows.delete(yield* Flow.executionId({ name: "order" }), { force: true })
        for (const exit of [yield* Fiber.await(caller), yield* Effect.exit(Effect.asVoid(start("order")))])
          assert.match(
            Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "",
            /WorkflowDeleted.*Use another key/
          )
        assert.deepStrictEqual(events, ["charge"])

        yield* Effect.sleep("5 minutes")
        yield* Effect.andThen(start("order"), settle)
        assert.deepStrictEqual(events, ["charge", "charge"])
      })
    )
  })

  it.effect.each(["an activity", "a child", "a timer", "a failure"])(
    "stops a running workflow at %s, without its compensations",
    (next) => {
      const { events, note, run, step } = makeFixture()
      const steps = {
        "an activity": step("pay"),
        "a child": call("pay"),
        "a timer": nap(1),
        "a failure": Effect.fail("no")
      }
      const order: Body = Effect.fnUntraced(function* () {
        yield* Workflow.withCompensation(step("reserve"), () => note("release"))
        yield* Effect.sleep("20 seconds")
        yield* steps[next as keyof typeof steps]
        yield* note("end")
      })
      return run(
        { order, pay: () => step("pay") },
        Effect.fnUntraced(function* (workflows) {
          const id = yield* start("order")
          while (events.length === 0) yield* Effect.sleep("1 second")
          yield* Effect.sleep("5 seconds")
          yield* workflows.delete(id, { force: true })
          yield* Effect.sleep("2 minutes")
          assert.deepStrictEqual(events, ["reserve"])
        })
      )
    }
  )

  it.effect("of a detached child does not stop the replay of its parent", () => {
    const { run } = makeFixture()
    return run(
      {
        order: () =>
          Effect.andThen(Flow.execute({ name: "mail" }, { discard: true, detached: true }), nap(60)),
        mail: () => nap(3600)
      },
      Effect.fnUntraced(function* (workflows) {
        const id = yield* Effect.tap(start("order"), settle)
        yield* workflows.delete(yield* Flow.executionId({ name: "mail" }), { force: true })
        yield* settle
        assert.strictEqual(yield* stateOf(id), "completed")
      })
    )
  })
})

describe("a retry from the start", () => {
  /** A saga that reserves, charges in a child with a child of its own, and fails to ship. */
  const makeSaga = () => {
    const fixture = makeFixture()
    const { events, note, step } = fixture
    const reserve = Activity.make({
      name: "reserve",
      success: Schema.Int,
      execute: Effect.sync(() => events.push("reserve"))
    })
    const bodies: Record<string, Body> = {
      order: Effect.fnUntraced(function* () {
        const detail = yield* reserve
        yield* Workflow.withCompensation(Flow.execute({ name: "charge", detail }), () => note("refund"))
        yield* step("ship")
      }),
      charge: (detail) => Effect.all([step(`charge ${detail}`), nap(2), call("receipt")]),
      receipt: () => step("receipt"),
      report: () => call("receipt")
    }
    return { ...fixture, bodies }
  }
  const firstAttempt = ["reserve", "charge 1", "receipt", "refund"]

  it.effect("repeats the workflow's own descendants, in their order and with their new payloads", () => {
    const { bodies, broken, events, run } = makeSaga()
    return run(
      bodies,
      Effect.fnUntraced(function* (workflows) {
        const id = yield* Effect.tap(start("order"), Effect.andThen(settle, settle))
        broken.clear()
        yield* Effect.andThen(workflows.retry(id, { fromStart: true }), settle)
        assert.deepStrictEqual(events, [...firstAttempt, "reserve", "charge 5", "receipt", "ship"])
        assert.strictEqual(yield* stateOf(id), "completed")
      })
    )
  })

  it.effect.each(["report", "receipt"])(
    "is refused once a request for the %s has read a descendant",
    (name) => {
      const { bodies, events, run } = makeSaga()
      return run(
        bodies,
        Effect.fnUntraced(function* (workflows) {
          const id = yield* Effect.tap(start("order"), settle)
          yield* Effect.andThen(call(name), settle)
          assert.match(
            yield* refusalOf(workflows.retry(id, { fromStart: true })),
            /someone else .* another idempotency key/
          )
          assert.deepStrictEqual(events, firstAttempt)
        })
      )
    }
  )

  it.effect("leaves a child as it was if the workflow completes without asking for it", () => {
    const { broken, events, run, step } = makeFixture()
    const order: Body = () => (broken.size > 0 ? Effect.andThen(call("charge"), step("ship")) : Effect.void)
    return run(
      { order, charge: () => step("charge") },
      Effect.fnUntraced(function* (workflows) {
        const id = yield* Effect.tap(start("order"), settle)
        broken.clear()
        yield* Effect.andThen(workflows.retry(id, { fromStart: true }), settle)
        yield* call("charge")
        assert.deepStrictEqual(events, ["charge"])
      })
    )
  })

  it.effect("does not repeat a child that someone else has started", () => {
    const { broken, events, run, step } = makeFixture()
    return run(
      { report: () => Effect.andThen(call("charge"), step("ship")), charge: () => step("charge") },
      Effect.fnUntraced(function* (workflows) {
        yield* call("charge")
        const id = yield* Effect.tap(start("report"), settle)
        broken.clear()
        yield* Effect.andThen(workflows.retry(id, { fromStart: true }), settle)
        assert.deepStrictEqual(events, ["charge", "ship"])
      })
    )
  })
})

describe("a plain retry after a finalizer that is no activity", () => {
  it.effect.each(["order", "parent"])("is refused for the %s, unless it is forced", (name) => {
    const { broken, events, note, run, step } = makeFixture()
    const order: Body = () =>
      Effect.andThen(
        Workflow.withCompensation(step("reserve"), () => note("release")),
        step("ship")
      )
    return run(
      { order, parent: () => call("order") },
      Effect.fnUntraced(function* (workflows) {
        const id = yield* Effect.tap(start(name), settle)
        assert.include(yield* refusalOf(workflows.retry(id)), "compensations or finalizers have run")

        // The override holds for one retry.
        yield* Effect.andThen(workflows.retry(id, { force: true }), settle)
        assert.include(yield* refusalOf(workflows.retry(id)), "compensations or finalizers have run")

        broken.clear()
        yield* Effect.andThen(workflows.retry(id, { force: true }), settle)
        assert.deepStrictEqual(
          [yield* stateOf(id), events],
          ["completed", ["reserve", "release", "release", "ship"]]
        )
      })
    )
  })

  const dies = Effect.die("the connection is broken")
  const brokenResource = Effect.acquireRelease(Effect.void, () => dies)
  it.effect.each([
    { cleanup: "a resource's release, after the function has succeeded", ending: brokenResource },
    {
      cleanup: "a resource's release, after the function has suspended",
      ending: Effect.andThen(brokenResource, nap(3600))
    },
    { cleanup: "an Effect.ensuring around a sleep", ending: Effect.ensuring(nap(3600), dies) }
  ])("is refused if all that has failed is $cleanup", ({ ending }) => {
    const { events, note, run, step } = makeFixture()
    const reserve = Workflow.withCompensation(step("reserve"), () => note("release"))
    return run(
      { order: () => Effect.andThen(reserve, ending) },
      Effect.fnUntraced(function* (workflows) {
        const id = yield* Effect.tap(start("order"), settle)
        assert.deepStrictEqual([yield* stateOf(id), events], ["failed", ["reserve", "release"]])
        assert.include(yield* refusalOf(workflows.retry(id)), "compensations or finalizers have run")
      })
    )
  })
})

it.effect("workflows that share a child which has expired, but is still stored, are all woken by it", () => {
  const { run } = makeFixture()
  const invoices = ["a", "b", "c", "d", "e"]
  const bodies = Object.fromEntries(invoices.map((name): [string, Body] => [name, () => call("rates")]))
  return run({ ...bodies, rates: () => nap(60) }, () =>
    Effect.gen(function* () {
      // These expire first, so that the invoices' requests do not reach the old child.
      for (let i = 0; i < 20; i++) yield* start(`other ${i}`)
      yield* Effect.andThen(call("rates"), Effect.sleep("6 minutes"))
      const ids = yield* Effect.forEach(invoices, start, { concurrency: "unbounded" })
      yield* Effect.sleep("2 minutes")
      assert.deepStrictEqual(yield* Effect.forEach(ids, stateOf), Array(5).fill("completed"))
    })
  )
})
