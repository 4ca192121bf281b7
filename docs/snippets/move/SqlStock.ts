import { Schema } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"

export class SqlStock extends SqlMachine.Service<SqlStock>()("app/SqlStock", {
  migrations: ["CREATE TABLE stock (item TEXT PRIMARY KEY, count INT NOT NULL) STRICT"],
  commands: {
    Set: {
      payload: { item: Schema.String, count: Schema.Int },
      apply: (sql, { count, item }) => {
        sql.run`INSERT INTO stock (item, count) VALUES (${item}, ${count})
          ON CONFLICT DO UPDATE SET count = ${count}`
      }
    },
    Import: {
      payload: { rows: Schema.Array(Schema.Tuple([Schema.String, Schema.Int])) },
      apply: (sql, { rows }) => {
        for (const [item, count] of rows)
          sql.run`INSERT OR IGNORE INTO stock (item, count) VALUES (${item}, ${count})`
      }
    }
  }
}) {}
