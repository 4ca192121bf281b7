/**
 * A follower whose state machine is held up keeps a bounded number of entries, says why, and catches up
 * afterwards.
 */
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import * as MemoryDisk from "@effect-raft/testing/internal/disk/MemoryDisk"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Logger from "effect/Logger"
import * as Unapplied from "../../../src/internal/raft/consensus/Unapplied.ts"
import { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const [n1, n2, n3] = [NodeId.make("n1"), NodeId.make("n2"), NodeId.make("n3")] as const
const limitBytes = 5_000
const text = "x".repeat(1_000)

/**
 * n2 leads. n1 has restarted and cannot read its snapshot until `release`, while four times the limit is
 * committed.
 */
const withFullFollower = Effect.fnUntraced(function* (snapshotTrailingEntries: number) {
  const disk = MemoryDisk.make()
  const mayRead = Latch.makeUnsafe(true)
  const open: typeof disk.storage.open = (owner) =>
    Effect.map(disk.storage.open(owner), (store) => {
      const { reader } = store.snapshots
      const held = owner.nodeId === n1 ? mayRead.whenOpen(reader) : reader
      return { ...store, snapshots: { ...store.snapshots, reader: held } }
    })
  const cluster = yield* TestCluster.make(Journal, {
    size: 3,
    seed: "1",
    config: { snapshotEveryEntries: 5, snapshotTrailingEntries, maxUncommittedBytes: limitBytes },
    disk: { ...disk, storage: { open } }
  })
  yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).transferLeadership({ to: n2 }))
  for (let i = 0; i < 8; i++) yield* cluster.at(n2).Append({ text: "small" })
  yield* cluster.advance("1 second")
  yield* cluster.stop(n1)
  yield* mayRead.close
  yield* Effect.forkScoped(Effect.delay(mayRead.open, "1 minute"))
  yield* cluster.start(n1)
  const unappliedBytes = () => Unapplied.bytes(cluster.state(n1), cluster.appliedIndex(n1))
  for (let i = 0; i < 20; i++) {
    yield* cluster.at(n2).Append({ text })
    // One command for each heartbeat, because the follower also takes all that the leader sends before it
    // hears that it is full.
    yield* cluster.advance("100 millis")
    assert.isBelow(unappliedBytes(), limitBytes + 3 * text.length)
  }
  return { cluster, release: mayRead.open }
})

if (includesSlow)
  it.effect.each([
    ["entries", 1_000],
    ["a snapshot", 0]
  ] as const)("a full follower holds nobody up, and catches up with $0", ([, trailingEntries]) =>
    Effect.gen(function* () {
      const { cluster, release } = yield* withFullFollower(trailingEntries)
      const { currentTerm, log } = cluster.state(n2)
      yield* cluster.advance("3 seconds")
      yield* release
      yield* cluster.until("n1 has caught up", () => cluster.appliedIndex(n1) >= log.lastIndex)
      assert.strictEqual(cluster.state(n1).currentTerm, currentTerm)
    })
  )

it.effect("a command that needs a full follower waits for it, and the follower logs why", () => {
  const lines: Array<string> = []
  return Effect.gen(function* () {
    const { cluster, release } = yield* withFullFollower(1_000)
    yield* cluster.kill(n3)
    const command = yield* Effect.forkChild(cluster.methods(n2).Append({ text }))
    yield* cluster.advance("2 seconds")
    assert.deepStrictEqual([command.pollUnsafe(), cluster.leaders()], [undefined, [n2]])
    assert.lengthOf(
      lines.filter((line) => line.includes("has asked n2 to send no more entries")),
      1
    )
    yield* release
    yield* cluster.drive(Fiber.join(command), { within: "300 millis" })
  }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])))
})
