/** The SQL state machine of the scenarios `sqlite-large`, `sqlite-faults` and `start-check`. */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Schema from "effect/Schema"

/**
 * Its tables are made to expose errors of replication:
 *
 * - `entries` holds the bulk of the data. Its `name` has no unique constraint, so a command that is applied
 *   twice leaves its rows twice.
 * - `accounts` has rows that are updated in place. `token` gets a random value with each update, and must
 *   still be the same on all nodes.
 * - `pairs` holds markers, such as the one by which a scenario recognizes its last command.
 */
export class Ledger extends SqlMachine.Service<Ledger>()("bench/Ledger", {
  migrations: [
    `CREATE TABLE entries (id INTEGER PRIMARY KEY, name TEXT NOT NULL, account INTEGER NOT NULL, note TEXT NOT NULL);
     CREATE INDEX by_account ON entries (account);
     CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL, token INTEGER NOT NULL);
     CREATE TABLE pairs (key TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID`
  ],
  commands: {
    // Inserts a row into `entries` for each note, and creates or updates the account.
    Record: {
      payload: { name: Schema.String, account: Schema.Int, notes: Schema.Array(Schema.String) },
      apply: (sql, { account, name, notes }) => {
        for (const note of notes) {
          sql.run`INSERT INTO entries (name, account, note) VALUES (${name}, ${account}, ${note})`
        }
        sql.run`INSERT INTO accounts VALUES (${account}, 1, random())
          ON CONFLICT DO UPDATE SET balance = balance + 1, token = random()`
      }
    },
    Put: {
      payload: { key: Schema.String, value: Schema.String },
      apply: (sql, { key, value }) => {
        sql.run`REPLACE INTO pairs VALUES (${key}, ${value})`
      }
    }
  }
}) {}
