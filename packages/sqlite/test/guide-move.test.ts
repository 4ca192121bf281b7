/** The SQLite guide's move from a Schema state. */
import { StateMachine } from "@effect-raft/core"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../src/SqlMachine.ts"

class Stock extends StateMachine.Service<Stock>()("app/Stock", {
  state: Schema.Record(Schema.String, Schema.Int),
  initial: {},
  commands: {
    Set: {
      payload: { item: Schema.String, count: Schema.Int },
      apply: (stock, { count, item }) => ({ state: { ...stock, [item]: count } })
    }
  }
}) {}

class Frozen extends StateMachine.Service<Frozen>()("app/Stock", { previous: Stock, without: ["Set"] }) {}

class SqlStock extends SqlMachine.Service<SqlStock>()("app/SqlStock", {
  migrations: ["CREATE TABLE stock (item TEXT PRIMARY KEY, count INT NOT NULL) STRICT"],
  commands: {
    Import: {
      payload: { rows: Schema.Array(Schema.Tuple([Schema.String, Schema.Int])) },
      apply: (sql, { rows }) => {
        for (const [item, count] of rows) sql.run`INSERT OR IGNORE INTO stock VALUES (${item}, ${count})`
      }
    }
  }
}) {}

const copy = Effect.gen(function* () {
  const stock = yield* (yield* Frozen).state()
  for (const rows of Array.chunksOf(Object.entries(stock), 500)) yield* (yield* SqlStock).Import({ rows })
})

it.effect("the writes stop, the rows are copied, and the nodes run without the old machine", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make([Frozen, SqlStock], { startWith: Stock })
    yield* cluster.remote(Stock, yield* cluster.awaitLeader()).Set({ item: "nail", count: 7 })
    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, [Frozen, SqlStock])
    yield* cluster.advance("2 seconds")
    const leader = yield* cluster.awaitLeader()
    const refused = yield* Effect.flip(cluster.remote(Stock, leader).Set({ item: "nail", count: 8 }))
    assert.strictEqual(refused.reason._tag, "InvalidCommand")

    yield* Effect.replicateEffect(copy, 2).pipe(
      Effect.provideService(Frozen, cluster.client(Frozen)),
      Effect.provideService(SqlStock, cluster.client(SqlStock))
    )
    yield* cluster.drive(cluster.node(leader).removeMachine(Frozen.key))
    yield* cluster.advance("2 seconds")
    for (const nodeId of cluster.nodeIds) {
      yield* cluster.deploy(nodeId, SqlStock)
      const rows = cluster.machineNode(SqlStock, nodeId).read((sql) => sql.all`SELECT * FROM stock`)
      assert.deepEqual(yield* cluster.drive(rows), [{ item: "nail", count: 7 }])
    }
  })
)
