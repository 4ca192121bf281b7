/** A SQL machine whose job fails for good at its first error, and has a secret in its payload. */
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as Cron from "effect/Cron"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"

export const secret = "open-sesame"

export class Post extends SqlMachine.Service<Post>()("app/Post", {
  migrations: ["CREATE TABLE letters (recipient TEXT NOT NULL) STRICT"],
  jobs: {
    Deliver: { payload: { to: Schema.String, token: Schema.Redacted(Schema.String) }, maxAttempts: 1 }
  },
  crons: { leapDay: { cron: Cron.parseUnsafe("30 2 29 2 *", "Europe/Berlin"), run: "Sweep" } },
  commands: {
    Send: {
      payload: { to: Schema.String },
      apply: (sql, { to }, meta) => {
        sql.run`INSERT INTO letters VALUES (${to})`
        meta.schedule("Deliver", { to, token: Redacted.make(secret) })
      }
    },
    Sweep: {
      apply: (sql) => {
        sql.run`DELETE FROM letters`
      }
    }
  }
}) {}

export const layerDelivery = (server: { readonly isDown: boolean; readonly delivered: Array<string> }) =>
  Post.layerJobs({
    Deliver: ({ to }) =>
      server.isDown
        ? Effect.fail(new Error(`the mail server of ${to} answered 503`))
        : Effect.sync(() => server.delivered.push(to))
  })
