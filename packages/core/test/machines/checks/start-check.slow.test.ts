/**
 * Tests the _start check_ (docs/decisions/start-check.md). A node rebuilds its state by replaying the log, so
 * a handler that was edited without a new version would silently compute a different state. A node with such
 * an _edit_ must stop before it has saved that state, and the other nodes must keep running.
 *
 * A starting node compares the digests (hashes) of its state twice:
 *
 * 1. With its _own record_: the digests that it stored at a clean stop, or when a majority last confirmed them.
 *    If they differ, the start itself fails.
 * 2. With its peers, after a `Check` entry that it asks the leader for. If they differ, the node stops after it
 *    has started. `others` in its error lists the peers that differ.
 *
 * A node is _unchecked_ until it has passed both, and _checked_ from then on. It is _outvoted_ if a majority
 * shares a different state. A _rollback_ is a restart with the previous binary. With the option
 * `acceptHistory`, an operator accepts the changed state for one start.
 *
 * The tests run real nodes in a test cluster, with simulated time, network and disks. `cluster.stop` is a
 * clean stop, and `cluster.kill` is a power failure.
 */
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
import { onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import { specificOf } from "../../../src/RaftError.ts"

/** A _binary_: the same version of a bank account, with `deposit` as the handler of its only command. */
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
/** Different code with the same results. */
const Refactored = bankWith((balance, amount) => amount - -balance)
/** The usual edit: a deposit of 10 adds only 9. */
const WithFee = bankWith((balance, amount) => balance + amount - 1)

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")
const n4 = NodeId.make("n4")

/**
 * Starts a cluster, by default of three nodes. All run `Bank` until a test starts one with another binary.
 */
const setUp = Effect.fnUntraced(function* (options: Partial<TestCluster.Options>) {
  const binaries = new Map<NodeId, typeof Bank>()
  const accepting = new Set<NodeId>()
  const overrides: { config?: { readonly snapshotEveryBytes: number } } = {}
  const cluster = yield* TestCluster.make(
    Bank,
    {
      size: 3,
      seed: "1",
      // The test cluster would otherwise fail the test as soon as two nodes differ.
      isDeterministic: false,
      optionsOf: (nodeId) => ({ acceptHistory: accepting.has(nodeId), ...overrides }),
      ...options,
      // By default, no periodic comparison finds an edit before the start check does.
      config: { consistencyCheckIntervalMillis: 600_000, ...options.config }
    },
    (nodeId) => binaries.get(nodeId) ?? Bank
  )
  // A node that stops for these reasons does not fail the test, because the tests check that themselves.
  cluster.testbed.failures.expect(({ detail }) => /HistoryChanged|StateDiverged/.test(detail))
  const healthOf = (nodeId: NodeId) => cluster.local(nodeId).running.health.current().state
  return {
    cluster,
    /** The nodes that get the option `acceptHistory` whenever they start. */
    accepting,
    /** Options for every node that starts from now on. */
    overrides,
    healthOf,
    /** Starts a stopped node with a binary. Fails if the node refuses to start. */
    start: (nodeId: NodeId, binary: typeof Bank) =>
      Effect.suspend(() => {
        binaries.set(nodeId, binary)
        return cluster.drive(cluster.start(nodeId))
      }),
    /** Makes `count` deposits of 10, one after the other. */
    deposit: (count: number) => Effect.repeat(cluster.at().Deposit({ amount: 10 }), { times: count - 1 }),
    /** Delays every message from now on, which prolongs the time in which a started node is unchecked. */
    delayMessages: (millis: number) =>
      cluster.network.configure({ requestDelayMillis: [millis, millis], replyDelayMillis: [millis, millis] }),
    balanceAt: (nodeId: NodeId) => cluster.drive(cluster.node(nodeId).read((balance) => balance)),
    awaitReady: (...nodeIds: ReadonlyArray<NodeId>) =>
      cluster.until("they are ready", () => nodeIds.every((nodeId) => healthOf(nodeId) === "Healthy")),
    /** Waits until the node has stopped because of a failure, and returns the specific reason. */
    awaitFailure: (nodeId: NodeId) =>
      Effect.map(cluster.drive(Effect.flip(cluster.node(nodeId).failure)), ({ reason }) => reason.cause)
  }
})

type BankCluster = Effect.Success<ReturnType<typeof setUp>>

/** A test on a new cluster. `options` is a function, so that no two tests share a simulated disk. */
const test = <E>(
  name: string,
  options: () => Partial<TestCluster.Options>,
  body: (bank: BankCluster) => Effect.Effect<void, E, Scope.Scope>
) =>
  it.effect(name, () =>
    onVirtualTime(
      name,
      Effect.flatMap(
        Effect.suspend(() => setUp(options())),
        body
      )
    )
  )

// The options that several tests use.
const alone = () => ({ size: 1 })
const inMemory = () => ({})
/** Each node keeps its state in simulated database files, which never fail. */
const onDisk = () => ({
  states: new DatabaseDisk({
    seed: "1",
    flakiness: 0,
    onEvent: () => {},
    onMisuse: (what) => assert.fail(what)
  })
})
const comparingEverySecond = () => ({ config: { consistencyCheckIntervalMillis: 1000 } })

describe("a cluster of one node", () => {
  test("refuses an edited handler after a clean stop, and starts with a refactored one", alone, (bank) =>
    Effect.gen(function* () {
      yield* bank.deposit(3)
      yield* bank.cluster.stop(n1)

      // A refused start must leave the record as it is, so the second attempt fails like the first. Entry 1
      // is the leader's first entry, and 2 to 4 are the deposits.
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
      yield* bank.awaitReady(n1)
      assert.strictEqual(yield* bank.balanceAt(n1), 30)
    })
  )

  test(
    "refuses an edited handler after a power failure, by the digests of its last periodic comparison",
    () => ({ size: 1, config: { consistencyCheckIntervalMillis: 1000 } }),
    (bank) =>
      Effect.gen(function* () {
        yield* bank.deposit(2)
        // The third deposit, at index 4, is the first entry of a new second, so its digests are recorded.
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

  test(
    "accepts an edited handler with acceptHistory, but only once until the option has been removed",
    alone,
    (bank) =>
      Effect.gen(function* () {
        const restart = (binary: typeof Bank) => Effect.andThen(bank.cluster.stop(n1), bank.start(n1, binary))
        yield* bank.deposit(3)

        // The node accepts the edit, and now each of the three deposits has cost a fee.
        bank.accepting.add(n1)
        yield* restart(WithFee)
        assert.strictEqual(yield* bank.balanceAt(n1), 27)

        // The option stays set, but does not cover a second change.
        yield* restart(WithFee)
        assert.deepInclude(
          yield* Effect.flip(restart(Bank)),
          { _tag: "HistoryChanged" },
          "the option was left on"
        )

        // After one start without the option, it works again.
        bank.accepting.clear()
        yield* restart(WithFee)
        bank.accepting.add(n1)
        yield* restart(Bank)
        assert.strictEqual(yield* bank.balanceAt(n1), 30)
      })
  )
})

describe.each([
  ["in memory", inMemory],
  ["on disk", onDisk]
])("three nodes with a state %s", (_, options) => {
  /** A node that catches up is due to take a snapshot, but does not need one from the leader. */
  const frequentSnapshots = () => ({ ...options(), config: { snapshotEveryEntries: 5 } })

  test("one that catches up with an edited handler stops, and has saved nothing", frequentSnapshots, (bank) =>
    Effect.gen(function* () {
      yield* bank.cluster.awaitLeader()
      yield* bank.cluster.kill(n3)
      yield* bank.deposit(20)
      // The delay gives n3 time to save its state, if it wrongly tried to, before its peers' digests arrive.
      bank.delayMessages(150)
      yield* bank.start(n3, WithFee)
      const reason = yield* bank.awaitFailure(n3)
      assert.deepInclude(specificOf(reason), { _tag: "HistoryChanged", machine: "test/Bank" })
      assert.match(
        reason.message,
        /a different state than on n[12], n[12] \(a majority\): a handler was edited/
      )

      // After a rollback, n3 has all 21 deposits without a fee, so it has saved nothing of the wrong state.
      yield* bank.deposit(1)
      yield* bank.cluster.stop(n3)
      yield* bank.start(n3, Bank)
      yield* bank.awaitReady(n1, n2, n3)
      assert.strictEqual(yield* bank.balanceAt(n3), 210)
    })
  )

  test(
    "become ready when they all restart at once, and so do two of them if the third stays down",
    options,
    (bank) =>
      Effect.gen(function* () {
        for (const started of [bank.cluster.nodeIds, [n1, n2]]) {
          yield* bank.deposit(2)
          for (const nodeId of bank.cluster.nodeIds) yield* bank.cluster.kill(nodeId)
          for (const nodeId of started) yield* bank.start(nodeId, Refactored)
          yield* bank.awaitReady(...started)
        }
      })
  )

  test(
    "an unchecked leader sends its snapshot to the only peer with which it can compare its state",
    () => ({ ...options(), config: { snapshotEveryEntries: 5, snapshotTrailingEntries: 0 } }),
    (bank) =>
      Effect.gen(function* () {
        yield* bank.cluster.awaitLeader()
        yield* bank.cluster.kill(n3)
        // The others compact their logs, so n3 will need a snapshot.
        yield* bank.deposit(23)
        for (const nodeId of [n1, n2]) yield* bank.cluster.kill(nodeId)
        for (const nodeId of [n1, n3]) yield* bank.start(nodeId, Bank)
        yield* bank.awaitReady(n1, n3)
        assert.strictEqual(yield* bank.balanceAt(n3), 230)
      })
  )
})

// Such a node cannot hold all that it has missed in memory, so it _saves early_: it takes a snapshot while it
// is still unchecked. If its state is then rejected, a rollback no longer helps, and its error has `isSaved`.
// If a majority or a checked voter has a different state, the node records the rejection, and refuses later
// starts.
describe.each([
  ["in memory", inMemory],
  ["on disk", onDisk]
])("a node with a state %s that has missed more than snapshotEveryBytes", (_, storage) => {
  const options = () => ({ ...storage(), config: { snapshotEveryBytes: 1024 } })
  const snapshotIndexOf = ({ cluster }: BankCluster) =>
    cluster.local(n3).running.state().snapshot?.lastIndex ?? 0

  /**
   * Lets n3 miss 60 deposits, restarts it with `binary`, and makes 10 more deposits in the background.
   * Returns when n3 has taken a snapshot of its own, and is still unchecked.
   */
  const saveEarlyWith = Effect.fnUntraced(function* (bank: BankCluster, binary: typeof Bank) {
    yield* bank.awaitReady(n1, n2, n3)
    yield* bank.cluster.kill(n3)
    yield* bank.deposit(60)
    bank.delayMessages(50)
    yield* bank.start(n3, binary)
    // A node considers a snapshot after each batch of entries. These deposits bring further batches before
    // the peers' digests arrive.
    yield* Effect.forkScoped(bank.deposit(10))
    yield* bank.cluster.until("n3 has a snapshot", () => snapshotIndexOf(bank) > 0)
    assert.match(bank.cluster.local(n3).running.state().snapshot!.id, /^n3-/)
    assert.notEqual(bank.healthOf(n3), "Healthy")
  })

  test("saves early, and once it has passed, a later edit can be rolled back as usual", options, (bank) =>
    Effect.gen(function* () {
      yield* saveEarlyWith(bank, Bank)
      yield* bank.cluster.advance("5 seconds")
      yield* bank.awaitReady(n3)

      // This time n3 misses only one deposit, so it is rejected without having saved anything.
      yield* bank.cluster.kill(n3)
      yield* bank.deposit(1)
      yield* bank.start(n3, WithFee)
      assert.notProperty(yield* bank.awaitFailure(n3), "isSaved")
      yield* bank.cluster.stop(n3)
      yield* bank.start(n3, Bank)
      yield* bank.awaitReady(n3)
      assert.strictEqual(yield* bank.balanceAt(n3), (60 + 10 + 1) * 10)
    })
  )

  test(
    "that has saved an edited state asks for a rebuild, and then starts with neither binary",
    options,
    (bank) =>
      Effect.gen(function* () {
        yield* saveEarlyWith(bank, WithFee)
        // A crash before the comparison does not make the node forget that its snapshot is unchecked.
        yield* bank.cluster.kill(n3)
        yield* bank.start(n3, WithFee)
        const { message } = yield* bank.awaitFailure(n3)
        assert.match(message, /^The entries 1 to .* a rollback is not enough.* rebuild this node/)
        yield* bank.cluster.kill(n3)

        // From now on the start itself fails, so the node answers no read and its digests count for nobody.
        for (const binary of [WithFee, Bank])
          assert.strictEqual((yield* Effect.flip(bank.start(n3, binary))).message, message)
        yield* bank.awaitReady(n1, n2)
      })
  )

  test(
    "stays rejected after a start with acceptHistory in which it crashes or is outvoted",
    options,
    (bank) =>
      Effect.gen(function* () {
        yield* saveEarlyWith(bank, WithFee)
        yield* bank.awaitFailure(n3)
        yield* bank.cluster.kill(n3)

        // First n3 is killed before the comparison with its peers, and then after it.
        for (const awaitsVerdict of [false, true]) {
          bank.accepting.add(n3)
          yield* bank.start(n3, Bank)
          if (awaitsVerdict) yield* bank.awaitFailure(n3)
          yield* bank.cluster.kill(n3)
          bank.accepting.clear()
          assert.deepInclude(yield* Effect.flip(bank.start(n3, Bank)), { isSaved: true })
        }
      })
  )

  test("stays rejected despite acceptHistory if a single checked voter disagrees", options, (bank) =>
    Effect.gen(function* () {
      yield* saveEarlyWith(bank, WithFee)
      yield* bank.awaitFailure(n3)
      yield* bank.cluster.advance("5 seconds")

      // With n2 down, only n1 disagrees. If n3 passed, its digests would count, and put n1's state in doubt.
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

  test(
    "can rejoin with acceptHistory if it was the voter that rejected it that had the edit",
    options,
    (bank) =>
      Effect.gen(function* () {
        const { cluster } = bank
        // n1 gets the edit before the first deposit, so it passes its start check.
        yield* bank.awaitReady(n1, n2, n3)
        yield* cluster.stop(n1)
        yield* bank.start(n1, WithFee)
        yield* bank.awaitReady(n1, n2, n3)

        // n3 catches up with the correct binary, but can compare only with n1, and records a rejection.
        yield* cluster.kill(n3)
        yield* bank.deposit(60)
        yield* cluster.kill(n2)
        bank.delayMessages(50)
        yield* bank.start(n3, Bank)
        yield* bank.awaitFailure(n3)
        for (const nodeId of [n1, n3]) yield* cluster.kill(nodeId)
        assert.deepInclude(yield* Effect.flip(bank.start(n3, Bank)), { others: [n1] })

        // With n1 down, n2 confirms the state of n3.
        bank.accepting.add(n3)
        for (const nodeId of [n2, n3]) yield* bank.start(nodeId, Bank)
        yield* bank.awaitReady(n2, n3)
        assert.strictEqual(yield* bank.balanceAt(n3), 600)
      })
  )

  test(
    "starts after a rejection only if acceptHistory is newly set, and then forgets the rejection",
    options,
    (bank) =>
      Effect.gen(function* () {
        // n3 uses up its `acceptHistory`, and the option stays set.
        yield* bank.deposit(1)
        yield* bank.cluster.stop(n3)
        bank.accepting.add(n3)
        yield* bank.start(n3, Bank)
        yield* bank.cluster.advance("5 seconds")

        // n3 saves a correct state early, and restarts with an edit that affects only a later deposit. It
        // takes no further snapshot, but cannot know that the one it has is correct, so it records the
        // rejection.
        yield* saveEarlyWith(bank, Bank)
        yield* bank.cluster.kill(n3)
        yield* bank.cluster.at().Deposit({ amount: 1000 })
        bank.overrides.config = { snapshotEveryBytes: 1_000_000 }
        const WithLimit = bankWith((balance, amount) => balance + Math.min(amount, 10))
        yield* bank.start(n3, WithLimit)
        yield* bank.awaitFailure(n3)
        yield* bank.cluster.kill(n3)

        // A rollback fails, both with the option that was left on and without it.
        yield* Effect.flip(bank.start(n3, Bank))
        bank.accepting.clear()
        yield* Effect.flip(bank.start(n3, Bank))

        // The first start succeeds because the option is newly set, and the second no longer needs it.
        bank.accepting.add(n3)
        for (let starts = 0; starts < 2; starts++) {
          yield* bank.start(n3, Bank)
          yield* bank.awaitReady(n3)
          yield* bank.cluster.kill(n3)
          bank.accepting.clear()
        }
      })
  )

  test("does not record a rejection if only a single unchecked peer disagrees", options, (bank) =>
    Effect.gen(function* () {
      yield* saveEarlyWith(bank, WithFee)
      yield* bank.cluster.kill(n3)
      yield* bank.cluster.advance("5 seconds")

      // n1 restarts together with n3, so it is unchecked too.
      for (const nodeId of [n1, n2]) yield* bank.cluster.kill(nodeId)
      for (const nodeId of [n1, n3]) yield* bank.start(nodeId, Bank)
      assert.deepInclude(yield* bank.awaitFailure(n3), { others: [n1] })

      // A recorded rejection would make this start fail.
      yield* bank.cluster.kill(n3)
      yield* bank.start(n3, Bank)
    })
  )
})

it.effect("a rollback repairs a rejected node whose early snapshot was never completed", () =>
  onVirtualTime(
    "never completed",
    Effect.gen(function* () {
      // While `isStuck` is true, n3 gets a store on which no snapshot is ever written.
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

      // n3 catches up with the edit, begins an early snapshot, and is rejected.
      yield* bank.awaitReady(n1, n2, n3)
      yield* bank.cluster.kill(n3)
      yield* bank.deposit(60)
      bank.delayMessages(50)
      yield* bank.start(n3, WithFee)
      assert.deepInclude(yield* bank.awaitFailure(n3), { isSaved: true })
      yield* bank.cluster.kill(n3)

      // After the rollback, n3 completes an early snapshot, and crashes while it is unchecked. The old
      // rejection must not apply to this correct snapshot.
      isStuck = false
      yield* bank.start(n3, Bank)
      yield* bank.cluster.until("n3 has a snapshot", () => bank.cluster.state(n3).snapshot !== undefined)
      assert.notEqual(bank.healthOf(n3), "Healthy")
      yield* bank.cluster.kill(n3)
      yield* bank.start(n3, Bank)
      yield* bank.awaitReady(n3)
      assert.strictEqual(yield* bank.balanceAt(n3), 600)
    })
  )
)

test("a node does not save early while its replay has not yet matched its own record", inMemory, (bank) =>
  Effect.gen(function* () {
    yield* bank.deposit(60)
    yield* bank.cluster.advance("1 second")
    yield* bank.cluster.stop(n3)

    // With this limit, the log that n3 replays is long enough for an early snapshot.
    bank.overrides.config = { snapshotEveryBytes: 1024 }
    assert.deepInclude(yield* Effect.flip(bank.start(n3, WithFee)), { others: [] })

    // The rollback works, so the wrong state was not saved.
    yield* bank.start(n3, Bank)
    yield* bank.awaitReady(n3)
    assert.strictEqual(yield* bank.balanceAt(n3), 600)
  })
)

// A node normally asks for its `Check` entry when it has caught up. This one never does, so it must ask when
// a request timeout has passed.
describe("a restarted follower that keeps lagging by more than a request timeout", () => {
  const options = () => ({
    ...onDisk(),
    config: { requestTimeoutMillis: 1000, snapshotEveryEntries: 5 }
  })

  /**
   * Restarts n3 so that it needs 4 seconds for each batch of entries, and then makes deposits for 20 seconds.
   * Returns n3, the leader's applied index before those deposits, and how many `Check` entries came with
   * them.
   */
  const restartSlowFollower = Effect.fnUntraced(function* (
    { cluster, deposit, start }: BankCluster,
    binary: typeof Bank
  ) {
    yield* cluster.awaitLeader()
    yield* cluster.kill(n3)

    // A handler takes no virtual time, so the delay goes into `change`, which applies a batch under the
    // state's lock. The instances on which it is called while n3 is down are those of n1 and n2,
    // which stay fast.
    const change = yield* Effect.acquireRelease(
      Effect.sync(() => vi.spyOn(DatabaseFiles.prototype, "change")),
      (spy) => Effect.sync(() => spy.mockRestore())
    )
    yield* deposit(3)
    const fastFiles = new Set(change.mock.contexts)
    assert.strictEqual(fastFiles.size, 2)
    change.mockImplementation(function (this: DatabaseFiles, batch) {
      return this.betweenEntries(fastFiles.has(this) ? batch : Effect.delay(batch, "4 seconds"))
    })

    yield* start(n3, binary)
    const follower = cluster.local(n3).running
    const leader = cluster.local(yield* cluster.awaitLeader()).running
    const indexAtRestart = leader.appliedIndex()
    const deposits = 100
    for (let i = 0; i < deposits; i++) yield* Effect.andThen(deposit(1), cluster.advance("200 millis"))
    return { follower, indexAtRestart, checkEntries: leader.appliedIndex() - indexAtRestart - deposits }
  })

  test("takes snapshots, and does not keep asking for checks", options, (bank) =>
    Effect.gen(function* () {
      const { checkEntries, indexAtRestart, follower } = yield* restartSlowFollower(bank, Bank)
      assert.strictEqual(bank.healthOf(n3), "Lagging")
      assert.isAbove(follower.state().snapshot?.lastIndex ?? 0, indexAtRestart)
      assert.isAtMost(checkEntries, 3)
    })
  )

  test("stops without a snapshot if its handler was edited", options, (bank) =>
    Effect.gen(function* () {
      const { indexAtRestart, follower } = yield* restartSlowFollower(bank, WithFee)
      assert.strictEqual(follower.stopped()?._tag, "HistoryChanged")
      assert.isBelow(follower.state().snapshot?.lastIndex ?? 0, indexAtRestart)
    })
  )
})

test("a restarted follower has the health Checking before it becomes ready", inMemory, (bank) =>
  Effect.gen(function* () {
    yield* bank.deposit(1)
    const leader = yield* bank.cluster.awaitLeader()
    const follower = bank.cluster.nodeIds.find((nodeId) => nodeId !== leader)!
    yield* bank.cluster.stop(follower)
    bank.delayMessages(50)
    yield* bank.start(follower, Bank)
    yield* bank.cluster.until("it has caught up", () => bank.healthOf(follower) === "Checking")
    yield* bank.awaitReady(follower)
  })
)

test("two nodes that start with the same edit stop, and do not outvote the third", inMemory, (bank) =>
  Effect.gen(function* () {
    yield* bank.deposit(3)
    yield* bank.cluster.advance("1 second")
    for (const nodeId of [n2, n3]) yield* bank.cluster.kill(nodeId)
    for (const nodeId of [n2, n3]) yield* bank.start(nodeId, WithFee)
    for (const nodeId of [n2, n3]) {
      const reason = yield* bank.awaitFailure(nodeId)
      assert.deepInclude(reason, { others: [n1], isOutvoted: false })
      assert.match(reason.message, /keep all directories.* with the binary and version of Node.js of n1\./)
    }
    assert.isUndefined(bank.cluster.local(n1).running.stopped())
  })
)

test(
  "acceptHistory lets an edit pass if all nodes start with it, but not on a single node",
  inMemory,
  (bank) =>
    Effect.gen(function* () {
      yield* bank.deposit(3)
      yield* bank.cluster.stop(n3)
      const { message } = yield* Effect.flip(bank.start(n3, WithFee))
      assert.include(message, "down anyway can start once with acceptHistory on all nodes")

      // With the option, n3 skips its own record, but the running nodes outvote it.
      for (const nodeId of bank.cluster.nodeIds) bank.accepting.add(nodeId)
      yield* bank.start(n3, WithFee)
      assert.deepInclude(yield* bank.awaitFailure(n3), { _tag: "HistoryChanged" })

      // When all start with the edit and the option, each of the three deposits has cost a fee.
      for (const nodeId of bank.cluster.nodeIds) yield* bank.cluster.stop(nodeId)
      for (const nodeId of bank.cluster.nodeIds) yield* bank.start(nodeId, WithFee)
      yield* bank.awaitReady(n1, n2, n3)
      assert.strictEqual(yield* bank.balanceAt(n1), 27)
    })
)

test(
  "a new member with an edited handler stops",
  () => ({ spares: 1 }),
  (bank) =>
    Effect.gen(function* () {
      yield* bank.deposit(3)
      // The spare n4 runs outside the cluster until it is added.
      yield* bank.cluster.stop(n4)
      yield* bank.start(n4, WithFee)
      const leader = bank.cluster.raftNode(yield* bank.cluster.awaitLeader())
      yield* bank.cluster.drive(
        leader.changeMembership({ _tag: "AddLearner", nodeId: n4, address: "memory:n4" })
      )
      assert.deepInclude(yield* bank.awaitFailure(n4), {
        _tag: "HistoryChanged",
        fromIndex: LogIndex.make(1)
      })
    })
)

test(
  "a new member with an edited handler is not promoted, so its stop does not cost the quorum",
  () => ({ size: 1, spares: 2 }),
  (bank) =>
    Effect.gen(function* () {
      const { cluster } = bank
      const addForPromotion = (nodeId: NodeId) =>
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

      // If n2 became a voter before it stopped, n1 would be left without a majority.
      yield* cluster.stop(n2)
      yield* bank.start(n2, WithFee)
      bank.delayMessages(30)
      yield* addForPromotion(n2)
      assert.deepInclude(yield* bank.awaitFailure(n2), { _tag: "HistoryChanged" })
      assert.deepStrictEqual(voters(), [n1])

      // A member without the edit is promoted, and the cluster still commits.
      yield* addForPromotion(n3)
      yield* cluster.until("n3 is a voter", () => voters().includes(n3))
      yield* bank.deposit(1)
    })
)

test("an edit whose state does not match the Schema is also refused with HistoryChanged", alone, (bank) =>
  Effect.gen(function* () {
    yield* bank.deposit(1)
    yield* bank.cluster.stop(n1)
    // The balance becomes 9.9, which is not an `Int`.
    const Broken = bankWith((balance, amount) => balance + amount * 0.99)
    assert.deepInclude(yield* Effect.flip(bank.start(n1, Broken)), { _tag: "HistoryChanged" })
  })
)

/**
 * Makes the states of running, checked nodes differ. The edits are deployed before the first deposit, so they
 * pass the start check. Then a deposit begins a new second, and with `comparingEverySecond` the nodes compare
 * their digests after it.
 */
const diverge = Effect.fnUntraced(function* (
  bank: BankCluster,
  edits: ReadonlyArray<readonly [NodeId, typeof Bank]>
) {
  yield* bank.awaitReady(n1, n2, n3)
  for (const [nodeId, binary] of edits) {
    yield* bank.cluster.stop(nodeId)
    yield* bank.start(nodeId, binary)
    yield* bank.awaitReady(n1, n2, n3)
  }
  yield* bank.cluster.advance("1 second")
  yield* bank.deposit(1)
})

test(
  "if two of three nodes have an edit, the third is told to use their binary, and then rejoins",
  comparingEverySecond,
  (bank) =>
    Effect.gen(function* () {
      const advice =
        /n[12], n[12] \(a majority\): .* Leave those nodes running.* Start this node with their binary/
      yield* diverge(bank, [
        [n1, WithFee],
        [n2, WithFee]
      ])
      assert.match((yield* bank.awaitFailure(n3)).message, advice)

      // A restart with the same binary, as a supervisor would do it, gives the same advice.
      yield* bank.cluster.stop(n3)
      yield* bank.start(n3, Bank)
      assert.match((yield* bank.awaitFailure(n3)).message, advice)

      yield* bank.cluster.stop(n3)
      yield* bank.start(n3, WithFee)
      yield* bank.awaitReady(n1, n2, n3)
      assert.strictEqual(yield* bank.balanceAt(n3), 9)
    })
)

test(
  "three nodes with three different states are not ready, until two of them agree",
  comparingEverySecond,
  (bank) =>
    Effect.gen(function* () {
      yield* diverge(bank, [
        [n1, WithFee],
        [n2, bankWith((balance, amount) => balance + amount - 2)]
      ])
      yield* bank.cluster.until("none is ready", () =>
        [n1, n2, n3].every((nodeId) => bank.healthOf(nodeId) === "Diverged")
      )

      // After a rollback, n2 makes a majority with n3, which outvotes n1.
      yield* bank.cluster.stop(n2)
      yield* bank.start(n2, Bank)
      yield* bank.awaitReady(n2, n3)
      assert.deepInclude(yield* bank.awaitFailure(n1), { _tag: "StateDiverged" })
    })
)

// Some results of JavaScript depend on V8 and on the processor, so states can differ without any edit. The
// tests below fake such a platform in `process`, and use an edit to get the different state.

describe("after an upgrade of Node.js, the error names both versions of V8", () => {
  const { v8 } = process.versions
  const setV8 = (value: string) => Effect.sync(() => Object.defineProperty(process.versions, "v8", { value }))
  /** Pretends until the end of the test that this process runs on V8 99.1. */
  const upgradeV8 = Effect.acquireRelease(setV8("99.1"), () => setV8(v8))
  const namesBothVersions = new RegExp(`runs on V8 99.1 \\(Node.js \\d+\\), but .* computed on V8 ${v8}`)

  test("if the state differs from the node's own record", alone, (bank) =>
    Effect.gen(function* () {
      yield* bank.deposit(1)
      yield* bank.cluster.stop(n1)
      assert.notInclude((yield* Effect.flip(bank.start(n1, WithFee))).message, "V8")
      yield* upgradeV8
      assert.match((yield* Effect.flip(bank.start(n1, WithFee))).message, namesBothVersions)
      // The upgrade alone does not keep the node from starting.
      yield* bank.start(n1, Bank)
    })
  )

  test(
    "if it differs from that of the peers, while the node runs and when it starts",
    comparingEverySecond,
    (bank) =>
      Effect.gen(function* () {
        yield* upgradeV8
        // Only n3 restarts after the upgrade, so the others still have the old version.
        yield* diverge(bank, [[n3, WithFee]])
        assert.match((yield* bank.awaitFailure(n3)).message, namesBothVersions)
        yield* bank.cluster.stop(n3)
        yield* bank.start(n3, WithFee)
        assert.match((yield* bank.awaitFailure(n3)).message, namesBothVersions)
      })
  )
})

describe("on a different processor", () => {
  const { arch } = process
  const setArch = (value: string | undefined) =>
    Effect.sync(() => Object.defineProperty(process, "arch", { value }))
  /** Pretends until the end of the test that this process runs on another processor, or an unknown one. */
  const moveTo = (value: string | undefined) => Effect.acquireRelease(setArch(value), () => setArch(arch))
  const advice = new RegExp(
    `runs on the processor mips, but .* computed on the processor ${arch}\\..*Start this node .* whose processor is ${arch}`
  )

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
    "a node that differs from its peers names both processors, while it runs and when it starts",
    comparingEverySecond,
    (bank) =>
      Effect.gen(function* () {
        yield* moveTo("mips")
        yield* diverge(bank, [[n3, WithFee]])
        assert.match((yield* bank.awaitFailure(n3)).message, advice)
        yield* bank.cluster.stop(n3)
        yield* bank.start(n3, WithFee)
        assert.match((yield* bank.awaitFailure(n3)).message, advice)
      })
  )

  test("the error mentions no processor if the node's own record names none", alone, (bank) =>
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
