import { Effect } from "effect"
import { TestClock } from "effect/testing"
import { SqlMachine } from "@effect-raft/sqlite"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Inventory } from "./Inventory.ts"
import { Orders } from "./Orders.ts"

it.effect("the last item is sold once, although the network is partitioned", () =>
  Effect.gen(function* () {
    // An order's date follows the test clock, as the last assertion checks.
    yield* TestClock.setTime(Date.parse("2030-01-01T12:00:00Z"))
    const cluster = yield* RaftTest.make(Inventory)
    yield* cluster.client(Inventory).Restock({ item: "tea", count: 1 })

    // Ann tries to buy at a leader that is cut off from the other nodes.
    const oldLeader = yield* cluster.awaitLeader()
    const majority = cluster.nodeIds.filter((nodeId) => nodeId !== oldLeader)
    yield* cluster.partition([oldLeader], majority)
    const atOldLeader = cluster.at(Inventory, oldLeader)
    const cutOffError = yield* Effect.flip(atOldLeader.Buy({ customer: "ann", item: "tea" }))
    assert.strictEqual(cutOffError._tag, "RaftError")

    // The other nodes elect a new leader, which sells the tea to Bob.
    const newLeader = yield* cluster.awaitLeader({ among: majority })
    const atNewLeader = cluster.at(Inventory, newLeader)
    yield* atNewLeader.Buy({ customer: "bob", item: "tea" })

    yield* cluster.heal
    const retryError = yield* Effect.flip(atNewLeader.Buy({ customer: "ann", item: "tea" }))
    assert.strictEqual(retryError._tag, "SoldOut")

    // Once the old leader has caught up, it has only Bob's order.
    yield* cluster.advance("5 seconds")
    const sql = cluster.stateOf(Inventory, oldLeader)
    const orders = sql.all`SELECT customer, date(placed) AS day FROM orders`
    assert.deepEqual(orders, [{ customer: "bob", day: "2030-01-01" }])
  })
)

it.effect("restocking beyond the shelf's limit of 100 fails with ConstraintViolated", () =>
  Effect.gen(function* () {
    const shop = yield* Inventory
    const error = yield* Effect.flip(shop.Restock({ item: "tea", count: 101 }))
    assert.deepEqual(error, new SqlMachine.ConstraintViolated({ kind: "Check", constraint: "shelf" }))
  }).pipe(Effect.provide(Inventory.layerMemory))
)

it.effect("Forget, built with Kysely, deletes a customer's orders of one item or of all items", () =>
  Effect.gen(function* () {
    const shop = yield* Orders
    for (const item of ["tea", "jam", "tea"]) yield* shop.Place({ customer: "ann", item })
    // The orders have the ids 1, 2 and 3. Forget returns the ids that it has deleted.
    assert.deepEqual(yield* shop.Forget({ customer: "ann", item: "tea" }), [1, 3])
    assert.deepEqual(yield* shop.Forget({ customer: "ann" }), [2])
  }).pipe(Effect.provide(Orders.layerMemory))
)
