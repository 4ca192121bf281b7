/**
 * Tests the _start check_ (docs/decisions/start-check.md). A node rebuilds its state by replaying the log, so
 * a handler that was edited without a new version would silently compute a different state. A node with such
 * an edit must stop before it has saved that state, and the other nodes must keep running.
 *
 * A starting node compares the digests (hashes) of its state twice:
 *
 * 1. With its _own record_: the digests that it stored at a clean stop, or when a majority last confirmed
 *    them. If they differ, the start itself fails.
 * 2. With its peers, after a `Check` entry that it asks the leader for. If they differ, the node stops after
 *    it has started. `others` in its error lists the peers that differ.
 *
 * A node is _unchecked_ until it has passed both, and _checked_ from then on. It is _outvoted_ if a majority
 * shares a different state. A _rollback_ is a restart with the previous binary. With the option
 * `acceptHistory`, an operator accepts the changed state for one start.
 *
 * The tests run real nodes in the simulated cluster of `StartCheckCluster.ts`, whose state is the balance of
 * an account. A _binary_ is a variant of that state machine: `Bank` is the original, and `WithFee` has an
 * _edit_, a handler that was changed without a new version. `cluster.stop` is a clean stop, and
 * `cluster.kill` is a power failure.
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { NodeId } from "../../../src/Identity.ts"
import { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import { specificOf } from "../../../src/RaftError.ts"
import {
  alone,
  Bank,
  bankWith,
  comparingEverySecond,
  depositAmount,
  fee,
  inMemory,
  n1,
  n2,
  n3,
  n4,
  Refactored,
  storages,
  test,
  WithFee
} from "../../support/StartCheckCluster.ts"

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
      assert.strictEqual(yield* bank.balanceAt(n1), 3 * depositAmount)
    })
  )

  test(
    "refuses an edited handler after a power failure, by the digests of its last periodic comparison",
    () => ({ ...alone(), ...comparingEverySecond() }),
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
        assert.strictEqual(yield* bank.balanceAt(n1), 4 * depositAmount)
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
        assert.strictEqual(yield* bank.balanceAt(n1), 3 * (depositAmount - fee))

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
        assert.strictEqual(yield* bank.balanceAt(n1), 3 * depositAmount)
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
})

describe.each(storages)("three nodes with a state %s", (_, options) => {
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
      assert.strictEqual(yield* bank.balanceAt(n3), 21 * depositAmount)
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
        assert.strictEqual(yield* bank.balanceAt(n3), 23 * depositAmount)
      })
  )
})

describe("restarts in a cluster of three nodes", () => {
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
        assert.strictEqual(yield* bank.balanceAt(n1), 3 * (depositAmount - fee))
      })
  )
})

describe("members that join", () => {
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
            cluster.raftNode(n1).changeMembership({
              _tag: "AddLearner",
              nodeId,
              address: `memory:${nodeId}`,
              autoPromote: true
            })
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
})
