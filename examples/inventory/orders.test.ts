import { Effect } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"
import { assert, it } from "@effect/vitest"
import { Inventory } from "./Inventory.ts"

it.effect("fullScans reports that OrdersOf reads the whole table to find an order", () =>
  Effect.gen(function* () {
    const shop = yield* Inventory
    yield* shop.Restock({ item: "tea", count: 1 })
    const id = yield* shop.Buy({ customer: "ann", item: "tea" })
    assert.deepEqual(yield* shop.OrdersOf({ customer: "ann" }), [{ id }])

    // There is no index on `customer`. fullScans lists the statements that have read a whole table.
    assert.deepInclude(SqlMachine.fullScans(Inventory)[0], { handler: "OrdersOf", plan: "SCAN orders" })
  }).pipe(Effect.provide(Inventory.layerMemory))
)
