import { Effect } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"
import { assert, it } from "@effect/vitest"
import { Inventory } from "./Inventory.ts"

it.effect("OrdersOf finds an order, with a table scan", () =>
  Effect.gen(function* () {
    const shop = yield* Inventory
    yield* shop.Restock({ item: "tea", count: 1 })
    const id = yield* shop.Buy({ customer: "ann", item: "tea" })
    assert.deepEqual(yield* shop.OrdersOf({ customer: "ann" }), [{ id }])
    assert.deepInclude(SqlMachine.fullScans(Inventory)[0], { handler: "OrdersOf", plan: "SCAN orders" })
  }).pipe(Effect.provide(Inventory.layerMemory))
)
