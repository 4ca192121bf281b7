/**
 * Tests what docs/guides/operate/quota.md promises of a SQL machine whose database is over its quota, and
 * that our examples follow its advice. Such a machine refuses a command that adds rows, timers or jobs,
 * unless the command is defined with `freesSpace: true`.
 *
 * Each test runs one node on virtual time. The node measures its database only every 100 ms, so the tests
 * advance the clock before they expect a refusal.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as Contract from "@effect-raft/core/Contract"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import { Forum, schema } from "../../docs/snippets/accounts/Forum.ts"
import { Tally } from "../../examples/groups/Tally.ts"
import { Orders } from "../../examples/shop/src/features/Orders.ts"
import { Seats } from "../../examples/shop/src/features/Seats.ts"
import { Sessions } from "../../examples/shop/src/features/Sessions.ts"
import { Jobs, Providers } from "../../examples/shop/src/Jobs.ts"
import { migrations } from "../../examples/shop/src/migrations.ts"

const smallQuota = { size: 1, config: { diskQuotaBytes: "256 KiB" } } as const

/** Asserts that the call fails because of the quota, and returns its error. */
const assertRefused = <A, E>(call: Effect.Effect<A, E>) =>
  Effect.tap(Effect.flip(call), (error) =>
    Effect.sync(() => assert.nestedPropertyVal(error, "reason._tag", "QuotaExceeded"))
  )

const deleteOneFile = (sql: SqlMachine.Sql) =>
  sql.run`DELETE FROM files WHERE id = (SELECT min(id) FROM files)`

/**
 * Starts with two files, each of which is larger than the quota. Both commands delete one file, and schedule
 * the deletion of the next. They differ only in `freesSpace`.
 */
class Files extends SqlMachine.Service<Files>()("app/Files", {
  migrations: [
    `CREATE TABLE files (id INTEGER PRIMARY KEY, bytes BLOB);
     INSERT INTO files VALUES (1, zeroblob(300000)), (2, zeroblob(300000))`
  ],
  commands: {
    Clear: {
      apply: (sql, _, meta) => {
        if (deleteOneFile(sql) > 0) meta.schedule("Clear", {})
      }
    },
    ClearAtQuota: {
      freesSpace: true,
      apply: (sql, _, meta) => {
        if (deleteOneFile(sql) > 0) meta.schedule("Clear", {})
      }
    }
  }
}) {}

it.effect("a command that deletes and schedules needs freesSpace at the quota, and the error says so", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Files, smallQuota)
    const files = cluster.client(Files)
    const leader = yield* cluster.awaitLeader()
    yield* cluster.advance("1 second")
    assert.include((yield* assertRefused(files.Clear())).message, "freesSpace")

    yield* files.ClearAtQuota()
    yield* cluster.advance("1 second")
    assert.isEmpty(cluster.stateOf(Files, leader).execute("SELECT id FROM files"))
  })
)

/** Adds user 1, with a post of 400 kB, which is more than the quota. */
const insertLargePost = `INSERT INTO users (id) VALUES (1);
  INSERT INTO posts (author, text) VALUES (1, hex(zeroblob(200000)))`

/** An earlier release of the forum, whose second migration fills the database. The cluster starts with it. */
class FilledForum extends SqlMachine.Service<FilledForum>()("app/Forum", {
  migrations: [schema, insertLargePost]
}) {}

it.effect("the forum example's DeleteAccount removes the user who has filled the database", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Forum, { ...smallQuota, startWith: FilledForum })
    const leader = yield* cluster.awaitLeader()
    yield* cluster.advance("1 second")
    yield* cluster.deploy(leader, Forum)
    yield* cluster.advance("1 second")

    yield* cluster.client(Forum).DeleteAccount({ user: 1 })
    yield* cluster.advance("1 second")
    assert.isEmpty(cluster.stateOf(Forum, leader).execute("SELECT id FROM users"))
  })
)

it.effect("a Raft group of examples/groups that is over its quota can still be sealed for a split", () =>
  Effect.gen(function* () {
    // Even the empty tables exceed this quota.
    const cluster = yield* RaftTest.make(Tally, { size: 1, config: { diskQuotaBytes: "1 KiB" } })
    const tally = cluster.client(Tally)
    // `count` is the number of groups that share the data.
    yield* tally.Open({ count: 1 })
    yield* cluster.advance("1 second")
    yield* assertRefused(tally.Vote({ song: "new" }))

    // A split begins with `Seal`. If the quota refused it, a full group could never be split.
    yield* tally.Seal({ count: 1 })
    assert.strictEqual((yield* tally.Shard()).phase, "sealed")
  })
)

/**
 * A copy of the state machine of the template, the ticket shop in examples/shop. The original class is not
 * used, because the template's own tests may share this process, and they check which statements it has run.
 */
class Shop extends SqlMachine.Service<Shop>()("tickets/Shop", {
  migrations,
  ...Contract.merge(Sessions, Seats, Orders)
}) {}

it.effect.each([
  { answer: "paid", status: "paid", expectedCalls: ["charge", "mail"] },
  { answer: "declined", status: "failed", expectedCalls: ["charge"] }
] as const)(
  "if the database fills up during a charge, the template records it as $answer, and does not repeat it",
  ({ answer, expectedCalls, status }) =>
    Effect.gen(function* () {
      // The fake payment provider answers a charge only once this latch is open.
      const mayAnswer = yield* Latch.make()
      const calls: Array<string> = []
      const providers = Layer.succeed(Providers, {
        isCharged: () => Effect.succeed(false),
        charge: () => Effect.map(mayAnswer.await, () => calls.push("charge")).pipe(Effect.as(answer)),
        mail: () => Effect.sync(() => calls.push("mail"))
      })
      const cluster = yield* RaftTest.make(Shop, { ...smallQuota, app: Layer.provide(Jobs, providers) })
      const shop = cluster.client(Shop)
      const asAnn = Effect.provideService(Caller.Current, Caller.web("ann"))

      // Ann checks out, which starts the job that charges her.
      yield* shop.StartSession({ guest: "ann" })
      yield* asAnn(shop.Hold({ seat: "A1" }))
      yield* asAnn(shop.Checkout({ seat: "A1" }))

      // Sessions with long names fill the database. 1,000 of them would take more than three times the quota.
      for (let guest = 0; guest < 1000; guest++) {
        const isAccepted = yield* Effect.isSuccess(shop.StartSession({ guest: `${guest}`.padEnd(900) }))
        if (!isAccepted) break
        yield* cluster.advance("5 millis")
      }
      yield* assertRefused(shop.StartSession({ guest: "bob" }))

      // The provider answers, and the job must record the answer in the full database.
      yield* mayAnswer.open
      yield* cluster.advance("5 seconds")
      assert.deepStrictEqual(calls, [...expectedCalls])
      assert.deepStrictEqual(yield* asAnn(shop.Orders()), [{ orderId: 1, seat: "A1", status }])
    })
)
