/**
 * Runs the example of the recipe "List a large state in pages" in docs/guides/machines/recipes.md.
 *
 * The guide shows the code between the `guide:` comments word for word, so change both together.
 * code-blocks.test.ts compares them.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"

// guide: machine
import { StateMachine } from "@effect-raft/core"
import { HashMap, Option, Schema } from "effect"

const Order = Schema.Struct({ id: Schema.String, product: Schema.String })
const pageSize = 100

class Orders extends StateMachine.Service<Orders>()("app/Orders", {
  // The orders have the numbers 0 to count - 1, in the order in which they were placed.
  state: Schema.Struct({ count: Schema.Int, byNumber: Schema.HashMap(Schema.Int, Order) }),
  initial: { count: 0, byNumber: HashMap.empty() },
  commands: {
    Place: {
      payload: { products: Schema.Array(Schema.String) },
      apply: ({ byNumber, count }, { products }, meta) => {
        for (const [i, product] of products.entries()) {
          byNumber = HashMap.set(byNumber, count + i, { id: `${meta.index}-${i}`, product })
        }
        return { state: { count: count + products.length, byNumber } }
      }
    }
  },
  queries: {
    Page: {
      payload: { from: Schema.Int },
      success: Schema.Struct({ orders: Schema.Array(Order), next: Schema.NullOr(Schema.Int) }),
      read: ({ byNumber, count }, { from }) => {
        const numbers = Array.from({ length: pageSize }, (_, i) => from + i)
        const orders = numbers.flatMap((number) => Option.toArray(HashMap.get(byNumber, number)))
        return { orders, next: from + pageSize < count ? from + pageSize : null }
      }
    }
  }
}) {}
// guide: end

it.effect("a caller that follows `next` from 0 gets all orders, in the order in which they were placed", () =>
  Effect.gen(function* () {
    const orders = yield* Orders
    // Two full pages, and half of a third.
    const products = Array.from({ length: 2.5 * pageSize }, (_, i) => `product ${i}`)
    yield* orders.Place({ products })

    const listed: Array<string> = []
    let from: number | null = 0
    while (from !== null) {
      const page: Effect.Success<ReturnType<typeof orders.Page>> = yield* orders.Page({ from })
      listed.push(...page.orders.map((order) => order.product))
      from = page.next
    }
    assert.deepStrictEqual(listed, products)
  }).pipe(Effect.provide(Orders.layerMemory))
)

it.effect("orders get different ids, within one command and across commands", () =>
  Effect.gen(function* () {
    const orders = yield* Orders
    yield* orders.Place({ products: ["tea", "tea"] })
    yield* orders.Place({ products: ["tea", "tea"] })
    const page = yield* orders.Page({ from: 0 })
    assert.strictEqual(new Set(page.orders.map((order) => order.id)).size, 4)
  }).pipe(Effect.provide(Orders.layerMemory))
)
