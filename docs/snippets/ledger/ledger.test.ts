import { RaftNode } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { TestClock } from "effect/testing"
import { IdReused, Ledger } from "./Ledger.ts"

const payment = { id: "order 1", payer: "ann", payee: "bob", cents: 60n }

/** Opens accounts for Ann and Bob, with 100 cents each, and returns the ledger. */
const openAccounts = Effect.gen(function* () {
  const ledger = yield* Ledger
  yield* ledger.Open({ id: "ann", cents: 100n })
  yield* ledger.Open({ id: "bob", cents: 100n })
  return ledger
})

const balances = Ledger.use((ledger) =>
  Effect.all({ ann: ledger.Balance({ id: "ann" }), bob: ledger.Balance({ id: "bob" }) })
)

it.effect("a transfer that is sent twice is paid once", () =>
  Effect.gen(function* () {
    const ledger = yield* openAccounts
    assert.equal(yield* ledger.Transfer(payment), "paid")
    assert.equal(yield* ledger.Transfer(payment), "paid")
    assert.deepEqual(yield* balances, { ann: 40n, bob: 160n })
  }).pipe(Effect.provide(Ledger.layerMemory))
)

it.effect("a transfer that reuses an id with another amount is refused", () =>
  Effect.gen(function* () {
    const ledger = yield* openAccounts
    yield* ledger.Transfer(payment)
    assert.instanceOf(yield* Effect.flip(ledger.Transfer({ ...payment, cents: 1n })), IdReused)
    assert.deepEqual(yield* balances, { ann: 40n, bob: 160n })
  }).pipe(Effect.provide(Ledger.layerMemory))
)

it.effect("the late duplicate of a declined payment is declined, although there is money now", () =>
  Effect.gen(function* () {
    const ledger = yield* openAccounts
    const large = { ...payment, cents: 150n }
    assert.equal(yield* ledger.Transfer(large), "declined")
    yield* ledger.Transfer({ id: "wages", payer: "bob", payee: "ann", cents: 100n })
    yield* TestClock.adjust("1 hour")
    assert.equal(yield* ledger.Transfer(large), "declined")
    assert.deepEqual(yield* balances, { ann: 200n, bob: 0n })
  }).pipe(Effect.provide(Ledger.layerMemory))
)

it.effect("a payment to an unknown account stays declined after the account is opened", () =>
  Effect.gen(function* () {
    const ledger = yield* openAccounts
    const early = { ...payment, payee: "cy" }
    assert.equal(yield* ledger.Transfer(early), "declined")
    assert.isTrue(yield* ledger.Open({ id: "cy", cents: 0n }))
    assert.equal(yield* ledger.Transfer(early), "declined")
    assert.deepEqual(yield* balances, { ann: 100n, bob: 100n })
  }).pipe(Effect.provide(Ledger.layerMemory))
)

it.effect("a transfer that reuses the id of a hold is refused", () =>
  Effect.gen(function* () {
    const ledger = yield* openAccounts
    yield* ledger.Hold(payment)
    assert.instanceOf(yield* Effect.flip(ledger.Transfer(payment)), IdReused)
    assert.deepEqual(yield* balances, { ann: 40n, bob: 100n })
  }).pipe(Effect.provide(Ledger.layerMemory))
)

it.effect("a hold is paid if it is captured in time, and otherwise its timer returns the money", () =>
  Effect.gen(function* () {
    const ledger = yield* openAccounts
    yield* ledger.Hold(payment)
    yield* ledger.Hold({ ...payment, id: "order 2", cents: 30n })
    assert.deepEqual(yield* balances, { ann: 10n, bob: 100n })

    // Bob gets the 60 cents of order 1. Order 2 expires, so Ann gets its 30 cents back.
    assert.equal(yield* ledger.Capture(payment), "paid")
    yield* TestClock.adjust("15 minutes")
    assert.deepEqual(yield* balances, { ann: 40n, bob: 160n })
  }).pipe(Effect.provide(Ledger.layerMemory))
)

it.effect("a hold is not paid after its deadline, even if its timer has not run yet", () =>
  Effect.gen(function* () {
    const ledger = yield* openAccounts
    yield* ledger.Hold(payment)
    yield* RaftNode.RaftNode.use((node) => node.pauseSchedule())
    yield* TestClock.adjust("1 hour")
    assert.equal(yield* ledger.Capture(payment), "expired")
    assert.deepEqual(yield* balances, { ann: 100n, bob: 100n })
  }).pipe(Effect.provide(Ledger.layerMemory))
)
