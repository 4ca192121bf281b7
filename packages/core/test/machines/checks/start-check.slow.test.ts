/** A node that starts with an edited handler stops before it has saved anything, and no other node does. */
import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import { NodeId } from "../../../src/Identity.ts"
import { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import { DatabaseFiles } from "../../../src/internal/machines/database/DatabaseFiles.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { virtually } from "../../../../../tests/support/ClusterTest.ts"
import { specificOf } from "../../../src/RaftError.ts"

const bankWith = (deposit: (balance: number, amount: number) => number) => {
  class Bank extends StateMachine.Service<Bank>()("test/Bank", {
    state: Schema.Union([Schema.Int, Schema.Literal("closed")]),
    initial: 0,
    commands: {
      Deposit: {
        payload: { amount: Schema.Int },
        apply: (balance, { amount }) => ({ state: deposit(Number(balance), amount) })
      }
    }
  }) {}
  return Bank
}
const Bank = bankWith((balance, amount) => balance + amount)
const Refactored = bankWith((balance, amount) => amount - -balance)
const WithFee = bankWith((balance, amount) => balance + amount - 1)

const [n1, n2, n3, n4] = [1, 2, 3, 4].map((n) => NodeId.make(`n${n}`)) as [NodeId, NodeId, NodeId, NodeId]

const setUp = Effect.fnUntraced(function* (options: Partial<TestCluster.Options>) {
  const binaries = new Map<NodeId, typeof Bank>()
  const accepting = new Set<NodeId>()
  const overrides: { config?: { readonly snapshotEveryBytes: number } } = {}
  const cluster = yield* TestCluster.make(
    Bank,
    {
      size: 3,
      seed: "1",
      isDeterministic: false,
      optionsOf: (nodeId) => ({ acceptHistory: accepting.has(nodeId), ...overrides }),
      ...options,
      config: { consistencyCheckIntervalMillis: 600_000, ...options.config }
    },
    (nodeId) => binaries.get(nodeId) ?? Bank
  )
  // These tests ask each node whether it has stopped, or is ready.
  cluster.testbed.failures.expect(({ detail }) => /HistoryChanged|StateDiverged/.test(detail))
  const healthOf = (nodeId: NodeId) => cluster.local(nodeId).running.health.current().state
  return {
    cluster,
    accepting,
    overrides,
    healthOf,
    start: (nodeId: NodeId, binary: typeof Bank) =>
      Effect.suspend(() => (binaries.set(nodeId, binary), cluster.drive(cluster.start(nodeId)))),
    deposit: (times: number) => Effect.repeat(cluster.at().Deposit({ amount: 10 }), { times: times - 1 }),
    balanceAt: (nodeId: NodeId) => cluster.drive(cluster.node(nodeId).read((balance) => balance)),
    ready: (...nodeIds: ReadonlyArray<NodeId>) =>
      cluster.until("they are ready", () => nodeIds.every((nodeId) => healthOf(nodeId) === "Healthy")),
    failureOf: (nodeId: NodeId) =>
      Effect.map(cluster.drive(Effect.flip(cluster.node(nodeId).failure)), ({ reason }) => reason.cause)
  }
})

const test = <E>(
  name: string,
  options: () => Partial<TestCluster.Options>,
  body: (bank: Effect.Success<ReturnType<typeof setUp>>) => Effect.Effect<void, E, Scope.Scope>
) =>
  it.effect(name, () =>
    virtually(
      name,
      Effect.flatMap(
        Effect.suspend(() => setUp(options())),
        body
      )
    )
  )

describe("one node", () => {
  const alone = () => ({ size: 1 })

  test("refuses an edited handler after a clean stop, and starts with a refactored one", alone, (bank) =>
    Effect.gen(function* () {
      yield* bank.deposit(3)
      yield* bank.cluster.stop(n1)
      for (let attempt = 0; attempt < 2; attempt++) {
        const error = yield* Effect.flip(bank.start(n1, WithFee))
        assert.deepInclude(error, {
          _tag: "HistoryChanged",
          machine: "test/Bank",
          fromIndex: LogIndex.make(1),
          toIndex: LogIndex.make(4)
        })
        assert.match(
          error.message,
          /^The entries 1 to 4 give test\/Bank a different state than before this start/
        )
      }
      yield* bank.start(n1, Refactored)
      yield* bank.ready(n1)
      assert.strictEqual(yield* bank.balanceAt(n1), 30)
    })
  )

  test(
    "refuses it after a power failure, for the entries up to the last periodic check",
    () => ({ size: 1, config: { consistencyCheckIntervalMillis: 1000 } }),
    (bank) =>
      Effect.gen(function* () {
        yield* bank.deposit(2)
        yield* bank.cluster.advance("1 second")
        yield* bank.deposit(2)
        yield* bank.cluster.advance("100 millis")
        yield* bank.cluster.kill(n1)
        assert.deepInclude(yield* Effect.flip(bank.start(n1, WithFee)), {
          _tag: "HistoryChanged",
          toIndex: LogIndex.make(4)
        })
        yield* bank.start(n1, Bank)
        assert.strictEqual(yield* bank.balanceAt(n1), 40)
      })
  )

  test("accepts the new history for one start", alone, (bank) =>
    Effect.gen(function* () {
      const restart = (binary: typeof Bank) => Effect.andThen(bank.cluster.stop(n1), bank.start(n1, binary))
      yield* bank.deposit(3)
      bank.accepting.add(n1)
      yield* restart(WithFee)
      assert.strictEqual(yield* bank.balanceAt(n1), 27)
      yield* restart(WithFee)
      assert.deepInclude(
        yield* Effect.flip(restart(Bank)),
        { _tag: "HistoryChanged" },
        "the option was left on"
      )

      bank.accepting.clear()
      yield* restart(WithFee)
      bank.accepting.add(n1)
      yield* restart(Bank)
      assert.strictEqual(yield* bank.balanceAt(n1), 30)
    })
  )
})

const inFiles = () => ({
  states: new DatabaseDisk({
    seed: "1",
    flakiness: 0,
    onEvent: () => {},
    onMisuse: (what) => assert.fail(what)
  })
})
const inMemory = () => ({})

describe.each([
  ["in memory", inMemory],
  ["on disk", inFiles]
])("three nodes with a state %s", (_, options) => {
  /** A snapshot is due during each catch-up, which needs none from the leader. */
  const eager = () => ({ ...options(), config: { snapshotEveryEntries: 5 } })

  test("one that catches up with an edited handler stops, and has saved nothing", eager, (bank) =>
    Effect.gen(function* () {
      yield* bank.cluster.awaitLeader()
      yield* bank.cluster.kill(n3)
      yield* bank.deposit(20)
      // So that commits and snapshots have time before the answers arrive.
      bank.cluster.network.configure({ requestDelayMillis: [150, 150], replyDelayMillis: [150, 150] })
      yield* bank.start(n3, WithFee)
      const reason = yield* bank.failureOf(n3)
      assert.deepInclude(specificOf(reason), { _tag: "HistoryChanged", machine: "test/Bank" })
      assert.match(
        reason.message,
        /a different state than on n[12], n[12] \(a majority\): a handler was edited/
      )

      yield* bank.deposit(1)
      yield* bank.cluster.stop(n3)
      yield* bank.start(n3, Bank)
      yield* bank.ready(n1, n2, n3)
      assert.strictEqual(yield* bank.balanceAt(n3), 210)
    })
  )

  test("all that start at once become ready, also if one stays down", options, (bank) =>
    Effect.gen(function* () {
      for (const started of [bank.cluster.nodeIds, [n1, n2]]) {
        yield* bank.deposit(2)
        for (const nodeId of bank.cluster.nodeIds) yield* bank.cluster.kill(nodeId)
        for (const nodeId of started) yield* bank.start(nodeId, Refactored)
        yield* bank.ready(...started)
      }
    })
  )

  test(
    "a leader that has started brings up to date the only peer with which it can compare",
    () => ({ ...options(), config: { snapshotEveryEntries: 5, snapshotTrailingEntries: 0 } }),
    (bank) =>
      Effect.gen(function* () {
        yield* bank.cluster.awaitLeader()
        yield* bank.cluster.kill(n3)
        yield* bank.deposit(23)
        for (const nodeId of [n1, n2]) yield* bank.cluster.kill(nodeId)
        for (const nodeId of [n1, n3]) yield* bank.start(nodeId, Bank)
        yield* bank.ready(n1, n3)
        assert.strictEqual(yield* bank.balanceAt(n3), 230)
      })
  )
})

describe.each([
  ["in memory", inMemory],
  ["on disk", inFiles]
])("a node with a state %s that has missed more than snapshotEveryBytes", (_, kind) => {
  type Running = Effect.Success<ReturnType<typeof setUp>>
  const options = () => ({ ...kind(), config: { snapshotEveryBytes: 1024 } })
  const snapshotIndexOf = ({ cluster }: Running) => cluster.local(n3).running.state().snapshot?.lastIndex ?? 0

  /** Returns when n3 has taken a snapshot, and is still unchecked. */
  const catchUp = Effect.fnUntraced(function* (bank: Running, binary: typeof Bank) {
    yield* bank.ready(n1, n2, n3)
    yield* bank.cluster.kill(n3)
    yield* bank.deposit(60)
    bank.cluster.network.configure({ requestDelayMillis: [50, 50], replyDelayMillis: [50, 50] })
    yield* bank.start(n3, binary)
    // A snapshot is considered after each batch of entries, and the answers to the check take longer.
    yield* Effect.forkScoped(bank.deposit(10))
    yield* bank.cluster.until("n3 has a snapshot", () => snapshotIndexOf(bank) > 0)
    assert.match(bank.cluster.local(n3).running.state().snapshot!.id, /^n3-/)
    assert.notEqual(bank.healthOf(n3), "Healthy")
  })

  test("saves early, and can be rolled back again once it has passed", options, (bank) =>
    Effect.gen(function* () {
      yield* catchUp(bank, Bank)
      yield* bank.cluster.advance("5 seconds")
      yield* bank.ready(n3)
      yield* bank.cluster.kill(n3)
      yield* bank.deposit(1)
      yield* bank.start(n3, WithFee)
      assert.notProperty(yield* bank.failureOf(n3), "isSaved")
      yield* bank.cluster.stop(n3)
      yield* bank.start(n3, Bank)
      yield* bank.ready(n3)
      assert.strictEqual(yield* bank.balanceAt(n3), 710)
    })
  )

  test("stops after an edit, also after restarts and a rollback, and asks for a rebuild", options, (bank) =>
    Effect.gen(function* () {
      yield* catchUp(bank, WithFee)
      yield* bank.cluster.kill(n3)
      yield* bank.start(n3, WithFee)
      const { message } = yield* bank.failureOf(n3)
      assert.match(message, /^The entries 1 to .* a rollback is not enough.* rebuild this node/)
      yield* bank.cluster.kill(n3)
      // The start itself fails, so the node answers no read and is nobody's witness.
      for (const binary of [WithFee, Bank])
        assert.strictEqual((yield* Effect.flip(bank.start(n3, binary))).message, message)
      yield* bank.ready(n1, n2)
    })
  )

  test("stays rejected if it is outvoted despite acceptHistory, or crashes before", options, (bank) =>
    Effect.gen(function* () {
      yield* catchUp(bank, WithFee)
      yield* bank.failureOf(n3)
      yield* bank.cluster.kill(n3)
      for (const awaitsVerdict of [false, true]) {
        bank.accepting.add(n3)
        yield* bank.start(n3, Bank)
        if (awaitsVerdict) yield* bank.failureOf(n3)
        yield* bank.cluster.kill(n3)
        bank.accepting.clear()
        assert.deepInclude(yield* Effect.flip(bank.start(n3, Bank)), { isSaved: true })
      }
    })
  )

  test("stays rejected despite acceptHistory if a single checked voter disagrees", options, (bank) =>
    Effect.gen(function* () {
      yield* catchUp(bank, WithFee)
      yield* bank.failureOf(n3)
      yield* bank.cluster.advance("5 seconds")
      for (const nodeId of [n2, n3]) yield* bank.cluster.kill(nodeId)
      bank.accepting.add(n3)
      yield* bank.start(n3, Bank)
      yield* bank.cluster.advance("10 seconds")
      assert.isFalse(bank.cluster.local(n1).running.health.isDiverged())
      yield* bank.cluster.kill(n3)
      bank.accepting.clear()
      assert.deepInclude(yield* Effect.flip(bank.start(n3, Bank)), { isSaved: true, others: [n1] })
    })
  )

  test("returns with acceptHistory if the voter that rejected it had the edit", options, (bank) =>
    Effect.gen(function* () {
      const { cluster } = bank
      yield* bank.ready(n1, n2, n3)
      yield* cluster.stop(n1)
      yield* bank.start(n1, WithFee)
      yield* bank.ready(n1, n2, n3)
      yield* cluster.kill(n3)
      yield* bank.deposit(60)
      yield* cluster.kill(n2)
      cluster.network.configure({ requestDelayMillis: [50, 50], replyDelayMillis: [50, 50] })
      yield* bank.start(n3, Bank)
      yield* bank.failureOf(n3)
      for (const nodeId of [n1, n3]) yield* cluster.kill(nodeId)
      assert.deepInclude(yield* Effect.flip(bank.start(n3, Bank)), { others: [n1] })

      bank.accepting.add(n3)
      for (const nodeId of [n2, n3]) yield* bank.start(nodeId, Bank)
      yield* bank.ready(n2, n3)
      assert.strictEqual(yield* bank.balanceAt(n3), 600)
    })
  )

  test("starts again only with a fresh acceptHistory, and then forgets the rejection", options, (bank) =>
    Effect.gen(function* () {
      yield* bank.deposit(1)
      yield* bank.cluster.stop(n3)
      bank.accepting.add(n3)
      yield* bank.start(n3, Bank)
      yield* bank.cluster.advance("5 seconds")

      // The edit affects only an entry after the early snapshot, which the node can't know.
      yield* catchUp(bank, Bank)
      yield* bank.cluster.kill(n3)
      yield* bank.cluster.at().Deposit({ amount: 1000 })
      bank.overrides.config = { snapshotEveryBytes: 1_000_000 }
      yield* bank.start(
        n3,
        bankWith((balance, amount) => balance + Math.min(amount, 10))
      )
      yield* bank.failureOf(n3)
      yield* bank.cluster.kill(n3)
      yield* Effect.flip(bank.start(n3, Bank))
      bank.accepting.clear()
      yield* Effect.flip(bank.start(n3, Bank))

      bank.accepting.add(n3)
      for (let starts = 0; starts < 2; starts++) {
        yield* bank.start(n3, Bank)
        yield* bank.ready(n3)
        yield* bank.cluster.kill(n3)
        bank.accepting.clear()
      }
    })
  )

  test("is not rejected for good by a single unchecked peer", options, (bank) =>
    Effect.gen(function* () {
      yield* catchUp(bank, WithFee)
      yield* bank.cluster.kill(n3)
      yield* bank.cluster.advance("5 seconds")
      for (const nodeId of [n1, n2]) yield* bank.cluster.kill(nodeId)
      for (const nodeId of [n1, n3]) yield* bank.start(nodeId, Bank)
      assert.deepInclude(yield* bank.failureOf(n3), { others: [n1] })
      yield* bank.cluster.kill(n3)
      yield* bank.start(n3, Bank)
    })
  )
})

it.effect("a rollback cures a rejected node whose early snapshot was never completed", () =>
  virtually(
    "never completed",
    Effect.gen(function* () {
      const disk = MemoryDisk.make()
      let isStuck = true
      const open: typeof disk.storage.open = (owner) =>
        Effect.map(disk.storage.open(owner), (store) =>
          owner.nodeId === n3 && isStuck
            ? { ...store, snapshots: { ...store.snapshots, writer: () => Effect.never } }
            : store
        )
      const bank = yield* setUp({
        config: { snapshotEveryBytes: 1024 },
        disk: { ...disk, storage: { open } }
      })
      yield* bank.ready(n1, n2, n3)
      yield* bank.cluster.kill(n3)
      yield* bank.deposit(60)
      bank.cluster.network.configure({ requestDelayMillis: [50, 50], replyDelayMillis: [50, 50] })
      yield* bank.start(n3, WithFee)
      assert.deepInclude(yield* bank.failureOf(n3), { isSaved: true })
      yield* bank.cluster.kill(n3)

      // The old verdict must not apply to the early snapshot of the correct binary.
      isStuck = false
      yield* bank.start(n3, Bank)
      yield* bank.cluster.until("n3 has a snapshot", () => bank.cluster.state(n3).snapshot !== undefined)
      assert.notEqual(bank.healthOf(n3), "Healthy")
      yield* bank.cluster.kill(n3)
      yield* bank.start(n3, Bank)
      yield* bank.ready(n3)
      assert.strictEqual(yield* bank.balanceAt(n3), 600)
    })
  )
)

test("a long log is not saved before it has matched the node's own record", inMemory, (bank) =>
  Effect.gen(function* () {
    yield* bank.deposit(60)
    yield* bank.cluster.advance("1 second")
    yield* bank.cluster.stop(n3)
    bank.overrides.config = { snapshotEveryBytes: 1024 }
    assert.deepInclude(yield* Effect.flip(bank.start(n3, WithFee)), { others: [] })
    yield* bank.start(n3, Bank)
    yield* bank.ready(n3)
    assert.strictEqual(yield* bank.balanceAt(n3), 600)
  })
)

describe("a restarted follower that keeps lagging by more than a request timeout", () => {
  const options = () => ({
    ...inFiles(),
    config: { requestTimeoutMillis: 1000, snapshotEveryEntries: 5 }
  })

  /**
   * Restarts n3 under load. A handler takes no virtual time, so each batch is delayed where it takes the
   * state's lock.
   */
  const restartSlow = Effect.fnUntraced(function* (
    { cluster, deposit, start }: Effect.Success<ReturnType<typeof setUp>>,
    binary: typeof Bank
  ) {
    yield* cluster.awaitLeader()
    yield* cluster.kill(n3)
    const change = yield* Effect.acquireRelease(
      Effect.sync(() => vi.spyOn(DatabaseFiles.prototype, "change")),
      (spy) => Effect.sync(() => spy.mockRestore())
    )
    yield* deposit(3)
    const fast = new Set(change.mock.contexts)
    assert.strictEqual(fast.size, 2)
    change.mockImplementation(function (this: DatabaseFiles, batch) {
      return this.betweenEntries(fast.has(this) ? batch : Effect.delay(batch, "4 seconds"))
    })
    yield* start(n3, binary)
    const { running } = cluster.local(n3)
    const leader = cluster.local(yield* cluster.awaitLeader()).running
    const firstIndex = leader.appliedIndex()
    const deposits = 100
    for (let i = 0; i < deposits; i++) yield* Effect.andThen(deposit(1), cluster.advance("200 millis"))
    return { running, firstIndex, checkEntries: leader.appliedIndex() - firstIndex - deposits }
  })

  test("takes snapshots, and does not keep asking for checks", options, (bank) =>
    Effect.gen(function* () {
      const { checkEntries, firstIndex, running } = yield* restartSlow(bank, Bank)
      assert.strictEqual(bank.healthOf(n3), "Lagging")
      assert.isAbove(running.state().snapshot?.lastIndex ?? 0, firstIndex)
      assert.isAtMost(checkEntries, 3)
    })
  )

  test("stops without a snapshot if its handler was edited", options, (bank) =>
    Effect.gen(function* () {
      const { firstIndex, running } = yield* restartSlow(bank, WithFee)
      assert.strictEqual(running.stopped()?._tag, "HistoryChanged")
      assert.isBelow(running.state().snapshot?.lastIndex ?? 0, firstIndex)
    })
  )
})

test("a node is not healthy until its peers have answered", inMemory, (bank) =>
  Effect.gen(function* () {
    yield* bank.deposit(1)
    const leader = yield* bank.cluster.awaitLeader()
    const follower = bank.cluster.nodeIds.find((nodeId) => nodeId !== leader)!
    yield* bank.cluster.stop(follower)
    bank.cluster.network.configure({ requestDelayMillis: [50, 50], replyDelayMillis: [50, 50] })
    yield* bank.start(follower, Bank)
    yield* bank.cluster.until("it has caught up", () => bank.healthOf(follower) === "Checking")
    yield* bank.ready(follower)
  })
)

test("two nodes that start with the same edit do not outvote the third", inMemory, (bank) =>
  Effect.gen(function* () {
    yield* bank.deposit(3)
    yield* bank.cluster.advance("1 second")
    for (const nodeId of [n2, n3]) yield* bank.cluster.kill(nodeId)
    for (const nodeId of [n2, n3]) yield* bank.start(nodeId, WithFee)
    for (const nodeId of [n2, n3]) {
      const reason = yield* bank.failureOf(nodeId)
      assert.deepInclude(reason, { others: [n1], isOutvoted: false })
      assert.match(reason.message, /keep all directories.* with the binary and version of Node.js of n1\./)
    }
    assert.isUndefined(bank.cluster.local(n1).running.stopped())
  })
)

test("acceptHistory changes the history of all nodes, but not of one", inMemory, (bank) =>
  Effect.gen(function* () {
    yield* bank.deposit(3)
    yield* bank.cluster.stop(n3)
    const { message } = yield* Effect.flip(bank.start(n3, WithFee))
    assert.include(message, "down anyway can start once with acceptHistory on all nodes")

    for (const nodeId of bank.cluster.nodeIds) bank.accepting.add(nodeId)
    yield* bank.start(n3, WithFee)
    assert.deepInclude(yield* bank.failureOf(n3), { _tag: "HistoryChanged" })

    for (const nodeId of bank.cluster.nodeIds) yield* bank.cluster.stop(nodeId)
    for (const nodeId of bank.cluster.nodeIds) yield* bank.start(nodeId, WithFee)
    yield* bank.ready(n1, n2, n3)
    assert.strictEqual(yield* bank.balanceAt(n1), 27)
  })
)

test(
  "a new member with an edited handler stops",
  () => ({ spares: 1 }),
  (bank) =>
    Effect.gen(function* () {
      yield* bank.deposit(3)
      yield* bank.cluster.stop(n4)
      yield* bank.start(n4, WithFee)
      const leader = bank.cluster.raftNode(yield* bank.cluster.awaitLeader())
      yield* bank.cluster.drive(
        leader.changeMembership({ _tag: "AddLearner", nodeId: n4, address: "memory:n4" })
      )
      assert.deepInclude(yield* bank.failureOf(n4), { _tag: "HistoryChanged", fromIndex: LogIndex.make(1) })
    })
)

test(
  "a new member with an edited handler gets no vote, so its stop does not cost the quorum",
  () => ({ size: 1, spares: 2 }),
  (bank) =>
    Effect.gen(function* () {
      const { cluster } = bank
      const add = (nodeId: NodeId) =>
        cluster.drive(
          cluster
            .raftNode(n1)
            .changeMembership({ _tag: "AddLearner", nodeId, address: `memory:${nodeId}`, autoPromote: true })
        )
      const voters = () =>
        cluster
          .local(n1)
          .running.state()
          .membership.voters.map(({ id }) => id)
      yield* bank.deposit(3)
      yield* cluster.stop(n2)
      yield* bank.start(n2, WithFee)
      cluster.network.configure({ requestDelayMillis: [30, 30], replyDelayMillis: [30, 30] })
      yield* add(n2)
      assert.deepInclude(yield* bank.failureOf(n2), { _tag: "HistoryChanged" })
      assert.deepStrictEqual(voters(), [n1])

      yield* add(n3)
      yield* cluster.until("the other one votes", () => voters().includes(n3))
      yield* bank.deposit(1)
    })
)

test(
  "an edit that gives a state which does not match the Schema is refused too",
  () => ({ size: 1 }),
  (bank) =>
    Effect.gen(function* () {
      yield* bank.deposit(1)
      yield* bank.cluster.stop(n1)
      const Broken = bankWith((balance, amount) => balance + amount * 0.99)
      assert.deepInclude(yield* Effect.flip(bank.start(n1, Broken)), { _tag: "HistoryChanged" })
    })
)

/**
 * Deploys edits before their command has ever run, so that they pass the start check. Then it runs, and
 * digests are compared.
 */
const diverge = Effect.fnUntraced(function* (
  bank: Effect.Success<ReturnType<typeof setUp>>,
  edits: ReadonlyArray<readonly [NodeId, typeof Bank]>
) {
  yield* bank.ready(n1, n2, n3)
  for (const [nodeId, binary] of edits) {
    yield* bank.cluster.stop(nodeId)
    yield* bank.start(nodeId, binary)
    yield* bank.ready(n1, n2, n3)
  }
  yield* bank.cluster.advance("1 second")
  yield* bank.deposit(1)
})
const everySecond = () => ({ config: { consistencyCheckIntervalMillis: 1000 } })

test(
  "the unedited one of three nodes is told to follow the majority, and that cures it",
  everySecond,
  (bank) =>
    Effect.gen(function* () {
      const advice =
        /n[12], n[12] \(a majority\): .* Leave those nodes running.* Start this node with their binary/
      yield* diverge(bank, [
        [n1, WithFee],
        [n2, WithFee]
      ])
      assert.match((yield* bank.failureOf(n3)).message, advice)
      // As its supervisor would.
      yield* bank.cluster.stop(n3)
      yield* bank.start(n3, Bank)
      assert.match((yield* bank.failureOf(n3)).message, advice)

      yield* bank.cluster.stop(n3)
      yield* bank.start(n3, WithFee)
      yield* bank.ready(n1, n2, n3)
      assert.strictEqual(yield* bank.balanceAt(n3), 9)
    })
)

test("three nodes with three states are not ready, until two of them agree", everySecond, (bank) =>
  Effect.gen(function* () {
    yield* diverge(bank, [
      [n1, WithFee],
      [n2, bankWith((balance, amount) => balance + amount - 2)]
    ])
    yield* bank.cluster.until("none is ready", () =>
      [n1, n2, n3].every((nodeId) => bank.healthOf(nodeId) === "Diverged")
    )
    yield* bank.cluster.stop(n2)
    yield* bank.start(n2, Bank)
    yield* bank.ready(n2, n3)
    assert.deepInclude(yield* bank.failureOf(n1), { _tag: "StateDiverged" })
  })
)

describe("after an upgrade of Node.js, the error names both versions of V8", () => {
  const { v8 } = process.versions
  const setV8 = (value: string) => Effect.sync(() => Object.defineProperty(process.versions, "v8", { value }))
  const upgrade = Effect.acquireRelease(setV8("99.1"), () => setV8(v8))
  const versions = new RegExp(`runs on V8 99.1 \\(Node.js \\d+\\), but .* computed on V8 ${v8}`)

  test(
    "if the state differs from the node's own record",
    () => ({ size: 1 }),
    (bank) =>
      Effect.gen(function* () {
        yield* bank.deposit(1)
        yield* bank.cluster.stop(n1)
        assert.notInclude((yield* Effect.flip(bank.start(n1, WithFee))).message, "V8")
        yield* upgrade
        assert.match((yield* Effect.flip(bank.start(n1, WithFee))).message, versions)
        yield* bank.start(n1, Bank)
      })
  )

  test("if it differs from that of the peers, while the node runs and when it starts", everySecond, (bank) =>
    Effect.gen(function* () {
      yield* upgrade
      yield* diverge(bank, [[n3, WithFee]])
      assert.match((yield* bank.failureOf(n3)).message, versions)
      yield* bank.cluster.stop(n3)
      yield* bank.start(n3, WithFee)
      assert.match((yield* bank.failureOf(n3)).message, versions)
    })
  )
})

describe("on a different processor", () => {
  const { arch } = process
  const setArch = (value: string | undefined) =>
    Effect.sync(() => Object.defineProperty(process, "arch", { value }))
  const moveTo = (value: string | undefined) => Effect.acquireRelease(setArch(value), () => setArch(arch))
  const advice = new RegExp(
    `runs on the processor mips, but .* computed on the processor ${arch}\\..*Start this node .* whose processor is ${arch}`
  )
  const alone = () => ({ size: 1 })

  test(
    "a node that differs from its own record names both processors, and one that agrees starts",
    alone,
    (bank) =>
      Effect.gen(function* () {
        yield* bank.deposit(1)
        yield* bank.cluster.stop(n1)
        assert.notInclude((yield* Effect.flip(bank.start(n1, WithFee))).message, "processor")
        yield* moveTo("mips")
        assert.match((yield* Effect.flip(bank.start(n1, WithFee))).message, advice)
        yield* bank.start(n1, Bank)
      })
  )

  test(
    "a node that differs from its peers names both, while it runs and when it starts",
    everySecond,
    (bank) =>
      Effect.gen(function* () {
        yield* moveTo("mips")
        yield* diverge(bank, [[n3, WithFee]])
        assert.match((yield* bank.failureOf(n3)).message, advice)
        yield* bank.cluster.stop(n3)
        yield* bank.start(n3, WithFee)
        assert.match((yield* bank.failureOf(n3)).message, advice)
      })
  )

  test("a record without a processor does not count as a difference", alone, (bank) =>
    Effect.gen(function* () {
      yield* bank.cluster.stop(n1)
      yield* moveTo(undefined)
      yield* bank.start(n1, Bank)
      yield* bank.deposit(1)
      yield* bank.cluster.stop(n1)
      yield* moveTo("mips")
      assert.notInclude((yield* Effect.flip(bank.start(n1, WithFee))).message, "processor")
    })
  )
})
