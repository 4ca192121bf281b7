/** The fiber that serves a peer that is far behind. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Logger from "effect/Logger"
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
import * as Build from "../../support/consensus/Build.ts"
import { leader } from "../../support/consensus/Harness.ts"
import { at, noWindow } from "../../support/consensus/Snapshots.ts"

const n2 = Build.id("n2")

/** The leader of term 3. Its log begins after its snapshot at 5, and n2 has no entries. */
const makeLeader = (config: object = noWindow) => {
  const node = leader({ term: 3, snapshot: at(5, 1), log: [2, 2], config })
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

const noEntries: StoredEntries = {
  retainedBytes: () => 0,
  makeRoom: () => Effect.void,
  bytesFrom: () => undefined,
  read: () => Effect.succeed([]),
  retain: () => {}
}

const makeFibers = (
  node: ReturnType<typeof makeLeader>,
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
  const lag = PeerLag.make(view, entries, { stateBytes: () => 4, isSizeKnown: () => true })
  const store = { entries, snapshots: { reader: openSnapshot } }
  return CatchUpFibers.make({
    ...view,
    checkPhase,
    send,
    store,
    lag,
    copyForPeer,
    post: (event) => void node.happens(event),
    fork
  })
}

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
      const senders = yield* makeFibers(node, {
        send: (to, message: RaftMessage) => {
          if (message._tag === "InstallSnapshot") sent.push(`${to} ${message.snapshot.id}`)
        },
        openSnapshot: Effect.acquireRelease(
          Effect.sync(() => readerOf(newest)),
          () => Latch.await(closing)
        )
      })
      yield* senders.reconcile([n2])
      yield* settle
      assert.deepStrictEqual(sent, ["n2 n1-5"])

      // n2 has installed the snapshot. While its file is being closed, the log is
      // compacted again.
      node.receives("n2", Build.installReply({ term: 3, snapshotId: "n1-5", match: 5 }))
      senders.onTurn()
      yield* settle
      node.receives("n3", Build.accepted({ term: 3, match: 8 })).hasTaken(at(8, 3))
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
    const node = makeLeader().receives("n2", Build.accepted({ term: 3, match: 4 }))
    let opened = 0
    const senders = yield* makeFibers(node, {
      send: () => true,
      openSnapshot: Effect.sync(() => {
        opened += 1
        return reader
      })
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
    const senders = yield* makeFibers(node, {
      send: (_to, message: RaftMessage) => {
        if (message._tag === "InstallSnapshot") sent.push(message.offset)
      },
      openSnapshot: Effect.succeed(readerOf(at(5, 1)))
    })
    yield* senders.reconcile([n2])
    yield* settle
    node.waits(1).receives("n2", Build.installReply({ term: 3, snapshotId: "n1-5", offset: 99 }))
    for (const round of [1, 2]) {
      node
        .waits(50)
        .heartbeatDue()
        .receives("n2", Build.accepted({ term: 3, match: 0, round }))
      senders.onTurn()
      yield* settle
    }
    assert.deepStrictEqual(sent, [0, 0])
  })
)

/**
 * Sends copies of an application's files to n2, and counts those that were made and that exist. The first
 * `failing` ones fail.
 */
const sendCopies = Effect.fnUntraced(function* (node: ReturnType<typeof makeLeader>, failing = 0) {
  const copies = { made: 0, existing: 0 }
  const full = new StorageError({
    reason: new IoFailed({ operation: "copy", location: "n1", detail: "ENOSPC" })
  })
  const senders = yield* makeFibers(node, {
    send: () => {},
    openSnapshot: Effect.die("the store has only a mark"),
    copyForPeer: Effect.acquireRelease(
      Effect.suspend(() => {
        if (++copies.made <= failing) return Effect.fail(full)
        copies.existing++
        return Effect.succeed(readerOf(at(5, 1)))
      }),
      () => Effect.sync(() => copies.existing--)
    )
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
  "a copy of an application's files is made only for a peer that responds, and given up after a long silence",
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

const readable: StoredEntries = {
  ...noEntries,
  bytesFrom: () => 100,
  read: (from) => Effect.succeed(Build.blocks([1, 1], from))
}
const unreadable = new StorageError({
  reason: new IoFailed({ operation: "read", location: "n1", detail: "EIO" })
})

it.effect.each<readonly [string, string, Partial<StoredEntries>, object]>([
  ["are retained", "a page", {}, {}],
  ["are gone", "a snapshot", noEntries, {}],
  ["can't be read", "a snapshot", { read: () => Effect.fail(unreadable) }, {}],
  ["are larger than the state", "a snapshot", { bytesFrom: () => 1e9 }, {}],
  ["are within snapshotTrailingEntries", "a page", {}, { snapshotTrailingEntries: 4 }],
  ["exceed snapshotTrailingEntries", "a snapshot", {}, { snapshotTrailingEntries: 3 }]
])("a peer whose missing entries %s gets %s", ([, expected, entries, config]) =>
  Effect.gen(function* () {
    const node = makeLeader(config)
    const got: Array<string> = []
    const fibers = yield* makeFibers(node, {
      send: () => got.push("a snapshot"),
      openSnapshot: Effect.succeed(readerOf(at(5, 1))),
      entries: { ...readable, ...entries }
    })
    yield* fibers.reconcile([n2])
    yield* settle
    if (node.progress("n2").page !== undefined) got.push("a page")
    assert.deepStrictEqual(got, [expected])
  })
)

/** Both peers of a leader need a copy, answer heartbeats for some minutes, and acknowledge no chunk. */
const stall = Effect.fnUntraced(function* (
  minutes: number,
  copyForPeer: CatchUpFibers.LeadingNode["copyForPeer"]
) {
  const node = makeLeader().receives("n3", Build.rejected({ term: 3, prev: 7, conflict: at(2, 0) }))
  const [receivers, logs] = [[] as Array<string>, [] as Array<string>]
  const fibers = yield* makeFibers(node, {
    send: (to) => receivers.push(to),
    openSnapshot: Effect.undefined,
    copyForPeer
  })
  yield* Effect.provide(
    fibers.reconcile(["n2", "n3"]),
    Logger.layer([Logger.make(({ message }) => logs.push(String(message)))])
  )
  for (let step = 0; step < 6 * minutes; step++) {
    node.waits(10_000)
    for (const peer of ["n2", "n3"]) node.receives(peer, Build.accepted({ term: 3, match: 0 }))
    fibers.onTurn()
    yield* Effect.andThen(settle, TestClock.adjust("1 second"))
  }
  return { receivers, log: logs.join("\n") }
})

it.effect("peers get their copies one at a time, and one that stores nothing loses its turn", () =>
  Effect.gen(function* () {
    const copy = Effect.succeed(readerOf(at(5, 1)))
    assert.deepStrictEqual((yield* Effect.scoped(stall(4, copy))).receivers, ["n2"])
    const { log, receivers } = yield* stall(6, copy)
    assert.deepStrictEqual(receivers, ["n2", "n3"])
    assert.include(log, "n2 is not catching up: it is missing 1 MiB")
  })
)

it.effect("the leader warns of a copy that takes very long", () =>
  Effect.gen(function* () {
    assert.strictEqual((yield* Effect.scoped(stall(4, Effect.never))).log, "")
    assert.include((yield* stall(6, Effect.never)).log, "it has waited 5 minutes for a copy")
  })
)

it.effect.each(["it has passed its check", "the only other voter is gone"] as const)(
  "a leader holds back an unchecked snapshot until %s",
  (event) =>
    Effect.gen(function* () {
      const node = makeLeader()
      const receivers = new Set<string>()
      const happened = new Set<typeof event>()
      const fibers = yield* makeFibers(node, {
        send: (to) => receivers.add(to),
        openSnapshot: Effect.succeed(readerOf(at(5, 1))),
        checkPhase: () => (happened.has("it has passed its check") ? "Passed" : "SavingEarly")
      })
      yield* fibers.reconcile([n2])
      const runForAWhile = Effect.gen(function* () {
        for (let step = 0; step < 6; step++) {
          node.waits(node.state.config.requestTimeoutMillis / 2)
          node.receives("n2", Build.accepted({ term: 3, match: 0 }))
          if (!happened.has("the only other voter is gone"))
            node.receives("n3", Build.accepted({ term: 3, match: 8 }))
          fibers.onTurn()
          yield* settle
        }
      })
      yield* runForAWhile
      assert.isEmpty(receivers)
      happened.add(event)
      yield* runForAWhile
      assert.hasAllKeys(receivers, ["n2"])
    })
)
