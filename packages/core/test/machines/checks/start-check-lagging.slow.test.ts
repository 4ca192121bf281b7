/**
 * Tests the start check of a follower that never catches up. In that check, a restarted node asks the leader
 * for a `Check` entry, and compares its state after that entry with the state of its peers. Until it has
 * passed, it takes no snapshot. See docs/decisions/start-check.md.
 *
 * A node normally asks for the entry when it has caught up. This one must ask when a request timeout has
 * passed.
 *
 * The tests run real nodes in the simulated cluster of `StartCheckCluster.ts`, whose state is the balance of
 * an account. A _binary_ is a variant of that state machine: `Bank` is the original, and `WithFee` has an
 * _edit_, a handler that was changed without a new version. `cluster.stop` is a clean stop, and
 * `cluster.kill` is a power failure.
 */
import { assert, describe, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { DatabaseFiles } from "../../../src/internal/machines/database/DatabaseFiles.ts"
import { Bank, type BankCluster, n3, onDisk, test, WithFee } from "../../support/StartCheckCluster.ts"

/**
 * Makes the node that starts next need 4 seconds for each batch of entries. n3 must be down.
 *
 * A handler takes no virtual time, so the delay goes into `DatabaseFiles.change`, which applies a batch under
 * the state's lock. That method doesn't know its node. So this makes three deposits, and exempts the
 * instances that apply them, which are those of n1 and n2.
 */
const slowDownNextNode = Effect.fnUntraced(function* (bank: BankCluster) {
  const change = yield* Effect.acquireRelease(
    Effect.sync(() => vi.spyOn(DatabaseFiles.prototype, "change")),
    (spy) => Effect.sync(() => spy.mockRestore())
  )
  yield* bank.deposit(3)
  const fastFiles = new Set(change.mock.contexts)
  assert.strictEqual(fastFiles.size, 2)
  change.mockImplementation(function (this: DatabaseFiles, batch) {
    return this.betweenEntries(fastFiles.has(this) ? batch : Effect.delay(batch, "4 seconds"))
  })
})

/**
 * Restarts n3 as a slow follower, and then makes deposits for 20 seconds. Returns n3, the leader's applied
 * index before those deposits, and how many `Check` entries came with them.
 */
const restartSlowFollower = Effect.fnUntraced(function* (bank: BankCluster, binary: typeof Bank) {
  const { cluster } = bank
  yield* cluster.awaitLeader()
  yield* cluster.kill(n3)
  yield* slowDownNextNode(bank)
  yield* bank.start(n3, binary)

  const follower = cluster.local(n3).running
  const leader = cluster.local(yield* cluster.awaitLeader()).running
  const indexAtRestart = leader.appliedIndex()
  const deposits = 100
  for (let i = 0; i < deposits; i++) yield* Effect.andThen(bank.deposit(1), cluster.advance("200 millis"))
  return { follower, indexAtRestart, checkEntries: leader.appliedIndex() - indexAtRestart - deposits }
})

describe("a restarted follower that keeps lagging by more than a request timeout", () => {
  const options = () => ({
    ...onDisk(),
    config: { requestTimeoutMillis: 1000, snapshotEveryEntries: 5 }
  })

  test("takes snapshots, and does not keep asking for checks", options, (bank) =>
    Effect.gen(function* () {
      const { checkEntries, indexAtRestart, follower } = yield* restartSlowFollower(bank, Bank)
      assert.strictEqual(bank.healthOf(n3), "Lagging")
      assert.isAbove(follower.state().snapshot?.lastIndex ?? 0, indexAtRestart)
      // A request in each timeout would have made 20 entries.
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
