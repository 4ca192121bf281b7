/** A workflow whose cleanup dies while its runner stops, as when a connection has been closed before it. */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftWorkflows from "../../src/RaftWorkflows.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

const Parent = Workflow.make("Parent", { payload: {}, idempotencyKey: () => "one" })
const Order = Workflow.make("Order", { payload: {}, idempotencyKey: () => "one" })

it.effect(
  "a child whose cleanup dies as its runner stops is left to the next runner, and wakes its parent",
  () =>
    Effect.gen(function* () {
      const events: Array<string> = []
      const record = (event: string) => Effect.sync(() => void events.push(event))
      const step = (name: string) => Activity.make({ name, execute: record(name) })
      const closeConnection = Effect.suspend(() =>
        events.includes("cleanup died")
          ? Effect.void
          : Effect.andThen(record("cleanup died"), Effect.die("closed"))
      )
      const order = Order.toLayer(
        Effect.fnUntraced(function* () {
          // The parent suspends during this sleep, so only the child's end can wake it.
          yield* DurableClock.sleep({ name: "wait", duration: "5 seconds", inMemoryThreshold: 0 })
          yield* Effect.acquireRelease(Effect.void, () => closeConnection)
          yield* Workflow.withCompensation(step("charge"), () => record("refund"))
          // The runner stops during this pause, and so abandons the workflow at its next step.
          yield* Effect.sleep("1 second")
          yield* step("ship")
        })
      )
      const parent = Parent.toLayer(() => Effect.asVoid(Effect.exit(Order.execute({}))))
      // Unlike `layerMemory`, this runner lets its workflows go on for a while when it stops.
      const runner = Layer.unwrap(
        ClusterMachine.useSync((machine) =>
          VirtualRunner.layer("one", Layer.succeed(ClusterMachine, machine))
        )
      )
      const app = Layer.mergeAll(order, parent, RaftWorkflows.layer).pipe(Layer.provideMerge(runner))
      const cluster = yield* RaftTest.make(ClusterMachine, { app, size: 1 })
      const call = <A, E>(effect: Effect.Effect<A, E, Layer.Success<typeof app>>) =>
        cluster.drive(Effect.provide(effect, cluster.app("n1")))

      yield* call(Parent.execute({}, { discard: true }))
      while (events.length === 0) yield* cluster.advance("100 millis")
      yield* cluster.advance("500 millis")
      yield* cluster.restart("n1")
      yield* cluster.advance("30 seconds")

      const { workflows } = yield* call(RaftWorkflows.RaftWorkflows.use(({ list }) => list()))
      assert.deepEqual(
        [workflows.map(({ name, state }) => `${name} ${state}`), events],
        [
          ["Order completed", "Parent completed"],
          ["charge", "cleanup died", "ship"]
        ]
      )
    })
)
