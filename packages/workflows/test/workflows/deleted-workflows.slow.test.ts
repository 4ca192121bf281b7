/**
 * Until a cluster has switched to version 2 of `ClusterMachine`, a deletion frees the key at once. A workflow
 * that then starts with that key must get nothing from the deleted one. Each test runs one real runner, with
 * an in-memory node at version 1, on virtual time.
 */
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Workflow from "effect/workflow/Workflow"
import type { WorkflowEngine } from "effect/workflow/WorkflowEngine"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import { layer, RaftWorkflows } from "../../src/RaftWorkflows.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

/** All payouts have the same key, and differ in their amounts. */
const Payout = Workflow.make("Payout", { payload: { cents: Schema.Int }, idempotencyKey: () => "7" })
const start = (cents: number) => Payout.execute({ cents }, { discard: true })
const stateOf = (id: string) => RaftWorkflows.use(({ show }) => Effect.map(show(id), ({ state }) => state))
const remove = (id: string, force: boolean) =>
  RaftWorkflows.use((workflows) => workflows.delete(id, { force }))

const Approval = DurableDeferred.make("approval")
const approve = (executionId: string) =>
  DurableDeferred.succeed(Approval, {
    token: DurableDeferred.tokenFromExecutionId(Approval, { workflow: Payout, executionId }),
    value: undefined
  })

const atVersion1 = ClusterMachine.layer({
  nodeId: "n1",
  members: { n1: "n1" },
  config: { maxMachineVersion: 1 }
}).pipe(Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]), Layer.orDie)

/** Runs `test` beside a runner with this implementation of `Payout`, while the clock advances. */
const run = Effect.fnUntraced(function* <E>(
  payout: Layer.Layer<never, never, WorkflowEngine>,
  test: Effect.Effect<void, E, RaftWorkflows | WorkflowEngine>
) {
  const app = Layer.provideMerge(Layer.merge(layer, payout), VirtualRunner.layer("one", atVersion1))
  const fiber = yield* Effect.forkChild(Effect.provide(test, app))
  while (fiber.pollUnsafe() === undefined) yield* TestClock.adjust("250 millis")
  yield* Fiber.join(fiber)
})

it.effect("a new workflow waits for its own approval, although the deleted one was just approved", () => {
  const paid: Array<number> = []
  const payout = Payout.toLayer(({ cents }) =>
    Effect.andThen(
      DurableDeferred.await(Approval),
      Activity.make({ name: "pay", execute: Effect.sync(() => void paid.push(cents)) })
    )
  )
  const test = Effect.gen(function* () {
    const id = yield* Effect.tap(start(10), approve)
    yield* Effect.sleep("3 seconds")
    yield* remove(id, false)

    yield* start(9000)
    yield* Effect.sleep("3 seconds")
    assert.deepStrictEqual([yield* stateOf(id), paid], ["suspended", [10]])

    yield* approve(id)
    yield* Effect.sleep("3 seconds")
    assert.deepStrictEqual([yield* stateOf(id), paid], ["completed", [10, 9000]])
  })
  return run(payout, test)
})

it.effect("a new workflow is not stopped by the interrupt of the deleted one", () => {
  const test = Effect.gen(function* () {
    const id = yield* start(10)
    yield* Payout.interrupt(id)
    yield* Effect.sleep("3 seconds")
    yield* remove(id, false)

    yield* start(9000)
    yield* Effect.sleep("3 seconds")
    assert.strictEqual(yield* stateOf(id), "suspended")
  })
  return run(
    Payout.toLayer(() => DurableDeferred.await(Approval)),
    test
  )
})

// The new workflow starts while the old activity still runs, while the old one's first sleep would last,
// while the runner still has the entity in memory, and long after that.
it.effect.each([0, 4, 12, 20, 150])(
  "a workflow that starts %i s after a forced deletion during an activity takes both its sleeps, and ends",
  (pauseSeconds) => {
    const stepMillis = 2000
    const sleepMillis = 5000
    /** When each step has started, by the amount and the step's name. */
    const startedMillis = new Map<string, number>()
    const payout = Payout.toLayer(({ cents }) => {
      const step = (name: string) =>
        Activity.make({
          name,
          execute: Effect.flatMap(Clock.currentTimeMillis, (now) => {
            startedMillis.set(`${cents} ${name}`, now)
            return Effect.sleep(stepMillis)
          })
        })
      const sleep = (name: string) =>
        DurableClock.sleep({ name, duration: sleepMillis, inMemoryThreshold: 1 })
      return Effect.all([step("a"), sleep("first"), step("b"), sleep("second"), step("c")], { discard: true })
    })
    const test = Effect.gen(function* () {
      const id = yield* start(10)
      while (startedMillis.size === 0) yield* Effect.sleep("250 millis")
      yield* remove(id, true)
      yield* Effect.sleep(pauseSeconds * 1000)

      yield* start(20)
      yield* Effect.sleep("40 seconds")
      assert.strictEqual(yield* stateOf(id), "completed")
      assert.deepStrictEqual([...startedMillis.keys()], ["10 a", "20 a", "20 b", "20 c"])
      const [, a, b, c] = startedMillis.values()
      assert.isAtLeast(Math.min(b! - a!, c! - b!), stepMillis + sleepMillis)
    })
    return run(payout, test)
  }
)

it.effect("a workflow that was deleted by force runs no compensation when the next one starts", () => {
  const steps: Array<string> = []
  const payout = Payout.toLayer(({ cents }) => {
    const note = (name: string) => Effect.sync(() => void steps.push(`${name} ${cents}`))
    const step = (name: string) =>
      Activity.make({ name, execute: Effect.andThen(note(name), Effect.sleep("2 seconds")) })
    return Effect.andThen(
      Workflow.withCompensation(step("reserve"), () => note("release")),
      Effect.andThen(step("pay"), step("mail"))
    )
  })
  const test = Effect.gen(function* () {
    const id = yield* start(10)
    while (!steps.includes("pay 10")) yield* Effect.sleep("250 millis")
    yield* remove(id, true)

    yield* start(20)
    yield* Effect.sleep("20 seconds")
    assert.strictEqual(yield* stateOf(id), "completed")
    assert.deepStrictEqual(steps, ["reserve 10", "pay 10", "reserve 20", "pay 20", "mail 20"])
  })
  return run(payout, test)
})
