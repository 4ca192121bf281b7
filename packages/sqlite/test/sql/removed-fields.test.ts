/**
 * Tests a release whose payloads lack a field that another release has sent or scheduled, when all nodes run
 * it. releases.slow.test.ts tests the time in which both releases run.
 */
import * as Backup from "@effect-raft/core/Backup"
import { RaftTest } from "@effect-raft/testing"
import { assert, expect, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

const migrations = ["CREATE TABLE booked (cents INT) STRICT"]
const plain = { cents: Schema.Int }
const withCurrency = { ...plain, currency: Schema.optional(Schema.String) }

class WithField extends SqlMachine.Service<WithField>()("test/Billing", {
  migrations,
  jobs: { Charge: { payload: withCurrency } },
  commands: {
    Order: {
      payload: withCurrency,
      apply: (_, { cents, currency }, meta) => {
        meta.schedule("Charge", { cents, currency }, { after: "10 seconds" })
      }
    },
    OrderLater: {
      apply: (_, __, meta) => {
        meta.schedule("Order", { cents: 5000, currency: "JPY" }, { after: "10 seconds" })
      }
    }
  },
  queries: { Echo: { payload: withCurrency, success: Schema.Int, read: (_, { cents }) => cents } }
}) {}

class WithoutField extends SqlMachine.Service<WithoutField>()("test/Billing", {
  migrations,
  jobs: { Charge: { payload: plain } },
  commands: { Order: { payload: plain, apply: () => {} } },
  queries: { Echo: { payload: plain, success: Schema.Int, read: (_, { cents }) => cents } }
}) {}

it.effect("a query with an unknown field is refused, unless the field is undefined", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(WithField, { size: 1, startWith: WithoutField })
    const client = cluster.remote(WithField, yield* cluster.awaitLeader())
    assert.strictEqual(yield* client.Echo({ cents: 1, currency: undefined }), 1)
    const error = yield* Effect.flip(client.Echo({ cents: 1, currency: "JPY" }))
    expect(error).toMatchObject({ reason: { _tag: "InvalidInput" } })
    assert.include(error.message, "currency")
  })
)

it.effect("a release that removes a field fails its test when a job with that field is due", () =>
  Effect.gen(function* () {
    const charged: Array<number> = []
    const app = WithField.layerJobs({ Charge: ({ cents }) => Effect.sync(() => void charged.push(cents)) })
    const releaseTest = Effect.gen(function* () {
      const cluster = yield* RaftTest.make(WithField, { size: 1, app })
      yield* cluster.client(WithField).Order({ cents: 5000, currency: "JPY" })
      yield* cluster.deploy("n1", WithoutField)
      yield* cluster.advance("20 seconds")
    })
    const cause = yield* Effect.flip(Effect.sandbox(Effect.scoped(releaseTest)))
    assert.match(Cause.pretty(cause), /decoding the pending job Charge[^]*currency/)
    assert.deepStrictEqual(charged, [])
  })
)

it.effect("a backup with a pending timer still loads in a release that has removed the timer's field", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(WithField, { size: 1 })
    yield* cluster.client(WithField).OrderLater()
    const { bytes } = yield* cluster.drive(cluster.node("n1").backup)
    assert.isAbove(yield* Backup.load(yield* Backup.open(bytes), [WithoutField]), 0)
  }).pipe(Effect.provide(Digest.layerWebCrypto))
)
