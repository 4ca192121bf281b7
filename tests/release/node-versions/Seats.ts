/**
 * An application whose SQL depends on the version of SQLite in `Draw` and in an index. This file is also its
 * `--module`.
 */
import { SqlMachine } from "@effect-raft/sqlite"
import * as Schema from "effect/Schema"

export class Seats extends SqlMachine.Service<Seats>()("test/Seats", {
  migrations: [
    // More seats than a digest reads.
    `CREATE TABLE seats (id INTEGER PRIMARY KEY, holder TEXT UNIQUE, visits INT DEFAULT 0);
     WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 30000) INSERT INTO seats (id) SELECT i FROM n;
     CREATE TABLE wanted (seat INT); INSERT INTO wanted VALUES (29000);
     CREATE TABLE spare (seat INT); INSERT INTO spare VALUES (28000);
     CREATE TABLE payments (amount REAL); CREATE INDEX by_json ON payments (json_object('amount', amount))`
  ],
  commands: {
    /** Also changes the previous row, which fails if its entry in the index has other digits. */
    Pay: {
      apply: (sql) => {
        sql.run`UPDATE payments SET amount = amount / 7 WHERE rowid = (SELECT max(rowid) FROM payments)`
        sql.run`INSERT INTO payments VALUES (1 / 3.0)`
      }
    },
    /** SQLite 3.53 and 3.54 choose different rows. */
    Draw: {
      payload: { holder: Schema.String },
      success: Schema.Int,
      apply: (sql, { holder }) => ({
        success: sql.get<{ id: number }>`
          UPDATE seats SET holder = ${holder}
          WHERE id = (SELECT seat FROM wanted UNION SELECT seat FROM spare LIMIT 1) RETURNING id`!.id
      })
    },
    Visit: {
      payload: { holder: Schema.String },
      apply: (sql, { holder }) => {
        sql.run`UPDATE seats SET visits = visits + 1 WHERE holder = ${holder}`
      }
    }
  },
  queries: {
    Payments: {
      success: Schema.Int,
      read: (sql) => sql.get<{ n: number }>`SELECT count(*) AS n FROM payments`!.n
    },
    Held: {
      success: Schema.String,
      read: (sql) =>
        sql
          .executeArrays("SELECT holder, id, visits FROM seats WHERE holder > '' ORDER BY holder")
          .rows.join(" ")
    }
  }
}) {}
