/**
 * Tests "Keep the ids of a rebuilt table" of docs/guides/sql/migrations.md, in simulated clusters. A release
 * rebuilds the table `orders` to make its column `seat` NOT NULL.
 */
import { SqlMachine } from "@effect-raft/sqlite"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Effect, Schema } from "effect"

// guide: rebuild
const rebuildOrders = `
  CREATE TABLE new_orders (id INTEGER PRIMARY KEY AUTOINCREMENT, seat TEXT NOT NULL);

  -- Give the new table the counter of the old one.
  INSERT OR IGNORE INTO new_orders (id) SELECT seq FROM sqlite_sequence WHERE name = 'orders';
  DELETE FROM new_orders;

  INSERT INTO new_orders (id, seat) SELECT id, seat FROM orders;
  DROP TABLE orders;
  ALTER TABLE new_orders RENAME TO orders`
// guide: end

/** The same migration without the guide's two statements. */
const plainRebuild = rebuildOrders.replace(/-- Give[^]*DELETE FROM new_orders;/, "")

const makeRelease = (...laterMigrations: ReadonlyArray<string>) => {
  class Orders extends SqlMachine.Service<Orders>()("app/Orders", {
    migrations: ["CREATE TABLE orders (id INTEGER PRIMARY KEY AUTOINCREMENT, seat TEXT)", ...laterMigrations],
    commands: {
      Add: {
        apply: (sql) => {
          sql.run`INSERT INTO orders (seat) VALUES ('A1')`
        }
      },
      Remove: {
        payload: { id: Schema.Int },
        apply: (sql, { id }) => {
          sql.run`DELETE FROM orders WHERE id = ${id}`
        }
      }
    }
  }) {}
  return Orders
}

/** Adds and removes orders, releases the migration, and adds one more. Returns the ids of all orders. */
const idsAfter = Effect.fnUntraced(function* (migration: string, added: number, removed: Array<number>) {
  const Deployed = makeRelease()
  const Next = makeRelease(migration)
  const cluster = yield* RaftTest.make(Next, { startWith: Deployed })
  const deployed = cluster.remote(Deployed, yield* cluster.awaitLeader())
  for (let count = 0; count < added; count++) yield* deployed.Add()
  for (const id of removed) yield* deployed.Remove({ id })

  for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, Next)
  yield* cluster.client(Next).Add()
  const sql = cluster.stateOf(Next, yield* cluster.awaitLeader())
  return sql.all<{ id: number }>`SELECT id FROM orders ORDER BY id`.map(({ id }) => id)
})

it.effect("the test of a release refuses a plain rebuild, even if no order was deleted", () =>
  Effect.gen(function* () {
    const { message } = yield* Effect.flip(idsAfter(plainRebuild, 0, []))
    assert.include(message, "rebuilds the table orders without its AUTOINCREMENT counter")
  })
)

it.effect.each([
  { table: "whose newest row was deleted", added: 2, removed: [2], expected: [1, 3] },
  { table: "whose newest row still exists", added: 2, removed: [], expected: [1, 2, 3] },
  { table: "whose rows were all deleted", added: 2, removed: [1, 2], expected: [3] },
  { table: "that has never had a row", added: 0, removed: [], expected: [1] }
])(
  "the guide's rebuild of a table $table keeps the rows, and repeats no id",
  ({ added, expected, removed }) =>
    Effect.gen(function* () {
      assert.deepEqual(yield* idsAfter(rebuildOrders, added, removed), expected)
    })
)
