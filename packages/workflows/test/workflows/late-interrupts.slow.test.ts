/**
 * An interrupt that comes too late to stop a workflow, because that fails or completes first. The workflow's
 * finalizers must still run their activities, once.
 */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as Workflow from "effect/workflow/Workflow"
import { layerHashingInPlace } from "../../../../tests/support/HashingInPlace.ts"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftRunner from "../../src/RaftRunner.ts"
import * as RaftWorkflows from "../../src/RaftWorkflows.ts"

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
      const app = Layer.merge(order, RaftWorkflows.layer).pipe(
        Layer.provideMerge(RaftRunner.layerMemory),
        Layer.provideMerge(layerHashingInPlace)
      )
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
