/** A statement that writes ends at its command's deadline. */
import { expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import { inMemory } from "../../src/internal/sql/Database.ts"
import { evaluation } from "../../src/internal/sql/Evaluation.ts"
import { capture, execute, replay } from "../support/Commands.ts"

const schema = `CREATE TABLE users (id INTEGER PRIMARY KEY); INSERT INTO users VALUES (1);
  CREATE TABLE posts (author INT REFERENCES users ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED, likes INT);
  WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2000) INSERT INTO posts SELECT 1, 0 FROM n`

it.each([
  ["without a savepoint", ""],
  ["with a savepoint", "CREATE VIRTUAL TABLE search USING fts5(a)"]
])("a cascade %s ends at the deadline, and earlier commands keep their rows", (_, more) => {
  const database = inMemory([schema, more])
  const read = () =>
    database.get`SELECT sum(likes) AS likes, (SELECT count(*) FROM users) AS users FROM posts`
  execute(database, "INSERT INTO users VALUES (2)")
  let deleted = 0
  database.db.function("on_delete", () => ++deleted)
  database.db.exec("CREATE TEMP TRIGGER counting AFTER DELETE ON posts BEGIN SELECT on_delete(); END")
  // It stays overdue while the first command is repeated and replayed.
  const options = { isOverdue: () => deleted >= 100 }

  let writes!: Uint8Array
  evaluation.evaluate(database, () => {
    writes = capture(database, options, (sql) => ({ success: sql.run`UPDATE posts SET likes = 1` })).writes!
    expect(() =>
      capture(database, options, (sql) => ({ success: Result.try(() => sql.run`DELETE FROM users`) }))
    ).toThrow("too long")
    expect(read()).toEqual({ likes: 2000, users: 2 })
  })
  expect(deleted).toBeLessThan(200)
  replay(database, writes)
  database.commit()
  expect(read()).toEqual({ likes: 2000, users: 2 })
})
