/**
 * A migration that would lower an AUTOINCREMENT counter is refused before it enters the log. The first tests
 * compare the prediction with what the scripts really do. The others use nodes as in production, with their
 * data in memory. The refusals of a test cluster and of a development node are tested in
 * tests/docs/guide-rebuild.test.ts and in `dev.process.test.ts` of the package `node`.
 */
import { RaftNode, RaftStorage, RaftTransport } from "@effect-raft/core"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import { TestClock } from "effect/testing"
import type { ListedMigration } from "../../src/internal/sql/CounterTrial.ts"
import { inMemory } from "../../src/internal/sql/Database.ts"
import { findIdReuse } from "../../src/internal/sql/RebuildCheck.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"

/** Its constraints would reject a row that has only an id. */
const create = (table: string) =>
  `CREATE TABLE ${table} (id INTEGER PRIMARY KEY AUTOINCREMENT,
     guest INT NOT NULL REFERENCES guests CHECK (guest > 0), twice INT AS (2 * guest)) STRICT;`
const copy = (to: string, from: string) => `INSERT INTO ${to} (id, guest) SELECT id, guest FROM ${from};`
const replace = "DROP TABLE orders; ALTER TABLE `__new_orders` RENAME TO `orders`;"
const rebuild = (from = "orders") => create("__new_orders") + copy("__new_orders", from) + replace
const renameFirst = `ALTER TABLE orders RENAME TO old; ${create("orders")} ${copy("orders", "old")} DROP TABLE old;`
const swap = `${create("new_orders")} ${copy("new_orders", "orders")}
  ALTER TABLE orders RENAME TO old_orders; ALTER TABLE new_orders RENAME TO orders; DROP TABLE old_orders;`

const schema = `CREATE TABLE guests (n INTEGER PRIMARY KEY, host INT REFERENCES guests (n), name TEXT);
  INSERT INTO guests VALUES (1, NULL, 'ann'), (2, 1, 'bob'); ${create("orders")}`

describe("the prediction", () => {
  /** Has had the orders 1 to 3, and has deleted one of them. */
  const withDeleted = (id: number) =>
    inMemory([
      schema,
      `CREATE VIRTUAL TABLE search USING fts5(name); CREATE VIEW names AS SELECT name FROM guests;
       CREATE TRIGGER counted AFTER INSERT ON orders BEGIN INSERT INTO search VALUES (new.guest); END;
       CREATE VIRTUAL TABLE places USING rtree(id, low, high); CREATE INDEX by_day ON guests (date(name));
       CREATE TABLE settings (value INT); INSERT INTO settings VALUES (1);
       INSERT INTO orders (guest) VALUES (1), (1), (2); DELETE FROM orders WHERE id = ${id}`
    ])
  const toPending = (scripts: ReadonlyArray<string>) => scripts.map((sql) => ({ sql }))
  const counterOf = (database: ReturnType<typeof inMemory>) =>
    database.get<{ seq: number }>`SELECT seq FROM sqlite_sequence WHERE name = 'orders' COLLATE NOCASE`
      ?.seq ?? 0

  /** Each has the index of the script that loses the counter. */
  const lossy = [
    ["a plain rebuild", 0, [rebuild()]],
    ["a rebuild that renames the old table first", 0, [renameFirst]],
    ["a rebuild that changes the name's case", 0, [rebuild().replace("`orders`", "Orders")]],
    ["a rebuild that joins a parent", 0, [rebuild("orders JOIN guests ON n = guest")]],
    ["a rebuild that leaves out the newest row", 0, [rebuild("orders WHERE guest = 1")]],
    ["a rebuild after a deletion", 1, ["DELETE FROM orders WHERE guest = 2", rebuild()]],
    ["a rebuild before a new row with a parent", 0, [rebuild(), "INSERT INTO guests VALUES (3, 1, 'cy')"]],
    [
      "a rebuild beside a new row that needs an existing one",
      0,
      [`CREATE TABLE hosts (n NOT NULL); INSERT INTO hosts SELECT min(n) FROM guests; ${rebuild()}`]
    ],
    ["a rebuild in two migrations", 0, rebuild().split(/(?=ALTER)/)],
    [
      "a rebuild that needs an unrelated row",
      0,
      [rebuild().replace("SELECT id, guest", "SELECT id, (SELECT value FROM settings)")]
    ]
  ] as const

  for (const deleted of [1, 3])
    it.each(lossy)(
      `without order ${deleted}, %s is refused if it really lowers the counter`,
      (_, at, scripts) => {
        const database = withDeleted(deleted)
        assert.strictEqual(findIdReuse(database.db, toPending(scripts), "Any")?.at, at)
        const predicted = findIdReuse(database.db, toPending(scripts), "Current")
        database.migrate(scripts)
        assert.strictEqual(predicted?.at, counterOf(database) < 3 ? at : undefined)
      }
    )

  /** The statements that the refusal of `script` suggests, with the names filled in. */
  const suggestedFor = (script: string, newTable: string, oldTable: string) => {
    const { error } = findIdReuse(withDeleted(3).db, [{ sql: script }], "Current")!
    const [statements] = /CREATE TRIGGER.*DROP TRIGGER \w+;/s.exec(error)!
    return statements.replaceAll("<new>", newTable).replaceAll("<old>", oldTable)
  }
  const idsOf = (database: ReturnType<typeof inMemory>) =>
    database.executeArrays("SELECT id FROM orders ORDER BY id").rows.flat()

  it.each([
    ["renames the new table last", rebuild(), "__new_orders", "orders"],
    ["renames the old table first", renameFirst, "orders", "old"],
    ["swaps the two tables", swap, "new_orders", "orders"],
    ["has no constraints", swap.replace("NOT NULL", ""), "new_orders", "ORDERS"]
  ])(
    "the suggested statements keep the rows and the counter if a rebuild %s",
    (_, script, newTable, oldTable) => {
      const database = withDeleted(3)
      const corrected = script.replace("STRICT;", `STRICT; ${suggestedFor(script, newTable, oldTable)}`)
      assert.isUndefined(findIdReuse(database.db, [{ sql: corrected }], "Any"))
      database.migrate([corrected, "INSERT INTO orders (guest) VALUES (1)"])
      assert.deepEqual(idsOf(database), [1, 2, 4])
    }
  )

  it.each(["orders", "guests"])(
    "the suggested statements leave %s alone if it is named by mistake",
    (table) => {
      const database = withDeleted(1)
      const addOrder = "INSERT INTO orders (guest) VALUES (1);"
      database.migrate([addOrder + suggestedFor(swap, table, "orders")])
      assert.deepEqual(idsOf(database), [2, 3, 4])
      assert.deepEqual(database.executeArrays("SELECT n FROM guests ORDER BY n").rows, [[1], [2]])
    }
  )

  it.each([
    ["drops the table", "DROP TABLE orders"],
    ["renames the table", "ALTER TABLE orders RENAME TO purchases"],
    ["removes AUTOINCREMENT", rebuild().replace("AUTOINCREMENT", "")],
    ["fails, which the cluster reports", `${rebuild()} DROP TABLE missing`]
  ])("a migration that %s is not refused", (_, sql) => {
    const { db } = withDeleted(3)
    for (const rows of ["Any", "Current"] as const) assert.isUndefined(findIdReuse(db, [{ sql }], rows))
  })

  it("a rebuild that needs an existing row to keep the counter is not refused", () => {
    const keepCounter = `INSERT INTO __new_orders (id, guest)
      SELECT seq, (SELECT min(n) FROM guests) FROM sqlite_sequence WHERE name = 'orders'; DELETE FROM __new_orders;`
    const sql = rebuild().replace("STRICT;", `STRICT; ${keepCounter}`)
    const { db } = withDeleted(3)
    for (const rows of ["Any", "Current"] as const) assert.isUndefined(findIdReuse(db, [{ sql }], rows))
  })

  it("a row whose generated column can't be computed does not prevent the prediction", () => {
    const database = withDeleted(3)
    // No guest's name is valid JSON.
    database.migrate(["ALTER TABLE guests ADD age AS (name ->> 'age')"])
    assert.strictEqual(findIdReuse(database.db, [{ sql: rebuild() }], "Current")?.at, 0)
  })

  it("a table is followed to its new name", () => {
    const rebuildPurchases = rebuild().replaceAll("orders", "purchases")
    const pending = toPending(["ALTER TABLE orders RENAME TO purchases", rebuildPurchases])
    assert.strictEqual(findIdReuse(withDeleted(3).db, pending, "Current")?.at, 1)
  })

  it("a table that a runAsIs migration has dropped may be created again without its counter", () => {
    const pending = [{ sql: "DROP TABLE orders", runAsIs: true }, { sql: create("orders") }]
    assert.isUndefined(findIdReuse(withDeleted(3).db, pending, "Any"))
  })

  it("runAsIs excuses only its own migration", () => {
    const pending: Array<ListedMigration> = [{ sql: rebuild(), runAsIs: true }, { sql: rebuild() }]
    assert.isUndefined(findIdReuse(withDeleted(3).db, pending.slice(0, 1), "Any"))
    assert.strictEqual(findIdReuse(withDeleted(3).db, pending, "Any")?.at, 1)
  })
})

describe("a cluster in production", () => {
  type Later = ReadonlyArray<string | { name: string; sql: string; runAsIs: boolean }>
  const define = (later: Later) =>
    class Orders extends SqlMachine.Service<Orders>()("test/Orders", {
      migrations: [schema, ...later],
      commands: {
        Place: {
          success: Schema.Int,
          apply: (sql) => ({
            success: sql.get<{ id: number }>`INSERT INTO orders (guest) VALUES (1) RETURNING id`!.id
          })
        },
        Delete: {
          payload: { id: Schema.Int },
          apply: (sql, { id }) => {
            sql.run`DELETE FROM orders WHERE id = ${id}`
          }
        }
      }
    }) {}

  /** Runs a call while the clock advances, for long enough to elect a leader. */
  const drive = Effect.fnUntraced(function* <A, E, R>(call: Effect.Effect<A, E, R>) {
    const fiber = yield* Effect.forkChild(call)
    while (fiber.pollUnsafe() === undefined) yield* TestClock.adjust("50 millis")
    return yield* Fiber.join(fiber)
  })

  const members = { n1: "n1", n2: "n2", n3: "n3" }

  /** Starts a node. It keeps its storage when it is stopped. */
  const start = Effect.fnUntraced(function* (nodeId: string, later: Later) {
    const Orders = define(later)
    const scope = yield* Scope.fork(yield* Effect.scope)
    const context = yield* drive(Layer.buildWithScope(Orders.layer({ nodeId, members }), scope))
    const node = Context.get(context, RaftNode.RaftNode)
    return { node, orders: Context.get(context, Orders), stop: Scope.close(scope, Exit.void) }
  })

  /** Places the orders 1 and 2. Then it stops n3, and deletes an order, so that n3 does not know of that. */
  const prepare = Effect.fnUntraced(function* (deleted: number, later: Later = []) {
    const n1 = yield* start("n1", later)
    yield* start("n2", later)
    const n3 = yield* start("n3", later)
    yield* drive(Effect.andThen(n3.orders.Place(), n3.orders.Place()))
    yield* TestClock.adjust("1 second")
    yield* drive(n3.stop)
    yield* drive(n1.orders.Delete({ id: deleted }))
    return n1
  })

  const inMemoryWithoutLogs = Effect.provide([
    RaftTransport.layerMemory,
    RaftStorage.layerMemory,
    Logger.layer([])
  ])

  it.effect(
    "if the newest order was deleted, a rebuild stops only the node that brings it, and runAsIs runs it",
    () =>
      Effect.gen(function* () {
        const n1 = yield* prepare(2)
        const refused = yield* start("n3", [rebuild()])
        const { message } = yield* drive(Effect.flip(refused.node.failure))
        assert.match(message, /migration 2 .*AUTOINCREMENT counter.*runAsIs: true/s)
        const { machines } = yield* n1.node.status
        assert.deepInclude(machines[0]!.migrations, { applied: 1, failed: [] })

        yield* drive(refused.stop)
        const overriding = yield* start("n3", [{ name: "rebuild", sql: rebuild(), runAsIs: true }])
        assert.strictEqual(yield* drive(overriding.orders.Place()), 2)

        // Once the rebuild is in the log, it is not refused any more.
        yield* drive(Effect.andThen(overriding.orders.Delete({ id: 2 }), overriding.stop))
        assert.strictEqual(yield* drive((yield* start("n3", [rebuild()])).orders.Place()), 3)
      }).pipe(inMemoryWithoutLogs)
  )

  it.effect("if only an older order was deleted, a rebuild runs", () =>
    Effect.gen(function* () {
      yield* prepare(1)
      assert.strictEqual(yield* drive((yield* start("n3", [rebuild()])).orders.Place()), 3)
    }).pipe(inMemoryWithoutLogs)
  )

  it.effect("a new cluster accepts a rebuild in its history, and then later migrations", () =>
    Effect.gen(function* () {
      yield* prepare(2, [rebuild()])
      const n3 = yield* start("n3", [rebuild(), "CREATE TABLE t (a); DROP TABLE t"])
      assert.strictEqual(yield* drive(n3.orders.Place()), 3)
    }).pipe(inMemoryWithoutLogs)
  )
})
