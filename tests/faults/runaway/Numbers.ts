/**
 * The SQL machine of `runaway.faults.test.ts`. It has a table of 100,000 rows, and two queries that join that
 * table with itself. No pair of rows meets their condition, so each would have to try all ten billion pairs.
 *
 * The library normally stops such a _runaway_ query, because it counts the rows that a query visits, and
 * limits their number and the query's time.
 */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"

export class Numbers extends SqlMachine.Service<Numbers>()("test/Numbers", {
  migrations: [
    `CREATE TABLE t (id INTEGER PRIMARY KEY, v INT);
    WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100000) INSERT INTO t SELECT i, i FROM n`
  ],
  queryTimeout: "1 second",
  commands: {
    /** An ordinary write, with which the test checks that the cluster still works. */
    Add: {
      apply: (sql) => {
        sql.run`INSERT INTO t (v) VALUES (1)`
      }
    }
  },
  queries: {
    /** The library counts the rows of this query, so it fails with `QueryTooExpensive`. */
    Runaway: {
      success: Schema.Int,
      read: (sql) => sql.all`SELECT 1 FROM t a, t b WHERE a.v + b.v < 0`.length
    },
    /**
     * The same query with the prefix `main.`. The library does not count the rows of a table that is named
     * with its schema, so this query blocks the node that runs it.
     */
    Uncounted: {
      success: Schema.Int,
      read: (sql) => sql.all`SELECT 1 FROM main.t a, main.t b WHERE a.v + b.v < 0`.length
    }
  }
}) {}
