/**
 * Tests the start check of a node that has missed too much to hold it in memory. In that check, a starting
 * node compares the digests (hashes) of its state with its _own record_ of them, and then with those of its
 * peers. It is _unchecked_ until it has passed, and normally saves nothing until then. See
 * docs/decisions/start-check.md.
 *
 * A node that has missed more than `snapshotEveryBytes` _saves early_: it takes a snapshot while it is still
 * unchecked. If its state is then rejected, a _rollback_ (a restart with the previous binary) no longer
 * helps, and its error has `isSaved`. If a majority or a checked voter has a different state, the node
 * records the rejection, and refuses later starts. With the option `acceptHistory`, an operator overrides
 * that for one start.
 *
 * The tests run real nodes in the simulated cluster of `StartCheckCluster.ts`, whose state is the balance of
 * an account. A _binary_ is a variant of that state machine: `Bank` is the original, and `WithFee` has an
 * _edit_, a handler that was changed without a new version. `cluster.stop` is a clean stop, and
 * `cluster.kill` is a power failure.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import type { NodeId } from "../../../src/Identity.ts"
import { onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import {
  Bank,
  type BankCluster,
  bankWith,
  depositAmount,
  inMemory,
  n1,
  n2,
  n3,
  setUp,
  storages,
  test,
  WithFee
} from "../../support/StartCheckCluster.ts"

const snapshotEveryBytes = 1024
/** The log entries of this many deposits are larger than `snapshotEveryBytes`. */
const manyDeposits = 60
/** The deposits that `saveEarlyWith` makes while n3 catches up. */
const backgroundDeposits = 10

const snapshotIndexOfN3 = ({ cluster }: BankCluster) =>
  cluster.local(n3).running.state().snapshot?.lastIndex ?? 0

/**
 * Lets n3 miss `manyDeposits`, restarts it with `binary`, and makes more deposits in the background. Returns
 * when n3 has taken a snapshot of its own, and is still unchecked.
 */
const saveEarlyWith = Effect.fnUntraced(function* (bank: BankCluster, binary: typeof Bank) {
  yield* bank.awaitReady(n1, n2, n3)
  yield* bank.cluster.kill(n3)
  yield* bank.deposit(manyDeposits)
  bank.delayMessages(50)
  yield* bank.start(n3, binary)
  // A node considers a snapshot after each batch of entries. These deposits bring further batches before
  // the peers' digests arrive.
  yield* Effect.forkScoped(bank.deposit(backgroundDeposits))
  yield* bank.cluster.until("n3 has a snapshot", () => snapshotIndexOfN3(bank) > 0)
  assert.match(bank.cluster.local(n3).running.state().snapshot!.id, /^n3-/)
  assert.notEqual(bank.healthOf(n3), "Healthy")
})

describe.each(storages)(
  "a node with a state %s that has missed more than snapshotEveryBytes",
  (_, storage) => {
    const options = () => ({ ...storage(), config: { snapshotEveryBytes } })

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
        assert.strictEqual(yield* bank.balanceAt(n3), (manyDeposits + backgroundDeposits + 1) * depositAmount)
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
          assert.match(message, /^The entries 1 to .* a rollback is not enough.* aside and rebuild the node/)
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

          // First n3 is killed before the comparison with its peers.
          bank.accepting.add(n3)
          yield* bank.start(n3, Bank)
          yield* bank.cluster.kill(n3)
          bank.accepting.clear()
          assert.deepInclude(yield* Effect.flip(bank.start(n3, Bank)), { isSaved: true })

          // Then it is outvoted in that comparison.
          bank.accepting.add(n3)
          yield* bank.start(n3, Bank)
          yield* bank.awaitFailure(n3)
          yield* bank.cluster.kill(n3)
          bank.accepting.clear()
          assert.deepInclude(yield* Effect.flip(bank.start(n3, Bank)), { isSaved: true })
        })
    )

    test("stays rejected despite acceptHistory if a single checked voter disagrees", options, (bank) =>
      Effect.gen(function* () {
        yield* saveEarlyWith(bank, WithFee)
        yield* bank.awaitFailure(n3)
        yield* bank.cluster.advance("5 seconds")

        // With n2 down, only n1 disagrees. If n3 passed, its digests would count, and put n1's state in
        // doubt.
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
          yield* bank.deposit(manyDeposits)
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
          assert.strictEqual(yield* bank.balanceAt(n3), manyDeposits * depositAmount)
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
          bank.setSnapshotEveryBytes(1_000_000)
          const WithLimit = bankWith((balance, amount) => balance + Math.min(amount, depositAmount))
          yield* bank.start(n3, WithLimit)
          yield* bank.awaitFailure(n3)
          yield* bank.cluster.kill(n3)

          // A rollback fails, both with the option that was left on and without it.
          assert.deepInclude(yield* Effect.flip(bank.start(n3, Bank)), { _tag: "HistoryChanged" })
          bank.accepting.clear()
          assert.deepInclude(yield* Effect.flip(bank.start(n3, Bank)), { _tag: "HistoryChanged" })

          // This start succeeds because the option is newly set.
          bank.accepting.add(n3)
          yield* bank.start(n3, Bank)
          yield* bank.awaitReady(n3)
          yield* bank.cluster.kill(n3)

          // The next one no longer needs the option.
          bank.accepting.clear()
          yield* bank.start(n3, Bank)
          yield* bank.awaitReady(n3)
          yield* bank.cluster.kill(n3)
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
  }
)

test("a node does not save early while its replay has not yet matched its own record", inMemory, (bank) =>
  Effect.gen(function* () {
    yield* bank.deposit(manyDeposits)
    yield* bank.cluster.advance("1 second")
    yield* bank.cluster.stop(n3)

    // With this limit, the log that n3 replays is long enough for an early snapshot.
    bank.setSnapshotEveryBytes(snapshotEveryBytes)
    assert.deepInclude(yield* Effect.flip(bank.start(n3, WithFee)), { others: [] })

    // The rollback works, so the wrong state was not saved.
    yield* bank.start(n3, Bank)
    yield* bank.awaitReady(n3)
    assert.strictEqual(yield* bank.balanceAt(n3), manyDeposits * depositAmount)
  })
)

/** A disk on which a node begins its snapshots but never writes them, until it restarts after `unblock`. */
const makeDiskThatBlocksSnapshotsOf = (nodeId: NodeId) => {
  const disk = MemoryDisk.make()
  let isBlocked = true
  const open: typeof disk.storage.open = (owner) =>
    Effect.map(disk.storage.open(owner), (store) =>
      owner.nodeId === nodeId && isBlocked
        ? { ...store, snapshots: { ...store.snapshots, writer: () => Effect.never } }
        : store
    )
  const unblock = () => {
    isBlocked = false
  }
  return { disk: { ...disk, storage: { open } }, unblock }
}

it.effect("a rollback repairs a rejected node whose early snapshot was never completed", () =>
  onVirtualTime(
    "never completed",
    Effect.gen(function* () {
      const { disk, unblock } = makeDiskThatBlocksSnapshotsOf(n3)
      const bank = yield* setUp({ config: { snapshotEveryBytes }, disk })

      // n3 catches up with the edit, begins an early snapshot, and is rejected.
      yield* bank.awaitReady(n1, n2, n3)
      yield* bank.cluster.kill(n3)
      yield* bank.deposit(manyDeposits)
      bank.delayMessages(50)
      yield* bank.start(n3, WithFee)
      assert.deepInclude(yield* bank.awaitFailure(n3), { isSaved: true })
      yield* bank.cluster.kill(n3)

      // After the rollback, n3 completes an early snapshot, and crashes while it is unchecked. The old
      // rejection must not apply to this correct snapshot.
      unblock()
      yield* bank.start(n3, Bank)
      yield* bank.cluster.until("n3 has a snapshot", () => bank.cluster.state(n3).snapshot !== undefined)
      assert.notEqual(bank.healthOf(n3), "Healthy")
      yield* bank.cluster.kill(n3)
      yield* bank.start(n3, Bank)
      yield* bank.awaitReady(n3)
      assert.strictEqual(yield* bank.balanceAt(n3), manyDeposits * depositAmount)
    })
  )
)
