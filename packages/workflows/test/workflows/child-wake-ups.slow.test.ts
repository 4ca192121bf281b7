/** A parent with many children must notice the end of each one at once. */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftRunner from "../../src/RaftRunner.ts"
import * as Step from "../../src/Step.ts"

const Parent = Workflow.make("Parent", { payload: {}, idempotencyKey: () => "one" })
const Child = Workflow.make("Child", { payload: { n: Schema.Int }, idempotencyKey: ({ n }) => String(n) })
const Go = DurableDeferred.make("go")

const endChild = (n: number) => Step.signal(Child, { n }, Go, undefined)

/** Enough children that many branches of one replay wait for its saved steps at once. */
const childCount = 20

it.effect("a child that ends shortly before its deadline wins the race against it", () =>
  Effect.gen(function* () {
    const winners: Array<string> = []
    const deadline = DurableClock.sleep({ name: "deadline", duration: "6800 millis", inMemoryThreshold: 0 })
    const race = (n: number) =>
      DurableDeferred.raceAll({
        name: `race ${n}`,
        success: Schema.String,
        error: Schema.Never,
        effects: [Effect.as(deadline, "deadline"), Effect.as(Child.execute({ n }), "child")]
      })
    const parent = Parent.toLayer(() =>
      Effect.forEach(Array(childCount).keys(), race, { concurrency: "unbounded" }).pipe(
        Effect.map((results) => void winners.push(...results))
      )
    )
    const child = Child.toLayer(() => DurableDeferred.await(Go))
    const app = Layer.merge(parent, child).pipe(
      Layer.provideMerge(RaftRunner.layerMemory),
      Layer.provide(ClusterMachine.layerMemory)
    )
    yield* Effect.gen(function* () {
      yield* Parent.execute({}, { discard: true })
      yield* TestClock.adjust("5 seconds")
      for (const n of [0, 1, 2]) {
        yield* endChild(n)
        yield* TestClock.adjust("500 millis")
      }
      yield* TestClock.adjust("5 seconds")
    }).pipe(Effect.provide(Layer.provideMerge(app, RaftTest.layerClock)))
    assert.deepEqual(winners.slice(0, 4), ["child", "child", "child", "deadline"])
  })
)

// If a wake-up waited for a timer, this test would time out.
it.effect("while the clock stands still, each child wakes the parent", () =>
  Effect.gen(function* () {
    const reactions = yield* Queue.unbounded<number>()
    const react = (n: number) =>
      Activity.make({ name: `after ${n}`, execute: Effect.asVoid(Queue.offer(reactions, n)) })
    const branch = (n: number) => Effect.andThen(Child.execute({ n }), react(n))
    const parent = Parent.toLayer(() =>
      Effect.forEach(Array(childCount).keys(), branch, { concurrency: "unbounded", discard: true })
    )
    const child = Child.toLayer(() => DurableDeferred.await(Go))
    const app = Layer.merge(parent, child).pipe(
      Layer.provideMerge(RaftRunner.layerMemory),
      Layer.provide(ClusterMachine.layerMemory)
    )
    yield* Effect.gen(function* () {
      yield* Parent.execute({}, { discard: true })
      yield* TestClock.adjust("5 seconds")
      for (const n of [0, 1, 2]) {
        yield* endChild(n)
        assert.strictEqual(yield* Queue.take(reactions), n)
      }
    }).pipe(Effect.provide(app))
  })
)
