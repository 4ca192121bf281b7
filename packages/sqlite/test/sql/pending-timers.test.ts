/**
 * A timer that one release has scheduled may become due under the next. If that release cannot decode it, no
 * caller sees an error. So `RaftTest` must fail the user's test of that release, or the problem would first
 * show in production. The tests here run such a user's test, and check whether it passes.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { expect, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as TestStopwatch from "../../../../tests/support/TestStopwatch.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"

const migrations = ["CREATE TABLE invoices (id INTEGER PRIMARY KEY)"]
const plan = Schema.Literals(["basic", "pro"])
const bill = (sql: SqlMachine.Sql) => {
  sql.run`INSERT INTO invoices DEFAULT VALUES`
}

/** The release in production. `Subscribe` schedules the timer `Renew`, which adds an invoice. */
class Deployed extends SqlMachine.Service<Deployed>()("test/Billing", {
  migrations,
  commands: {
    Subscribe: {
      apply: (_sql, _payload, meta) => {
        meta.schedule("Renew", { plan: "basic" }, { after: "1 minute" })
      }
    },
    Renew: { payload: { plan }, apply: bill }
  }
}) {}

/**
 * Defines the next release, in which a command with this name and payload replaces `Renew`. It is cast to the
 * type of `Deployed`, which is safe because the tests call only `Subscribe`.
 */
const defineRelease = (name: string, payload: Record<string, Schema.Codec<unknown>>) =>
  SqlMachine.Service<"Next">()("test/Billing", {
    migrations,
    commands: { Subscribe: { apply: () => {} }, [name]: { payload, apply: bill } }
  }) as unknown as typeof Deployed

/**
 * The user's test, as docs/guides/sql/migrations.md advises it: schedule a timer under the deployed release,
 * upgrade all nodes, and wait until the timer is due. Returns the invoices.
 */
const testRelease = (Next: typeof Deployed) =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Next, { startWith: Deployed, timeoutScale: 10 })
    yield* cluster.remote(Deployed, yield* cluster.awaitLeader()).Subscribe()
    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, Next)
    yield* cluster.advance("2 minutes")
    return cluster.stateOf(Next, yield* cluster.awaitLeader()).all`SELECT id FROM invoices`
  }).pipe(Effect.scoped, Effect.provide(Logger.layer([])), TestStopwatch.provide)

it.effect.each([
  { change: "renames the timer's command", Next: defineRelease("Bill", { plan }) },
  { change: "requires a new field", Next: defineRelease("Renew", { plan, zone: Schema.String }) },
  {
    change: "no longer accepts the timer's payload",
    Next: defineRelease("Renew", { plan: Schema.Literal("pro") })
  }
])("a pending timer fails the test of a release that $change", ({ Next }) =>
  Effect.gen(function* () {
    const exit = yield* Effect.exit(testRelease(Next))
    const outcome = Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "the test has passed"
    expect(outcome).toContain("test/Billing: decoding the pending timer Renew failed")
  })
)

it.effect("a pending timer runs under a release that adds an optional field", () =>
  Effect.gen(function* () {
    const Next = defineRelease("Renew", { plan, zone: Schema.optional(Schema.String) })
    expect(yield* testRelease(Next)).toEqual([{ id: 1 }])
  })
)
