/**
 * A follower is _full_ while its committed, unapplied entries take up `maxUncommittedBytes`. It then asks the
 * leader to send no more entries. These tests show that this bounds its entries, that it logs why, and that
 * it catches up afterwards.
 *
 * The nodes are real, and run on a simulated network and simulated disks, in virtual time. To keep a follower
 * from applying entries, the tests restart it, and block the reading of its snapshot.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Unapplied from "../../../src/internal/raft/consensus/Unapplied.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const n1 = NodeId.make("n1")
const n2 = NodeId.make("n2")
const n3 = NodeId.make("n3")

const limitBytes = 5_000
/** Five commands with this text fill a follower. */
const text = "x".repeat(1_000)

/** A value of `snapshotTrailingEntries` with which the leader keeps all entries that the follower misses. */
const keepAllEntries = 1_000

/**
 * Starts a cluster in which n2 leads and n1 is full. n1 cannot read its snapshot, and so applies nothing,
 * until the test runs `release`. Meanwhile four times the limit is committed, and this function asserts that
 * n1's unapplied entries stay near the limit.
 */
const withFullFollower = Effect.fnUntraced(function* (snapshotTrailingEntries: number) {
  const disk = MemoryDisk.make()
  const n1MayReadSnapshot = Latch.makeUnsafe(true)
  const open: typeof disk.storage.open = (owner) =>
    Effect.map(disk.storage.open(owner), (store) => {
      const { reader } = store.snapshots
      const gatedReader = owner.nodeId === n1 ? n1MayReadSnapshot.whenOpen(reader) : reader
      return { ...store, snapshots: { ...store.snapshots, reader: gatedReader } }
    })
  const cluster = yield* TestCluster.make(Journal, {
    size: 3,
    seed: "1",
    config: { snapshotEveryEntries: 5, snapshotTrailingEntries, maxUncommittedBytes: limitBytes },
    disk: { ...disk, storage: { open } }
  })

  // n2 becomes the leader, and commits enough commands for every node to take a snapshot.
  const firstLeader = yield* cluster.awaitLeader()
  yield* cluster.drive(cluster.node(firstLeader).transferLeadership({ to: n2 }))
  for (let i = 0; i < 8; i++) yield* cluster.at(n2).Append({ text: "small" })
  yield* cluster.advance("1 second")

  // n1 restarts, and gets stuck at its snapshot.
  yield* cluster.stop(n1)
  yield* n1MayReadSnapshot.close
  // Even without `release`, n1 does not stay blocked forever.
  yield* Effect.forkScoped(Effect.delay(n1MayReadSnapshot.open, "1 minute"))
  // The start ends only when n1 has read its snapshot, but n1 takes part in Raft before that.
  yield* Effect.forkScoped(cluster.start(n1))
  yield* cluster.advance("1 milli")

  const unappliedBytes = () => Unapplied.bytes(cluster.state(n1), cluster.appliedIndex(n1))
  for (let i = 0; i < 20; i++) {
    yield* cluster.at(n2).Append({ text })
    // The follower still accepts whatever the leader sends before it hears that the follower is full. With
    // one command per heartbeat, that exceeds the limit by less than three commands.
    yield* cluster.advance("100 millis")
    assert.isBelow(unappliedBytes(), limitBytes + 3 * text.length)
  }
  return { cluster, release: n1MayReadSnapshot.open }
})

if (includesSlow)
  it.effect.each([
    ["entries", keepAllEntries],
    ["a snapshot", 0]
  ] as const)(
    "the others commit without a full follower, which later catches up with $0",
    ([means, trailingEntries]) =>
      Effect.gen(function* () {
        const { cluster, release } = yield* withFullFollower(trailingEntries)
        const { currentTerm, log } = cluster.state(n2)
        yield* cluster.advance("3 seconds")
        yield* release
        yield* cluster.until("n1 has caught up", () => cluster.appliedIndex(n1) >= log.lastIndex)
        assert.strictEqual(cluster.state(n1).currentTerm, currentTerm)
        const snapshotMessages = cluster.network.traffic({ to: n1, tag: "InstallSnapshot" }).messages
        assert.strictEqual(snapshotMessages > 0, means === "a snapshot", "whether n1 was sent a snapshot")
      })
  )

it.effect("a command that needs a full follower waits for it, and the follower logs why", () => {
  const logs = LogCapture.make()
  return Effect.gen(function* () {
    const { cluster, release } = yield* withFullFollower(keepAllEntries)

    // Without n3, every commit needs n1.
    yield* cluster.kill(n3)
    const command = yield* Effect.forkChild(cluster.methods(n2).Append({ text }))
    yield* cluster.advance("2 seconds")
    assert.isUndefined(command.pollUnsafe())
    assert.deepStrictEqual(cluster.leaders(), [n2])
    const explanations = logs.lines.filter((line) => line.includes("has asked n2 to send no more entries"))
    assert.lengthOf(explanations, 1)

    yield* release
    yield* cluster.drive(Fiber.join(command), { within: "300 millis" })
  }).pipe(Effect.provide(logs.layer))
})
