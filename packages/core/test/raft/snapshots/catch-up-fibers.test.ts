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
import { assert, describe, it } from "@effect/vitest"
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
import { noTrailingEntries } from "../../support/consensus/Snapshots.ts"

const n2 = Build.id("n2")

/** The last entry that the leader's snapshot covers. */
const snapshotEnd = { index: 5, term: 1 }
/** The last entry of the leader's log, which is its no-op. */
const logEnd = { index: 8, term: 3 }
const electionTimeoutMillis = 100

/**
 * A peer's reply to an append after the entry `prev`, which says that its log ends at index 1. So it lacks
 * the entries 2 to 5, which the leader has compacted.
 */
const logTooShort = ({ prev }: { readonly prev: number }) =>
  Build.rejected({ term: 3, prev, conflict: { index: 2, term: 0 } })

/** A peer's reply to a heartbeat. It shows that the peer is alive, but acknowledges no entry. */
const heartbeatReply = Build.accepted({ term: 3, match: 0 })

/**
 * The leader of term 3, which has just learned that n2 is far behind. After its snapshot, its log has two
 * entries of term 2, and its no-op. With the default `config`, it sends no entries that its snapshot covers.
 *
 * It is the scripted node of `Harness`: `receives` hands it a message, and `waits` moves its clock by some
 * milliseconds.
 */
const makeLeader = (config: object = noTrailingEntries) => {
  const node = leader({ term: 3, snapshot: snapshotEnd, log: [2, 2], config })
  // Discard the record of the append that n2 rejects.
  node.takeAppendsTo("n2")
  return node.receives("n2", logTooShort({ prev: 7 }))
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
    fork: (_name, effect) => Effect.forkScoped(effect, { startImmediately: true })
  })
}

/** Yields often enough for every fiber to run until it waits. */
const settle = Effect.forEach(Array.from({ length: 20 }), () => Effect.yieldNow, { discard: true })

/** Wakes the fibers, as the end of a turn does, and lets them run until they wait again. */
const endTurn = (fibers: { readonly onTurn: () => void }) =>
  Effect.andThen(Effect.sync(fibers.onTurn), settle)

describe("choosing between a page and a snapshot", () => {
  /** A store that has retained the entries that n2 lacks, 100 bytes in all. A read returns two of term 1. */
  const retainedEntries: StoredEntries = {
    ...noEntries,
    bytesFrom: () => 100,
    read: (from) => Effect.succeed(Build.blocks([1, 1], from))
  }
  const readError = new StorageError({
    reason: new IoFailed({ operation: "read", location: "n1", detail: "EIO" })
  })

  for (const { situation, expected, entries = {}, config = {} } of [
    { situation: "are retained", expected: "a page" },
    { situation: "are gone", expected: "a snapshot", entries: noEntries },
    { situation: "can't be read", expected: "a snapshot", entries: { read: () => Effect.fail(readError) } },
    { situation: "are larger than the state", expected: "a snapshot", entries: { bytesFrom: () => 1e9 } },
    // n2 lacks four of the entries that the snapshot covers.
    {
      situation: "are within snapshotTrailingEntries",
      expected: "a page",
      config: { snapshotTrailingEntries: 4 }
    },
    {
      situation: "exceed snapshotTrailingEntries",
      expected: "a snapshot",
      config: { snapshotTrailingEntries: 3 }
    }
  ])
    it.effect(`a peer whose missing entries ${situation} gets ${expected}`, () =>
      Effect.gen(function* () {
        const node = makeLeader(config)
        const got: Array<string> = []
        const fibers = yield* makeFibers(node, {
          send: () => got.push("a snapshot"),
          openSnapshot: Effect.succeed(readerOf(snapshotEnd)),
          entries: { ...retainedEntries, ...entries }
        })
        yield* fibers.reconcile([n2])
        yield* settle
        // The fiber sends no page itself. It posts it to the leader, which keeps it in the peer's progress.
        if (node.progress("n2").page !== undefined) got.push("a page")
        assert.deepStrictEqual(got, [expected])
      })
    )
})

describe("sending the stored snapshot", () => {
  it.effect(
    "a peer that needs a newer snapshot while the file of the old one is being closed receives the newer one",
    () =>
      Effect.gen(function* () {
        const node = makeLeader()
        const mayFinishClosing = Latch.makeUnsafe(false)
        const sent: Array<string> = []
        let newestSnapshot = snapshotEnd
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
        yield* endTurn(fibers)
        node.receives("n3", Build.accepted({ term: 3, match: logEnd.index })).takesSnapshot(logEnd)
        newestSnapshot = logEnd
        yield* endTurn(fibers)
        assert.deepStrictEqual(sent, ["n2 n1-5"])

        // Once the file is closed, the fiber sends the newer snapshot, without waiting for another turn.
        mayFinishClosing.openUnsafe()
        yield* settle
        assert.deepStrictEqual(sent, ["n2 n1-5", "n2 n1-8"])
      })
  )

  for (const { situation, reader } of [
    { situation: "does not exist", reader: undefined },
    { situation: "ends before the log begins", reader: readerOf({ index: 4, term: 1 }) }
  ])
    it.effect(
      `if the stored snapshot ${situation}, the fiber tries it once in each turn, instead of spinning`,
      () =>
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
          yield* endTurn(fibers)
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
        openSnapshot: Effect.succeed(readerOf(snapshotEnd))
      })
      yield* fibers.reconcile([n2])
      yield* settle
      const impossibleReply = Build.installReply({ term: 3, snapshotId: "n1-5", offset: 99 })
      // A millisecond later, n2 claims to have 99 of the four bytes.
      node.waits(1).receives("n2", impossibleReply)

      // n2 answers two later heartbeats without having installed the snapshot, so the chunk counts as lost.
      for (const round of [1, 2]) {
        node
          .waits(50)
          .firesHeartbeatTimer()
          .receives("n2", Build.accepted({ term: 3, match: 0, round }))
        yield* endTurn(fibers)
      }
      assert.deepStrictEqual(sentOffsets, [0, 0])
    })
  )

  // The _start check_ verifies the state with which a node has started. Until it has passed, the
  // leader's snapshot could spread a wrong state. But the check needs a committed entry, so the leader
  // must send the snapshot anyway if it can't commit without the peer that needs it.
  for (const { event, change } of [
    { event: "its start check has passed", change: { hasCheckPassed: true } },
    { event: "the only other follower is gone", change: { isN3Up: false } }
  ])
    it.effect(`a leader holds back an unchecked snapshot until ${event}`, () =>
      Effect.gen(function* () {
        const node = makeLeader()
        const receivers = new Set<string>()
        let situation = { hasCheckPassed: false, isN3Up: true }
        const fibers = yield* makeFibers(node, {
          send: (to) => receivers.add(to),
          openSnapshot: Effect.succeed(readerOf(snapshotEnd)),
          checkPhase: () => (situation.hasCheckPassed ? "Passed" : "SavingEarly")
        })
        yield* fibers.reconcile([n2])
        const runForThreeRequestTimeouts = Effect.gen(function* () {
          for (let step = 0; step < 6; step++) {
            node.waits(node.state.config.requestTimeoutMillis / 2)
            node.receives("n2", heartbeatReply)
            if (situation.isN3Up) node.receives("n3", Build.accepted({ term: 3, match: logEnd.index }))
            yield* endTurn(fibers)
          }
        })

        yield* runForThreeRequestTimeouts
        assert.isEmpty(receivers)

        situation = { ...situation, ...change }
        yield* runForThreeRequestTimeouts
        assert.hasAllKeys(receivers, ["n2"])
      })
    )
})

describe("making a copy", () => {
  /**
   * Starts n2's fiber on a leader that must send copies, of which the first `failingCopies` fail. `copies`
   * counts how many have been attempted, and how many exist now.
   */
  const startSendingCopies = Effect.fnUntraced(function* (node: Leader, { failingCopies = 0 } = {}) {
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
          return Effect.succeed(readerOf(snapshotEnd))
        }),
        () =>
          Effect.sync(() => {
            copies.existing--
          })
      )
    })
    yield* fibers.reconcile([n2])
    return { fibers, copies }
  })

  it.effect(
    "a copy of an application's files is made only for a peer that responds, and given up after a long silence",
    () =>
      Effect.gen(function* () {
        // n2 has been silent, so no copy is made.
        const node = makeLeader().waits(10 * electionTimeoutMillis)
        const { copies, fibers } = yield* startSendingCopies(node)
        yield* endTurn(fibers)
        assert.deepStrictEqual(copies, { attempted: 0, existing: 0 })

        // n2 responds.
        node.receives("n2", logTooShort({ prev: 5 })).waits(1)
        yield* endTurn(fibers)
        assert.deepStrictEqual(copies, { attempted: 1, existing: 1 })

        // A short silence does not discard the copy.
        node.waits(10 * electionTimeoutMillis)
        yield* endTurn(fibers)
        assert.deepStrictEqual(copies, { attempted: 1, existing: 1 })

        // This silence is far longer than the 60 election timeouts after which a peer counts as gone.
        node.waits(600 * electionTimeoutMillis)
        yield* endTurn(fibers)
        assert.deepStrictEqual(copies, { attempted: 1, existing: 0 })
      })
  )

  it.effect("a copy that fails is made again after a pause", () =>
    Effect.gen(function* () {
      const { copies, fibers } = yield* startSendingCopies(makeLeader(), { failingCopies: 1 })
      // The copy fails in the first turn, and the second turn does not repeat it.
      yield* endTurn(fibers)
      yield* endTurn(fibers)
      assert.deepStrictEqual(copies, { attempted: 1, existing: 0 })
      // The pause after the first failure is ten seconds (see `FailedSnapshots`).
      yield* TestClock.adjust("10 seconds")
      yield* endTurn(fibers)
      assert.deepStrictEqual(copies, { attempted: 2, existing: 1 })
    })
  )
})

describe("copies for peers that make no progress", () => {
  /**
   * Runs a leader for `minutes` of its own clock. Both of its peers need a copy, and answer heartbeats, but
   * acknowledge no chunk. Returns the receiver of each chunk that was sent, and what the fibers have logged.
   */
  const runWithStuckPeers = Effect.fnUntraced(function* ({
    minutes,
    copyForPeer
  }: {
    readonly minutes: number
    readonly copyForPeer: CatchUpFibers.LeadingNode["copyForPeer"]
  }) {
    const node = makeLeader().receives("n3", logTooShort({ prev: 7 }))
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
      for (const peer of ["n2", "n3"]) node.receives(peer, heartbeatReply)
      yield* endTurn(fibers)
      // `LagWarnings` samples each peer's progress after every second that it has slept.
      yield* TestClock.adjust("1 second")
    }
    return { receivers, log: logs.lines.join("\n") }
  })

  it.effect(
    "peers get their copies one at a time, and a transfer that is stuck for five minutes makes way for the next",
    () =>
      Effect.gen(function* () {
        const instantCopy = Effect.succeed(readerOf(snapshotEnd))
        const afterFourMinutes = yield* Effect.scoped(
          runWithStuckPeers({ minutes: 4, copyForPeer: instantCopy })
        )
        assert.deepStrictEqual(afterFourMinutes.receivers, ["n2"])
        const afterSixMinutes = yield* runWithStuckPeers({ minutes: 6, copyForPeer: instantCopy })
        assert.deepStrictEqual(afterSixMinutes.receivers, ["n2", "n3"])
        // The warning rounds the missing bytes up to whole MiB.
        assert.include(afterSixMinutes.log, "n2 is not catching up: it is missing 1 MiB")
      })
  )

  it.effect("the leader warns when a peer has waited five minutes for its copy", () =>
    Effect.gen(function* () {
      const endlessCopy = Effect.never
      const afterFourMinutes = yield* Effect.scoped(
        runWithStuckPeers({ minutes: 4, copyForPeer: endlessCopy })
      )
      assert.strictEqual(afterFourMinutes.log, "")
      const afterSixMinutes = yield* runWithStuckPeers({ minutes: 6, copyForPeer: endlessCopy })
      assert.include(afterSixMinutes.log, "it has waited 5 minutes for a copy")
    })
  )
})
