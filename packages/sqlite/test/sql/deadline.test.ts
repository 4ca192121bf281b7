/**
 * Tests that a command's deadline ends a statement in the middle of its writes. The statement deletes a
 * single row, whose cascade deletes many more. The database is real and in memory, and there is no node or
 * clock: the test itself says when the command is overdue.
 *
 * The leader _evaluates_ commands in batches: it runs their handlers, records their writes, and rolls them
 * back. Every node later _replays_ the recorded writes. To undo one failed command, the leader rolls back the
 * whole batch and repeats the earlier commands, or, if the schema has a virtual table, it uses a savepoint
 * (see `Evaluation.ts`). The test covers both ways.
 */
import { expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import { inMemory } from "../../src/internal/sql/Database.ts"
import { evaluation } from "../../src/internal/sql/Evaluation.ts"
import { capture, execute, replay } from "../support/Commands.ts"

const postCount = 2000
/** The deadline passes when the cascade has deleted this many posts. */
const deletedAtDeadline = 100

/** One user, who has written all the posts. None of them has a like yet. */
const schema = `CREATE TABLE users (id INTEGER PRIMARY KEY); INSERT INTO users VALUES (1);
  CREATE TABLE posts (author INT REFERENCES users ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED, likes INT);
  WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${postCount}) INSERT INTO posts SELECT 1, 0 FROM n`

it.each([
  ["without a savepoint", ""],
  ["with a savepoint", "CREATE VIRTUAL TABLE search USING fts5(a)"]
])(
  "a cascading delete %s stops at the deadline, and earlier commands keep their writes",
  (_, extraSchema) => {
    const database = inMemory([schema, extraSchema])
    const readTotals = () =>
      database.get`SELECT sum(likes) AS likes, (SELECT count(*) FROM users) AS users FROM posts`
    // This command is from an earlier batch. It is replayed, but its transaction is still open.
    execute(database, "INSERT INTO users VALUES (2)")

    // A trigger counts the deleted posts, and that count stands in for the clock.
    let deletedPosts = 0
    database.db.function("on_delete", () => {
      deletedPosts += 1
      return deletedPosts
    })
    database.db.exec("CREATE TEMP TRIGGER counting AFTER DELETE ON posts BEGIN SELECT on_delete(); END")
    // The count never goes down. So the batch's first command is repeated and replayed after the deadline,
    // which must not stop it.
    const options = { isOverdue: () => deletedPosts >= deletedAtDeadline }

    // Evaluate a batch of two commands; `capture` runs one. The first gives each post a like. The second runs
    // out of time, and must fail although its handler catches the error.
    let writesOfFirst!: Uint8Array
    evaluation.evaluate(database, () => {
      writesOfFirst = capture(database, options, (sql) => ({
        success: sql.run`UPDATE posts SET likes = 1`
      })).writes!
      expect(() =>
        capture(database, options, (sql) => ({ success: Result.try(() => sql.run`DELETE FROM users`) }))
      ).toThrow("too long")
      expect(readTotals()).toEqual({ likes: postCount, users: 2 })
    })
    // The deadline is checked only every few dozen rows, so the cascade may go a little beyond it.
    expect(deletedPosts).toBeLessThan(2 * deletedAtDeadline)

    // Apply the first command, as every node would.
    replay(database, writesOfFirst)
    database.commit()
    expect(readTotals()).toEqual({ likes: postCount, users: 2 })
  }
)
