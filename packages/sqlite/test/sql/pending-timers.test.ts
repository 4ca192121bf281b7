/**
 * A user's test of a release must fail if that release cannot run a timer that an earlier one has scheduled.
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
 * The next release, in which this command replaces `Renew`. The tests call only `Subscribe`, hence the type.
 */
const defineRelease = (name: string, payload: Record<string, Schema.Codec<unknown>>) =>
  SqlMachine.Service<"Next">()("test/Billing", {
    migrations,
    commands: { Subscribe: { apply: () => {} }, [name]: { payload, apply: bill } }
  }) as unknown as typeof Deployed

/** Tests a release as the guide on migrations advises, and returns the invoices. */
const testRelease = (Next: typeof Deployed) =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Next, { startWith: Deployed, timeoutScale: 10 })
    yield* cluster.remote(Deployed, yield* cluster.awaitLeader()).Subscribe()
    for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, Next)
    yield* cluster.advance("2 minutes")
    return cluster.stateOf(Next, yield* cluster.awaitLeader()).all`SELECT id FROM invoices`
  }).pipe(Effect.scoped, Effect.provide(Logger.layer([])), TestStopwatch.provide)

it.effect.each([
  { change: "renames its command", Next: defineRelease("Bill", { plan }) },
  { change: "requires a new field", Next: defineRelease("Renew", { plan, zone: Schema.String }) },
  { change: "refuses its value", Next: defineRelease("Renew", { plan: Schema.Literal("pro") }) }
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
