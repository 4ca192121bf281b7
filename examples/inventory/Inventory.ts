import { Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"

export class SoldOut extends Schema.TaggedError<SoldOut>()("SoldOut", { item: Schema.String }) {}
export class UnknownItem extends Schema.TaggedError<UnknownItem>()("UnknownItem", { item: Schema.String }) {}

export class Inventory extends SqlMachine.Service<Inventory>()("app/Inventory", {
  migrations: [
    `CREATE TABLE stock (item TEXT PRIMARY KEY, count INT CONSTRAINT shelf CHECK (count <= 100)) STRICT;
    CREATE TABLE orders (id INTEGER PRIMARY KEY, customer TEXT, item TEXT, placed TEXT) STRICT`
  ],
  commands: {
    Restock: {
      payload: { item: Schema.String, count: Schema.Int },
      apply: (sql, { count, item }) => {
        sql.run`INSERT INTO stock (item, count) VALUES (${item}, ${count})
          ON CONFLICT DO UPDATE SET count = count + ${count}`
      }
    },
    Buy: {
      payload: { customer: Schema.String, item: Schema.String },
      success: Schema.Int,
      error: SoldOut,
      apply: (sql, { customer, item }) => {
        const order = sql.get<{ id: number }>`
          INSERT INTO orders (customer, item, placed) VALUES (${customer}, ${item}, datetime('now')) RETURNING id`
        const changedRows = sql.run`UPDATE stock SET count = count - 1 WHERE item = ${item} AND count > 0`
        if (changedRows === 0) return { error: new SoldOut({ item }) }
        return { success: order!.id }
      }
    }
  },
  queries: {
    StockOf: {
      payload: { item: Schema.String },
      success: Schema.Int,
      error: UnknownItem,
      read: (sql, { item }) => {
        const row = sql.get<{ count: number }>`SELECT count FROM stock WHERE item = ${item}`
        return row === undefined ? { error: new UnknownItem({ item }) } : row.count
      }
    },
    OrdersOf: {
      payload: { customer: Schema.String },
      success: Schema.Array(Schema.Struct({ id: Schema.Int })),
      read: (sql, { customer }) =>
        sql.all<{ id: number }>`SELECT id FROM orders WHERE customer = ${customer} ORDER BY id DESC LIMIT 20`
    }
  }
}) {}
