/** A table of 100,000 rows, and a query that joins it with itself without a condition. */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"

export class Numbers extends SqlMachine.Service<Numbers>()("test/Numbers", {
  migrations: [
    `CREATE TABLE t (id INTEGER PRIMARY KEY, v INT);
    WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100000) INSERT INTO t SELECT i, i FROM n`
  ],
  queryTimeout: "1 second",
  commands: {
    Add: {
      apply: (sql) => {
        sql.run`INSERT INTO t (v) VALUES (1)`
      }
    }
  },
  queries: {
    Runaway: {
      success: Schema.Int,
      read: (sql) => sql.all`SELECT 1 FROM t a, t b WHERE a.v + b.v < 0`.length
    },
    /** The budget does not count the rows of a table that is named with its schema. */
    Uncounted: {
      success: Schema.Int,
      read: (sql) => sql.all`SELECT 1 FROM main.t a, main.t b WHERE a.v + b.v < 0`.length
    }
  }
}) {}
