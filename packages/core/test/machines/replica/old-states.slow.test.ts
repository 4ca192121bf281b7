/**
 * Tests that a node keeps no reference to an earlier state. If it did, it would stay over its memory quota,
 * however much data is deleted.
 *
 * The tests run three real nodes on virtual time. They hold `WeakRef`s to data that should have become
 * garbage, and force a real garbage collection.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { setImmediate } from "node:timers/promises"
import * as NodeV8 from "node:v8"
import * as NodeVm from "node:vm"
import * as StateMachine from "../../../src/StateMachine.ts"

// This gives access to V8's `gc` without a flag on the command line.
NodeV8.setFlagsFromString("--expose-gc")
const collectGarbage = NodeVm.runInNewContext("gc") as () => void

const assertFreed = Effect.fnUntraced(function* (references: ReadonlyArray<WeakRef<object>>) {
  // A `WeakRef` holds its target until the current task ends.
  yield* Effect.promise(() => setImmediate())
  collectGarbage()
  assert.strictEqual(references.filter((reference) => reference.deref() !== undefined).length, 0)
})

const nodeCount = 3
/** More than `snapshotEveryEntries` below, so that the nodes take a snapshot while they hold the notes. */
const noteCount = 25

/**
 * Starts a cluster. `fill` adds the notes, and `assertClearFrees` deletes them and checks that they are
 * freed.
 */
const start = Effect.gen(function* () {
  /** The notes that `Clear` has deleted, on all nodes. */
  const deleted: Array<WeakRef<object>> = []
  class Notes extends StateMachine.Service<Notes>()("test/Notes", {
    state: Schema.Array(Schema.Struct({ text: Schema.String })),
    initial: [],
    commands: {
      // Large enough that snapshots and digests take several steps.
      Add: { apply: (notes) => ({ state: [...notes, { text: "x".repeat(30_000) }] }) },
      Clear: {
        apply: (notes) => {
          deleted.push(...notes.map((note) => new WeakRef(note)))
          return { state: [] }
        }
      }
    },
    queries: { Count: { success: Schema.Int, read: (notes) => notes.length } }
  }) {}
  // `RaftTest` would itself keep old states, to compare them between nodes.
  const cluster = yield* TestCluster.make(Notes, {
    size: nodeCount,
    seed: "1",
    config: { snapshotEveryEntries: 20, snapshotTrailingEntries: 1 }
  })
  const assertClearFrees = Effect.gen(function* () {
    yield* cluster.advance("5 seconds")
    yield* cluster.client.Clear()
    yield* cluster.advance("1 second")
    assert.lengthOf(deleted, nodeCount * noteCount)
    yield* assertFreed(deleted)
  })
  return { Notes, assertClearFrees, cluster, fill: Effect.replicateEffect(cluster.client.Add(), noteCount) }
})

it.effect("deleted data is freed after a restart, which restores, replays and checks the state", () =>
  Effect.gen(function* () {
    const { assertClearFrees, cluster, fill } = yield* start
    yield* fill
    for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
    yield* assertClearFrees
  })
)

it.effect("deleted data is freed after a follower has installed the leader's snapshot", () =>
  Effect.gen(function* () {
    const { assertClearFrees, cluster, fill } = yield* start
    const leader = yield* cluster.awaitLeader()
    const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
    // The follower misses entries that the leader then compacts.
    yield* cluster.stop(follower)
    yield* cluster.advance("10 seconds")
    yield* fill
    yield* cluster.advance("5 seconds")
    yield* cluster.start(follower)
    yield* assertClearFrees
    // Confirm that it has caught up through a snapshot.
    assert.isAbove(cluster.hosted(follower).node.restoredIndex(), 0)
  })
)

it.effect("deleted data is freed after a backup and a remote read, while a subscriber is stalled", () =>
  Effect.gen(function* () {
    const { Notes, assertClearFrees, cluster, fill } = yield* start
    yield* fill
    const leader = yield* cluster.awaitLeader()
    yield* Effect.scoped(
      Effect.flatMap(cluster.raftNode(leader).backup, ({ bytes }) => Stream.runDrain(bytes))
    )
    yield* cluster.remote(Notes, leader).state()
    // This subscriber never finishes with its first answer.
    yield* Effect.forkScoped(Stream.runForEach(cluster.at(leader).Count.changes(), () => Effect.never))
    yield* assertClearFrees
  })
)

it.effect("after an upgrade, the state of the previous version and the leader's copy of it are freed", () =>
  Effect.gen(function* () {
    /** The states of version 0 that were passed to `migrate`. */
    const migrated: Array<WeakRef<object>> = []
    class V0 extends StateMachine.Service<V0>()("test/List", {
      state: Schema.Array(Schema.Int),
      initial: [],
      commands: { Add: { apply: (list) => ({ state: [...list, 1] }) } }
    }) {}
    class V1 extends StateMachine.Service<V1>()("test/List", {
      previous: V0,
      state: Schema.Int,
      migrate: (list) => {
        // Leave out the empty initial state, which the class itself keeps forever.
        if (list.length > 0) migrated.push(new WeakRef(list))
        return list.length
      },
      commands: { Add: { apply: (count) => ({ state: count + 1 }) } }
    }) {}
    // Each node runs this version from its next start on.
    let deployed: TestCluster.Version = V0
    const cluster = yield* TestCluster.make(V1, { size: nodeCount, seed: "1" }, () => deployed)
    yield* cluster.remote(V0, yield* cluster.awaitLeader()).Add()
    deployed = V1
    for (const nodeId of cluster.nodeIds) yield* cluster.restart(nodeId)
    yield* cluster.advance("10 seconds")
    // Each node has migrated its own state, and the leader has first tried that on a copy.
    assert.isAbove(migrated.length, nodeCount)
    yield* assertFreed(migrated)
  })
)
