/** `snapshot` of the `Raft` service, and the snapshots that its `applyCh` delivers. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { bytes, reasonOf, startCluster } from "../../support/RaftServices.ts"

const config = { snapshotTrailingEntries: 0 }

/** The entries 2 to 5 are committed, and the leader's service has read them. */
const withFourCommands = Effect.fnUntraced(function* (options: Parameters<typeof startCluster>[0] = {}) {
  const cluster = yield* startCluster({ config, ...options })
  const { advance, leader, local } = cluster
  yield* cluster.propose(leader, "a", "b", "c", "d")
  yield* cluster.readUpTo(leader, 5)
  const baseOf = (nodeId: string) =>
    Effect.andThen(
      advance(200),
      Effect.map(local(nodeId).log, (log) => +log.baseIndex)
    )
  return { ...cluster, baseOf }
})

it.effect("Raft compacts nothing by itself, neither after many entries nor when it is idle", () =>
  Effect.gen(function* () {
    const eager = { ...config, snapshotEveryEntries: 2, snapshotAtLeastBytes: 1 }
    const { advance, baseOf, leader, readUpTo, restart } = yield* withFourCommands({ config: eager })
    yield* advance("5 seconds")
    assert.strictEqual(yield* baseOf(leader), 0)
    yield* restart(leader)
    assert.deepEqual(yield* readUpTo(leader, 5), ["1", "2 a", "3 b", "4 c", "5 d"])
  })
)

it.effect("after a restart, applyCh delivers the snapshot and then the entries after it", () =>
  Effect.gen(function* () {
    const { baseOf, kill, leader, local, readUpTo, start } = yield* withFourCommands()
    const state = Buffer.from("ab")
    yield* local(leader).snapshot(3, state)
    state.write("xx")
    assert.strictEqual(yield* baseOf(leader), 3)
    yield* Effect.andThen(kill(leader), start(leader))
    assert.deepEqual(yield* readUpTo(leader, 5), ["3 snapshot ab", "4 c", "5 d"])
  })
)

it.effect.each([0, 1_300_000])(
  "a follower that is far behind gets the leader's snapshot of %d bytes",
  (size) =>
    Effect.gen(function* () {
      const { advance, follower, leader, local, network, propose, readUpTo, restart, takeUpTo } =
        yield* startCluster({ config })
      yield* readUpTo(follower, 1)
      network.isolate(follower)
      const { index, term } = yield* propose(leader, "a", "b")
      yield* readUpTo(leader, index)
      const snapshot = new Uint8Array(size).map((_, at) => at % 251)
      yield* advance("1 second")
      yield* local(leader).snapshot(index, snapshot)
      yield* advance(100)
      network.heal()

      const expectSnapshot = Effect.map(takeUpTo(follower, index), ([message, ...more]) => {
        assert(message?._tag === "Snapshot" && more.length === 0)
        assert.deepEqual([message.index, message.term], [index, term])
        assert.strictEqual(Buffer.compare(message.snapshot, snapshot), 0)
      })
      yield* expectSnapshot
      // The service of the follower may just have taken a snapshot of its older state.
      yield* local(follower).snapshot(1, bytes("older"))
      yield* advance(100)
      yield* restart(follower)
      yield* expectSnapshot
    })
)

it.effect(
  "a snapshot at or below the newest one is ignored, also while that one is still being written",
  () =>
    Effect.gen(function* () {
      const { baseOf, disk, leader, local, ownerOf, readUpTo, restart } = yield* withFourCommands()
      const { snapshot } = local(leader)
      yield* disk.hang(ownerOf(leader))
      yield* Effect.all([snapshot(2, bytes("a")), snapshot(4, bytes("abc")), snapshot(3, bytes("ab"))])
      yield* disk.repair(ownerOf(leader))
      assert.strictEqual(yield* baseOf(leader), 4)
      yield* Effect.all([snapshot(4, bytes("again")), snapshot(0, bytes("empty"))])
      yield* baseOf(leader)
      yield* restart(leader)
      assert.deepEqual(yield* readUpTo(leader, 5), ["4 snapshot abc", "5 d"])
    })
)

it.effect("a snapshot of an index that is committed, but not delivered, is refused, and the log stays", () =>
  Effect.gen(function* () {
    const { baseOf, follower, local, readUpTo } = yield* withFourCommands()
    const { snapshot } = local(follower)
    assert.deepEqual(yield* readUpTo(follower, 2), ["1", "2 a"])
    yield* baseOf(follower)
    for (const index of [3, 5, 6]) {
      const { message } = yield* reasonOf(snapshot(index, bytes("too early")))
      assert.match(
        message,
        new RegExp(`^Invalid argument of snapshot: applyCh has not delivered index ${index} yet`)
      )
    }
    for (const call of [snapshot(1.5, bytes("")), snapshot(-1, bytes("")), snapshot(2, "text" as never)])
      assert.strictEqual((yield* reasonOf(call))._tag, "InvalidInput")
    assert.strictEqual(yield* baseOf(follower), 0)
    assert.deepEqual(yield* readUpTo(follower, 5), ["3 b", "4 c", "5 d"])
  })
)

it.effect(
  "a service may take a snapshot of each message as soon as it has it, whether it has waited or not",
  () =>
    Effect.gen(function* () {
      const { advance, baseOf, drive, follower, leader, local, propose } = yield* withFourCommands()
      const { applyCh, snapshot } = local(follower)
      const applyNext = Effect.flatMap(Queue.take(applyCh), ({ index }) => snapshot(index, bytes("")))
      const later = Effect.andThen(Effect.sleep(100), local(leader).start(bytes("e")))
      yield* advance(100)
      yield* drive(Effect.all([Effect.replicateEffect(applyNext, 6), later], { concurrency: 2 }))
      assert.strictEqual((yield* propose(leader, "f")).index, 7)
      assert.strictEqual(yield* baseOf(follower), 6)
    })
)

it.effect("a snapshot that cannot be written leaves the node running, and is written later", () =>
  Effect.gen(function* () {
    const { advance, baseOf, disk, leader, local, ownerOf } = yield* withFourCommands()
    yield* baseOf(leader)
    yield* disk.failNextWrite(ownerOf(leader))
    yield* local(leader).snapshot(5, bytes("abcd"))
    assert.strictEqual(yield* baseOf(leader), 0)
    assert.strictEqual((yield* local(leader).status).role, "Leader")
    yield* advance("10 seconds")
    assert.strictEqual(yield* baseOf(leader), 5)
  })
)

it.effect("a node that has joined can take a snapshot from before the entry that has added it", () =>
  Effect.gen(function* () {
    const { baseOf, drive, leader, local, readUpTo, restart } = yield* withFourCommands({ spares: 1 })
    yield* drive(local(leader).changeMembership({ _tag: "AddLearner", nodeId: "n4", address: "memory:n4" }))
    assert.deepEqual(yield* readUpTo("n4", 6), ["1", "2 a", "3 b", "4 c", "5 d", "6"])
    yield* local("n4").snapshot(5, bytes("abcd"))
    assert.strictEqual(yield* baseOf("n4"), 5)
    yield* restart("n4")
    assert.deepEqual(yield* readUpTo("n4", 6), ["5 snapshot abcd", "6"])
    assert.lengthOf((yield* local("n4").status).membership.voters, 3)
  })
)
