/**
 * Runs the two ways in which docs/guides/workflows/write-a-workflow.md connects jobs and workflows: a
 * command's job starts or signals a workflow, and a workflow leaves work to a job in a tenant's lane.
 */
import { StateMachine } from "@effect-raft/core"
import { ClusterMachine, RaftRunner, Step } from "@effect-raft/workflows"
import { assert, it } from "@effect/vitest"
import { Effect, Layer, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { DurableDeferred, Workflow } from "effect/workflow"

const payload = { key: Schema.String, tenant: Schema.String }

/** Counts its commands, each of which schedules one job. */
class Desk extends StateMachine.Service<Desk>()("guide/Desk", {
  state: Schema.Int,
  initial: 0,
  jobs: { Start: { payload }, Approve: { payload }, Print: { payload } },
  commands: {
    PlaceOrder: {
      payload,
      apply: (count, order, meta) => {
        meta.schedule("Start", order)
        return { state: count + 1 }
      }
    },
    ApproveOrder: {
      payload,
      apply: (count, order, meta) => {
        meta.schedule("Approve", order)
        return { state: count + 1 }
      }
    },
    RequestLabel: {
      payload,
      apply: (count, order, meta) => {
        meta.schedule("Print", order)
        return { state: count + 1 }
      }
    }
  }
}) {}

const Order = Workflow.make("Order", { payload, idempotencyKey: ({ key }) => key })
const Approval = DurableDeferred.make("approval", { success: Schema.Boolean })
const Label = DurableDeferred.make("label", { success: Schema.String })

/** An application whose orders wait for an approval and then for a label, which they add to `labels`. */
const makeApp = () => {
  const labels: Array<string> = []
  const printLabel = ({ key }: { key: string }) => Effect.delay(Effect.succeed(key), "1 minute")

  const OrderLive = Order.toLayer(
    Effect.fnUntraced(function* (order) {
      const desk = yield* Desk
      yield* Step.wait(Approval, { timeout: "2 days" })
      yield* Step.make("request label", desk.RequestLabel(order))
      const label = yield* Step.wait(Label, { timeout: "1 day" })
      labels.push(Option.getOrElse(label, () => "none"))
    })
  )

  const Jobs = Desk.layerJobs(
    {
      Start: (order) => Order.execute(order, { discard: true }),
      Approve: (order) => Step.signal(Order, order, Approval, true),
      Print: (order) => Effect.flatMap(printLabel(order), (label) => Step.signal(Order, order, Label, label))
    },
    { lanes: { Print: ({ tenant }) => ({ key: tenant, limit: 1 }) } }
  )

  const app = Layer.merge(OrderLive, Jobs).pipe(
    Layer.provide(RaftRunner.layerMemory),
    Layer.provideMerge(StateMachine.layerMemory([Desk, ClusterMachine]))
  )
  return { app, labels }
}

it.effect.each([
  ["PlaceOrder", "ApproveOrder"],
  ["ApproveOrder", "PlaceOrder"]
] as const)(
  "the workflow finishes after the jobs of %j, and not after the first alone",
  ([first, second]) => {
    const { app, labels } = makeApp()
    const order = { key: "a", tenant: "acme" }
    return Effect.gen(function* () {
      const desk = yield* Desk
      yield* desk[first](order)
      yield* TestClock.adjust("2 minutes")
      assert.isEmpty(labels)

      yield* desk[second](order)
      yield* TestClock.adjust("2 minutes")
      assert.deepEqual(labels, ["a"])
    }).pipe(Effect.provide(app))
  }
)

it.effect("a tenant's workflows get their labels one at a time, and don't delay another tenant's", () => {
  const { app, labels } = makeApp()
  const orders = [
    { key: "acme 1", tenant: "acme" },
    { key: "acme 2", tenant: "acme" },
    { key: "zeta 1", tenant: "zeta" }
  ]
  return Effect.gen(function* () {
    const desk = yield* Desk
    for (const order of orders) {
      yield* desk.PlaceOrder(order)
      yield* desk.ApproveOrder(order)
      yield* TestClock.adjust("1 second")
    }
    // A label takes a minute.
    yield* TestClock.adjust("90 seconds")
    assert.deepEqual(labels, ["acme 1", "zeta 1"])
    yield* TestClock.adjust("1 minute")
    assert.deepEqual(labels, ["acme 1", "zeta 1", "acme 2"])
  }).pipe(Effect.provide(app))
})
