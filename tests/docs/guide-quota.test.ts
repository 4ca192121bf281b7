/** What docs/guides/operate/quota.md promises of SQL machines, and that our examples follow its advice. */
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

const options = { size: 1, config: { diskQuotaBytes: "256 KiB" } } as const

const assertRefused = <A, E>(call: Effect.Effect<A, E>) =>
  Effect.tap(Effect.flip(call), (error) =>
    Effect.sync(() => assert.nestedPropertyVal(error, "reason._tag", "QuotaExceeded"))
  )

const removePart = (sql: SqlMachine.Sql) => sql.run`DELETE FROM files WHERE id = (SELECT min(id) FROM files)`

class Files extends SqlMachine.Service<Files>()("app/Files", {
  migrations: [
    `CREATE TABLE files (id INTEGER PRIMARY KEY, bytes BLOB);
     INSERT INTO files VALUES (1, zeroblob(300000)), (2, zeroblob(300000))`
  ],
  commands: {
    Clear: {
      apply: (sql, _, meta) => {
        if (removePart(sql) > 0) meta.schedule("Clear", {})
      }
    },
    ClearAtQuota: {
      freesSpace: true,
      apply: (sql, _, meta) => {
        if (removePart(sql) > 0) meta.schedule("Clear", {})
      }
    }
  }
}) {}

it.effect("a command that deletes and schedules needs freesSpace at the quota, and the error says so", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Files, options)
    const files = cluster.client(Files)
    const leader = yield* cluster.awaitLeader()
    yield* cluster.advance("1 second")
    assert.include((yield* assertRefused(files.Clear())).message, "freesSpace")

    yield* files.ClearAtQuota()
    yield* cluster.advance("1 second")
    assert.isEmpty(cluster.stateOf(Files, leader).execute("SELECT id FROM files"))
  })
)

const posts = `INSERT INTO users (id) VALUES (1);
  INSERT INTO posts (author, text) VALUES (1, hex(zeroblob(200000)))`

// The cluster starts with a release whose second migration fills the database.
class Filled extends SqlMachine.Service<Filled>()("app/Forum", { migrations: [schema, posts] }) {}

it.effect("the guide's DeleteAccount removes the user who has filled the database", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Forum, { ...options, startWith: Filled })
    const leader = yield* cluster.awaitLeader()
    yield* cluster.advance("1 second")
    yield* cluster.deploy(leader, Forum)
    yield* cluster.advance("1 second")
    yield* cluster.client(Forum).DeleteAccount({ user: 1 })
    yield* cluster.advance("1 second")
    assert.isEmpty(cluster.stateOf(Forum, leader).execute("SELECT id FROM users"))
  })
)

it.effect("a group that is over its quota can be sealed for a split", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Tally, { size: 1, config: { diskQuotaBytes: "1 KiB" } })
    const tally = cluster.client(Tally)
    yield* tally.Open({ count: 1 })
    yield* cluster.advance("1 second")
    yield* assertRefused(tally.Vote({ song: "new" }))
    yield* tally.Seal({ count: 1 })
    assert.strictEqual((yield* tally.Shard()).phase, "sealed")
  })
)

// A copy of the template's class. The template's tests may share this process, and they check which
// statements their class has run.
class Shop extends SqlMachine.Service<Shop>()("tickets/Shop", {
  migrations,
  ...Contract.merge(Sessions, Seats, Orders)
}) {}

it.effect.each([
  { answer: "paid", status: "paid", expectedCalls: ["charge", "mail"] },
  { answer: "declined", status: "failed", expectedCalls: ["charge"] }
] as const)(
  "the template records a charge that is $answer, and does not repeat it, if the database fills meanwhile",
  ({ answer, expectedCalls, status }) =>
    Effect.gen(function* () {
      const isFull = yield* Latch.make()
      const calls: Array<string> = []
      const providers = Layer.succeed(Providers, {
        isCharged: () => Effect.succeed(false),
        charge: () => Effect.map(isFull.await, () => calls.push("charge")).pipe(Effect.as(answer)),
        mail: () => Effect.sync(() => void calls.push("mail"))
      })
      const cluster = yield* RaftTest.make(Shop, { ...options, app: Layer.provide(Jobs, providers) })
      const shop = cluster.client(Shop)
      const asAnn = Effect.provideService(Caller.Current, Caller.web("ann"))
      yield* shop.StartSession({ guest: "ann" })
      yield* asAnn(shop.Hold({ seat: "A1" }))
      yield* asAnn(shop.Checkout({ seat: "A1" }))

      for (let guest = 0; guest < 1000; guest++) {
        if (!(yield* Effect.isSuccess(shop.StartSession({ guest: `${guest}`.padEnd(900) })))) break
        yield* cluster.advance("5 millis")
      }
      yield* assertRefused(shop.StartSession({ guest: "bob" }))
      yield* isFull.open
      yield* cluster.advance("5 seconds")
      assert.deepStrictEqual(calls, [...expectedCalls])
      assert.deepStrictEqual(yield* asAnn(shop.Orders()), [{ orderId: 1, seat: "A1", status }])
    })
)
