/**
 * Tests what a restarted node may do with snapshots before it has passed its _start check_, in which it
 * compares the digests (hashes) of its state with those of its peers. See docs/decisions/start-check.md.
 *
 * Normally a node saves nothing until it has passed, because its state may be wrong. But a follower whose log
 * would outgrow its memory takes an _early snapshot_, which must not spread to other nodes without need.
 *
 * Each test runs a test cluster of three nodes. To keep n3 from passing, it drops the digests that are sent
 * to n3. A node that has not passed is _unchecked_.
 */
import { assert, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Schema from "effect/Schema"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import { NodeId } from "../../../src/Identity.ts"
import * as Unapplied from "../../../src/internal/raft/consensus/Unapplied.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

class Tally extends StateMachine.Service<Tally>()("test/Tally", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { payload: { text: Schema.String }, apply: (count) => ({ state: count + 1 }) } }
}) {}

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")

/** The payload of every command, which makes each log entry about 1000 bytes large. */
const text = "x".repeat(1000)
/**
 * A snapshot is due after about four commands. The log before a snapshot is not kept, so a node that falls
 * behind needs the leader's snapshot.
 */
const config = {
  snapshotEveryBytes: 4000,
  maxUncommittedBytes: 5000,
  snapshotTrailingEntries: 0,
  maxRetainedBytes: 1
}

/** A disk on which n3 cannot begin to write a snapshot while the latch `mayWrite` is closed. */
const makeDiskWithSnapshotLatch = () => {
  const disk = MemoryDisk.make()
  const mayWrite = Latch.makeUnsafe(true)
  const open: typeof disk.storage.open = (owner) =>
    Effect.map(disk.storage.open(owner), (store) => {
      const writer: typeof store.snapshots.writer = (options) =>
        mayWrite.whenOpen(store.snapshots.writer(options))
      return owner.nodeId === n3 ? { ...store, snapshots: { ...store.snapshots, writer } } : store
    })
  return { disk: { ...disk, storage: { open } }, mayWrite }
}

/**
 * Lets a test `drop` the digests that are sent to n3, and later `deliver` new ones again. This affects only
 * senders that start after the call. Digests travel in an `ApplicationMessage`.
 */
const interceptDigestsToN3 = ({ network }: TestCluster.ClusterOf<typeof Tally>) => {
  let isDropping = false
  const openEndpoint = network.transport.open
  vi.spyOn(network.transport, "open").mockImplementation((options) =>
    Effect.map(openEndpoint(options), (endpoint) => ({
      ...endpoint,
      send: (to, message) => {
        const isDropped = isDropping && to === n3 && message._tag === "ApplicationMessage"
        // The sender is told that a dropped message was sent.
        return isDropped || endpoint.send(to, message)
      }
    }))
  )
  return {
    drop: Effect.sync(() => {
      isDropping = true
    }),
    deliver: Effect.sync(() => {
      isDropping = false
    })
  }
}

/**
 * Starts a cluster in which n1 leads, and n3 has restarted and taken an early snapshot. n3 cannot pass its
 * start check until the test runs `allowPassing`.
 */
const setUp = Effect.gen(function* () {
  const { disk, mayWrite } = makeDiskWithSnapshotLatch()
  const cluster = yield* TestCluster.make(Tally, { size: 3, seed: "1", config, disk })

  const elect = (to: NodeId) =>
    Effect.flatMap(cluster.awaitLeader(), (leader) =>
      leader === to ? Effect.void : cluster.drive(cluster.node(leader).transferLeadership({ to }))
    )
  /** Applies `count` commands, 100 ms apart. */
  const add = Effect.fnUntraced(function* (count: number) {
    for (let i = 0; i < count; i++) {
      yield* cluster.at(n1).Add({ text })
      yield* cluster.advance("100 millis")
    }
  })
  const restart = (nodeId: NodeId) =>
    Effect.andThen(cluster.kill(nodeId), cluster.drive(cluster.start(nodeId)))
  const snapshotIndex = (nodeId: NodeId) => cluster.state(nodeId).snapshot?.lastIndex ?? 0

  const digestsToN3 = interceptDigestsToN3(cluster)

  // Restart n1 and n2, so that their digests can be dropped, and give them time to pass their own start
  // checks.
  yield* add(1)
  for (const nodeId of [n1, n2]) yield* restart(nodeId)
  yield* cluster.advance("10 seconds")
  yield* elect(n1)

  // Restart n3, and give it enough entries for a snapshot. A snapshot's id begins with the node that took it.
  yield* digestsToN3.drop
  yield* restart(n3)
  yield* add(8)
  assert.match(cluster.state(n3).snapshot!.id, /^n3-/)
  return { add, cluster, elect, mayWrite, allowPassing: digestsToN3.deliver, restart, snapshotIndex }
})

it.effect("an unchecked follower whose snapshot is slow takes no more entries until it has written it", () =>
  Effect.gen(function* () {
    const { add, cluster, mayWrite } = yield* setUp
    yield* mayWrite.close
    yield* add(25)
    const heldBytes = Unapplied.bytes(cluster.state(n3), LogIndex.zero)
    yield* mayWrite.open
    // Of the 25 entries, n3 may hold what makes a snapshot due, plus a margin for those that were under way.
    assert.isBelow(heldBytes, config.snapshotEveryBytes + config.maxUncommittedBytes + 3 * text.length)

    // Without n2, a command is committed only if n3 takes entries again.
    yield* cluster.kill(n2)
    yield* add(1)
  })
)

it.effect("a node that has caught up is not ready until it has passed its start check", () =>
  Effect.gen(function* () {
    const { cluster, allowPassing } = yield* setUp
    const { catchUp, ready } = cluster.raftNode(n3)
    yield* cluster.drive(catchUp)
    assert.include((yield* cluster.drive(Effect.flip(ready))).message, "This node is not ready")
    yield* allowPassing
    yield* cluster.advance("5 seconds")
    yield* cluster.drive(ready)
  })
)

it.effect("a leader takes no snapshot until it has passed its start check", () =>
  Effect.gen(function* () {
    const { add, cluster, elect, allowPassing, snapshotIndex } = yield* setUp
    yield* elect(n3)
    const before = snapshotIndex(n3)
    yield* add(10)
    assert.strictEqual(snapshotIndex(n3), before)
    yield* allowPassing
    yield* cluster.until("n3 has a new snapshot", () => snapshotIndex(n3) > before)
  })
)

it.effect.each(["it has passed", "the quorum needs the receiver"])(
  "a restarted leader withholds its early snapshot until %s",
  (condition) =>
    Effect.gen(function* () {
      const { add, cluster, elect, allowPassing, restart, snapshotIndex } = yield* setUp
      // n2 falls so far behind that it needs a snapshot. n3 restarts with an early one, and becomes the
      // leader.
      yield* cluster.kill(n2)
      yield* add(12)
      yield* restart(n3)
      yield* add(1)
      yield* elect(n3)

      // n2 returns, and gets no snapshot. The wait is longer than the request timeout after which a leader
      // without a quorum would send it.
      yield* cluster.drive(cluster.start(n2))
      yield* cluster.advance(2 * cluster.state(n3).config.requestTimeoutMillis)
      const earlyIndex = snapshotIndex(n3)
      assert.isBelow(cluster.appliedIndex(n2), earlyIndex)

      if (condition === "it has passed") yield* allowPassing
      else yield* cluster.kill(n1)
      yield* cluster.until("n2 has the snapshot", () => cluster.appliedIndex(n2) >= earlyIndex)
    })
)
