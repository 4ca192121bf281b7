import { Effect, Layer, Schema } from "effect"
import { TestClock } from "effect/testing"
import { StateMachine } from "@effect-raft/core"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"

class Orders extends StateMachine.Service<Orders>()("app/Orders", {
  state: Schema.Int,
  initial: 0,
  jobs: { Bill: { payload: { order: Schema.String, amount: Schema.Int } } },
  commands: {
    Place: {
      payload: { amount: Schema.Int },
      apply: (lastOrderNumber, { amount }, meta) => {
        const orderNumber = lastOrderNumber + 1
        meta.schedule("Bill", { order: `order ${orderNumber}`, amount })
        return { state: orderNumber }
      }
    }
  }
}) {}

class Ledger extends StateMachine.Service<Ledger>()("app/Ledger", {
  state: Schema.Record(Schema.String, Schema.Int),
  initial: {},
  commands: {
    // A job can run twice. Charges are stored by order, so that a repeated charge changes nothing.
    Charge: {
      payload: { order: Schema.String, amount: Schema.Int },
      apply: (charges, { amount, order }) => ({ state: { ...charges, [order]: amount } })
    }
  }
}) {}

const machines = [Orders, Ledger] as const
const app = Orders.layerJobs({ Bill: (bill) => Ledger.use((ledger) => ledger.Charge(bill)) })

it.effect("placing an order charges its amount in the ledger", () =>
  Effect.gen(function* () {
    yield* Orders.use((orders) => orders.Place({ amount: 3 }))
    // Give the job time to run.
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(yield* Ledger.use((ledger) => ledger.state()), { "order 1": 3 })
  }).pipe(Effect.provide(Layer.provideMerge(app, StateMachine.layerMemory(machines))))
)

it.effect("an order is charged, although the leader crashes", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(machines, { size: 3, app })
    yield* cluster.client(Orders).Place({ amount: 3 })
    const leader = yield* cluster.awaitLeader()
    yield* cluster.kill(leader)
    // Give the other nodes time to elect a leader and run the job.
    yield* cluster.advance("10 seconds")
    assert.deepStrictEqual(yield* cluster.client(Ledger).state(), { "order 1": 3 })
  })
)
