/**
 * Tests the service that an application gets from a state machine's class, as in `yield* Bank`: its commands,
 * queries and live queries (`.changes()`).
 *
 * The tests run on a simulated cluster with virtual time (`RaftTest.make`), or on `layerMemory`, which has no
 * cluster. `cluster.client(Bank)` is the service as an application has it: it finds the leader, and retries
 * commands in a session. `Bank` keeps a balance for each name, and refuses a transfer that lacks the funds.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Faults from "@effect-raft/testing/Faults"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as RemoteStreams from "../../../src/internal/machines/live/RemoteStreams.ts"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { Bank, InsufficientFunds } from "../../support/Bank.ts"
import { standalone } from "../../../../../tests/support/fixtures/Standalone.ts"
import { specificOf } from "../../../src/RaftError.ts"

/**
 * A program that must have the same result in a cluster and without one. Its second transfer lacks the funds.
 */
const transfers = Effect.gen(function* () {
  const bank = yield* Bank
  yield* bank.Deposit({ to: "ann", amount: 10 })
  yield* bank.Transfer({ from: "ann", to: "bob", amount: 4 })
  const error = yield* Effect.flip(bank.Transfer({ from: "ann", to: "bob", amount: 7 }))
  return { error, balance: yield* bank.Balance({ of: "ann" }), state: yield* bank.state() }
})

const resultOfTransfers = {
  error: new InsufficientFunds({ balance: 6 }),
  balance: 6,
  state: { ann: 6, bob: 4 }
}

describe("the service of a state machine in a cluster", () => {
  it.effect("has typed commands, errors and queries in a cluster", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Bank, { size: 3, seed: "1" })
      assert.deepStrictEqual(
        yield* Effect.provideService(transfers, Bank, cluster.client(Bank)),
        resultOfTransfers
      )
    })
  )

  it.effect.each(Array.from({ length: scaled(10) }, (_, i) => `seed ${i}`))(
    "applies each command exactly once in spite of lost messages and restarts (%s)",
    (seed) =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Bank, { size: 3, seed, network: Faults.unreliable })
        yield* cluster.client(Bank).Deposit({ to: "ann", amount: 100 })
        const restartAfterTransfer = new Map([
          [3, "n1"],
          [10, "n2"],
          [17, "n3"]
        ])
        for (let transfer = 0; transfer < 20; transfer++) {
          yield* cluster.client(Bank).Transfer({ from: "ann", to: "bob", amount: 1 })
          const nodeId = restartAfterTransfer.get(transfer)
          if (nodeId !== undefined) yield* cluster.restart(nodeId)
        }
        assert.deepStrictEqual(yield* cluster.client(Bank).state(), { ann: 80, bob: 20 })
      })
  )

  it.effect("applies a command whichever node is isolated, even the leader", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Bank, { size: 3, seed: "1" })
      yield* cluster.client(Bank).Deposit({ to: "ann", amount: 1 })
      for (const nodeId of cluster.nodeIds) {
        yield* cluster.isolate(nodeId)
        yield* cluster.client(Bank).Deposit({ to: "ann", amount: 1 })
        yield* cluster.heal
      }
      assert.deepStrictEqual(yield* cluster.client(Bank).state(), { ann: 4 })
    })
  )

  it.effect("passes a simulation whose clients send commands and read the state", () =>
    RaftTest.simulate(
      Bank,
      RaftTest.workload(Bank, {
        // A request is either a function, which reads the state, or a command.
        next: ({ rng }) =>
          rng.happens(0.3)
            ? (accounts) => accounts["ann"]
            : { _tag: "Deposit", to: "ann", amount: rng.within([1, 10]) }
      }),
      { runs: scaled(2) }
    )
  )

  it.effect("refuses a command with the fencing token of an earlier term", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Bank, { size: 3, seed: "3" })
      const leader = yield* cluster.awaitLeader()
      const { term } = yield* cluster.node(leader).status
      yield* cluster.client(Bank).Deposit({ to: "ann", amount: 1 }, { token: term })
      // The next leader has a later term.
      yield* cluster.restart(leader)
      yield* cluster.awaitLeader()
      const error = yield* Effect.flip(
        cluster.client(Bank).Deposit({ to: "ann", amount: 1 }, { token: term })
      )
      assert.deepInclude(error.reason, { _tag: "StaleToken", token: term })
      assert.strictEqual(error.outcome, "none")
      assert.deepStrictEqual(yield* cluster.client(Bank).state(), { ann: 1 })
    })
  )
})

describe("the service on layerMemory", () => {
  it.effect("gives the same results without a cluster", () =>
    Effect.gen(function* () {
      assert.deepStrictEqual(yield* Effect.provide(transfers, Bank.layerMemory), resultOfTransfers)
    })
  )

  it.effect("refuses an invalid command without a cluster, too", () =>
    Effect.gen(function* () {
      const bank = yield* Bank
      const error = yield* Effect.flip(bank.Deposit({ to: "ann", amount: 0.5 }))
      assert.strictEqual(specificOf(error.reason)._tag, "InvalidCommand")
      assert.deepStrictEqual(yield* bank.state(), {})
    }).pipe(Effect.provide(Bank.layerMemory))
  )

  it.effect("accepts a payload with an undeclared field without a cluster, too", () =>
    Effect.gen(function* () {
      const bank = yield* Bank
      const payload = { to: "ann", amount: 1, more: "x" }
      yield* bank.Deposit(payload)
      assert.deepStrictEqual(yield* bank.state(), { ann: 1 })
    }).pipe(Effect.provide(Bank.layerMemory))
  )
})

describe("a live query", () => {
  /**
   * A list of lines that its command changes in place, so the state is always the same object. No test
   * restores a snapshot of it, so `restore` is a stub.
   */
  class Log extends StateMachine.Service<Log>()("test/Log", {
    state: {
      snapshot: (lines: Array<string>) => [new TextEncoder().encode(lines.join())],
      restore: () => ({ add: () => undefined, finish: (): Array<string> => [] })
    },
    initial: () => [],
    commands: {
      Append: {
        payload: { line: Schema.String },
        apply: (state, { line }) => {
          state.push(line)
          return { state }
        }
      }
    },
    queries: { Length: { success: Schema.Natural, read: ({ length }) => length } }
  }) {}

  it.effect("streams the answer to a query each time that it differs", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Bank, { size: 3, seed: "4" })
      yield* cluster.client(Bank).Deposit({ to: "ann", amount: 1 })
      const serviceOfEachNode = cluster.nodeIds.map((nodeId) => cluster.at(Bank, nodeId))
      for (const { Balance } of [cluster.client(Bank), ...serviceOfEachNode]) {
        const seen: Array<number> = []
        const before = yield* cluster.client(Bank).Balance({ of: "ann" })
        const following = yield* Balance.changes({ of: "ann" }).pipe(
          Stream.runForEach((balance) => Effect.sync(() => seen.push(balance))),
          Effect.forkChild
        )
        yield* cluster.advance("1 second")
        // The deposit to bob changes the state, but not the answer.
        for (const to of ["ann", "bob", "ann"]) {
          yield* cluster.client(Bank).Deposit({ to, amount: 1 })
          yield* cluster.advance("1 second")
        }
        yield* Fiber.interrupt(following)
        assert.deepStrictEqual(seen, [before, before + 1, before + 2])
      }
    })
  )

  it.effect("streams new answers when a command changes the state in place, without a cluster", () =>
    Effect.gen(function* () {
      const log = yield* Log
      const pull = yield* Stream.toPull(log.Length.changes())
      assert.deepStrictEqual(yield* pull, [0])
      for (const length of [1, 2]) {
        const waiting = yield* Effect.forkChild(pull, { startImmediately: true })
        yield* log.Append({ line: "a" })
        assert.deepStrictEqual(yield* Fiber.join(waiting), [length])
      }
    }).pipe(Effect.provide(Log.layerMemory))
  )

  it("streams the answer again when an upgrade has changed the state", () => {
    const queries = { Count: { success: Schema.Int, read: (count: number) => count } }
    class Before extends StateMachine.Service<Before>()("test/Stock", {
      state: Schema.Int,
      initial: -5,
      commands: {},
      queries
    }) {}
    class Stock extends StateMachine.Service<Stock>()("test/Stock", {
      previous: Before,
      migrate: (count) => Math.max(0, count)
    }) {}

    // Subscribe to `Count` as a node does for a client. `standalone` runs the state machine without a node,
    // and starts in the version `Before`. `next` returns an encoded answer, or `undefined` if there is no new
    // one.
    const { machine } = Stock.internals
    const instance = standalone(machine)
    const query = machine.query.encode({ _tag: "Count" })
    const request = RemoteStreams.request.encode({ _tag: "Answers", query })
    const { next } = instance.subscribe(request, () => undefined)
    const first = next()
    assert.isDefined(first)
    assert.isUndefined(next())

    // The migration changes the count from -5 to 0, although no command is applied.
    instance.upgrade(1)
    const second = next()
    assert.isDefined(second)
    assert.notDeepEqual(second, first)
    assert.isUndefined(next())
  })
})
