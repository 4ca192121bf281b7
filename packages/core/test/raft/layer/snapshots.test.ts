/**
 * Tests the method `snapshot` of `Raft`, and the snapshots that `applyCh` delivers.
 *
 * `startCluster` runs three real nodes on a simulated network and simulated disks, in virtual time.
 * `local(nodeId)` is a node's `Raft`, and `drive` lets time pass until an effect ends. The test itself plays
 * the _service_, the user's code that reads a node's `applyCh`. `takeUpTo` takes the messages up to an index,
 * and `takeDescribedUpTo` returns them as texts: "1" is a leader's no-op at index 1, "2 a" is the command "a"
 * at index 2, and "3 snapshot ab" is a snapshot up to index 3 with the contents "ab". `reasonOf` expects a
 * call to fail, and returns the reason of its error.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { bytes, reasonOf, startCluster } from "../../support/RaftServices.ts"

/** A snapshot compacts all entries that it covers. */
const config = { snapshotTrailingEntries: 0 }

/**
 * Starts a cluster that has committed "a" to "d" at the indexes 2 to 5. Only the leader's service has read
 * them.
 */
const withFourCommands = Effect.fnUntraced(function* (options: Parameters<typeof startCluster>[0] = {}) {
  const cluster = yield* startCluster({ config, ...options })
  const { advance, leader, local } = cluster
  yield* cluster.propose(leader, "a", "b", "c", "d")
  yield* cluster.takeDescribedUpTo(leader, 5)
  /** Gives the nodes time for what they do in the background, such as writing a snapshot. */
  const settle = advance("200 millis")
  /** Lets the cluster settle, and returns the _base_ of a node's log: the last compacted index, or 0. */
  const settleAndGetBase = (nodeId: string) =>
    Effect.andThen(
      settle,
      Effect.map(local(nodeId).log, (log) => Number(log.baseIndex))
    )
  return { ...cluster, settleAndGetBase, settle }
})

describe("taking a snapshot", () => {
  it.effect(
    "Raft compacts nothing by itself, even when it is idle and the thresholds for automatic snapshots are exceeded",
    () =>
      Effect.gen(function* () {
        // With these settings, a node with state machines would take a snapshot.
        const eager = { ...config, snapshotEveryEntries: 2, snapshotAtLeastBytes: 1 }
        const { advance, settleAndGetBase, leader, takeDescribedUpTo, restart } = yield* withFourCommands({
          config: eager
        })
        yield* advance("5 seconds")
        assert.strictEqual(yield* settleAndGetBase(leader), 0)
        yield* restart(leader)
        assert.deepEqual(yield* takeDescribedUpTo(leader, 5), ["1", "2 a", "3 b", "4 c", "5 d"])
      })
  )

  it.effect(
    "a snapshot at or below the newest one is ignored, also while that one is still being written",
    () =>
      Effect.gen(function* () {
        const { settleAndGetBase, disk, leader, local, ownerOf, takeDescribedUpTo, restart, settle } =
          yield* withFourCommands()
        const { snapshot } = local(leader)

        // The snapshot at 3 comes while the one at 4 still waits for the disk.
        yield* disk.hang(ownerOf(leader))
        yield* Effect.all([snapshot(2, bytes("a")), snapshot(4, bytes("abc")), snapshot(3, bytes("ab"))])
        yield* disk.repair(ownerOf(leader))
        assert.strictEqual(yield* settleAndGetBase(leader), 4)

        // These two come when the snapshot at 4 is durable.
        yield* Effect.all([snapshot(4, bytes("again")), snapshot(0, bytes("empty"))])
        yield* settle
        yield* restart(leader)
        assert.deepEqual(yield* takeDescribedUpTo(leader, 5), ["4 snapshot abc", "5 d"])
      })
  )

  it.effect(
    "a snapshot is refused if applyCh has not delivered its index or an argument is invalid, and the log stays",
    () =>
      Effect.gen(function* () {
        const { settleAndGetBase, follower, local, takeDescribedUpTo, settle } = yield* withFourCommands()
        const { snapshot } = local(follower)
        assert.deepEqual(yield* takeDescribedUpTo(follower, 2), ["1", "2 a"])
        yield* settle

        // The indexes 3 and 5 are committed, and 6 does not exist.
        for (const index of [3, 5, 6]) {
          const { message } = yield* reasonOf(snapshot(index, bytes("too early")))
          assert.match(
            message,
            new RegExp(`^Invalid argument of snapshot: applyCh has not delivered index ${index} yet`)
          )
        }

        // @ts-expect-error A snapshot must be bytes, but a JavaScript caller could pass a string.
        const callWithString = snapshot(2, "text")
        const invalidCalls = [snapshot(1.5, bytes("")), snapshot(-1, bytes("")), callWithString]
        for (const call of invalidCalls) assert.strictEqual((yield* reasonOf(call))._tag, "InvalidInput")

        assert.strictEqual(yield* settleAndGetBase(follower), 0)
        assert.deepEqual(yield* takeDescribedUpTo(follower, 5), ["3 b", "4 c", "5 d"])
      })
  )

  it.effect(
    "a service may take a snapshot right after each message, whether the message or the service was there first",
    () =>
      Effect.gen(function* () {
        const { advance, settleAndGetBase, drive, follower, leader, local, propose } =
          yield* withFourCommands()
        const { applyCh, snapshot } = local(follower)
        const takeAndSnapshot = Effect.flatMap(Queue.take(applyCh), ({ index }) => snapshot(index, bytes("")))
        const startLater = Effect.andThen(Effect.sleep(100), local(leader).start(bytes("e")))
        yield* advance("100 millis")

        // The messages 1 to 5 are ready when the service asks. For message 6, the command "e", it has to
        // wait.
        yield* drive(Effect.all([Effect.replicateEffect(takeAndSnapshot, 6), startLater], { concurrency: 2 }))
        assert.strictEqual((yield* propose(leader, "f")).index, 7)
        assert.strictEqual(yield* settleAndGetBase(follower), 6)
      })
  )

  it.effect("a snapshot that cannot be written leaves the node running, and is written later", () =>
    Effect.gen(function* () {
      const { advance, settleAndGetBase, disk, leader, local, ownerOf, settle } = yield* withFourCommands()
      // Let the writes of the log finish, so that the failure hits the snapshot.
      yield* settle
      yield* disk.failNextWrite(ownerOf(leader))
      yield* local(leader).snapshot(5, bytes("abcd"))
      assert.strictEqual(yield* settleAndGetBase(leader), 0)
      assert.strictEqual((yield* local(leader).status).role, "Leader")

      yield* advance("10 seconds")
      assert.strictEqual(yield* settleAndGetBase(leader), 5)
    })
  )
})

describe("the snapshots that applyCh delivers", () => {
  it.effect("after a restart, applyCh delivers the snapshot and then the entries after it", () =>
    Effect.gen(function* () {
      const { settleAndGetBase, kill, leader, local, takeDescribedUpTo, start } = yield* withFourCommands()
      const state = Buffer.from("ab")
      yield* local(leader).snapshot(3, state)
      // The service may reuse its buffer as soon as the call has returned.
      state.write("xx")
      assert.strictEqual(yield* settleAndGetBase(leader), 3)

      yield* kill(leader)
      yield* start(leader)
      assert.deepEqual(yield* takeDescribedUpTo(leader, 5), ["3 snapshot ab", "4 c", "5 d"])
    })
  )

  // The large snapshot needs several chunks.
  it.effect.each([0, 1_300_000])(
    "a follower that is far behind gets the leader's snapshot of %d bytes",
    (sizeBytes) =>
      Effect.gen(function* () {
        const { advance, follower, leader, local, network, propose, takeDescribedUpTo, restart, takeUpTo } =
          yield* startCluster({ config })
        yield* takeDescribedUpTo(follower, 1)

        // The follower misses two commands, which the leader then compacts.
        network.isolate(follower)
        const { index, term } = yield* propose(leader, "a", "b")
        yield* takeDescribedUpTo(leader, index)
        // 251 is prime, so the pattern does not repeat with each chunk, and a misplaced chunk would be
        // noticed.
        const snapshot = new Uint8Array(sizeBytes).map((_, offset) => offset % 251)
        yield* advance("1 second")
        yield* local(leader).snapshot(index, snapshot)
        yield* advance("100 millis")
        network.heal()

        const expectOnlyLeadersSnapshot = Effect.map(takeUpTo(follower, index), ([message, ...more]) => {
          assert(message?._tag === "Snapshot" && more.length === 0)
          assert.deepEqual([message.index, message.term], [index, term])
          assert.strictEqual(Buffer.compare(message.snapshot, snapshot), 0)
        })
        yield* expectOnlyLeadersSnapshot

        // The follower's service may just have taken a snapshot of its older state. That must not replace the
        // leader's.
        yield* local(follower).snapshot(1, bytes("older"))
        yield* advance("100 millis")
        yield* restart(follower)
        yield* expectOnlyLeadersSnapshot
      })
  )

  it.effect(
    "a new member can take a snapshot at an index before the entry that added it, and restart from that",
    () =>
      Effect.gen(function* () {
        const { settleAndGetBase, drive, leader, local, takeDescribedUpTo, restart } =
          yield* withFourCommands({
            spares: 1
          })
        // n4 is the spare node, which runs outside the cluster until entry 6 adds it.
        yield* drive(
          local(leader).changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" })
        )
        assert.deepEqual(yield* takeDescribedUpTo("n4", 6), ["1", "2 a", "3 b", "4 c", "5 d", "6"])
        yield* local("n4").snapshot(5, bytes("abcd"))
        assert.strictEqual(yield* settleAndGetBase("n4"), 5)
        yield* restart("n4")
        assert.deepEqual(yield* takeDescribedUpTo("n4", 6), ["5 snapshot abcd", "6"])
        assert.lengthOf((yield* local("n4").status).membership.voters, 3)
      })
  )
})
