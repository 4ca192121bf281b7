/** What a node may do with snapshots before it has passed its start check. */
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

const [n1, n2, n3] = [NodeId.make("n1"), NodeId.make("n2"), NodeId.make("n3")] as const
const text = "x".repeat(1000)
const config = {
  snapshotEveryBytes: 4000,
  maxUncommittedBytes: 5000,
  snapshotTrailingEntries: 0,
  maxRetainedBytes: 1
}

/** n1 leads. n3 has restarted and saved early, and its check has no verdict until `pass`. */
const setUp = Effect.gen(function* () {
  const disk = MemoryDisk.make()
  const mayWrite = Latch.makeUnsafe(true)
  const open: typeof disk.storage.open = (owner) =>
    Effect.map(disk.storage.open(owner), (store) => {
      const writer: typeof store.snapshots.writer = (options) =>
        mayWrite.whenOpen(store.snapshots.writer(options))
      return owner.nodeId === n3 ? { ...store, snapshots: { ...store.snapshots, writer } } : store
    })
  const cluster = yield* TestCluster.make(Tally, {
    size: 3,
    seed: "1",
    config,
    disk: { ...disk, storage: { open } }
  })
  const elect = (to: NodeId) =>
    Effect.flatMap(cluster.awaitLeader(), (leader) =>
      leader === to ? Effect.void : cluster.drive(cluster.node(leader).transferLeadership({ to }))
    )
  const add = Effect.fnUntraced(function* (count: number) {
    for (let i = 0; i < count; i++) {
      yield* cluster.at(n1).Add({ text })
      yield* cluster.advance("100 millis")
    }
  })
  const restart = (nodeId: NodeId) =>
    Effect.andThen(cluster.kill(nodeId), cluster.drive(cluster.start(nodeId)))
  const savedIndex = (nodeId: NodeId) => cluster.state(nodeId).snapshot?.lastIndex ?? 0

  // Digests travel in these messages. Each node restarts, to get an endpoint that can lose them.
  let isHeld = false
  const pass = Effect.sync(() => void (isHeld = false))
  const connect = cluster.network.transport.open
  vi.spyOn(cluster.network.transport, "open").mockImplementation((options) =>
    Effect.map(connect(options), (endpoint) => ({
      ...endpoint,
      send: (to, message) =>
        (isHeld && to === n3 && message._tag === "ApplicationMessage") || endpoint.send(to, message)
    }))
  )
  yield* add(1)
  for (const nodeId of [n1, n2]) yield* restart(nodeId)
  yield* cluster.advance("10 seconds")
  yield* elect(n1)
  isHeld = true
  yield* restart(n3)
  yield* add(8)
  assert.match(cluster.state(n3).snapshot!.id, /^n3-/)
  return { add, cluster, elect, mayWrite, pass, restart, savedIndex }
})

it.effect("a follower with a slow snapshot takes no more entries until it is written", () =>
  Effect.gen(function* () {
    const { add, cluster, mayWrite } = yield* setUp
    yield* mayWrite.close
    yield* add(25)
    const heldBytes = Unapplied.bytes(cluster.state(n3), LogIndex.zero)
    yield* mayWrite.open
    assert.isBelow(heldBytes, config.snapshotEveryBytes + config.maxUncommittedBytes + 3 * text.length)
    yield* cluster.kill(n2)
    yield* add(1)
  })
)

it.effect("a node that answers reads is not ready until it has passed", () =>
  Effect.gen(function* () {
    const { cluster, pass } = yield* setUp
    const { catchUp, ready } = cluster.raftNode(n3)
    yield* cluster.drive(catchUp)
    assert.include((yield* cluster.drive(Effect.flip(ready))).message, "This node is not ready")
    yield* pass
    yield* cluster.advance("5 seconds")
    yield* cluster.drive(ready)
  })
)

it.effect("a leader takes no snapshot until it has passed", () =>
  Effect.gen(function* () {
    const { add, cluster, elect, pass, savedIndex } = yield* setUp
    yield* elect(n3)
    const before = savedIndex(n3)
    yield* add(10)
    assert.strictEqual(savedIndex(n3), before)
    yield* pass
    yield* cluster.until("n3 has a new snapshot", () => savedIndex(n3) > before)
  })
)

it.effect.each(["it has passed", "the quorum needs the receiver"])(
  "a restarted leader withholds its early snapshot until %s",
  (end) =>
    Effect.gen(function* () {
      const { add, cluster, elect, pass, restart, savedIndex } = yield* setUp
      yield* cluster.kill(n2)
      yield* add(12)
      yield* restart(n3)
      yield* add(1)
      yield* elect(n3)
      yield* cluster.drive(cluster.start(n2))
      yield* cluster.advance(2 * cluster.state(n3).config.requestTimeoutMillis)
      const earlyIndex = savedIndex(n3)
      assert.isBelow(cluster.appliedIndex(n2), earlyIndex)
      yield* end === "it has passed" ? pass : cluster.kill(n1)
      yield* cluster.until("n2 has the snapshot", () => cluster.appliedIndex(n2) >= earlyIndex)
    })
)
