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
import { Chain, intercept, layer, listHistories, unavailable, listAll } from "../support/Archiving.ts"
import { includesSlow } from "../../../../tools/vitest/Scale.ts"

const silent = Effect.provideService(Logger.CurrentLoggers, new Set<never>())
const compacting = { snapshotEveryEntries: 4, snapshotTrailingEntries: 0 }

const start = Effect.fnUntraced(function* (
  settings: Archive.Settings = {},
  config: RaftConfig = {},
  size: number = 3
) {
  const store = yield* ObjectStore.makeMemory
  const requests: Array<string> = []
  const faults: { now?: typeof unavailable | undefined } = {}
  const faulty = intercept(store, (request, name) => {
    requests.push(name)
    return faults.now ?? request
  })
  const cluster = yield* RaftTest.make(Chain, {
    app: layer(faulty, settings),
    config,
    size,
    trace: false
  }).pipe(silent)
  const leader = yield* cluster.awaitLeader({ within: "5 minutes" })
  yield* cluster.advance("1 second")
  const history = Effect.map(listHistories(store), (histories) => histories[0]!)
  return {
    cluster,
    leader,
    store,
    requests,
    faults,
    history,
    /** The last index of each range that can be restored. */
    ends: Effect.map(history, (found) => Catalog.findRanges(found).map(({ lastIndex }) => lastIndex)),
    status: Effect.map(cluster.node(leader).status, ({ archive }) => archive!),
    /** Returns the index of the last write. */
    write: Effect.fnUntraced(function* (count = 1) {
      for (let value = 0; value < count; value++) yield* cluster.client(Chain).Add({ value })
      return (yield* cluster.client(Chain).state()).index
    })
  }
})

describe("the archiver", () => {
  it.effect("puts the writes of a moment into one segment within a second, with confirmed digests", () =>
    Effect.gen(function* () {
      const { cluster, ends, history, status, store, write } = yield* start(
        {},
        { consistencyCheckInterval: "1 second" }
      )
      const index = yield* write(3)
      expect((yield* status).lagMillis).toBeGreaterThan(0)
      yield* cluster.advance(800)
      expect(yield* ends).toEqual([index])
      expect(yield* status).toEqual({ lagMillis: 0, problem: null })
      const { segments } = yield* history
      expect(segments).toHaveLength(1)
      const bytes = Buffer.concat(yield* Stream.runCollect(store.get(segments[0]!.key)))
      expect(Segment.decode(bytes).digests).not.toEqual([])
    })
  )

  if (includesSlow)
    it.effect("writes nothing in an idle hour, although a session is kept alive", () =>
      Effect.gen(function* () {
        const { cluster, leader, requests, write } = yield* start(
          {},
          { heartbeatInterval: "2 seconds", electionTimeout: "10 seconds" }
        )
        const index = yield* write()
        yield* cluster.advance("10 seconds")
        requests.length = 0
        yield* cluster.advance("1 hour")
        expect((yield* cluster.node(leader).status).appliedIndex).toBeGreaterThan(index)
        expect(requests.filter((name) => !name.startsWith("list "))).toEqual([])
        // Each minute has two listings by the leader and one by each node. Three more are for the retention.
        expect(requests.length).toBeLessThanOrEqual(303)
      })
    )

  it.effect("continues under a new leader where the archive ends, also with entries that are compacted", () =>
    Effect.gen(function* () {
      const { cluster, ends, faults, history, leader, write } = yield* start({}, compacting)
      yield* write(3)
      yield* cluster.advance("1 second")
      faults.now = unavailable
      const index = yield* write(20)
      yield* cluster.kill(leader)
      faults.now = undefined
      yield* cluster.advance("5 seconds")
      expect((yield* ends)[0]).toBeGreaterThanOrEqual(index)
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
      const { cluster, faults, leader, write } = yield* start()
      faults.now = unavailable
      yield* write()
      yield* cluster.advance("20 seconds")
      yield* cluster.kill(leader)
      const { status } = cluster.node(yield* cluster.awaitLeader())
      yield* cluster.advance("1 second")
      const { archive } = yield* status
      expect(archive!.lagMillis).toBeGreaterThan(20_000)
      expect(archive!.isLagEstimated).toBe(true)
      faults.now = undefined
      yield* cluster.advance("15 seconds")
      expect((yield* status).archive).toEqual({ lagMillis: 0, problem: null })
    })
  )

  it.effect("flushes when the node stops", () =>
    Effect.gen(function* () {
      const { cluster, ends, leader, write } = yield* start({ interval: "1 minute" }, {}, 1)
      const index = yield* write()
      yield* cluster.stop(leader)
      expect(yield* ends).toEqual([index])
    })
  )

  if (includesSlow)
    it.effect(
      "holds up no write while the store hangs, reports the lag, and continues with a backup after a gap",
      () =>
        Effect.gen(function* () {
          const { cluster, ends, faults, leader, status, write } = yield* start(
            { bufferBytes: 2000 },
            compacting
          )
          const before = yield* write()
          yield* cluster.advance("1 second")
          faults.now = Effect.never
          const index = yield* write(30)
          yield* cluster.advance("30 seconds")
          const { lagMillis, problem } = yield* status
          expect(lagMillis).toBeGreaterThanOrEqual(30_000)
          expect(problem).toMatch(/^it cannot/)
          const metrics = (yield* Metric.snapshot).filter(
            ({ attributes, id }) => id.startsWith("raft_archive") && attributes?.["node"] === leader
          )
          expect(metrics.map(({ state }) => state)).toEqual([
            { value: lagMillis! / 1000 },
            { value: 1 },
            { value: 0 }
          ])
          faults.now = undefined
          yield* cluster.advance("25 seconds")
          expect(yield* ends).toEqual([before, expect.toSatisfy((last) => last >= index)])
          expect(yield* status).toEqual({ lagMillis: 0, problem: null })
        })
    )

  it.effect("has a write whose caller closes the archive as soon as it gets the reply", () =>
    Effect.gen(function* () {
      const store = yield* ObjectStore.makeMemory
      const cluster = yield* RaftTest.make(Chain, { size: 1, app: Layer.empty })
      const services = cluster.app(yield* cluster.awaitLeader())
      const write = Effect.delay(Context.get(services, Chain).Add({ value: 1 }), "2 seconds")
      yield* cluster.drive(write.pipe(Effect.provide(layer(store)), Effect.provideContext(services)))
      expect((yield* Archive.list(store))[0]!.span!.lastIndex).toBe(cluster.stateOf(Chain, "n1").index)
    })
  )

  it.effect("acknowledges no write during the last upload", () =>
    Effect.gen(function* () {
      const store = yield* ObjectStore.makeMemory
      const cluster = yield* RaftTest.make(Chain, { size: 1, app: Layer.empty })
      const services = cluster.app(yield* cluster.awaitLeader())
      yield* cluster.disk("n1").setWriteLatency(7)
      const scope = yield* Scope.make()
      const slow = layer(intercept(store, (request) => Effect.delay(request, 50)))
      yield* cluster.drive(Effect.provideContext(Layer.buildWithScope(slow, scope), services))
      const writer = yield* Effect.forkChild(Effect.forever(Context.get(services, Chain).Add({ value: 1 })))
      yield* cluster.advance("1 second")
      yield* cluster.drive(Scope.close(scope, Exit.void))
      expect((yield* Archive.list(store))[0]!.span!.lastIndex).toBe(cluster.stateOf(Chain, "n1").index)
      expect(yield* cluster.drive(Effect.flip(Fiber.join(writer)))).toMatchObject({
        reason: { _tag: "NodeStopped", cause: { _tag: "ShuttingDown" } }
      })
    })
  )

  it.effect("lets a stopping follower forward writes, but acknowledge none if it is still elected", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Chain, { app: Layer.empty })
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((nodeId) => nodeId !== leader)!
      yield* Effect.void.pipe(
        Effect.provide(layer(yield* ObjectStore.makeMemory)),
        Effect.provideContext(cluster.app(follower))
      )
      const write = Context.get(cluster.app(follower), Chain).Add({ value: 1 })
      yield* cluster.drive(write)
      yield* cluster.drive(cluster.node(leader).transferLeadership({ to: follower }))
      expect(yield* cluster.drive(Effect.flip(write))).toMatchObject({
        reason: { _tag: "NodeStopped", cause: { _tag: "ShuttingDown" } }
      })
    })
  )

  it.effect("lets a node with data start and serve with an expired key, reports it, and leaves no gap", () =>
    Effect.gen(function* () {
      const { cluster, ends, faults, leader, write } = yield* start({}, {}, 1)
      faults.now = Effect.fail(
        new ObjectStore.ObjectStoreError({ reason: "Misconfigured", message: "expired" })
      )
      yield* cluster.restart(leader)
      const index = yield* write()
      expect((yield* cluster.node(leader).status).archive!.problem).toContain("use the archive")
      faults.now = undefined
      yield* cluster.advance("5 seconds")
      expect((yield* cluster.node(leader).status).archive).toEqual({ lagMillis: 0, problem: null })
      expect(yield* ends).toEqual([index])
    })
  )

  it.effect("lets a node stop and start while the store hangs", () =>
    Effect.gen(function* () {
      const { cluster, faults, leader, write } = yield* start({}, {}, 1)
      faults.now = Effect.never
      const index = yield* write()
      yield* cluster.restart(leader)
      expect(yield* write()).toBeGreaterThan(index)
    })
  )

  if (includesSlow)
    it.effect("deletes what the retention does not need, but nothing of another history", () =>
      Effect.gen(function* () {
        const { cluster, history, store, write } = yield* start({
          retention: "8 seconds",
          backupAfterSegments: 2
        })
        yield* store.put(
          Keys.toBackupKey("z-other", { lastIndex: 1, lastMillis: 0, lastHash: Keys.unknownHash }),
          Stream.empty
        )
        for (let second = 0; second < 30; second++)
          yield* Effect.andThen(write(), cluster.advance("1 second"))
        const [range, ...others] = Catalog.findRanges(yield* history)
        const ageMillis = (yield* Clock.currentTimeMillis) - range!.firstMillis
        expect(others).toEqual([])
        expect(ageMillis).toBeGreaterThanOrEqual(10_000)
        expect(ageMillis).toBeLessThan(16_000)
        expect((yield* history).segments[0]!.lastIndex).toBeGreaterThan(range!.firstIndex)
        expect(yield* listAll(store, "z-other")).toHaveLength(1)
      })
    )

  if (includesSlow)
    it.effect.each([
      [0, "1 minute"],
      [1, "3 seconds"]
    ] as const)("takes a new backup when the archive was emptied, after %j", ([writes, within]) =>
      Effect.gen(function* () {
        const { cluster, history, leader, store, write } = yield* start()
        yield* Effect.andThen(write(), cluster.advance("20 seconds"))
        for (const { key } of yield* listAll(store)) yield* store.delete(key)
        yield* Effect.andThen(write(writes), cluster.advance(within))
        expect((yield* history).backups).toHaveLength(1)

        const follower = cluster.nodeIds.find((id) => id !== leader)!
        yield* Effect.andThen(cluster.restart(follower), cluster.advance("10 seconds"))
        expect((yield* cluster.node(follower).status).archive!.problem).toBeNull()
      })
    )

  it.effect.each([0, 1])("takes a new backup when segment %i of two has disappeared", (lost) =>
    Effect.gen(function* () {
      const { cluster, ends, history, store, write } = yield* start({ retention: "1 minute" })
      yield* Effect.andThen(write(), cluster.advance("1 second"))
      const index = yield* write()
      yield* cluster.advance("1 second")
      yield* store.delete((yield* history).segments[lost]!.key)
      yield* cluster.advance("16 seconds")
      expect((yield* ends).at(-1)).toBeGreaterThanOrEqual(index)
    })
  )

  it.effect("deletes nothing just after a start, when the clock may not be set yet", () =>
    Effect.gen(function* () {
      const { cluster, history, leader, write } = yield* start(
        { retention: "2 minutes", backupAfterSegments: 1 },
        {},
        1
      )
      yield* Effect.andThen(write(), cluster.advance("2 seconds"))
      const [oldest] = (yield* history).backups
      yield* cluster.stop(leader)
      yield* cluster.advance("3 minutes")
      yield* cluster.start(leader)
      yield* Effect.andThen(cluster.awaitLeader(), cluster.advance("2 seconds"))
      expect((yield* history).backups).toContainEqual(oldest)
      yield* cluster.advance("5 seconds")
      expect((yield* history).backups).not.toContainEqual(oldest)
    })
  )

  it.effect("reports a store that is not the leader's", () =>
    Effect.gen(function* () {
      const [shared, own] = [yield* ObjectStore.makeMemory, yield* ObjectStore.makeMemory]
      const app = Layer.unwrap(
        RaftNode.use(({ nodeId }) => Effect.succeed(layer(nodeId === "n3" ? own : shared)))
      )
      const cluster = yield* RaftTest.make(Chain, { app })
      yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).transferLeadership({ to: "n1" }))
      yield* cluster.advance("6 seconds")
      const statuses = yield* Effect.forEach(cluster.nodeIds, (nodeId) => cluster.node(nodeId).status)
      expect(statuses.map(({ archive }) => archive!.problem)).toEqual([
        null,
        null,
        expect.stringContaining("cannot see the archive of the leader n1")
      ])
    }).pipe(silent)
  )
})
