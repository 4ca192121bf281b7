/**
 * The example of docs/guides/machines/testing.md. The code blocks of the guide are copied from this file, and
 * the last test compares them.
 */
// guide: machine
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"

class InsufficientFunds extends Schema.TaggedError<InsufficientFunds>()("InsufficientFunds", {
  balance: Schema.Int
}) {}

/** Accounts that never go below zero. */
class Bank extends StateMachine.Service<Bank>()("app/Bank", {
  state: Schema.Record(Schema.String, Schema.Int),
  initial: {},
  commands: {
    Deposit: {
      payload: { to: Schema.String, amount: Schema.Natural },
      apply: (accounts, { to, amount }) => ({ state: { ...accounts, [to]: (accounts[to] ?? 0) + amount } })
    },
    Transfer: {
      payload: { from: Schema.String, to: Schema.String, amount: Schema.Natural },
      error: InsufficientFunds,
      apply: (accounts, { from, to, amount }) => {
        const balance = accounts[from] ?? 0
        if (balance < amount) return { error: new InsufficientFunds({ balance }) }
        const paid = { ...accounts, [from]: balance - amount }
        return { state: { ...paid, [to]: (paid[to] ?? 0) + amount } }
      }
    }
  }
}) {}
// guide: end

// guide: first
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"

it.effect("a deposit survives a crash of the leader", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Bank, { size: 3, seed: "1" })
    yield* cluster.client(Bank).Deposit({ to: "ann", amount: 10 })

    yield* cluster.kill(yield* cluster.awaitLeader())

    yield* cluster.client(Bank).Transfer({ from: "ann", to: "bob", amount: 4 })
    assert.deepStrictEqual(yield* cluster.client(Bank).state(), { ann: 6, bob: 4 })
  })
)
// guide: end

// guide: callers in the background
it.effect("deposits go on through a crash of the leader", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Bank)
    let deposits = 0
    const deposit = Effect.map(cluster.client(Bank).Deposit({ to: "ann", amount: 1 }), () => deposits++)
    yield* Effect.forkChild(Effect.forever(Effect.delay(deposit, "50 millis")))

    yield* cluster.advance("1 second")
    yield* cluster.kill(yield* cluster.awaitLeader())
    yield* cluster.advance("1 second")

    assert.isAbove(deposits, 30)
    assert.deepStrictEqual(yield* cluster.client(Bank).state(), { ann: deposits })
  })
)
// guide: end

// guide: days
it.effect("a deposit is still there after a day and a crash", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Bank, { timeoutScale: 2400 })
    yield* cluster.client(Bank).Deposit({ to: "ann", amount: 10 })
    yield* cluster.advance("1 day")
    yield* cluster.kill(yield* cluster.awaitLeader())
    assert.deepStrictEqual(yield* cluster.client(Bank).state(), { ann: 10 })
  })
)
// guide: end

// guide: client
import * as RaftClientTransport from "@effect-raft/core/RaftClientTransport"
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import * as Layer from "effect/Layer"

const members = { n1: "memory:1", n2: "memory:2", n3: "memory:3" }
const node = (nodeId: string) =>
  Layer.provide(Bank.layer({ nodeId, members }), RaftClientTransport.layerMemoryServer({ listen: nodeId }))

const client = Bank.layerClient({ endpoints: ["n1", "n2", "n3"] }).pipe(
  Layer.provide([node("n1"), node("n2"), node("n3")]),
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory, RaftClientTransport.layerMemory])
)

it.effect("a remote client makes a deposit", () =>
  Effect.gen(function* () {
    const bank = yield* Bank
    yield* bank.Deposit({ to: "ann", amount: 10 })
    assert.deepStrictEqual(yield* bank.state(), { ann: 10 })
  }).pipe(Effect.provide(client))
)
// guide: end

// guide: partition
it.effect("an isolated leader commits no deposit", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Bank, { size: 5, seed: "2" })
    const isolated = yield* cluster.awaitLeader()
    yield* cluster.isolate(isolated)

    const error = yield* Effect.flip(cluster.at(Bank, isolated).Deposit({ to: "ann", amount: 10 }))
    assert.strictEqual(error.outcome, "unknown")

    yield* cluster.heal
    yield* cluster.awaitLeader()
    assert.deepStrictEqual(yield* cluster.at(Bank, isolated).state(), {})
  })
)
// guide: end

// guide: disk
it.effect("an acknowledged deposit is on two of three disks", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Bank, { size: 3, seed: "3" })
    const slow = cluster.nodeIds[0]!
    yield* cluster.disk(slow).hang
    yield* cluster.client(Bank).Deposit({ to: "ann", amount: 10 })

    // The power fails on all nodes, before the slow disk has written anything.
    yield* Effect.forEach(cluster.nodeIds, (nodeId) => cluster.kill(nodeId))
    yield* cluster.disk(slow).repair
    yield* Effect.forEach(cluster.nodeIds, cluster.start)

    assert.deepStrictEqual(yield* cluster.at(Bank, slow).state(), { ann: 10 })
  })
)
// guide: end

import * as Faults from "@effect-raft/testing/Faults"

const seeds = Array.from({ length: 5 }, (_, i) => `transfers ${i}`)

it.effect.each(seeds)("each transfer takes place once (%s)", (seed) =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Bank, { size: 3, seed, network: Faults.unreliable })
    yield* cluster.client(Bank).Deposit({ to: "ann", amount: 100 })

    for (let i = 0; i < 20; i++) {
      yield* cluster.client(Bank).Transfer({ from: "ann", to: "bob", amount: 1 })
      if (i % 7 === 3) yield* cluster.restart(cluster.nodeIds[i % 3]!)
    }

    assert.deepStrictEqual(yield* cluster.client(Bank).state(), { ann: 80, bob: 20 })
  })
)

it.effect("a leader stays if there are no faults", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Bank, { size: 3, seed: "4", trace: false })
    const leader = yield* cluster.awaitLeader()
    yield* cluster.advance("10 minutes")
    assert.strictEqual(yield* cluster.awaitLeader(), leader)
  })
)

import { readFileSync } from "node:fs"

it("the code blocks of the guide are those of this file", () => {
  const root = new URL("../../", import.meta.url)
  const file = readFileSync(new URL(import.meta.url), "utf8")
  const guide = readFileSync(new URL("docs/guides/machines/testing.md", root), "utf8")
  const regions = Array.from(
    file.matchAll(/^\/\/ guide: (?!end).*\n([^]*?)\/\/ guide: end/gm),
    ([, code]) => code
  )
  const shown = Array.from(guide.matchAll(/(?<!-->\n)^```ts\n([^]*?)^```/gm), ([, code]) => code)
  assert.isNotEmpty(shown)
  assert.deepStrictEqual(shown, regions)
})
