import { Effect } from "effect"
import { assert, it } from "@effect/vitest"
import { Inventory, SoldOut, UnknownItem } from "./Inventory.ts"

it.effect("the last tea is sold once", () =>
  Effect.gen(function* () {
    const shop = yield* Inventory
    yield* shop.Restock({ item: "tea", count: 1 })
    const id = yield* shop.Buy({ customer: "ann", item: "tea" })
    assert.deepEqual(yield* shop.OrdersOf({ customer: "ann" }), [{ id }])
    assert.strictEqual(yield* shop.StockOf({ item: "tea" }), 0)

    // Effect.flip turns the expected error into the result.
    assert.instanceOf(yield* Effect.flip(shop.Buy({ customer: "bob", item: "tea" })), SoldOut)
    assert.deepEqual(yield* shop.OrdersOf({ customer: "bob" }), [])
  }).pipe(Effect.provide(Inventory.layerMemory))
)

it.effect("an unknown item is an error that the caller can catch", () =>
  Effect.gen(function* () {
    const shop = yield* Inventory
    assert.instanceOf(yield* Effect.flip(shop.StockOf({ item: "jam" })), UnknownItem)

    const stockOrZero = shop
      .StockOf({ item: "jam" })
      .pipe(Effect.catchTag("UnknownItem", () => Effect.succeed(0)))
    assert.strictEqual(yield* stockOrZero, 0)
  }).pipe(Effect.provide(Inventory.layerMemory))
)
