/** A machine with 30,000 accounts, whose budget of 12,000 rows does not cover one scan. */
import type * as Duration from "effect/Duration"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

export const accounts = 30_000

const schema = `CREATE TABLE accounts (id INTEGER PRIMARY KEY, town TEXT, sum INT, moves INT);
  CREATE TABLE total (moves INT); INSERT INTO total VALUES (0);
  CREATE TABLE banned (id TEXT PRIMARY KEY); CREATE TABLE filler (id INTEGER PRIMARY KEY, bytes BLOB);
  CREATE VIRTUAL TABLE search USING fts5 (text); INSERT INTO search VALUES ('hello world');
  WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${accounts})
  INSERT INTO accounts SELECT i, 'town ' || (i % 7), 100, 0 FROM n`

export const runaway =
  "SELECT count(*) FROM accounts a, accounts b, accounts c WHERE a.sum + b.sum + c.sum = 7"

const sumAbove = (sql: SqlMachine.ReadSql, least: number) =>
  sql.get<{ sum: number }>`SELECT sum(sum) AS sum FROM accounts WHERE sum > ${least}`!.sum

export const makeLedger = (
  queryTimeout: Duration.Input = "1 minute",
  later: ReadonlyArray<string> = [],
  maxQueryRows = 12_000
) => {
  let runs = 0
  class Ledger extends SqlMachine.Service<Ledger>()("test/Ledger", {
    migrations: [schema, ...later],
    maxQueryRows,
    queryTimeout,
    functions: { twice: (value: number) => 2 * value },
    commands: {
      Move: {
        apply: (sql) => {
          sql.run`UPDATE accounts SET sum = sum - 1, moves = moves + 1 WHERE id = 1`
          sql.run`UPDATE accounts SET sum = sum + 1 WHERE id = ${accounts}`
          sql.run`UPDATE total SET moves = moves + 1`
        }
      },
      Write: { payload: { text: Schema.String }, apply: (sql, { text }) => void sql.execute(text) }
    },
    queries: {
      /** Two slow statements and a cheap one, which agree only on one state. */
      Report: {
        success: Schema.Struct({ money: Schema.Int, counted: Schema.Int, recorded: Schema.Int }),
        allow: (sql, _, { id }) => sql.get`SELECT 1 FROM banned WHERE id = ${id}` === undefined,
        read: (sql) => ({
          money: sumAbove(sql, -1e9),
          counted: sql.all<{ moves: number }>`SELECT sum(moves) AS moves FROM accounts`[0]!.moves,
          recorded: sql.get<{ moves: number }>`SELECT moves FROM total`!.moves
        })
      },
      Read: {
        payload: { texts: Schema.Array(Schema.String) },
        success: Schema.String,
        read: (sql, { texts }) => JSON.stringify(texts.map((text) => sql.execute(text)))
      },
      Catching: {
        success: Schema.Int,
        read: (sql) => {
          try {
            return sumAbove(sql, 0)
          } catch {
            return -1
          }
        }
      },
      /** As text, both Buffers are the replacement character. */
      Blobs: {
        success: Schema.String,
        read: (sql) =>
          [0xfe, 0xff]
            .map((byte) => sql.executeArrays("SELECT hex(?), sum(sum) FROM accounts", [Buffer.of(byte)]))
            .map(({ rows }) => rows[0]![0])
            .join()
      },
      /** The prefix `main.` keeps the rows from being counted, like those of a large full-text index. */
      Search: {
        payload: { word: Schema.String },
        success: Schema.Int,
        read: (sql, { word }) =>
          sql.get<{ n: number }>`SELECT count(*) AS n FROM search(${word}), main.accounts a, main.accounts b
            WHERE a.id <= 1000 AND a.sum + b.sum = 7`!.n
      },
      Changing: { success: Schema.Int, read: (sql) => sumAbove(sql, -++runs) },
      FirstOfMany: {
        success: Schema.Int,
        read: (sql) =>
          sql.get<{ id: number }>`SELECT a.id FROM accounts a CROSS JOIN accounts b WHERE a.id + 0 > 20000`!
            .id
      },
      Values: {
        success: Schema.String,
        read: (sql) => {
          const text = "SELECT sum(sum), typeof(?), typeof(?), ?, x'07' FROM accounts"
          const row = sql.executeArrays(text, [new Uint8Array(), 5, 2n ** 62n]).rows[0]!
          // The next run must not see this change.
          ;(row[4] as Uint8Array)[0]! += 1
          return `${row.join()} ${sumAbove(sql, 0)}`
        }
      }
    }
  }) {}
  return Ledger
}
