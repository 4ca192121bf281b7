/**
 * Tests the example in the section "Let a permission expire" of docs/guides/web/login.md, on a simulated node
 * with virtual time. The guide quotes the class `Documents` word for word.
 *
 * `Share` lets a user read the query `Lines`, and sets a timer that takes the permission away after one
 * minute.
 */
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

it.effect(
  "when a timer ends a user's permission, their live query is denied, although its answer has not changed",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Documents, { size: 1 })
      const documents = cluster.client(Documents)
      // `drive` advances the virtual time until the call has finished.
      yield* cluster.drive(documents.Share({ user: "ann" }))

      // Subscribe as ann, and record each answer, and the reason if the subscription fails.
      const seen: Array<unknown> = []
      yield* documents.Lines.changes().pipe(
        Stream.catch((error) => Stream.succeed(error.reason._tag)),
        Stream.runForEach((answerOrReason) => Effect.sync(() => seen.push(answerOrReason))),
        Effect.provideService(Caller.Current, Caller.web("ann")),
        Effect.forkScoped({ startImmediately: true })
      )

      // 100 ms before the minute is over, she has only the first answer, which is an empty list of lines.
      yield* cluster.advance(59_900)
      assert.deepStrictEqual(seen, [[]])

      // 100 ms after it, the subscription has failed.
      yield* cluster.advance(200)
      assert.deepStrictEqual(seen, [[], "Denied"])
    })
)
