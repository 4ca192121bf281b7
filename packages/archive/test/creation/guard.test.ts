/**
 * Tests the _guard_, which decides what empty nodes with an archive do. They cannot tell their first start
 * from the loss of all their disks, so they may create a cluster only if the archive has no _history_ (the
 * backups and log of a cluster) under their cluster name and group. Otherwise they wait, and report the
 * reason.
 *
 * With the setting `restore`, they restore the named history instead, once it has not grown for 10 seconds. A
 * restore leaves a _marker_ object in the archive. The setting is then _spent_, and does nothing more.
 *
 * The tests run on virtual time, with an object store in memory. Most run only the guard, on objects that
 * have real keys but dummy contents. The guard writes a _probe_ object, to see whether listings show it.
 * `Chain` is a small state machine, and `unavailable` is the error of an outage. `restore.slow.test.ts` tests
 * the restore itself.
 */
import { RaftStorage, RaftTransport, StateMachine } from "@effect-raft/core"
import { ClusterName, GroupId, NodeId } from "@effect-raft/core/Identity"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { CreationGuard } from "@effect-raft/core/unstable"
import { RaftTest } from "@effect-raft/testing"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer, Stream } from "effect"
import * as TestClock from "effect/testing/TestClock"
import * as Archive from "../../src/Archive.ts"
import { makeOn } from "../../src/internal/archiver/Layer.ts"
import * as Guard from "../../src/internal/creation/Guard.ts"
import * as RestoreSetting from "../../src/internal/creation/RestoreSetting.ts"
import * as Keys from "../../src/internal/Keys.ts"
import { toUnreachable } from "../../src/internal/reading/ArchiveError.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import {
  Chain,
  intercept,
  layerArchiver,
  listHistories,
  logTo,
  unavailable,
  listAll
} from "../support/Archiving.ts"

/** The node whose guard is tested: n1, in the group "b" of the cluster "a". */
const owner = { clusterName: ClusterName.make("a"), groupId: GroupId.make("b"), nodeId: NodeId.make("n1") }

/** A history's name is CLUSTER_GROUP_ID, where ID has 32 hex digits. Here they are all the same. */
const toHistoryName = (clusterAndGroup: string, digit: string) => `${clusterAndGroup}_${digit.repeat(32)}`

// Two histories of the group of `owner`.
const first = toHistoryName("a_b", "1")
const second = toHistoryName("a_b", "2")

/** The key of a backup whose last entry has the time `lastMillis`. Its index doesn't matter. */
const toBackupKey = (history: string, { lastMillis } = { lastMillis: 1000 }) =>
  Keys.toBackupKey(history, { lastIndex: 5, lastMillis, lastHash: Keys.unknownHash })

/** The key of the marker that a restore leaves, which says that another cluster continues the history. */
const toRestoreMarkerKey = Keys.toContinuedKey

/** An object store with one byte under each of the keys. */
const makeStore = (...keys: ReadonlyArray<string>) =>
  Effect.tap(ObjectStore.makeMemory, (store) =>
    Effect.forEach(keys, (key) => store.put(key, Stream.succeed(new Uint8Array(1))))
  )

/** Wraps a store so that a listing shows the objects as they were before the latest put. */
const withLaggingListings = (store: ObjectStore.Service): ObjectStore.Service => {
  let staleObjects: ReadonlyArray<ObjectStore.ObjectInfo> = []
  return {
    ...store,
    put: (key, content) =>
      Effect.flatMap(listAll(store), (objects) => {
        staleObjects = objects
        return store.put(key, content)
      }),
    list: () => Stream.fromArray(staleObjects)
  }
}

/**
 * Starts the guard of `owner`, and lets a minute pass. Returns whether it has allowed the creation of a
 * cluster, its latest reason for waiting, and what it has logged. The guard keeps running, and keeps updating
 * the result.
 */
const runGuard = Effect.fnUntraced(function* (store: ObjectStore.Service, restore?: Guard.Restore) {
  const seen = { mayCreate: false, reason: "", log: [] as Array<string> }
  const report = (reason: string) => {
    seen.reason = reason
  }
  yield* Guard.make(store, restore)(owner, report).pipe(
    Effect.map(() => {
      seen.mayCreate = true
    }),
    logTo(seen.log),
    Effect.forkScoped({ startImmediately: true })
  )
  yield* TestClock.adjust("1 minute")
  return seen
})

/** An empty in-memory node that is the only member of its cluster. */
const soleNode = StateMachine.layer(Chain, { nodeId: "n1", members: { n1: "memory:n1" } }).pipe(
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory])
)

describe("empty nodes", () => {
  it.effect("create no second cluster after the loss of all disks, and name the history to restore", () => {
    const store = Effect.runSync(ObjectStore.makeMemory)
    return Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Chain, { app: layerArchiver(store) })
      yield* cluster.client(Chain).Add({ value: 1 })
      yield* cluster.advance("2 seconds")

      yield* Effect.forEach(cluster.nodeIds, cluster.wipe)
      yield* Effect.forEach(cluster.nodeIds, cluster.start)
      yield* cluster.advance("1 minute")
      // The name is followed by the history's first time, and the virtual clock starts in 1970.
      const [history] = yield* listHistories(store)
      for (const nodeId of cluster.nodeIds)
        expect(yield* cluster.node(nodeId).status).toMatchObject({
          clusterId: null,
          bootstrapBlockedReason: expect.stringContaining(`on all nodes to ${history!.name} (1970-`) as string
        })
    }).pipe(Effect.provideService(CreationGuard, Guard.make(store)), logTo([]))
  })

  it.effect("wait while the archive fails, and then create the cluster", () =>
    Effect.gen(function* () {
      let isDown = true
      const store = intercept(yield* makeStore(), (request) => (isDown ? unavailable : request))
      const log: Array<string> = []
      const context = yield* Layer.build(makeOn(store, {}).layer(soleNode)).pipe(logTo(log))
      const status = Effect.provideContext(
        RaftNode.use((node) => node.status),
        context
      )
      yield* TestClock.adjust("1 minute")
      expect(yield* status).toMatchObject({
        clusterId: null,
        bootstrapBlockedReason:
          "it has no data but is not creating a cluster, because it cannot use the archive; the node's log has the cause"
      })
      // "injected" is the message of the error `unavailable`.
      expect(log).toContainEqual(expect.stringMatching(/is not creating a cluster.*injected/))

      isDown = false
      yield* TestClock.adjust("5 seconds")
      expect(yield* status).toMatchObject({ role: "Leader", bootstrapBlockedReason: null })
      // The archiver knows that the cluster is new, so it does not warn about the empty archive.
      expect(log).not.toContainEqual(expect.stringContaining("has no backup"))
    })
  )

  it.effect.each([
    { fault: "is empty", listedKeys: 0 },
    { fault: "is cut short", listedKeys: 1 }
  ])("wait while the listing $fault, and then find the history", ({ listedKeys }) =>
    Effect.gen(function* () {
      // The first key belongs to the group "b_0". A listing that ends after it hides the history `first`.
      const store = yield* makeStore(toBackupKey(toHistoryName("a_b_0", "1")), toBackupKey(first))
      let maxKeys = listedKeys
      const seen = yield* runGuard({
        ...store,
        list: (prefix) => Stream.take(store.list(prefix), maxKeys)
      })
      // The guard notices the fault because the listing lacks a probe object that it has just written.
      expect(seen).toMatchObject({ mayCreate: false, log: [expect.stringContaining("but does not list it")] })

      maxKeys = Infinity
      yield* TestClock.adjust("5 seconds")
      expect(seen).toMatchObject({ mayCreate: false, reason: expect.stringContaining(first) as string })
    })
  )

  it.effect("create the cluster although listings lag behind, and leave nothing in the archive", () =>
    Effect.gen(function* () {
      const store = yield* makeStore()
      const { mayCreate } = yield* runGuard(withLaggingListings(store))
      expect(mayCreate).toBe(true)
      // The guard has deleted its probe object.
      expect(yield* listAll(store)).toEqual([])
    })
  )

  it.effect("offer to restore a history that has a backup, and say that another one has none", () =>
    Effect.gen(function* () {
      const { reason } = yield* runGuard(yield* makeStore(toBackupKey(first), Keys.toMarkerKey(second, "n1")))
      expect(reason).toMatch(new RegExp(`to ${first} \\(.*${second} has no backup`))
    })
  )

  it.effect("wait if the archive holds a history that has only a marker", () =>
    Effect.gen(function* () {
      // One is the marker that each running node writes, and the other is that of a restore.
      for (const key of [Keys.toMarkerKey(first, "n2"), toRestoreMarkerKey(first)])
        expect(yield* runGuard(yield* makeStore(key))).toMatchObject({ mayCreate: false, log: { length: 1 } })
    })
  )

  it.effect("ignore the histories of other clusters and groups, also if their names begin alike", () =>
    Effect.gen(function* () {
      const others = ["a_b_c", "a_bc", "a_c", "b_b"].map((name) => toBackupKey(toHistoryName(name, "1")))
      expect(yield* runGuard(yield* makeStore(...others))).toMatchObject({ mayCreate: true, log: [] })
    })
  )
})

describe("the setting restore", () => {
  /**
   * Runs the guard with the setting `restore: history`, on an archive with these keys, and checks that it
   * creates no cluster. The guard gets a function `run`, as only the bootstrap member whose id sorts first
   * does. Here that function only counts the restores.
   */
  const runWithSetting = Effect.fnUntraced(function* (history: string, keys: ReadonlyArray<string>) {
    let restores = 0
    const run = () =>
      Effect.sync(() => {
        restores += 1
      })
    const seen = yield* runGuard(yield* makeStore(...keys), {
      setting: { history, at: "latest" },
      run
    })
    expect(seen.mayCreate).toBe(false)
    return { restores, reason: seen.reason }
  })

  it.effect("restores the history that it names, once", () =>
    Effect.gen(function* () {
      const found = yield* runWithSetting(first, [toBackupKey(first), toBackupKey(second)])
      expect(found).toEqual({ restores: 1, reason: `it is restoring ${first}` })
    })
  )

  /** The key of a segment that continues the backup of `toBackupKey` from `firstIndex` on, with one entry. */
  const toSegmentKey = (history: string, firstIndex: number, millis: number) =>
    Keys.toSegmentKey(history, {
      firstIndex,
      lastIndex: firstIndex,
      firstMillis: millis,
      lastMillis: millis,
      previousHash: Keys.unknownHash,
      lastHash: Keys.unknownHash,
      aheadMillis: 0
    })

  // The history to restore, `first`, has a backup at 1000 ms, and ends at 3000 ms.
  it.effect.each([
    {
      other: "has a later backup, as after an earlier restore",
      keys: [toBackupKey(second, { lastMillis: 4000 })],
      laterHistory: second
    },
    {
      other: "began earlier, but whose last segment is later",
      keys: [toBackupKey(second), toSegmentKey(second, 6, 2000), toSegmentKey(second, 7, 4000)],
      laterHistory: second
    },
    {
      other: "has a later segment, but never stored a backup",
      keys: [toSegmentKey(second, 6, 4000)],
      laterHistory: second
    },
    {
      other: "has higher indexes but ended earlier, as a past drill does",
      keys: [Keys.toBackupKey(second, { lastIndex: 1e12, lastMillis: 2000, lastHash: Keys.unknownHash })],
      laterHistory: undefined
    },
    {
      other: "was deleted except for its marker",
      keys: [toRestoreMarkerKey(second)],
      laterHistory: undefined
    },
    {
      other: "ends later, but belongs to another group",
      keys: [toBackupKey(toHistoryName("a_b_c", "2"), { lastMillis: 4000 })],
      laterHistory: undefined
    }
  ])("tells the restore whether a cluster has run since, beside a history that $other", (given) =>
    Effect.gen(function* () {
      const store = yield* makeStore(toBackupKey(first), toSegmentKey(first, 6, 3000), ...given.keys)
      const calls: Array<Guard.Observed> = []
      yield* runGuard(store, {
        setting: { history: first, at: "latest" },
        run: (_setting, _owner, observed) => Effect.sync(() => calls.push(observed))
      })
      expect(calls).toEqual([{ endIndex: 6, laterHistory: given.laterHistory }])
    })
  )

  it.effect("does nothing when it is spent, and the nodes offer the later history first", () =>
    Effect.gen(function* () {
      const restoredFirst = [toBackupKey(first), toRestoreMarkerKey(first)]
      const { reason, restores } = yield* runWithSetting(first, [...restoredFirst, toBackupKey(second)])
      expect(restores).toBe(0)
      // The reason offers "SECOND (FROM to UNTIL) or FIRST (FROM to UNTIL; restored before)".
      expect(reason).toMatch(
        new RegExp(
          `^the restore setting has already been used.* on all nodes to ${second} \\([^;)]+\\) or ${first} \\(.*; restored before`
        )
      )
      expect(reason).toContain(`archive: ${first}/continued.marker`)

      // The times of the histories decide their order, and not their names.
      const withEarlierSecond = yield* runWithSetting(first, [
        ...restoredFirst,
        toBackupKey(second, { lastMillis: 500 })
      ])
      expect(withEarlierSecond.reason).toContain(`on all nodes to ${first} (`)

      // If two clusters have uploaded to the history, the marker also covers their branches NAME~1 and
      // NAME~2.
      const forBranch = yield* runWithSetting(`${first}~2`, restoredFirst)
      expect(forBranch.reason).toContain("the restore setting has already been used")
    })
  )

  it.effect(
    "waits while a listing of segments is cut short, because the history would seem to end too early",
    () =>
      Effect.gen(function* () {
        const store = yield* makeStore(toBackupKey(first))
        // Here only the listings of segments, the objects that hold the log, pass `after`.
        const list: typeof store.list = (prefix, after) => (after ? Stream.empty : store.list(prefix))
        const { log } = yield* runGuard({ ...store, list }, { setting: { history: first, at: "latest" } })
        expect(log).toEqual([expect.stringContaining("has cut a listing short")])
      })
  )

  it.effect("watches the history for another 10 seconds after the archive has failed", () =>
    Effect.gen(function* () {
      let requests = 0
      let isDown = true
      // The guard's first attempt succeeds, and starts the 10 seconds. The archive then fails for a minute,
      // in which a running cluster could not have uploaded anything either.
      const requestsOfFirstAttempt = 4
      const store = intercept(yield* makeStore(toBackupKey(first)), (request) => {
        requests += 1
        return requests > requestsOfFirstAttempt && isDown ? unavailable : request
      })
      const seen = yield* runGuard(store, {
        setting: { history: first, at: "latest" },
        run: () => Effect.void
      })

      // The guard makes an attempt every 3 seconds, so it needs between 10 and 15 seconds from here.
      isDown = false
      yield* TestClock.adjust("9 seconds")
      expect(seen.reason).toContain("it is checking for 10 seconds")
      yield* TestClock.adjust("6 seconds")
      expect(seen.reason).toBe(`it is restoring ${first}`)
    })
  )

  it.effect("neither restores nor creates a cluster if it names the history of another cluster", () =>
    Effect.gen(function* () {
      const foreign = toHistoryName("staging_b", "3")
      expect(yield* runWithSetting(foreign, [toBackupKey(first), toBackupKey(foreign)])).toEqual({
        restores: 0,
        reason: expect.stringMatching(`does not have for the cluster a .* on all nodes to ${first}`) as string
      })
    })
  )

  it.effect("neither restores nor creates a cluster if the archive is empty", () =>
    Effect.gen(function* () {
      expect(yield* runWithSetting(first, [])).toEqual({
        restores: 0,
        reason: expect.stringContaining("check its URL") as string
      })
    })
  )

  it.effect("makes the other members wait for the one whose id sorts first", () =>
    Effect.gen(function* () {
      // The guards of the other members get no function `run`.
      expect(
        yield* runGuard(yield* makeStore(toBackupKey(first)), {
          setting: { history: first, at: "latest" }
        })
      ).toMatchObject({
        mayCreate: false,
        reason: `it is waiting for the bootstrap member whose id sorts first to restore ${first}`
      })
    })
  )

  it.effect("reports the nearest restorable time if it asks for a time that the archive lacks", () =>
    Effect.gen(function* () {
      const store = yield* makeStore(toBackupKey(first))
      // The history ends at 1000 ms. `run` fails with the error that a real restore would get.
      const at = { millis: 5000 }
      const error = toUnreachable((yield* listHistories(store))[0]!, at)
      expect(
        yield* runGuard(store, { setting: { history: first, at }, run: () => Effect.fail(error) })
      ).toMatchObject({
        mayCreate: false,
        reason: expect.stringContaining("The nearest restorable time is 1970-01-01T00:00:01.000Z") as string
      })
    })
  )

  it.effect("is parsed as a history with an optional time or index", () =>
    Effect.gen(function* () {
      const { parse } = RestoreSetting
      expect(yield* parse(first)).toEqual({ history: first, at: "latest" })
      expect(yield* parse(`${first}~2@17`)).toEqual({ history: `${first}~2`, at: { index: 17 } })
      expect(yield* parse(`${first}@1970-01-01T01:00:02+01:00`)).toEqual({
        history: first,
        at: { millis: 2000 }
      })
    })
  )
})

describe("the layer of a node with an archive", () => {
  /** The error with which the layer fails. The clock stands still, so it must fail without waiting. */
  const refusal = (options: Partial<Archive.Options>) =>
    Effect.flip(Layer.build(Archive.make({ url: "file:unused", ...options }).layer(soleNode)))

  it.effect("fails at once with the name of an option that is malformed or unknown", () =>
    Effect.gen(function* () {
      expect(yield* refusal({ url: "ftp://host" })).toMatchObject({ option: "url" })
      expect(yield* refusal({ retention: 0 })).toMatchObject({ option: "retention" })
      expect(yield* refusal({ retain: 1 } as object)).toMatchObject({ option: "retain" })
    })
  )

  it.effect.each([
    ["the word latest in place of a history", "latest"],
    ["a path", `../${first}`],
    ["a time without a zone", `${first}@2026-03-01T14:30:00`],
    ["a day that does not exist", `${first}@2026-02-30T14:30:00Z`],
    ["an hour that does not exist", `${first}@2026-03-01T25:00Z`],
    ["nothing after the @", `${first}@`]
  ])("fails at once if the setting restore has %s", ([, restore]) =>
    Effect.gen(function* () {
      expect((yield* refusal({ restore })).message).toContain("expected HISTORY")
    })
  )

  it.effect("fails at once if it is to restore, but has no data directory", () =>
    Effect.gen(function* () {
      expect((yield* refusal({ restore: first })).message).toContain("pass the archive to NodeRaft.layer")
    })
  )
})
