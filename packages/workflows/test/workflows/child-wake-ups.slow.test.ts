/** How often, and how soon, the ends of its children replay a parent. */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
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
import * as VirtualRunner from "../support/VirtualRunner.ts"

const Parent = Workflow.make("Parent", { payload: {}, idempotencyKey: () => "one" })
const Child = Workflow.make("Child", { payload: { n: Schema.Int }, idempotencyKey: ({ n }) => String(n) })
const Go = DurableDeferred.make("go")

const endChild = (n: number) => Step.signal(Child, { n }, Go, undefined)

/** With this many children, a pause takes two seconds. */
const childCount = 20

/**
 * A parent that waits for all of its children at once, each of which waits for `Go`. `react` is the parent's
 * step after each child.
 */
const makeFamily = (react: (n: number) => Effect.Effect<void>) => {
  const counts = { executions: 0 }
  const branch = (n: number) =>
    Effect.andThen(Child.execute({ n }), Activity.make({ name: `after ${n}`, execute: react(n) }))
  const parent = Parent.toLayer(() => {
    counts.executions++
    return Effect.forEach(Array(childCount).keys(), branch, { concurrency: "unbounded", discard: true })
  })
  const child = Child.toLayer(() => DurableDeferred.await(Go))
  return { counts, workflows: Layer.merge(parent, child) }
}

/** Starts that family on a node whose runner gives its entities Effect's 15 seconds to stop. */
const startFamily = Effect.gen(function* () {
  /** The children after which the parent has taken its step, in order. */
  const reactions: Array<number> = []
  const { counts, workflows } = makeFamily((n) => Effect.sync(() => void reactions.push(n)))
  const runner = Layer.unwrap(
    ClusterMachine.useSync((machine) => VirtualRunner.layer("one", Layer.succeed(ClusterMachine, machine)))
  )
  const app = Layer.provideMerge(workflows, runner)
  const cluster = yield* RaftTest.make(ClusterMachine, { app, size: 1 })
  /** Makes a call, and gives the workflows half a second to react. */
  const settle = <A, E>(call: Effect.Effect<A, E, Layer.Success<typeof app>>) =>
    Effect.suspend(() => cluster.drive(Effect.provide(call, cluster.app("n1")))).pipe(
      Effect.tap(cluster.advance("500 millis"))
    )
  const id = yield* settle(Parent.execute({}, { discard: true }))
  yield* cluster.advance("5 seconds")
  const state = Effect.map(settle(Parent.poll(id)), (result) => result.valueOrUndefined?._tag)
  return { cluster, counts, id, reactions, settle, state }
})

/** Ends the children 0 and 1, so that the wake-up of the second is held for one more second. */
const startWithHeldWakeUp = Effect.tap(startFamily, ({ reactions, settle }) =>
  Effect.gen(function* () {
    yield* settle(endChild(0))
    yield* settle(endChild(1))
    assert.deepEqual(reactions, [0])
  })
)

it.effect("children that end within seconds share replays", () =>
  Effect.gen(function* () {
    const { counts, reactions, settle } = yield* startFamily
    for (let n = 0; n < childCount; n++) yield* settle(endChild(n))

    assert.lengthOf(reactions, childCount)
    // The start, the first child, the last child, and at most two for each of five pauses in ten seconds.
    assert.isAtMost(counts.executions, 13)
  })
)

it.effect("a held wake-up passes after the pause, and a lone one after that passes at once", () =>
  Effect.gen(function* () {
    const { cluster, reactions, settle } = yield* startWithHeldWakeUp
    yield* cluster.advance("1500 millis")
    assert.deepEqual(reactions, [0, 1])

    yield* cluster.advance("2 seconds")
    yield* settle(endChild(2))
    assert.deepEqual(reactions, [0, 1, 2])
  })
)

it.effect("the end of the last child ends a pause", () =>
  Effect.gen(function* () {
    const { reactions, settle } = yield* startWithHeldWakeUp
    const otherChildren = Array(childCount).keys().drop(2)
    yield* settle(Effect.forEach(otherChildren, endChild))
    assert.lengthOf(reactions, childCount)
  })
)

it.effect("a signal replays the parent during a pause", () =>
  Effect.gen(function* () {
    const { reactions, settle } = yield* startWithHeldWakeUp
    yield* settle(Step.signal(Parent, {}, Go, undefined))
    assert.deepEqual(reactions, [0, 1])
  })
)

it.effect("an interrupt ends the parent during a pause", () =>
  Effect.gen(function* () {
    const { id, settle, state } = yield* startWithHeldWakeUp
    yield* settle(Parent.interrupt(id))
    assert.strictEqual(yield* state, "Complete")
  })
)

it.effect("after a crash during a pause, the next runner delivers the held wake-up", () =>
  Effect.gen(function* () {
    const { cluster, reactions } = yield* startWithHeldWakeUp
    yield* cluster.kill("n1")
    yield* cluster.start("n1")
    // The locks of the crashed runner must expire first.
    yield* cluster.advance("1 minute")
    assert.deepEqual(reactions, [0, 1])
  })
)

it.effect("a runner stops without waiting for a pause, and the next one delivers the held wake-up", () =>
  Effect.gen(function* () {
    const { cluster, reactions } = yield* startWithHeldWakeUp
    const beganMillis = yield* Clock.currentTimeMillis
    yield* cluster.stop("n1")
    assert.isBelow((yield* Clock.currentTimeMillis) - beganMillis, 500)

    yield* cluster.start("n1")
    yield* cluster.advance("15 seconds")
    assert.deepEqual(reactions, [0, 1])
  })
)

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
    }).pipe(Effect.provide(app), Effect.provide(RaftTest.layerClock))
    assert.deepEqual(winners.slice(0, 4), ["child", "child", "child", "deadline"])
  })
)

// If a wake-up is held, this test times out.
it.effect("while the clock stands still, each child wakes the parent", () =>
  Effect.gen(function* () {
    const reactions = yield* Queue.unbounded<number>()
    const { workflows } = makeFamily((n) => Effect.asVoid(Queue.offer(reactions, n)))
    const app = workflows.pipe(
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
