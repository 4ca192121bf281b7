/**
 * Tests how a SQL machine shows that it is approaching a limit as its data grows: by a warning in the log, or
 * by the share of the limit in the node's status. The nodes run in memory.
 */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"

const payload = { length: Schema.Int }
const makeIds = (length: number) => Array.from({ length }, (_, id) => id)

/** Both methods pass a list of `length` ids to `IN (…)`. Such a list may have at most 1,000 values. */
class Posts extends SqlMachine.Service<Posts>()("test/Posts", {
  migrations: ["CREATE TABLE posts (id INTEGER PRIMARY KEY)"],
  commands: {
    Delete: {
      payload,
      apply: (sql, { length }) => {
        sql.run`DELETE FROM posts WHERE id IN (${makeIds(length)})`
      }
    }
  },
  queries: {
    Count: {
      payload,
      success: Schema.Int,
      read: (sql, { length }) => sql.all`SELECT id FROM posts WHERE id IN (${makeIds(length)})`.length
    }
  }
}) {}

it.effect(
  "a query or a command causes a warning once its list for IN has 800 of the 1,000 allowed values",
  () => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      const posts = yield* Posts
      for (const length of [799, 800]) {
        yield* posts.Count({ length })
        yield* posts.Delete({ length })
      }
      // The warnings are logged by another fiber.
      yield* Effect.yieldNow

      // Only the calls with 800 values have caused one.
      const warnings = logs.lines.flatMap(
        (line) => /(\w+ used \d+ %) of its limit listItems/.exec(line)?.[1] ?? []
      )
      assert.deepStrictEqual(warnings, ["Count used 80 %", "Delete used 80 %"])
    }).pipe(Effect.provide(Layer.provide(Posts.layerMemory, logs.layer)))
  }
)

it.effect("the status shows a share above 1 for a database that is larger than its disk quota", () =>
  Effect.gen(function* () {
    // Even an empty table takes a page of 4 KiB.
    const cluster = yield* RaftTest.make(Posts, { size: 1, config: { diskQuotaBytes: "1 KiB" } })
    yield* cluster.advance("1 second")
    const { machines } = yield* cluster.node("n1").status
    const shareOfQuota = machines[0]!.usage!["diskQuotaBytes"]!
    assert.isAbove(shareOfQuota, 1)
  })
)
