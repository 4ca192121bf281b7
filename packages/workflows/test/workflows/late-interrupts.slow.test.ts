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
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftRunner from "../../src/RaftRunner.ts"
import * as RaftWorkflows from "../../src/RaftWorkflows.ts"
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

it.effect("a child whose runner stops just after its interrupt compensates once, and wakes its parent", () =>
  Effect.gen(function* () {
    const Parent = Workflow.make("Parent", { payload: {}, idempotencyKey: () => "one" })
    let compensations = 0
    const order = Order.toLayer(
      Effect.fnUntraced(function* () {
        // The runner stops during this pause of the replay, and so abandons the workflow at its first step.
        yield* Effect.sleep("1 second")
        yield* Workflow.withCompensation(Activity.make({ name: "charge", execute: Effect.void }), () =>
          Effect.sync(() => {
            compensations += 1
          })
        )
        yield* DurableClock.sleep({ name: "wait", duration: "1 day" })
      })
    )
    const parent = Parent.toLayer(() =>
      Effect.catchDefect(Effect.orDie(Order.execute({})), () => Effect.void)
    )
    // Unlike `layerMemory`, this runner lets its workflows go on for a while when it stops.
    const runner = Layer.unwrap(
      ClusterMachine.useSync((machine) => VirtualRunner.layer("one", Layer.succeed(ClusterMachine, machine)))
    )
    const app = Layer.mergeAll(order, parent, RaftWorkflows.layer).pipe(Layer.provideMerge(runner))
    const cluster = yield* RaftTest.make(ClusterMachine, { app, size: 1 })
    const call = <A, E>(effect: Effect.Effect<A, E, Layer.Success<typeof app>>) =>
      cluster.drive(Effect.provide(effect, cluster.app("n1")))
    const states = RaftWorkflows.RaftWorkflows.use(({ list }) => list()).pipe(
      Effect.map(({ workflows }) => workflows.map(({ name, state }) => `${name} ${state}`))
    )

    yield* call(Parent.execute({}, { discard: true }))
    yield* cluster.advance("10 seconds")
    assert.deepEqual(yield* call(states), ["Order suspended", "Parent suspended"])
    yield* call(Effect.flatMap(Order.executionId({}), (id) => Order.interrupt(id)))
    yield* cluster.advance("500 millis")
    yield* cluster.restart("n1")
    yield* cluster.advance("30 seconds")

    assert.deepEqual(yield* call(states), ["Order interrupted", "Parent completed"])
    assert.strictEqual(compensations, 1)
  })
)
