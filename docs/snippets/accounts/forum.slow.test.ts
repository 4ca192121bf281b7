import { Effect } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Forum, schema } from "./Forum.ts"

const postCount = 3000
/** Defines the table `numbers`, whose column `i` runs from 1 to `postCount`. */
const withNumbers = `
  WITH RECURSIVE numbers(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM numbers WHERE i < ${postCount})`

// User 1 will be deleted. They wrote every post except post 2, which is by user 2. Each user likes a post of
// the other 1,500 times, which takes several parts to delete. User 2 also likes their own post once. So in
// the end only user 2, post 2 and that last like must remain.
const seedRows = `
  INSERT INTO users (id) VALUES (1), (2);
  ${withNumbers} INSERT INTO posts (id, author, text) SELECT i, iif(i = 2, 2, 1), 'hello' FROM numbers;
  ${withNumbers} INSERT INTO likes (id, post, fan) SELECT i, 1, 2 FROM numbers WHERE i % 2 = 0;
  ${withNumbers} INSERT INTO likes (id, post, fan) SELECT i, 2, 1 FROM numbers WHERE i % 2 = 1;
  INSERT INTO likes (post, fan) VALUES (2, 2)`

// `Forum` has no command that adds rows, so the cluster starts with a release whose migration adds them.
class Seeded extends SqlMachine.Service<Seeded>()("app/Forum", { migrations: [schema, seedRows] }) {}

it.effect("a deleted account is hidden at once, and its removal in parts continues after a failover", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Forum, { startWith: Seeded })
    yield* cluster.advance("5 seconds") // time for the migrations
    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, Forum)
    const forum = cluster.client(Forum)
    const countRows = (nodeId: string, table: string) => {
      const database = cluster.stateOf(Forum, nodeId)
      return database.execute<{ count: number }>(`SELECT count(*) AS count FROM ${table}`)[0]!.count
    }

    // User 1's last post is hidden at once, and user 2's post is still shown.
    yield* forum.DeleteAccount({ user: 1 })
    assert.isNull(yield* forum.Post({ id: postCount }))
    assert.strictEqual(yield* forum.Post({ id: 2 }), "hello")

    // Kill the leader when the removal has begun, but most posts are still there.
    const oldLeader = yield* cluster.awaitLeader()
    yield* cluster.until("some posts are removed", () => countRows(oldLeader, "posts") < postCount)
    assert.isAbove(countRows(oldLeader, "posts"), 2000)
    yield* cluster.kill(oldLeader)

    // The new leader finishes the removal.
    const newLeader = yield* cluster.awaitLeader()
    yield* cluster.until("the user is removed", () => countRows(newLeader, "users") === 1)
    assert.strictEqual(countRows(newLeader, "posts"), 1)
    assert.strictEqual(countRows(newLeader, "likes"), 1)

    // No statement has had to scan a whole table.
    assert.deepEqual(SqlMachine.fullScans(Forum), [])
  })
)
