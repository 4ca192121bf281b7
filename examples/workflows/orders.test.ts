/** Tests the approval of an order on one node in memory, in virtual time. */
import { Effect, Layer } from "effect"
import { TestClock } from "effect/testing"
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import { assert, it } from "@effect/vitest"
import { cancel, decide, Declined, OrderLive, place, Providers } from "./Orders.ts"

/** The application, with providers that record their calls. `replacements` changes some of them. */
const makeApp = (replacements: Partial<Providers["Service"]> = {}) => {
  const calls: Array<string> = []
  const record = (call: string) => () => Effect.sync(() => void calls.push(call))
  const fakes = { charge: record("charge"), refund: record("refund"), ship: record("ship"), ...replacements }
  const app = OrderLive.pipe(
    Layer.provide(Layer.succeed(Providers, fakes)),
    Layer.provideMerge(RaftRunner.layerMemory)
  )
  return { app, calls }
}

/** Runs the action, and gives the workflow a minute to react. */
const settle = <A, E, R>(action: Effect.Effect<A, E, R>) =>
  Effect.andThen(action, TestClock.adjust("1 minute"))

it.effect("an approval after the deadline is too late, and the order is refunded", () =>
  Effect.gen(function* () {
    const { app, calls } = makeApp()
    yield* settle(place("a")).pipe(Effect.provide(app))
    yield* TestClock.adjust("2 days")
    yield* settle(decide("a", true)).pipe(Effect.provide(app))
    assert.deepEqual(calls, ["charge", "refund"])
  }).pipe(Effect.provide(ClusterMachine.layerMemory))
)

it.effect("an order without a decision is refunded when the runner is back after the deadline", () =>
  Effect.gen(function* () {
    const { app, calls } = makeApp()
    yield* settle(place("a")).pipe(Effect.provide(app))
    yield* TestClock.adjust("2 days")
    yield* settle(Effect.void).pipe(Effect.provide(app))
    assert.deepEqual(calls, ["charge", "refund"])
  }).pipe(Effect.provide(ClusterMachine.layerMemory))
)

it.effect.each([
  { title: "an approval ships the order", action: decide("a", true), outcome: "ship" },
  { title: "a rejection refunds the order", action: decide("a", false), outcome: "refund" },
  { title: "a cancellation refunds the order", action: cancel("a"), outcome: "refund" }
])("an hour before the deadline, $title", ({ action, outcome }) =>
  Effect.gen(function* () {
    const { app, calls } = makeApp()
    yield* settle(place("a")).pipe(Effect.provide(app))
    yield* TestClock.adjust("47 hours")
    yield* settle(action).pipe(Effect.provide(app))
    assert.deepEqual(calls, ["charge", outcome])
  }).pipe(Effect.provide(ClusterMachine.layerMemory))
)

it.effect("a cancellation while the order is being shipped is too late, and refunds nothing", () => {
  const { app, calls } = makeApp({
    ship: () => Effect.map(Effect.sleep("90 seconds"), () => void calls.push("ship"))
  })
  return Effect.gen(function* () {
    yield* settle(place("a"))
    yield* settle(decide("a", true))
    yield* settle(cancel("a"))
    assert.deepEqual(calls, ["charge", "ship"])
  }).pipe(Effect.provide(Layer.provide(app, ClusterMachine.layerMemory)))
})

it.effect.each([
  { title: "is declined", charge: () => Effect.fail(new Declined()) },
  {
    title: "gets no answer until the order is cancelled",
    charge: () => Effect.timeout(Effect.never, "1 second")
  }
])("a charge that $title is undone, and nothing is shipped", ({ charge }) => {
  const { app, calls } = makeApp({ charge })
  return Effect.gen(function* () {
    yield* settle(place("a"))
    yield* settle(cancel("a"))
    assert.deepEqual(calls, ["refund"])
  }).pipe(Effect.provide(Layer.provide(app, ClusterMachine.layerMemory)))
})
