/** The section "Let a permission expire" of docs/guides/web/login.md. */
import { Caller } from "@effect-raft/core"
import { SqlMachine } from "@effect-raft/sqlite"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import { Effect, Schema, Stream } from "effect"

class Documents extends SqlMachine.Service<Documents>()("app/Documents", {
  migrations: ["CREATE TABLE shares (user TEXT PRIMARY KEY); CREATE TABLE lines (text TEXT NOT NULL)"],
  commands: {
    Share: {
      payload: { user: Schema.String },
      apply: (sql, { user }, meta) => {
        sql.run`INSERT OR IGNORE INTO shares VALUES (${user})`
        meta.schedule("Unshare", { user }, { after: "1 minute", key: `share/${user}` })
      }
    },
    Unshare: {
      payload: { user: Schema.String },
      apply: (sql, { user }) => {
        sql.run`DELETE FROM shares WHERE user = ${user}`
      }
    }
  },
  queries: {
    Lines: {
      success: Schema.Array(Schema.String),
      allow: (sql, _, { id, kind }) =>
        kind === "web" && sql.get`SELECT 1 FROM shares WHERE user = ${id}` !== undefined,
      read: (sql) => sql.all<{ text: string }>`SELECT text FROM lines`.map(({ text }) => text)
    }
  }
}) {}

it.effect("a timer ends a live query when its share expires, although the answer has not changed", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Documents, { size: 1 })
    const documents = cluster.client(Documents)
    yield* cluster.drive(documents.Share({ user: "ann" }))
    const seen: Array<unknown> = []
    yield* documents.Lines.changes().pipe(
      Stream.catch((error) => Stream.succeed(error.reason._tag)),
      Stream.runForEach((each) => Effect.sync(() => seen.push(each))),
      Effect.provideService(Caller.Current, Caller.web("ann")),
      Effect.forkScoped({ startImmediately: true })
    )
    yield* cluster.advance(59_900)
    assert.deepStrictEqual(seen, [[]])
    yield* cluster.advance(200)
    assert.deepStrictEqual(seen, [[], "Denied"])
  })
)
