/**
 * A SQL machine for tests of migrations and slow queries: a club whose members may look at its books. It
 * starts with one member, "ann", and one book, which has 300 pages and costs 7.
 */
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

/** The number of books in a test that needs a large table. The test adds them with `Buy`. */
export const bookCount = 20_000

/**
 * A migration that drops the middle column of `books`, so that `price` moves to the position of `pages`. The
 * answer of `Look` shows whether a query has run before or after it.
 */
export const dropPages = "ALTER TABLE books DROP pages"

/** Defines a release of the machine, in which `laterMigrations` follow the one that creates the tables. */
export const makeClub = (...laterMigrations: ReadonlyArray<string>) =>
  SqlMachine.Service<"Club">()("test/Club", {
    migrations: [
      `CREATE TABLE members (name TEXT PRIMARY KEY); INSERT INTO members VALUES ('ann');
       CREATE TABLE books (id INTEGER PRIMARY KEY, pages INT, price INT); INSERT INTO books VALUES (1, 300, 7)`,
      ...laterMigrations
    ],
    // A query that reads a table with that many books exceeds this limit, unless it runs as a slow statement.
    maxQueryRows: bookCount / 2,
    commands: {
      /** Removes all members, so that nobody may call `Look` any more. */
      Revoke: {
        apply: (sql) => {
          sql.run`DELETE FROM members`
        }
      },
      /** Adds `count` books, at least one, which cost 7 each. */
      Buy: {
        payload: { count: Schema.Int },
        apply: (sql, { count }) => {
          sql.run`WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})
            INSERT INTO books (price) SELECT 7 FROM n`
        }
      }
    },
    queries: {
      /** Returns the first book as JSON. Only members may call it. */
      Look: {
        success: Schema.String,
        allow: (sql, _, caller) => sql.get`SELECT 1 FROM members WHERE name = ${caller.id}` !== undefined,
        read: (sql) => JSON.stringify(sql.get`SELECT * FROM books WHERE id = 1`)
      },
      /** Runs the SQL in `text`. The result has commas between values, and spaces between rows. */
      Read: {
        payload: { text: Schema.String },
        success: Schema.String,
        read: (sql, { text }) => sql.executeArrays(text).rows.join(" ")
      }
    }
  })

/** The answer of `Look` before the migration `dropPages`. */
export const oldBook = '{"id":1,"pages":300,"price":7}'

/** The answer of `Look` after the migration `dropPages`. */
export const newBook = '{"id":1,"price":7}'
