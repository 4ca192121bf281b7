import { Effect } from "effect"
import { TestClock } from "effect/testing"
import { SqlMachine } from "@effect-raft/sqlite"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Inventory } from "./Inventory.ts"
import { Orders } from "./Orders.ts"

it.effect("the last item is sold once, although the network is partitioned", () =>
  Effect.gen(function* () {
    yield* TestClock.setTime(Date.parse("2030-01-01T12:00:00Z"))
    const cluster = yield* RaftTest.make(Inventory)
    yield* cluster.client(Inventory).Restock({ item: "tea", count: 1 })
    const old = yield* cluster.awaitLeader()
    const majority = cluster.nodeIds.filter((nodeId) => nodeId !== old)
    yield* cluster.partition([old], majority)
    const lost = yield* Effect.flip(cluster.at(Inventory, old).Buy({ customer: "ann", item: "tea" }))
    assert.strictEqual(lost._tag, "RaftError")
    const leader = cluster.at(Inventory, yield* cluster.awaitLeader({ among: majority }))
    yield* leader.Buy({ customer: "bob", item: "tea" })
    yield* cluster.heal
    assert.strictEqual((yield* Effect.flip(leader.Buy({ customer: "ann", item: "tea" })))._tag, "SoldOut")
    yield* cluster.advance("5 seconds")
    const orders = cluster.stateOf(Inventory, old).all`SELECT customer, date(placed) AS day FROM orders`
    assert.deepEqual(orders, [{ customer: "bob", day: "2030-01-01" }])
  })
)

it.effect("a full shelf is a typed error", () =>
  Effect.gen(function* () {
    const shop = yield* Inventory
    const error = yield* Effect.flip(shop.Restock({ item: "tea", count: 101 }))
    assert.deepEqual(error, new SqlMachine.ConstraintViolated({ kind: "Check", constraint: "shelf" }))
  }).pipe(Effect.provide(Inventory.layerMemory))
)

it.effect("Kysely builds the statement of a command", () =>
  Effect.gen(function* () {
    const shop = yield* Orders
    for (const item of ["tea", "jam", "tea"]) yield* shop.Place({ customer: "ann", item })
    assert.deepEqual(yield* shop.Forget({ customer: "ann", item: "tea" }), [1, 3])
    assert.deepEqual(yield* shop.Forget({ customer: "ann" }), [2])
  }).pipe(Effect.provide(Orders.layerMemory))
)
