import { Effect } from "effect"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { copy } from "./copy.ts"
import { FrozenStock } from "./FrozenStock.ts"
import { SqlStock } from "./SqlStock.ts"
import { Stock } from "./Stock.ts"

it.effect("the writes stop, the rows are copied, and the nodes run without the old machine", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make([FrozenStock, SqlStock], { startWith: Stock })
    yield* cluster.remote(Stock, yield* cluster.awaitLeader()).Set({ item: "nail", count: 7 })
    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, [FrozenStock, SqlStock])
    yield* cluster.advance("2 seconds")
    const leader = yield* cluster.awaitLeader()
    const refused = yield* Effect.flip(cluster.remote(Stock, leader).Set({ item: "nail", count: 8 }))
    assert.strictEqual(refused.reason._tag, "InvalidInput")

    yield* Effect.replicateEffect(copy, 2).pipe(
      Effect.provideService(FrozenStock, cluster.client(FrozenStock)),
      Effect.provideService(SqlStock, cluster.client(SqlStock))
    )
    yield* cluster.drive(cluster.node(leader).removeMachine(FrozenStock.key))
    yield* cluster.advance("2 seconds")
    for (const nodeId of cluster.nodeIds) {
      yield* cluster.deploy(nodeId, SqlStock)
      const rows = cluster.machineNode(SqlStock, nodeId).read((sql) => sql.all`SELECT * FROM stock`)
      assert.deepEqual(yield* cluster.drive(rows), [{ item: "nail", count: 7 }])
    }
  })
)
