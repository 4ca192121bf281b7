/** Tests the daily bills on one node in memory, in virtual time. */
import { assert, it } from "@effect/vitest"
import { ClusterMachine, RaftRunner } from "@effect-raft/workflows"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { WorkflowEngine } from "effect/workflow/WorkflowEngine"
import { Bills, Office } from "./Bills.ts"

/** A workflow engine whose first `execute` dies, as it would while the cluster has no leader. */
const EngineThatDiesOnce = Layer.effect(
  WorkflowEngine,
  Effect.gen(function* () {
    const engine = yield* WorkflowEngine
    let hasDied = false
    return WorkflowEngine.of({
      ...engine,
      execute: (workflow, options) =>
        Effect.suspend(() => {
          if (hasDied) return engine.execute(workflow, options)
          hasDied = true
          return Effect.die("no leader")
        })
    })
  })
)

it.effect("all customers are charged although the engine dies once, and an unsent bill is refunded", () => {
  const booked: Array<readonly [customer: string, cents: number]> = []
  const sent: Array<string> = []
  const office = Layer.succeed(Office, {
    customers: Effect.succeed(["ann", "bob"]),
    book: (customer, cents) => Effect.sync(() => void booked.push([customer, cents])),
    send: (customer, day) =>
      customer === "bob" ? Effect.fail("no address") : Effect.sync(() => void sent.push(day))
  })
  const runner = EngineThatDiesOnce.pipe(
    Layer.provideMerge(RaftRunner.layerMemory),
    Layer.provide(ClusterMachine.layerMemory)
  )
  const program = Effect.gen(function* () {
    // Wait for two charges, bob's refund and ann's bill.
    while (booked.length < 3 || sent.length < 1) yield* TestClock.adjust("2 seconds")
    assert.deepStrictEqual(sent, ["1970-01-01"])
    assert.deepStrictEqual(
      booked.toSorted(([one], [other]) => one.localeCompare(other)),
      [
        ["ann", -990],
        ["bob", -990],
        ["bob", 990]
      ]
    )
  }).pipe(Effect.provide(Bills.pipe(Layer.provide(office), Layer.provide(runner))))
  // The test's clock begins at midnight on 1970-01-01. Start at 05:59, a minute before the bills are due.
  return Effect.andThen(TestClock.adjust("359 minutes"), program)
})
