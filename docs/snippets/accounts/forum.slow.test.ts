import { Effect } from "effect"
import { SqlMachine } from "@effect-raft/sqlite"
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import { Forum, schema } from "./Forum.ts"

const numbers = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000)"
const rows = `INSERT INTO users (id) VALUES (1), (2);
  ${numbers} INSERT INTO posts SELECT i, iif(i = 2, 2, 1), 'hello' FROM n;
  ${numbers} INSERT INTO likes SELECT i, 1 + i % 2, 2 - i % 2 FROM n;
  INSERT INTO likes (post, fan) VALUES (2, 2)`

// The cluster starts with a release whose second migration fills the tables.
class Seeded extends SqlMachine.Service<Seeded>()("app/Forum", { migrations: [schema, rows] }) {}

it.effect("an account is hidden at once, and removed in parts through a failover", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Forum, { startWith: Seeded })
    yield* cluster.advance("5 seconds")
    for (const id of cluster.nodeIds) yield* cluster.deploy(id, Forum)
    const forum = cluster.client(Forum)
    const count = (nodeId: string, table: string) =>
      cluster.stateOf(Forum, nodeId).execute<{ n: number }>(`SELECT count(*) AS n FROM ${table}`)[0]!.n

    yield* forum.DeleteAccount({ user: 1 })
    assert.deepEqual([yield* forum.Post({ id: 3000 }), yield* forum.Post({ id: 2 })], [null, "hello"])
    const first = yield* cluster.awaitLeader()
    yield* cluster.until("some posts are removed", () => count(first, "posts") < 3000)
    assert.isAbove(count(first, "posts"), 2000)

    yield* cluster.kill(first)
    const second = yield* cluster.awaitLeader()
    yield* cluster.until("the user is removed", () => count(second, "users") === 1)
    assert.deepEqual([count(second, "posts"), count(second, "likes")], [1, 1])
    assert.deepEqual(SqlMachine.fullScans(Forum), [])
  })
)
