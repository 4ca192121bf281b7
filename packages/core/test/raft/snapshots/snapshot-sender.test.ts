/**
 * The fiber that sends snapshots to a peer, when the peer needs the next snapshot before the current one is
 * finished.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import { IoFailed, type SnapshotReader, StorageError } from "../../../src/RaftStorage.ts"
import type { RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as SnapshotSender from "../../../src/internal/raft/snapshots/SnapshotSender.ts"
import * as Build from "../../support/consensus/Build.ts"
import { leader } from "../../support/consensus/Harness.ts"
import { at, noWindow } from "../../support/consensus/Snapshots.ts"

const n2 = Build.id("n2")

/** The leader of term 3. Its log begins after its snapshot at 5, and n2 has no entries. */
const makeLeader = () => {
  const node = leader({ term: 3, snapshot: at(5, 1), log: [2, 2], config: noWindow })
  node.replicatesTo("n2")
  return node.receives("n2", Build.rejected({ term: 3, prev: 7, conflict: at(2, 0) }))
}

const readerOf = (place: Build.Place): SnapshotReader => ({
  meta: Build.snapshot(place),
  sizeBytes: 4,
  read: () => Effect.succeed(new Uint8Array(4))
})

const fork = <E>(_name: string, effect: Effect.Effect<never, E>) =>
  Effect.forkScoped(effect, { startImmediately: true })

/** Lets every fiber run until it waits. */
const settle = Effect.forEach(Array.from({ length: 20 }), () => Effect.yieldNow, { discard: true })

it.effect(
  "a peer that needs a newer snapshot while the file of the old one is being closed receives the newer one",
  () =>
    Effect.gen(function* () {
      const node = makeLeader()
      const closing = Latch.makeUnsafe(false)
      const sent: Array<string> = []
      let newest = at(5, 1)
      const senders = yield* SnapshotSender.makeAll({
        state: () => node.state,
        nowMillis: () => node.nowMillis,
        send: (to, message: RaftMessage) => {
          if (message._tag === "InstallSnapshot") sent.push(`${to} ${message.snapshot.id}`)
        },
        openSnapshot: Effect.acquireRelease(
          Effect.sync(() => readerOf(newest)),
          () => Latch.await(closing)
        ),
        fork
      })
      yield* senders.reconcile([n2])
      yield* settle
      assert.deepStrictEqual(sent, ["n2 n1-5"])

      // n2 has installed the snapshot. While its file is being closed, the connection breaks and the log is
      // compacted again.
      node.receives("n2", Build.installReply({ term: 3, snapshotId: "n1-5", match: 5 }))
      senders.onTurn()
      yield* settle
      node
        .happens({ _tag: "PeerLost", peer: n2 })
        .receives("n3", Build.accepted({ term: 3, match: 8 }))
        .hasTaken(at(8, 3))
      newest = at(8, 3)
      senders.onTurn()
      yield* settle
      assert.deepStrictEqual(sent, ["n2 n1-5"])

      closing.openUnsafe()
      yield* settle
      assert.deepStrictEqual(sent, ["n2 n1-5", "n2 n1-8"])
    })
)

it.effect.each<readonly [string, SnapshotReader | undefined]>([
  ["does not exist", undefined],
  ["ends before the log begins", readerOf(at(4, 1))]
])("a snapshot that %s is opened only once in a turn", ([, reader]) =>
  Effect.gen(function* () {
    const node = makeLeader()
    let opened = 0
    const senders = yield* SnapshotSender.makeAll({
      state: () => node.state,
      nowMillis: () => node.nowMillis,
      send: () => true,
      openSnapshot: Effect.sync(() => {
        opened += 1
        return reader
      }),
      fork
    })
    yield* senders.reconcile([n2])
    yield* settle
    assert.strictEqual(opened, 1)
    senders.onTurn()
    yield* settle
    assert.strictEqual(opened, 2)
  })
)

it.effect("a peer that reports more bytes than the snapshot has receives the snapshot again", () =>
  Effect.gen(function* () {
    const node = makeLeader()
    const sent: Array<number> = []
    const senders = yield* SnapshotSender.makeAll({
      state: () => node.state,
      nowMillis: () => node.nowMillis,
      send: (_to, message: RaftMessage) => {
        if (message._tag === "InstallSnapshot") sent.push(message.offset)
      },
      openSnapshot: Effect.succeed(readerOf(at(5, 1))),
      fork
    })
    yield* senders.reconcile([n2])
    yield* settle
    node.waits(1).receives("n2", Build.installReply({ term: 3, snapshotId: "n1-5", offset: 99 }))
    senders.onTurn()
    yield* settle
    assert.deepStrictEqual(sent, [0, 0])
  })
)

/**
 * Sends copies of a state on disk to n2, and counts those that were made and that exist. The first `failing`
 * ones fail.
 */
const sendCopies = Effect.fnUntraced(function* (node: ReturnType<typeof makeLeader>, failing = 0) {
  const copies = { made: 0, existing: 0 }
  const full = new StorageError({
    reason: new IoFailed({ operation: "copy", location: "n1", detail: "ENOSPC" })
  })
  const senders = yield* SnapshotSender.makeAll({
    state: () => node.state,
    nowMillis: () => node.nowMillis,
    send: () => {},
    openSnapshot: Effect.die("the store has only a mark"),
    makeCopy: Effect.acquireRelease(
      Effect.suspend(() => {
        if (++copies.made <= failing) return Effect.fail(full)
        copies.existing++
        return Effect.succeed(readerOf(at(5, 1)))
      }),
      () => Effect.sync(() => copies.existing--)
    ),
    fork
  })
  yield* senders.reconcile([n2])
  const afterTurn = Effect.sync(senders.onTurn).pipe(
    Effect.andThen(settle),
    Effect.map(() => ({ ...copies }))
  )
  return afterTurn
})

const answer = (node: ReturnType<typeof makeLeader>) =>
  node.receives("n2", Build.rejected({ term: 3, prev: 5, conflict: at(2, 0) }))

it.effect(
  "a copy of a state on disk is made only for a peer that responds, and given up after a long silence",
  () =>
    Effect.gen(function* () {
      const node = makeLeader().waits(1000)
      const afterTurn = yield* sendCopies(node)
      assert.deepStrictEqual(yield* afterTurn, { made: 0, existing: 0 })
      answer(node).waits(1)
      assert.deepStrictEqual(yield* afterTurn, { made: 1, existing: 1 })
      node.waits(1000)
      assert.deepStrictEqual(yield* afterTurn, { made: 1, existing: 1 })
      node.waits(60_000)
      assert.deepStrictEqual(yield* afterTurn, { made: 1, existing: 0 })
    })
)

it.effect("a copy that fails is made again after a pause", () =>
  Effect.gen(function* () {
    const afterTurn = yield* sendCopies(makeLeader(), 1)
    yield* afterTurn
    assert.deepStrictEqual(yield* afterTurn, { made: 1, existing: 0 })
    yield* TestClock.adjust("10 seconds")
    assert.deepStrictEqual(yield* afterTurn, { made: 2, existing: 1 })
  })
)
