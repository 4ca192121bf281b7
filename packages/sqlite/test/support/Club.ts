/** Releases of a machine whose members may look at its books. */
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

export const books = 20_000

/** Moves the column `price` to the place of `pages`. */
export const dropPages = "ALTER TABLE books DROP pages"

export const makeClub = (...later: ReadonlyArray<string>) =>
  SqlMachine.Service<"Club">()("test/Club", {
    migrations: [
      `CREATE TABLE members (name TEXT PRIMARY KEY); INSERT INTO members VALUES ('ann');
       CREATE TABLE books (id INTEGER PRIMARY KEY, pages INT, price INT); INSERT INTO books VALUES (1, 300, 7)`,
      ...later
    ],
    maxQueryRows: books / 2,
    commands: {
      Revoke: {
        apply: (sql) => {
          sql.run`DELETE FROM members`
        }
      },
      Buy: {
        payload: { count: Schema.Int },
        apply: (sql, { count }) => {
          sql.run`WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})
            INSERT INTO books (price) SELECT 7 FROM n`
        }
      }
    },
    queries: {
      Look: {
        success: Schema.String,
        allow: (sql, _, caller) => sql.get`SELECT 1 FROM members WHERE name = ${caller.id}` !== undefined,
        read: (sql) => JSON.stringify(sql.get`SELECT * FROM books WHERE id = 1`)
      },
      Read: {
        payload: { text: Schema.String },
        success: Schema.String,
        read: (sql, { text }) => sql.executeArrays(text).rows.join(" ")
      }
    }
  })

/** The answers of `Look` before and after `dropPages`. */
export const [oldBook, newBook] = ['{"id":1,"pages":300,"price":7}', '{"id":1,"price":7}']
