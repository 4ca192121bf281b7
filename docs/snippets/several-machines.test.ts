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
      apply: (placed, { amount }, meta) => {
        meta.schedule("Bill", { order: `order ${placed + 1}`, amount })
        return { state: placed + 1 }
      }
    }
  }
}) {}

class Ledger extends StateMachine.Service<Ledger>()("app/Ledger", {
  state: Schema.Record(Schema.String, Schema.Int),
  initial: {},
  commands: {
    // A job can run twice, so a second charge for the same order changes nothing.
    Charge: {
      payload: { order: Schema.String, amount: Schema.Int },
      apply: (charges, { amount, order }) => ({ state: { ...charges, [order]: amount } })
    }
  }
}) {}

const machines = [Orders, Ledger] as const
const app = Orders.layerJobs({ Bill: (bill) => Ledger.use((ledger) => ledger.Charge(bill)) })

it.effect("an order is charged", () =>
  Effect.gen(function* () {
    yield* Orders.use((orders) => orders.Place({ amount: 3 }))
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(yield* Ledger.use((ledger) => ledger.state()), { "order 1": 3 })
  }).pipe(Effect.provide(Layer.provideMerge(app, StateMachine.layerMemory(machines))))
)

it.effect("an order is charged, although the leader crashes", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(machines, { size: 3, app })
    yield* cluster.client(Orders).Place({ amount: 3 })
    yield* cluster.kill(yield* cluster.awaitLeader())
    yield* cluster.advance("10 seconds")
    assert.deepStrictEqual(yield* cluster.client(Ledger).state(), { "order 1": 3 })
  })
)
