/**
 * Tests releases as docs/guides/workflows/test-workflows.md advises. An order of the old release has saved
 * the result of its step "charge", and waits for an approval while each node gets the next release.
 */
import { RaftTest } from "@effect-raft/testing"
import { ClusterMachine, RaftRunner, RaftWorkflows, Step } from "@effect-raft/workflows"
import { assert, it } from "@effect/vitest"
import { Cause, Context, Effect, Layer, Schema } from "effect"
import { DurableDeferred, Workflow } from "effect/workflow"

const Order = Workflow.make("Order", { payload: { key: Schema.String }, idempotencyKey: ({ key }) => key })
const Approval = DurableDeferred.make("approval", { success: Schema.Boolean })
const place = (key: string) => Order.execute({ key }, { discard: true })
const decide = (key: string, isApproved: boolean) => Step.signal(Order, { key }, Approval, isApproved)

// The Schemas of the charge's result. Only the last can't decode what the first has saved.
const Receipt = Schema.Struct({ cents: Schema.Int })
const WithOptionalCurrency = Schema.Struct({ cents: Schema.Int, currency: Schema.optional(Schema.String) })
const WithRequiredCurrency = Schema.Struct({ cents: Schema.Int, currency: Schema.String })

/** A release whose charge has this Schema. Its steps add their names to `calls`. */
const makeRelease = (calls: Array<string>, success: Schema.Codec<unknown, unknown>) => {
  const record = (call: string) => Effect.sync(() => calls.push(call))
  const charge = Effect.as(record("charge"), { cents: 990, currency: "EUR" })
  const OrderLive = Order.toLayer(
    Effect.fnUntraced(function* () {
      yield* Step.make("charge", charge, { success, undo: record("refund") })
      yield* Step.wait(Approval, { timeout: "2 days" })
      yield* Step.make("ship", record("ship"))
    })
  )
  return Layer.provideMerge(Layer.merge(OrderLive, RaftWorkflows.layer), RaftRunner.layerMemory)
}
type Release = ReturnType<typeof makeRelease>

/** The guide's test, up to its assertion. */
const upgradeAndApprove = Effect.fnUntraced(function* (oldApp: Release, nextApp: Release) {
  const cluster = yield* RaftTest.make(ClusterMachine, { app: oldApp })
  yield* cluster.drive(Effect.provide(place("a"), cluster.app("n1")))
  yield* cluster.advance("5 seconds")
  for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, ClusterMachine, nextApp)
  yield* cluster.drive(Effect.provide(decide("a", true), cluster.app("n1")))
  yield* cluster.advance("15 seconds")
}, Effect.scoped)

it.effect("a release that adds an optional field finishes the workflow, and repeats no step", () =>
  Effect.gen(function* () {
    const calls: Array<string> = []
    yield* upgradeAndApprove(makeRelease(calls, Receipt), makeRelease(calls, WithOptionalCurrency))
    assert.deepEqual(calls, ["charge", "ship"])
  })
)

it.effect(
  "a release that adds a required field fails the test, which names the step, and undoes nothing",
  () =>
    Effect.gen(function* () {
      const calls: Array<string> = []
      const test = upgradeAndApprove(makeRelease(calls, Receipt), makeRelease(calls, WithRequiredCurrency))
      const cause = yield* Effect.flip(Effect.sandbox(test))
      assert.include(Cause.pretty(cause), `can't decode the step "charge"`)
      assert.deepEqual(calls, ["charge"])
    })
)

/** A release that can't decode the payload of an earlier order, because it requires a further field. */
const withRequiredCustomer: Release = Workflow.make("Order", {
  payload: { key: Schema.String, customer: Schema.String },
  idempotencyKey: ({ key }) => key
})
  .toLayer(() => Effect.void)
  .pipe(Layer.merge(RaftWorkflows.layer), Layer.provideMerge(RaftRunner.layerMemory))

it.effect.each(["result", "payload"])(
  "a release that can't read a %s undoes nothing, and a plain retry finishes the workflow after a rollback",
  (unreadable) =>
    Effect.gen(function* () {
      const calls: Array<string> = []
      const oldApp = makeRelease(calls, Receipt)
      const nextApp =
        unreadable === "result" ? makeRelease(calls, WithRequiredCurrency) : withRequiredCustomer
      const cluster = yield* RaftTest.make(ClusterMachine, { app: oldApp, size: 1 })
      const what = unreadable === "result" ? 'the step "charge"' : "the payload"
      yield* cluster.expectFailure(`can't decode ${what}`)
      const id = yield* cluster.drive(Effect.provide(place("a"), cluster.app("n1")))
      yield* cluster.advance("5 seconds")

      // The approval wakes the workflow under the new release.
      yield* cluster.deploy("n1", ClusterMachine, nextApp)
      yield* cluster.drive(Effect.provide(decide("a", true), cluster.app("n1")))
      yield* cluster.advance("15 seconds")

      // The rollback alone doesn't continue it.
      yield* cluster.deploy("n1", ClusterMachine, oldApp)
      yield* cluster.advance("2 minutes")
      const workflows = Context.get(cluster.app("n1"), RaftWorkflows.RaftWorkflows)
      assert.strictEqual((yield* cluster.drive(workflows.show(id))).state, "failed")
      assert.deepEqual(calls, ["charge"])

      yield* cluster.drive(workflows.retry(id))
      yield* cluster.advance("15 seconds")
      assert.deepEqual(calls, ["charge", "ship"])
    })
)
