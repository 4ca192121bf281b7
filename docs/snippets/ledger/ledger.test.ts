import { RaftNode } from "@effect-raft/core"
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { TestClock } from "effect/testing"
import { IdReused, Ledger } from "./Ledger.ts"

const payment = { id: "order 1", payer: "ann", payee: "bob", cents: 60n }

const open = Ledger.use((ledger) =>
  Effect.as(
    Effect.forEach(["ann", "bob"], (id) => ledger.Open({ id, cents: 100n })),
    ledger
  )
)
const balances = Ledger.use((ledger) => Effect.forEach(["ann", "bob"], (id) => ledger.Balance({ id })))

it.effect("a transfer is made once, and its id serves no other", () =>
  Effect.gen(function* () {
    const ledger = yield* open
    assert.deepEqual([yield* ledger.Transfer(payment), yield* ledger.Transfer(payment)], ["paid", "paid"])
    assert.instanceOf(yield* Effect.flip(ledger.Transfer({ ...payment, cents: 1n })), IdReused)
    assert.deepEqual(yield* balances, [40n, 160n])
  }).pipe(Effect.provide(Ledger.layerMemory))
)

it.effect("the late duplicate of a declined payment is declined, although there is money now", () =>
  Effect.gen(function* () {
    const ledger = yield* open
    const large = { ...payment, cents: 150n }
    assert.equal(yield* ledger.Transfer(large), "declined")
    yield* ledger.Transfer({ id: "wages", payer: "bob", payee: "ann", cents: 100n })
    yield* TestClock.adjust("1 hour")
    assert.equal(yield* ledger.Transfer(large), "declined")
    assert.deepEqual(yield* balances, [200n, 0n])
  }).pipe(Effect.provide(Ledger.layerMemory))
)

it.effect("a payment to an unknown account stays declined after the account is opened", () =>
  Effect.gen(function* () {
    const ledger = yield* open
    const early = { ...payment, payee: "cy" }
    assert.equal(yield* ledger.Transfer(early), "declined")
    assert.isTrue(yield* ledger.Open({ id: "cy", cents: 0n }))
    assert.equal(yield* ledger.Transfer(early), "declined")
    assert.deepEqual(yield* balances, [100n, 100n])
  }).pipe(Effect.provide(Ledger.layerMemory))
)

it.effect("a hold is paid if it is captured in time, and otherwise its timer returns the money", () =>
  Effect.gen(function* () {
    const ledger = yield* open
    yield* ledger.Hold(payment)
    yield* ledger.Hold({ ...payment, id: "order 2", cents: 30n })
    assert.instanceOf(yield* Effect.flip(ledger.Transfer(payment)), IdReused)
    assert.deepEqual(yield* balances, [10n, 100n])
    assert.equal(yield* ledger.Capture(payment), "paid")
    yield* TestClock.adjust("15 minutes")
    assert.deepEqual(yield* balances, [40n, 160n])
  }).pipe(Effect.provide(Ledger.layerMemory))
)

it.effect("an expired hold is not paid, although its timer is late", () =>
  Effect.gen(function* () {
    const ledger = yield* open
    yield* ledger.Hold(payment)
    yield* RaftNode.RaftNode.use((node) => node.pauseSchedule())
    yield* TestClock.adjust("1 hour")
    assert.equal(yield* ledger.Capture(payment), "expired")
    assert.deepEqual(yield* balances, [100n, 100n])
  }).pipe(Effect.provide(Ledger.layerMemory))
)
