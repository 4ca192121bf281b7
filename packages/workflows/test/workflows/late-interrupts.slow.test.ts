/**
 * Interrupts that are still pending when a workflow stops for another reason: because it fails or completes,
 * or because its runner shuts down.
 */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Workflow from "effect/workflow/Workflow"
import type { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftRunner from "../../src/RaftRunner.ts"
import * as RaftWorkflows from "../../src/RaftWorkflows.ts"
import * as Step from "../../src/Step.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

const Order = Workflow.make("Order", { payload: {}, error: Schema.String, idempotencyKey: () => "one" })

// The charge takes the first 10 seconds, and each of the two finalizers 10 more.
it.effect.each([
  { during: "its last step, which fails", interruptAt: "5 seconds", state: "failed" },
  { during: "its last step, which succeeds", interruptAt: "5 seconds", state: "completed" },
  { during: "its first finalizer", interruptAt: "15 seconds", state: "failed" }
] as const)(
  "a workflow that is interrupted during $during runs each finalizer once",
  ({ interruptAt, state }) =>
    Effect.gen(function* () {
      const events: Array<string> = []
      const note = (event: string) => Effect.sync(() => void events.push(event))
      const finalizer = (name: string) =>
        Effect.andThen(
          note(`${name} begins`),
          Activity.make({ name, execute: Effect.delay(note(name), "10 seconds") })
        )
      const order = Order.toLayer(
        Effect.fnUntraced(function* () {
          yield* Workflow.addFinalizer(() => finalizer("notify"))
          yield* Workflow.addFinalizer(() => finalizer("release"))
          const charge = state === "failed" ? Effect.fail("declined") : Effect.void
          yield* Activity.make({
            name: "charge",
            error: Schema.String,
            execute: Effect.delay(charge, "10 seconds")
          })
        })
      )
      const app = Layer.merge(order, RaftWorkflows.layer).pipe(Layer.provideMerge(RaftRunner.layerMemory))
      const cluster = yield* RaftTest.make(ClusterMachine, { app, size: 1 })
      const call = <A, E>(effect: Effect.Effect<A, E, Layer.Success<typeof app>>) =>
        cluster.drive(Effect.provide(effect, cluster.app("n1")))

      const id = yield* call(Order.execute({}, { discard: true }))
      yield* cluster.advance(interruptAt)
      yield* call(Order.interrupt(id))
      yield* cluster.advance("30 seconds")

      assert.deepEqual(events, ["release begins", "release", "notify begins", "notify"])
      assert.strictEqual((yield* call(RaftWorkflows.RaftWorkflows.use(({ show }) => show(id)))).state, state)
    })
)

const Parent = Workflow.make("Parent", { payload: {}, idempotencyKey: () => "one" })

/** Unlike `layerMemory`, this runner lets its workflows go on for a while when it stops. */
const drainingRunner = Layer.unwrap(
  ClusterMachine.useSync((machine) => VirtualRunner.layer("one", Layer.succeed(ClusterMachine, machine)))
)

/**
 * One node, on which `Parent` executes `Order` as its child. Each execution of `Order` pauses for a second,
 * charges, and continues with `rest`.
 */
const makeFamily = Effect.fnUntraced(function* (
  rest: Effect.Effect<void, string, WorkflowEngine | WorkflowInstance>
) {
  let compensations = 0
  const compensate = Effect.sync(() => {
    compensations += 1
  })
  const order = Order.toLayer(
    Effect.fnUntraced(function* () {
      yield* Effect.sleep("1 second")
      const charge = Activity.make({ name: "charge", execute: Effect.void })
      yield* Workflow.withCompensation(charge, () => compensate)
      yield* rest
    })
  )
  const parent = Parent.toLayer(() => Effect.catchDefect(Effect.orDie(Order.execute({})), () => Effect.void))
  const app = Layer.mergeAll(order, parent, RaftWorkflows.layer).pipe(Layer.provideMerge(drainingRunner))
  const cluster = yield* RaftTest.make(ClusterMachine, { app, size: 1 })
  const call = <A, E>(effect: Effect.Effect<A, E, Layer.Success<typeof app>>) =>
    cluster.drive(Effect.provide(effect, cluster.app("n1")))
  const states = RaftWorkflows.RaftWorkflows.use(({ list }) => list()).pipe(
    Effect.map(({ workflows }) => workflows.map(({ name, state }) => `${name} ${state}`))
  )
  // The runner then has the entity of `Order` in memory before that workflow exists.
  const signalEarly = Effect.andThen(
    call(Step.signal(Order, {}, DurableDeferred.make("early"), undefined)),
    cluster.advance("3 seconds")
  )
  return { call, cluster, compensations: () => compensations, signalEarly, states: () => call(states) }
})

it.effect.each([
  { child: "a child", isSignalledEarly: false },
  { child: "a child with an early signal", isSignalledEarly: true }
])("$child whose runner stops just after its interrupt compensates once, and wakes its parent", (example) =>
  Effect.gen(function* () {
    const { call, cluster, ...family } = yield* makeFamily(
      DurableClock.sleep({ name: "wait", duration: "1 day" })
    )
    if (example.isSignalledEarly) yield* family.signalEarly

    yield* call(Parent.execute({}, { discard: true }))
    yield* cluster.advance("10 seconds")
    assert.deepEqual(yield* family.states(), ["Order suspended", "Parent suspended"])
    yield* call(Effect.flatMap(Order.executionId({}), (id) => Order.interrupt(id)))
    // The runner stops during the pause of the replay, and so abandons the workflow at its first step.
    yield* cluster.advance("500 millis")
    yield* cluster.restart("n1")
    yield* cluster.advance("30 seconds")

    assert.deepEqual(yield* family.states(), ["Order interrupted", "Parent completed"])
    assert.strictEqual(family.compensations(), 1)
  })
)

it.effect("a child that was signalled before its start, and fails while its runner stops, compensates", () =>
  Effect.gen(function* () {
    const { call, cluster, ...family } = yield* makeFamily(Effect.delay(Effect.fail("no stock"), "1 second"))
    yield* family.signalEarly

    yield* call(Parent.execute({}, { discard: true }))
    // The runner stops between the charge and the failure.
    yield* cluster.advance("1500 millis")
    yield* cluster.restart("n1")
    yield* cluster.advance("30 seconds")

    assert.deepEqual(yield* family.states(), ["Order failed", "Parent completed"])
    assert.strictEqual(family.compensations(), 1)
  })
)
