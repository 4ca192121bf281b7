/** The bills of docs/guides/workflows/run-workflows.md, in one process without a cluster. */
import { assert, it } from "@effect/vitest"
import * as ClusterWorkflowEngine from "effect/cluster/ClusterWorkflowEngine"
import * as TestRunner from "effect/cluster/TestRunner"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { WorkflowEngine } from "effect/workflow/WorkflowEngine"
import { Bills, Office } from "./Bills.ts"

it.effect("customers pay although a start fails, and get the money back if a bill cannot be sent", () => {
  const booked: Array<readonly [customer: string, cents: number]> = []
  const sent: Array<string> = []
  const office = Layer.succeed(Office, {
    customers: Effect.succeed(["ann", "bob"]),
    book: (customer, cents) => Effect.sync(() => void booked.push([customer, cents])),
    send: (customer, day) =>
      customer === "bob" ? Effect.fail("no address") : Effect.sync(() => void sent.push(day))
  })
  let hasLeader = false
  const engine = Layer.effect(
    WorkflowEngine,
    Effect.map(WorkflowEngine, (service) =>
      WorkflowEngine.of({
        ...service,
        execute: (workflow, options) =>
          Effect.suspend(() => {
            if (hasLeader) return service.execute(workflow, options)
            hasLeader = true
            return Effect.die("no leader")
          })
      })
    )
  ).pipe(Layer.provide(ClusterWorkflowEngine.layer))
  const runner = engine.pipe(Layer.provideMerge(TestRunner.layer))
  const program = Effect.gen(function* () {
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
  return Effect.andThen(TestClock.adjust("359 minutes"), program)
})
