/** What empty nodes do beside an archive, on virtual time. */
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
import { Chain, intercept, layer, listHistories, logTo, unavailable, listAll } from "../support/Archiving.ts"

const owner = { clusterName: ClusterName.make("a"), groupId: GroupId.make("b"), nodeId: NodeId.make("n1") }
const [first, second] = [`a_b_${"1".repeat(32)}`, `a_b_${"2".repeat(32)}`]
const toBackupKey = (history: string) =>
  Keys.toBackupKey(history, { lastIndex: 5, lastMillis: 1000, lastHash: Keys.unknownHash })

const makeStore = (...keys: ReadonlyArray<string>) =>
  Effect.tap(ObjectStore.makeMemory, (store) =>
    Effect.forEach(keys, (key) => store.put(key, Stream.succeed(new Uint8Array(1))))
  )

/** Runs the guard of one node for a minute. */
const observe = Effect.fnUntraced(function* (store: ObjectStore.Service, restore?: Guard.Restore) {
  const seen = { mayCreate: false, reason: "", log: [] as Array<string> }
  yield* Guard.make(store, restore)(owner, (reason) => void (seen.reason = reason)).pipe(
    Effect.map(() => (seen.mayCreate = true)),
    logTo(seen.log),
    Effect.forkScoped({ startImmediately: true })
  )
  yield* TestClock.adjust("1 minute")
  return seen
})

const sole = StateMachine.layer(Chain, { nodeId: "n1", members: { n1: "memory:n1" } }).pipe(
  Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory])
)

describe("empty nodes", () => {
  it.effect("create no second cluster after the loss of all disks, and name the history to restore", () => {
    const store = Effect.runSync(ObjectStore.makeMemory)
    return Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Chain, { app: layer(store) })
      yield* cluster.client(Chain).Add({ value: 1 })
      yield* cluster.advance("2 seconds")
      yield* Effect.forEach(cluster.nodeIds, cluster.wipe)
      yield* Effect.forEach(cluster.nodeIds, cluster.start)
      yield* cluster.advance("1 minute")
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
      const context = yield* Layer.build(makeOn(store, {}).layer(sole)).pipe(logTo(log))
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
      expect(log).toContainEqual(expect.stringMatching(/is not creating a cluster.*injected/))
      isDown = false
      yield* TestClock.adjust("5 seconds")
      expect(yield* status).toMatchObject({ role: "Leader", bootstrapBlockedReason: null })
      expect(log).not.toContainEqual(expect.stringContaining("has no backup"))
    })
  )

  it.effect.each([
    ["is empty", 0],
    ["is cut short", 1]
  ] as const)("wait while the listing %s, and then find the history", ([, length]) =>
    Effect.gen(function* () {
      const store = yield* makeStore(toBackupKey(`a_b_0_${"1".repeat(32)}`), toBackupKey(first))
      let end: number = length
      const seen = yield* observe({
        ...store,
        list: (prefix) => Stream.take(store.list(prefix), end)
      })
      expect(seen).toMatchObject({ mayCreate: false, log: [expect.stringContaining("but does not list it")] })
      end = Infinity
      yield* TestClock.adjust("5 seconds")
      expect(seen).toMatchObject({ mayCreate: false, reason: expect.stringContaining(first) as string })
    })
  )

  it.effect("create the cluster although listings lag behind, and leave nothing in the archive", () =>
    Effect.gen(function* () {
      const store = yield* makeStore()
      let previous: ReadonlyArray<ObjectStore.ObjectInfo> = []
      const put: typeof store.put = (key, content) =>
        Effect.flatMap(listAll(store), (objects) => {
          previous = objects
          return store.put(key, content)
        })
      expect((yield* observe({ ...store, put, list: () => Stream.fromArray(previous) })).mayCreate).toBe(true)
      expect(yield* listAll(store)).toEqual([])
    })
  )

  it.effect("name a history without a backup too", () =>
    Effect.gen(function* () {
      const { reason } = yield* observe(yield* makeStore(toBackupKey(first), Keys.toMarkerKey(second, "n1")))
      expect(reason).toMatch(new RegExp(`to ${first} \\(.*${second} has no backup`))
    })
  )

  it.effect("wait beside a history that has only a marker", () =>
    Effect.gen(function* () {
      for (const key of [Keys.toMarkerKey(first, "n2"), Keys.toContinuedKey(first)])
        expect(yield* observe(yield* makeStore(key))).toMatchObject({ mayCreate: false, log: { length: 1 } })
    })
  )

  it.effect("ignore the histories of other clusters and groups, also if their names begin alike", () =>
    Effect.gen(function* () {
      const others = ["a_b_c", "a_bc", "a_c", "b_b"].map((name) => toBackupKey(`${name}_${"1".repeat(32)}`))
      expect(yield* observe(yield* makeStore(...others))).toMatchObject({ mayCreate: true, log: [] })
    })
  )
})

describe("the setting restore", () => {
  /** Counts the restores of the lowest bootstrap member. */
  const restoring = Effect.fnUntraced(function* (history: string, ...keys: ReadonlyArray<string>) {
    let restores = 0
    const run = () => Effect.sync(() => void (restores += 1))
    const seen = yield* observe(yield* makeStore(...keys), {
      setting: { history, at: "latest" },
      run
    })
    expect(seen.mayCreate).toBe(false)
    return { restores, reason: seen.reason }
  })

  it.effect("restores the history that it names, once", () =>
    Effect.gen(function* () {
      const found = yield* restoring(first, toBackupKey(first), toBackupKey(second))
      expect(found).toEqual({ restores: 1, reason: `it is restoring ${first}` })
    })
  )

  it.effect("does nothing when it is spent, and the nodes offer the later history first", () =>
    Effect.gen(function* () {
      const keys = [toBackupKey(first), Keys.toContinuedKey(first)]
      const { reason, restores } = yield* restoring(first, ...keys, toBackupKey(second))
      expect(restores).toBe(0)
      expect(reason).toMatch(
        new RegExp(
          `^the restore setting has already been used.* on all nodes to ${second} \\([^;)]+\\) or ${first} \\(.*; restored before`
        )
      )
      expect(reason).toContain(`archive: ${first}/continued.marker`)
      expect((yield* restoring(`${first}~2`, ...keys)).reason).toContain(
        "the restore setting has already been used"
      )
    })
  )

  it.effect("waits while a listing of segments is cut short, which would look like an earlier end", () =>
    Effect.gen(function* () {
      const store = yield* makeStore(toBackupKey(first))
      const list: typeof store.list = (prefix, after) => (after ? Stream.empty : store.list(prefix))
      const { log } = yield* observe({ ...store, list }, { setting: { history: first, at: "latest" } })
      expect(log).toEqual([expect.stringContaining("has cut a listing short")])
    })
  )

  it.effect("does not count the time in which the archive fails as a time without growth", () =>
    Effect.gen(function* () {
      let requests = 0
      let isDown = true
      // The first attempt takes four requests.
      const store = intercept(yield* makeStore(toBackupKey(first)), (request) =>
        ++requests > 4 && isDown ? unavailable : request
      )
      const seen = yield* observe(store, {
        setting: { history: first, at: "latest" },
        run: () => Effect.void
      })
      isDown = false
      yield* TestClock.adjust("9 seconds")
      expect(seen.reason).toContain("it is checking for 10 seconds")
      yield* TestClock.adjust("6 seconds")
      expect(seen.reason).toBe(`it is restoring ${first}`)
    })
  )

  it.effect("with an unknown history neither restores nor creates, even beside an empty archive", () =>
    Effect.gen(function* () {
      const foreign = `staging_b_${"3".repeat(32)}`
      expect(yield* restoring(foreign, toBackupKey(first), toBackupKey(foreign))).toEqual({
        restores: 0,
        reason: expect.stringMatching(`does not have for the cluster a .* on all nodes to ${first}`) as string
      })
      expect(yield* restoring(first)).toEqual({
        restores: 0,
        reason: expect.stringContaining("check its URL") as string
      })
    })
  )

  it.effect("makes the other members wait for the first one", () =>
    Effect.gen(function* () {
      expect(
        yield* observe(yield* makeStore(toBackupKey(first)), {
          setting: { history: first, at: "latest" }
        })
      ).toMatchObject({
        mayCreate: false,
        reason: `it is waiting for the bootstrap member whose id sorts first to restore ${first}`
      })
    })
  )

  it.effect("with a time that the archive lacks names the nearest one", () =>
    Effect.gen(function* () {
      const store = yield* makeStore(toBackupKey(first))
      const at = { millis: 5000 }
      const error = toUnreachable((yield* listHistories(store))[0]!, at)
      expect(
        yield* observe(store, { setting: { history: first, at }, run: () => Effect.fail(error) })
      ).toMatchObject({
        mayCreate: false,
        reason: expect.stringContaining("The nearest restorable time is 1970-01-01T00:00:01.000Z") as string
      })
    })
  )

  it.effect("is a history with an optional time or index", () =>
    Effect.gen(function* () {
      const parsed = yield* Effect.forEach(["", "~2@17", "@1970-01-01T01:00:02+01:00"], (end) =>
        RestoreSetting.parse(first + end)
      )
      expect(parsed).toEqual([
        { history: first, at: "latest" },
        { history: `${first}~2`, at: { index: 17 } },
        { history: first, at: { millis: 2000 } }
      ])
    })
  )
})

it.effect("a malformed option fails the node's layer at once", () =>
  Effect.gen(function* () {
    const refusal = (options: Partial<Archive.Options>) =>
      Effect.flip(Layer.build(Archive.make({ url: "file:unused", ...options }).layer(sole)))
    expect(yield* refusal({ url: "ftp://host" })).toMatchObject({ option: "url" })
    expect(yield* refusal({ retention: 0 })).toMatchObject({ option: "retention" })
    expect(yield* refusal({ retain: 1 } as object)).toMatchObject({ option: "retain" })
    const times = ["2026-03-01T14:30:00", "2026-02-30T14:30:00Z", "2026-03-01T25:00Z", ""]
    for (const restore of ["latest", `../${first}`, ...times.map((time) => `${first}@${time}`)])
      expect((yield* refusal({ restore })).message).toContain("expected HISTORY")
    expect((yield* refusal({ restore: first })).message).toContain("pass the archive to NodeRaft.layer")
  })
)
