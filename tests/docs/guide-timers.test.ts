/**
 * Runs the example of docs/guides/machines/timers-and-jobs.md on virtual time, with a fake mailer. A signup
 * has a timer that removes it after a day. Confirming it cancels the timer, and starts a job that sends a
 * welcome mail. A cron mails a report to the team every night.
 *
 * The guide shows the code between each pair of `guide:` comments word for word, so change both together.
 * code-blocks.test.ts compares them.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"

// guide: machine
import { StateMachine } from "@effect-raft/core"
import { Context, Cron, Effect, Layer, Record, Schema } from "effect"

class Signups extends StateMachine.Service<Signups>()("app/Signups", {
  state: Schema.Record(Schema.String, Schema.Literals(["pending", "confirmed"])),
  initial: {},
  jobs: {
    Welcome: { payload: { email: Schema.String }, maxAttempts: 5, onFailure: "Expire" },
    Report: {}
  },
  crons: { nightly: { cron: Cron.parseUnsafe("30 2 * * *", "Europe/Berlin"), run: "Report" } },
  commands: {
    Register: {
      payload: { email: Schema.String },
      apply: (users, { email }, meta) => {
        if (users[email] === "confirmed") return { state: users }
        meta.schedule("Expire", { email }, { after: "1 day", key: `expire/${email}` })
        return { state: { ...users, [email]: "pending" } }
      }
    },
    Expire: {
      payload: { email: Schema.String },
      apply: (users, { email }) => ({ state: Record.remove(users, email) })
    },
    Confirm: {
      payload: { email: Schema.String },
      apply: (users, { email }, meta) => {
        if (users[email] !== "pending") return { state: users }
        meta.cancel(`expire/${email}`)
        meta.schedule("Welcome", { email })
        return { state: { ...users, [email]: "confirmed" } }
      }
    }
  }
}) {}
// guide: end

// guide: jobs
class Mailer extends Context.Service<
  Mailer,
  { readonly send: (to: string, idempotencyKey: string) => Effect.Effect<void, Error> }
>()("app/Mailer") {}

const Jobs = Signups.layerJobs({
  Welcome: ({ email }, job) => Mailer.use((mailer) => mailer.send(email, job.id)),
  Report: (_, job) => Mailer.use((mailer) => mailer.send("team@example.com", job.id))
})
// guide: end

// guide: test
import { assert, it } from "@effect/vitest"
import { TestClock } from "effect/testing"

it.effect("a signup expires after a day, unless it is confirmed", () => {
  const sent: Array<string> = []
  const mailer = Layer.succeed(Mailer, { send: (to) => Effect.sync(() => sent.push(to)) })
  return Effect.gen(function* () {
    const signups = yield* Signups
    yield* signups.Register({ email: "ann@example.com" })
    yield* signups.Register({ email: "bob@example.com" })
    yield* signups.Confirm({ email: "ann@example.com" })
    yield* TestClock.adjust("1 day")
    assert.deepEqual(yield* signups.state(), { "ann@example.com": "confirmed" })
    assert.deepEqual(sent, ["ann@example.com", "team@example.com"])
  }).pipe(Effect.provide(Jobs.pipe(Layer.provide(mailer), Layer.provideMerge(Signups.layerMemory))))
})
// guide: end

// guide: dates
it.effect("the team gets a report on each night of February 2032", () =>
  Effect.gen(function* () {
    const sent: Array<string> = []
    const mailer = Layer.succeed(Mailer, { send: (to) => Effect.sync(() => sent.push(to)) })
    const app = Jobs.pipe(Layer.provide(mailer), Layer.provideMerge(Signups.layerMemory))

    // Set the date first. The state machine starts only in the next line.
    yield* TestClock.setTime(Date.parse("2032-02-01T00:00:00Z"))
    yield* TestClock.adjust("29 days").pipe(Effect.provide(app))
    assert.strictEqual(sent.length, 29)
  })
)
// guide: end

it.effect("a confirmed signup is removed if its welcome mail fails in every attempt", () => {
  const mailer = Layer.succeed(Mailer, { send: () => Effect.fail(new Error("no such mailbox")) })
  return Effect.gen(function* () {
    const signups = yield* Signups
    yield* signups.Register({ email: "ann@example.com" })
    yield* signups.Confirm({ email: "ann@example.com" })
    // This is long enough for all five attempts. The job's `onFailure` then runs `Expire`.
    yield* TestClock.adjust("1 minute")
    assert.deepEqual(yield* signups.state(), {})
  }).pipe(Effect.provide(Jobs.pipe(Layer.provide(mailer), Layer.provideMerge(Signups.layerMemory))))
})

it.effect("a test cluster that gets the jobs' layer as its `app` sends the welcome mail", () =>
  Effect.gen(function* () {
    const sent: Array<string> = []
    const mailer = Layer.succeed(Mailer, { send: (to) => Effect.sync(() => sent.push(to)) })
    const cluster = yield* RaftTest.make(Signups, { app: Layer.provide(Jobs, mailer) })
    yield* cluster.client(Signups).Register({ email: "ann@example.com" })
    yield* cluster.client(Signups).Confirm({ email: "ann@example.com" })
    yield* cluster.until("the mail is sent", () => sent.length > 0)
  })
)
