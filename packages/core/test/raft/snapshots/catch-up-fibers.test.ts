/**
 * Tests `CatchUpFibers`, the leader's fibers that serve peers whose next entries are no longer in its memory.
 * The fibers and the consensus rules are real. The store is a fake, and each test scripts the peers'
 * replies.
 *
 * A peer can get one of three things:
 *
 * - A _page_: consecutive entries that the leader has compacted, but still retains on disk.
 * - The stored snapshot.
 * - A _copy_: a temporary snapshot that includes the application's own files, such as a database.
 *
 * In a real node, the fibers are woken after each _turn_, in which the node handles a batch of events. Here
 * the tests call `onTurn` for that. There are two clocks: `node.waits` moves the one that the leader reads,
 * and `TestClock` the one on which the fibers sleep.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import {
  IoFailed,
  type SnapshotReader,
  type SnapshotStore,
  StorageError,
  type StoredEntries
} from "../../../src/RaftStorage.ts"
import type { RaftMessage } from "../../../src/internal/raft/model/RaftMessage.ts"
import * as CatchUpFibers from "../../../src/internal/raft/snapshots/CatchUpFibers.ts"
import * as PeerLag from "../../../src/internal/raft/snapshots/PeerLag.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import * as Build from "../../support/consensus/Build.ts"
import { leader } from "../../support/consensus/Harness.ts"
import { at, noTrailingEntries } from "../../support/consensus/Snapshots.ts"

const n2 = Build.id("n2")

/**
 * A peer's reply to an append after the entry `prev`, which says that its log ends at index 1. So it lacks
 * the entries 2 to 5, which the leader has compacted.
 */
const logTooShort = (prev: number) => Build.rejected({ term: 3, prev, conflict: at(2, 0) })

/**
 * The leader of term 3, which has just learned that n2 is far behind. Its snapshot ends at index 5, and its
 * log has the entries 6 to 8, of which the last is its no-op. Its election timeout is 100 ms. With the
 * default `config`, it sends no entries that its snapshot covers.
 */
const makeLeader = (config: object = noTrailingEntries) => {
  const node = leader({ term: 3, snapshot: at(5, 1), log: [2, 2], config })
  node.takeAppendsTo("n2")
  return node.receives("n2", logTooShort(7))
}

type Leader = ReturnType<typeof makeLeader>

/** The size of the state, and of each snapshot. It fits into a single chunk. */
const stateBytes = 4

/** Reads a snapshot that ends with the entry `last`. Its id is "n1-" followed by that entry's index. */
const readerOf = (last: Build.IndexAndTerm): SnapshotReader => ({
  meta: Build.snapshot(last),
  sizeBytes: stateBytes,
  read: () => Effect.succeed(new Uint8Array(stateBytes))
})

const fork = <E>(_name: string, effect: Effect.Effect<never, E>) =>
  Effect.forkScoped(effect, { startImmediately: true })

/** A store that has retained none of the compacted entries. */
const noEntries: StoredEntries = {
  retainedBytes: () => 0,
  makeRoom: () => Effect.void,
  bytesFrom: () => undefined,
  read: () => Effect.succeed([]),
  retain: () => {}
}

/** Connects the code under test to a leader and a fake store. `reconcile` then starts the peers' fibers. */
const makeFibers = (
  node: Leader,
  {
    copyForPeer,
    entries = noEntries,
    checkPhase = () => "Passed",
    openSnapshot,
    send
  }: Pick<CatchUpFibers.LeadingNode, "send"> & {
    readonly openSnapshot: SnapshotStore["reader"]
    readonly copyForPeer?: CatchUpFibers.LeadingNode["copyForPeer"]
    readonly checkPhase?: CatchUpFibers.LeadingNode["checkPhase"]
    readonly entries?: StoredEntries
  }
) => {
  const view = { state: () => node.state, nowMillis: () => node.nowMillis }
  const lag = PeerLag.make(view, entries, { stateBytes: () => stateBytes, isSizeKnown: () => true })
  const store = { entries, snapshots: { reader: openSnapshot } }
  return CatchUpFibers.make({
    ...view,
    checkPhase,
    send,
    store,
    lag,
    copyForPeer,
    post: (event) => {
      node.happens(event)
    },
    fork
  })
}

/** Yields often enough for every fiber to run until it waits. */
const settle = Effect.forEach(Array.from({ length: 20 }), () => Effect.yieldNow, { discard: true })

it.effect(
  "a peer that needs a newer snapshot while the file of the old one is being closed receives the newer one",
  () =>
    Effect.gen(function* () {
      const node = makeLeader()
      const mayFinishClosing = Latch.makeUnsafe(false)
      const sent: Array<string> = []
      let newestSnapshot = at(5, 1)
      const fibers = yield* makeFibers(node, {
        send: (to, message: RaftMessage) => {
          if (message._tag === "InstallSnapshot") sent.push(`${to} ${message.snapshot.id}`)
        },
        openSnapshot: Effect.acquireRelease(
          Effect.sync(() => readerOf(newestSnapshot)),
          () => Latch.await(mayFinishClosing)
        )
      })

      // n2 is sent the snapshot that ends at index 5.
      yield* fibers.reconcile([n2])
      yield* settle
      assert.deepStrictEqual(sent, ["n2 n1-5"])

      // n2 installs it. While the leader is still closing its file, it commits with n3 and compacts its
      // log up to index 8. So n2 needs a snapshot again, but its fiber is busy.
      node.receives("n2", Build.installReply({ term: 3, snapshotId: "n1-5", match: 5 }))
      fibers.onTurn()
      yield* settle
      node.receives("n3", Build.accepted({ term: 3, match: 8 })).takesSnapshot(at(8, 3))
      newestSnapshot = at(8, 3)
      fibers.onTurn()
      yield* settle
      assert.deepStrictEqual(sent, ["n2 n1-5"])

      // Once the file is closed, the fiber sends the newer snapshot, without waiting for another turn.
      mayFinishClosing.openUnsafe()
      yield* settle
      assert.deepStrictEqual(sent, ["n2 n1-5", "n2 n1-8"])
    })
)

it.effect.each<readonly [string, SnapshotReader | undefined]>([
  ["does not exist", undefined],
  ["ends before the log begins", readerOf(at(4, 1))]
])("if the stored snapshot %s, the fiber tries it once in each turn, instead of spinning", ([, reader]) =>
  Effect.gen(function* () {
    // n2 needs entry 5, which neither the log nor this snapshot can supply.
    const node = makeLeader().receives("n2", Build.accepted({ term: 3, match: 4 }))
    let opened = 0
    const fibers = yield* makeFibers(node, {
      send: () => true,
      openSnapshot: Effect.sync(() => {
        opened += 1
        return reader
      })
    })
    yield* fibers.reconcile([n2])
    yield* settle
    assert.strictEqual(opened, 1)
    fibers.onTurn()
    yield* settle
    assert.strictEqual(opened, 2)
  })
)

it.effect("a peer that reports more bytes than the snapshot has receives the snapshot again", () =>
  Effect.gen(function* () {
    const node = makeLeader()
    const sentOffsets: Array<number> = []
    const fibers = yield* makeFibers(node, {
      send: (_to, message: RaftMessage) => {
        if (message._tag === "InstallSnapshot") sentOffsets.push(message.offset)
      },
      openSnapshot: Effect.succeed(readerOf(at(5, 1)))
    })
    yield* fibers.reconcile([n2])
    yield* settle
    const impossibleReply = Build.installReply({ term: 3, snapshotId: "n1-5", offset: 99 })
    node.waits(1).receives("n2", impossibleReply)

    // n2 answers two later heartbeats without having installed the snapshot, so the chunk counts as lost.
    for (const round of [1, 2]) {
      node
        .waits(50)
        .firesHeartbeatTimer()
        .receives("n2", Build.accepted({ term: 3, match: 0, round }))
      fibers.onTurn()
      yield* settle
    }
    assert.deepStrictEqual(sentOffsets, [0, 0])
  })
)

/**
 * Starts n2's fiber on a leader that must send copies, of which the first `failingCopies` fail. Returns an
 * Effect that ends a turn, and then tells how many copies have been attempted, and how many exist now.
 */
const startSendingCopies = Effect.fnUntraced(function* (node: Leader, failingCopies = 0) {
  const copies = { attempted: 0, existing: 0 }
  const diskFull = new StorageError({
    reason: new IoFailed({ operation: "copy", location: "n1", detail: "ENOSPC" })
  })
  const fibers = yield* makeFibers(node, {
    send: () => {},
    openSnapshot: Effect.die("the stored snapshot was opened instead of a copy"),
    copyForPeer: Effect.acquireRelease(
      Effect.suspend(() => {
        copies.attempted++
        if (copies.attempted <= failingCopies) return Effect.fail(diskFull)
        copies.existing++
        return Effect.succeed(readerOf(at(5, 1)))
      }),
      () =>
        Effect.sync(() => {
          copies.existing--
        })
    )
  })
  yield* fibers.reconcile([n2])
  return Effect.sync(fibers.onTurn).pipe(
    Effect.andThen(settle),
    Effect.map(() => ({ ...copies }))
  )
})

it.effect(
  "a copy of an application's files is made only for a peer that responds, and given up after a long silence",
  () =>
    Effect.gen(function* () {
      // n2 has been silent for ten election timeouts, so no copy is made.
      const node = makeLeader().waits(1000)
      const copiesAfterTurn = yield* startSendingCopies(node)
      assert.deepStrictEqual(yield* copiesAfterTurn, { attempted: 0, existing: 0 })

      // n2 responds.
      node.receives("n2", logTooShort(5)).waits(1)
      assert.deepStrictEqual(yield* copiesAfterTurn, { attempted: 1, existing: 1 })

      // A short silence does not discard the copy.
      node.waits(1000)
      assert.deepStrictEqual(yield* copiesAfterTurn, { attempted: 1, existing: 1 })

      // A peer that is silent for more than 60 election timeouts counts as gone.
      node.waits(60_000)
      assert.deepStrictEqual(yield* copiesAfterTurn, { attempted: 1, existing: 0 })
    })
)

it.effect("a copy that fails is made again after a pause", () =>
  Effect.gen(function* () {
    const copiesAfterTurn = yield* startSendingCopies(makeLeader(), 1)
    yield* copiesAfterTurn
    assert.deepStrictEqual(yield* copiesAfterTurn, { attempted: 1, existing: 0 })
    // The pause after the first failure is ten seconds (see `FailedSnapshots`).
    yield* TestClock.adjust("10 seconds")
    assert.deepStrictEqual(yield* copiesAfterTurn, { attempted: 2, existing: 1 })
  })
)

/** A store that has retained the entries that n2 lacks. */
const retainedEntries: StoredEntries = {
  ...noEntries,
  bytesFrom: () => 100,
  read: (from) => Effect.succeed(Build.blocks([1, 1], from))
}
const readError = new StorageError({
  reason: new IoFailed({ operation: "read", location: "n1", detail: "EIO" })
})

it.effect.each<readonly [situation: string, expected: string, store: Partial<StoredEntries>, config: object]>(
  [
    ["are retained", "a page", {}, {}],
    ["are gone", "a snapshot", noEntries, {}],
    ["can't be read", "a snapshot", { read: () => Effect.fail(readError) }, {}],
    ["are larger than the state", "a snapshot", { bytesFrom: () => 1e9 }, {}],
    // n2 lacks four of the entries that the snapshot covers.
    ["are within snapshotTrailingEntries", "a page", {}, { snapshotTrailingEntries: 4 }],
    ["exceed snapshotTrailingEntries", "a snapshot", {}, { snapshotTrailingEntries: 3 }]
  ]
)("a peer whose missing entries %s gets %s", ([, expected, entries, config]) =>
  Effect.gen(function* () {
    const node = makeLeader(config)
    const got: Array<string> = []
    const fibers = yield* makeFibers(node, {
      send: () => got.push("a snapshot"),
      openSnapshot: Effect.succeed(readerOf(at(5, 1))),
      entries: { ...retainedEntries, ...entries }
    })
    yield* fibers.reconcile([n2])
    yield* settle
    // The fiber sends no page itself. It posts it to the leader, which keeps it in the peer's progress.
    if (node.progress("n2").page !== undefined) got.push("a page")
    assert.deepStrictEqual(got, [expected])
  })
)

/**
 * Runs a leader for `minutes` of its own clock. Both of its peers need a copy, and answer heartbeats, but
 * acknowledge no chunk. Returns the receiver of each chunk that was sent, and what the fibers have logged.
 */
const runWithStuckPeers = Effect.fnUntraced(function* (
  minutes: number,
  copyForPeer: CatchUpFibers.LeadingNode["copyForPeer"]
) {
  const node = makeLeader().receives("n3", logTooShort(7))
  const receivers: Array<string> = []
  const logs = LogCapture.make()
  const fibers = yield* makeFibers(node, {
    send: (to) => receivers.push(to),
    openSnapshot: Effect.undefined,
    copyForPeer
  })
  yield* Effect.provide(fibers.reconcile(["n2", "n3"]), logs.layer)
  const stepMillis = 10_000
  for (let elapsedMillis = 0; elapsedMillis < minutes * 60_000; elapsedMillis += stepMillis) {
    node.waits(stepMillis)
    for (const peer of ["n2", "n3"]) node.receives(peer, Build.accepted({ term: 3, match: 0 }))
    fibers.onTurn()
    // `LagWarnings` samples each peer's progress after every second that it has slept.
    yield* Effect.andThen(settle, TestClock.adjust("1 second"))
  }
  return { receivers, log: logs.lines.join("\n") }
})

it.effect(
  "peers get their copies one at a time, and a transfer that is stuck for five minutes makes way for the next",
  () =>
    Effect.gen(function* () {
      const instantCopy = Effect.succeed(readerOf(at(5, 1)))
      const afterFourMinutes = yield* Effect.scoped(runWithStuckPeers(4, instantCopy))
      assert.deepStrictEqual(afterFourMinutes.receivers, ["n2"])
      const afterSixMinutes = yield* runWithStuckPeers(6, instantCopy)
      assert.deepStrictEqual(afterSixMinutes.receivers, ["n2", "n3"])
      // The warning rounds the missing bytes up to whole MiB.
      assert.include(afterSixMinutes.log, "n2 is not catching up: it is missing 1 MiB")
    })
)

it.effect("the leader warns when a peer has waited five minutes for its copy", () =>
  Effect.gen(function* () {
    const endlessCopy = Effect.never
    const afterFourMinutes = yield* Effect.scoped(runWithStuckPeers(4, endlessCopy))
    assert.strictEqual(afterFourMinutes.log, "")
    const afterSixMinutes = yield* runWithStuckPeers(6, endlessCopy)
    assert.include(afterSixMinutes.log, "it has waited 5 minutes for a copy")
  })
)

// The _start check_ verifies the state with which a node has started. Until it has passed, the
// leader's snapshot could spread a wrong state. But the check needs a committed entry, so the leader
// must send the snapshot anyway if it can't commit without the peer that needs it.
it.effect.each(["its start check has passed", "the only other follower is gone"] as const)(
  "a leader holds back an unchecked snapshot until %s",
  (event) =>
    Effect.gen(function* () {
      const node = makeLeader()
      const receivers = new Set<string>()
      const happened = new Set<typeof event>()
      const fibers = yield* makeFibers(node, {
        send: (to) => receivers.add(to),
        openSnapshot: Effect.succeed(readerOf(at(5, 1))),
        checkPhase: () => (happened.has("its start check has passed") ? "Passed" : "SavingEarly")
      })
      yield* fibers.reconcile([n2])
      const runForThreeRequestTimeouts = Effect.gen(function* () {
        for (let step = 0; step < 6; step++) {
          node.waits(node.state.config.requestTimeoutMillis / 2)
          node.receives("n2", Build.accepted({ term: 3, match: 0 }))
          if (!happened.has("the only other follower is gone"))
            node.receives("n3", Build.accepted({ term: 3, match: 8 }))
          fibers.onTurn()
          yield* settle
        }
      })

      yield* runForThreeRequestTimeouts
      assert.isEmpty(receivers)

      happened.add(event)
      yield* runForThreeRequestTimeouts
      assert.hasAllKeys(receivers, ["n2"])
    })
)
