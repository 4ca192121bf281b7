/** The limits that a SQL machine reaches as its data grows. */
import { RaftTest } from "@effect-raft/testing"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

const payload = { length: Schema.Int }
const makeIds = (length: number) => Array.from({ length }, (_, id) => id)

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

it.effect("a query or a command whose list for IN has 800 of the 1,000 values causes a warning", () => {
  const lines: Array<string> = []
  return Effect.gen(function* () {
    const posts = yield* Posts
    for (const length of [799, 800]) yield* Effect.andThen(posts.Count({ length }), posts.Delete({ length }))
    yield* Effect.yieldNow
    assert.deepStrictEqual(
      lines.flatMap((line) => /(\w+ used \d+ %) of its limit listItems/.exec(line)?.[1] ?? []),
      ["Count used 80 %", "Delete used 80 %"]
    )
  }).pipe(
    Effect.provide(
      Layer.provide(
        Posts.layerMemory,
        Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])
      )
    )
  )
})

it.effect("the status has the share of its quota that a database uses", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Posts, { size: 1, config: { diskQuotaBytes: "1 KiB" } })
    yield* cluster.advance("1 second")
    const { machines } = yield* cluster.node("n1").status
    assert.isAbove(machines[0]!.usage!["diskQuotaBytes"]!, 1)
  })
)
