/** The first release of a small ticket shop. `Releases.ts` edits this text. */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"

const migrations = ["CREATE TABLE orders (seat TEXT NOT NULL, price INT NOT NULL, receipt TEXT NOT NULL)"]

export class Shop extends SqlMachine.Service<Shop>()("test/Shop", {
  migrations,
  commands: {
    Buy: {
      payload: { seat: Schema.String },
      success: Schema.Struct({ price: Schema.Int, receipt: Schema.String }),
      allow: () => true,
      apply: (sql, order) => {
        const price = 10
        const receipt = crypto.randomUUID()
        sql.run`INSERT INTO orders (seat, price, receipt) VALUES (${order.seat}, ${price}, ${receipt})`
        return { success: { price, receipt } }
      }
    }
  },
  queries: {
    Count: {
      payload: { seat: Schema.String },
      success: Schema.Int,
      allow: () => true,
      read: (sql, { seat }) => sql.all`SELECT 1 FROM orders WHERE seat = ${seat}`.length
    },
    /** The rows as JSON, with the columns of later releases too. */
    Dump: {
      success: Schema.String,
      read: (sql) => JSON.stringify(sql.all`SELECT * FROM orders ORDER BY seat`)
    }
  }
}) {}
