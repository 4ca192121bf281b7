/** Rehearses the steps of docs/guides/sql/move-from-memory.md on a simulated cluster. */
import { Effect } from "effect"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { copy } from "./copy.ts"
import { FrozenStock } from "./FrozenStock.ts"
import { SqlStock } from "./SqlStock.ts"
import { Stock } from "./Stock.ts"

it.effect("after a move to SQL, every node has the data and runs without the old machine", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make([FrozenStock, SqlStock], { startWith: Stock })
    const firstLeader = yield* cluster.awaitLeader()
    yield* cluster.remote(Stock, firstLeader).Set({ item: "nail", count: 7 })

    // Release both machines, and give the cluster time to switch. The old machine then refuses writes.
    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, [FrozenStock, SqlStock])
    yield* cluster.advance("2 seconds")
    const leader = yield* cluster.awaitLeader()
    const refused = yield* Effect.flip(cluster.remote(Stock, leader).Set({ item: "nail", count: 8 }))
    assert.strictEqual(refused.reason._tag, "InvalidInput")

    // Copy the data twice, to show that it is safe to repeat the copy.
    yield* Effect.replicateEffect(copy, 2).pipe(
      Effect.provideService(FrozenStock, cluster.client(FrozenStock)),
      Effect.provideService(SqlStock, cluster.client(SqlStock))
    )

    // Remove the old machine. Each node needs time to take a snapshot before it can start without it.
    yield* cluster.drive(cluster.node(leader).removeMachine(FrozenStock.key))
    yield* cluster.advance("2 seconds")

    // Release only the SQL machine.
    for (const nodeId of cluster.nodeIds) {
      yield* cluster.deploy(nodeId, SqlStock)
      const readRows = cluster.machineNode(SqlStock, nodeId).read((sql) => sql.all`SELECT * FROM stock`)
      assert.deepEqual(yield* cluster.drive(readRows), [{ item: "nail", count: 7 }])
    }
  })
)
