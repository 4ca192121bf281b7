/**
 * Tests the archiver, the part of a node that uploads backups and the log to an object store. The nodes are
 * real, and run on virtual time. The object store is in memory, and the tests make it fail or hang. The tests
 * under `includesSlow` are left out of a quick run.
 *
 * - A cluster's _history_ is everything that it has archived: backups, and _segments_, which hold consecutive
 *   log entries. The leader uploads a segment 750 ms after a write, unless the setting `interval` says
 *   otherwise.
 * - A _range_ of indexes can be restored if it begins with a backup, and segments cover the rest. Missing
 *   entries are a _gap_, which lasts until the next backup.
 * - The _lag_ is the age of the oldest write that cannot be restored yet.
 * - The _retention_ is how far back a restore must be possible. The leader looks for expired objects four
 *   times in that period, but at least once an hour.
 */
import type { RaftConfig } from "@effect-raft/core/RaftConfig"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { RaftTest } from "@effect-raft/testing"
import { describe, expect, it } from "@effect/vitest"
import { Clock, Context, Effect, Exit, Fiber, Layer, Logger, Metric, Scope, Stream } from "effect"
import * as Archive from "../../src/Archive.ts"
import * as Catalog from "../../src/internal/Catalog.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as Segment from "../../src/internal/Segment.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { Chain, intercept, layerArchiver, listHistories, unavailable, listAll } from "../support/Archiving.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const withoutLogging = Effect.provideService(Logger.CurrentLoggers, new Set<never>())

/**
 * Makes a node drop entries from its log almost at once, so that only the archiver's buffer still has them.
 */
const compactEarly = { snapshotEveryEntries: 4, snapshotTrailingEntries: 0 }

/** The archive status of a leader that has uploaded all writes. */
const upToDate = { lagMillis: 0, problem: null }

/** The error of a write that a stopping node has refused. */
const shuttingDown = { reason: { _tag: "NodeStopped", cause: { _tag: "ShuttingDown" } } }

/** The index of the last entry that can be restored from the only history in `store`. */
const lastArchivedIndex = (store: ObjectStore.Service) =>
  Effect.map(Archive.list(store), ([history]) => history!.span!.lastIndex)

/** The archive metrics of a node, as pairs of a name and a state. */
const readArchiveMetrics = Effect.fnUntraced(function* (nodeId: string) {
  const metrics = yield* Metric.snapshot
  return metrics
    .filter(({ attributes, id }) => id.startsWith("raft_archive") && attributes?.["node"] === nodeId)
    .map(({ id, state }) => [id, state])
})

interface StartOptions {
  readonly settings?: Archive.Settings
  readonly config?: RaftConfig
  readonly size?: number
}

/**
 * Starts a cluster with an archiver on each node, and gives the leader a second for its first backup. The
 * state machine `Chain` remembers the index of its last write.
 */
const start = Effect.fnUntraced(function* ({ config = {}, settings = {}, size = 3 }: StartOptions = {}) {
  const store = yield* ObjectStore.makeMemory
  /** The puts, listings and deletions of all nodes, such as "put KEY". */
  const requests: Array<string> = []
  /** While this is set, it takes the place of each of those requests. */
  let fault: typeof unavailable | undefined
  const faultyStore = intercept(store, (request, name) => {
    requests.push(name)
    return fault ?? request
  })
  const cluster = yield* RaftTest.make(Chain, {
    app: layerArchiver(faultyStore, settings),
    config,
    size,
    trace: false
  }).pipe(withoutLogging)
  const leader = yield* cluster.awaitLeader({ within: "5 minutes" })
  yield* cluster.advance("1 second")
  const history = Effect.map(listHistories(store), (histories) => histories[0]!)
  return {
    cluster,
    leader,
    /** The object store without the fault, for the test's own use. */
    store,
    requests,
    /** From now on, each put, listing and deletion by a node has this outcome: it fails or hangs. */
    breakStore: (outcome: typeof unavailable) => {
      fault = outcome
    },
    repairStore: () => {
      fault = undefined
    },
    /** Reads the cluster's history as it is at that moment. */
    history,
    /** The last index of each range that can be restored. Two of them mean that there is a gap. */
    rangeEnds: Effect.map(history, (found) => Catalog.findRanges(found).map(({ lastIndex }) => lastIndex)),
    /** The archive status of the node `leader`. */
    status: Effect.map(cluster.node(leader).status, ({ archive }) => archive!),
    /** Makes `count` writes, and returns the index of the last one. */
    write: Effect.fnUntraced(function* (count = 1) {
      for (let value = 0; value < count; value++) yield* cluster.client(Chain).Add({ value })
      return (yield* cluster.client(Chain).state()).index
    })
  }
})

describe("the archiver", () => {
  it.effect("keeps uploading while the schedule is paused", () =>
    Effect.gen(function* () {
      const { cluster, leader, rangeEnds, write } = yield* start()
      yield* cluster.drive(cluster.node(leader).pauseSchedule())
      const index = yield* write()
      yield* cluster.advance("2 seconds")
      expect(yield* rangeEnds).toEqual([index])
    })
  )

  it.effect("uploads three quick writes as one segment within a second, with digests of the state", () =>
    Effect.gen(function* () {
      const { cluster, rangeEnds, history, status, store, write } = yield* start({
        config: { consistencyCheckInterval: "1 second" }
      })
      const index = yield* write(3)
      expect((yield* status).lagMillis).toBeGreaterThan(0)
      yield* cluster.advance("800 millis")
      expect(yield* rangeEnds).toEqual([index])
      expect(yield* status).toEqual(upToDate)

      const { segments } = yield* history
      expect(segments).toHaveLength(1)
      // The digests come from the members' consistency checks. An export verifies its replay with them.
      const bytes = Buffer.concat(yield* Stream.runCollect(store.get(segments[0]!.key)))
      expect(Segment.decode(bytes).digests).not.toEqual([])
    })
  )

  if (includesSlow)
    it.effect(
      "uploads nothing in an hour without writes, although a client's session adds entries to the log",
      () =>
        Effect.gen(function* () {
          // Rare heartbeats make the hour quick to simulate.
          const { cluster, leader, requests, write } = yield* start({
            config: { heartbeatInterval: "2 seconds", electionTimeout: "10 seconds" }
          })
          const index = yield* write()
          yield* cluster.advance("10 seconds")

          const earlierRequests = requests.length
          yield* cluster.advance("1 hour")
          expect((yield* cluster.node(leader).status).appliedIndex).toBeGreaterThan(index)
          const idleRequests = requests.slice(earlierRequests)
          expect(idleRequests.filter((name) => !name.startsWith("list "))).toEqual([])
          // Once a minute, the leader checks the archive with two listings, and each of the three nodes with
          // one.
          const listingsPerMinute = 2 + 3
          const listingsForRetention = 3
          expect(idleRequests.length).toBeLessThanOrEqual(60 * listingsPerMinute + listingsForRetention)
        })
    )

  it.effect("reports a problem on a follower that uses a different object store than its leader", () =>
    Effect.gen(function* () {
      const sharedStore = yield* ObjectStore.makeMemory
      const storeOfN3 = yield* ObjectStore.makeMemory
      const app = Layer.unwrap(
        RaftNode.use(({ nodeId }) => Effect.succeed(layerArchiver(nodeId === "n3" ? storeOfN3 : sharedStore)))
      )
      const cluster = yield* RaftTest.make(Chain, { app })
      yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).transferLeadership({ to: "n1" }))
      // A follower waits 5 seconds before it looks for the marker object that a new leader has written.
      yield* cluster.advance("6 seconds")
      const statuses = yield* Effect.forEach(cluster.nodeIds, (nodeId) => cluster.node(nodeId).status)
      const problems = Object.fromEntries(statuses.map(({ archive, nodeId }) => [nodeId, archive!.problem]))
      expect(problems).toEqual({
        n1: null,
        n2: null,
        n3: expect.stringContaining("cannot see the archive of the leader n1") as string
      })
    }).pipe(withoutLogging)
  )
})

describe("the archiver, after a change of leader,", () => {
  it.effect(
    "continues without a gap under a new leader, even if its log has dropped the missing entries",
    () =>
      Effect.gen(function* () {
        const { cluster, rangeEnds, breakStore, repairStore, history, leader, write } = yield* start({
          config: compactEarly
        })
        yield* write(3)
        yield* cluster.advance("1 second")

        // The leader dies with writes that it could not upload.
        breakStore(unavailable)
        const index = yield* write(20)
        yield* cluster.kill(leader)
        repairStore()
        yield* cluster.advance("5 seconds")

        // The new leader needs no second backup. Each leader's segment begins where the object before it
        // ends.
        expect((yield* rangeEnds)[0]).toBeGreaterThanOrEqual(index)
        const { backups, segments } = yield* history
        expect(backups).toHaveLength(1)
        expect(segments.map(({ firstIndex }) => firstIndex - 1)).toEqual([
          backups[0]!.lastIndex,
          segments[0]!.lastIndex
        ])
      })
  )

  it.effect("does not understate the lag under a new leader that cannot read the archive", () =>
    Effect.gen(function* () {
      const { cluster, breakStore, repairStore, leader, write } = yield* start()
      breakStore(unavailable)
      yield* write()
      yield* cluster.advance("20 seconds")
      yield* cluster.kill(leader)
      const newLeader = cluster.node(yield* cluster.awaitLeader())
      yield* cluster.advance("1 second")
      // The lag counts from the write, and not from the election.
      const { archive } = yield* newLeader.status
      expect(archive!.lagMillis).toBeGreaterThan(20_000)
      expect(archive!.isLagEstimated).toBe(true)

      repairStore()
      yield* cluster.advance("15 seconds")
      expect((yield* newLeader.status).archive).toEqual(upToDate)
    })
  )
})

describe("the archiver, when it stops,", () => {
  it.effect("uploads the last write when the node stops, without waiting for the interval", () =>
    Effect.gen(function* () {
      const { cluster, rangeEnds, leader, write } = yield* start({
        settings: { interval: "1 minute" },
        size: 1
      })
      const index = yield* write()
      yield* cluster.stop(leader)
      expect(yield* rangeEnds).toEqual([index])
    })
  )

  it.effect("uploads a write even if its caller stops the archiver as soon as it has the reply", () =>
    Effect.gen(function* () {
      const store = yield* ObjectStore.makeMemory
      const cluster = yield* RaftTest.make(Chain, { size: 1, app: Layer.empty })
      const services = cluster.app(yield* cluster.awaitLeader())
      const write = Effect.delay(Context.get(services, Chain).Add({ value: 1 }), "2 seconds")
      // The archiver runs only as long as `write` does. `drive` advances the clock until the effect has
      // ended.
      yield* cluster.drive(write.pipe(Effect.provide(layerArchiver(store)), Effect.provideContext(services)))
      expect(yield* lastArchivedIndex(store)).toBe(cluster.stateOf(Chain, "n1").index)
    })
  )

  it.effect("makes a stopping node refuse writes, so that its last upload has all that were applied", () =>
    Effect.gen(function* () {
      const store = yield* ObjectStore.makeMemory
      const cluster = yield* RaftTest.make(Chain, { size: 1, app: Layer.empty })
      const services = cluster.app(yield* cluster.awaitLeader())
      // Writes and uploads both take time, so that they overlap.
      yield* cluster.disk("n1").setWriteLatency("7 millis")
      const archiverScope = yield* Scope.make()
      const slowArchiver = layerArchiver(intercept(store, (request) => Effect.delay(request, "50 millis")))
      yield* cluster.drive(Effect.provideContext(Layer.buildWithScope(slowArchiver, archiverScope), services))
      const writer = yield* Effect.forkChild(Effect.forever(Context.get(services, Chain).Add({ value: 1 })))
      yield* cluster.advance("1 second")

      // Only the archiver stops. The node keeps running, and the writer keeps trying.
      yield* cluster.drive(Scope.close(archiverScope, Exit.void))
      expect(yield* lastArchivedIndex(store)).toBe(cluster.stateOf(Chain, "n1").index)
      expect(yield* cluster.drive(Effect.flip(Fiber.join(writer)))).toMatchObject(shuttingDown)
    })
  )

  it.effect(
    "lets a stopping follower forward writes, but makes it refuse them if it becomes the leader",
    () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(Chain, { app: Layer.empty })
        const leader = yield* cluster.awaitLeader()
        const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
        // Start the follower's archiver and stop it at once, which is how the stop of a node begins.
        yield* Effect.void.pipe(
          Effect.provide(layerArchiver(yield* ObjectStore.makeMemory)),
          Effect.provideContext(cluster.app(follower))
        )

        const write = Context.get(cluster.app(follower), Chain).Add({ value: 1 })
        yield* cluster.drive(write)
        yield* cluster.drive(cluster.node(leader).transferLeadership({ to: follower }))
        expect(yield* cluster.drive(Effect.flip(write))).toMatchObject(shuttingDown)
      })
  )
})

describe("the archiver, when the object store fails,", () => {
  if (includesSlow)
    it.effect(
      "holds up no write while the store hangs, reports the lag, and continues with a backup after a gap",
      () =>
        Effect.gen(function* () {
          const { cluster, rangeEnds, breakStore, repairStore, leader, status, write } = yield* start({
            settings: { bufferBytes: 2000 },
            config: compactEarly
          })
          const indexBeforeGap = yield* write()
          yield* cluster.advance("1 second")

          // The store hangs. These writes overflow the small buffer, so some of them can never be uploaded.
          breakStore(Effect.never)
          const index = yield* write(30)
          yield* cluster.advance("30 seconds")
          const { lagMillis, problem } = yield* status
          expect(lagMillis).toBeGreaterThanOrEqual(30_000)
          expect(problem).toMatch(/^it cannot/)
          expect(yield* readArchiveMetrics(leader)).toEqual([
            ["raft_archive_lag_seconds", { value: lagMillis! / 1000 }],
            ["raft_archive_failing", { value: 1 }],
            ["raft_archive_continued", { value: 0 }]
          ])

          // The store recovers. A request that is already hanging takes up to 20 seconds to time out.
          repairStore()
          yield* cluster.advance("25 seconds")
          expect(yield* rangeEnds).toEqual([indexBeforeGap, expect.toSatisfy((last) => last >= index)])
          expect(yield* status).toEqual(upToDate)
        })
    )

  it.effect(
    "lets a node restart and serve with an expired access key, reports the problem, and leaves no gap",
    () =>
      Effect.gen(function* () {
        const { cluster, rangeEnds, breakStore, repairStore, leader, write } = yield* start({ size: 1 })
        const expired = new ObjectStore.ObjectStoreError({ reason: "Misconfigured", message: "expired" })
        breakStore(Effect.fail(expired))
        yield* cluster.restart(leader)
        const index = yield* write()
        expect((yield* cluster.node(leader).status).archive!.problem).toContain("use the archive")

        repairStore()
        yield* cluster.advance("5 seconds")
        expect((yield* cluster.node(leader).status).archive).toEqual(upToDate)
        expect(yield* rangeEnds).toEqual([index])
      })
  )

  it.effect("lets a node stop and start while the store hangs", () =>
    Effect.gen(function* () {
      const { cluster, breakStore, leader, write } = yield* start({ size: 1 })
      breakStore(Effect.never)
      const index = yield* write()
      yield* cluster.restart(leader)
      expect(yield* write()).toBeGreaterThan(index)
    })
  )
})

describe("the archiver, when objects expire,", () => {
  if (includesSlow)
    it.effect("deletes what the retention does not need, but nothing of another history", () =>
      Effect.gen(function* () {
        const { cluster, history, store, write } = yield* start({
          settings: { retention: "8 seconds", backupAfterSegments: 2 }
        })
        // An old backup of another cluster. Its name sorts last, so `history` is still this cluster's.
        yield* store.put(
          Keys.toBackupKey("z-other", { lastIndex: 1, lastMillis: 0, lastHash: Keys.unknownHash }),
          Stream.empty
        )
        for (let second = 0; second < 30; second++) {
          yield* write()
          yield* cluster.advance("1 second")
        }

        const [range, ...laterRanges] = Catalog.findRanges(yield* history)
        const ageMillis = (yield* Clock.currentTimeMillis) - range!.firstMillis
        expect(laterRanges).toEqual([])
        // Objects stay for the retention plus a quarter of it. The oldest backup can be a few seconds older
        // than that, because backups and deletions each happen only about every two seconds.
        expect(ageMillis).toBeGreaterThanOrEqual(10_000)
        expect(ageMillis).toBeLessThan(16_000)
        // No segment is left that the oldest backup makes unnecessary.
        expect((yield* history).segments[0]!.lastIndex).toBeGreaterThan(range!.firstIndex)
        expect(yield* listAll(store, "z-other")).toHaveLength(1)
      })
    )

  it.effect("deletes nothing just after a start, when the clock may not be set yet", () =>
    Effect.gen(function* () {
      const { cluster, history, leader, write } = yield* start({
        settings: { retention: "2 minutes", backupAfterSegments: 1 },
        size: 1
      })
      yield* write()
      yield* cluster.advance("2 seconds")
      const [oldest] = (yield* history).backups

      // The oldest backup expires while the node is down.
      yield* cluster.stop(leader)
      yield* cluster.advance("3 minutes")
      yield* cluster.start(leader)
      yield* cluster.awaitLeader()
      yield* cluster.advance("2 seconds")
      expect((yield* history).backups).toContainEqual(oldest)

      // With this retention, a leader first deletes 5 seconds after its election.
      yield* cluster.advance("5 seconds")
      expect((yield* history).backups).not.toContainEqual(oldest)
    })
  )
})

describe("the archiver, when objects are lost,", () => {
  if (includesSlow)
    it.effect.each([
      // An idle leader checks the archive once a minute. It also checks after it has uploaded a segment.
      { situation: "no write", writes: 0, within: "1 minute" },
      { situation: "a write", writes: 1, within: "3 seconds" }
    ] as const)(
      "takes a new backup within $within if the archive is emptied and $situation follows",
      ({ within, writes }) =>
        Effect.gen(function* () {
          const { cluster, history, leader, store, write } = yield* start()
          yield* write()
          yield* cluster.advance("20 seconds")
          for (const { key } of yield* listAll(store)) yield* store.delete(key)
          yield* write(writes)
          yield* cluster.advance(within)
          expect((yield* history).backups).toHaveLength(1)

          // The leader has also replaced its marker object, by which a follower sees that they share a store.
          const follower = cluster.nodeIds.find((id) => id !== leader)!
          yield* cluster.restart(follower)
          yield* cluster.advance("10 seconds")
          expect((yield* cluster.node(follower).status).archive!.problem).toBeNull()
        })
    )

  it.effect.each([{ lostPosition: 0 }, { lostPosition: 1 }])(
    "takes a new backup when segment $lostPosition of the segments 0 and 1 has disappeared",
    ({ lostPosition }) =>
      Effect.gen(function* () {
        const { cluster, rangeEnds, history, store, write } = yield* start({
          settings: { retention: "1 minute" }
        })
        yield* write()
        yield* cluster.advance("1 second")
        const index = yield* write()
        yield* cluster.advance("1 second")
        yield* store.delete((yield* history).segments[lostPosition]!.key)
        // Every 15 seconds the leader looks for expired objects, and first checks that nothing is missing.
        yield* cluster.advance("16 seconds")
        expect((yield* rangeEnds).at(-1)).toBeGreaterThanOrEqual(index)
      })
  )
})
