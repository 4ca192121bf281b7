/**
 * Tests `DirectoryCheck`, with which a starting node asks its archive whether its directory is outdated.
 *
 * A _history_ is everything that one cluster has archived. A restore leaves a _marker_ in it, with the index
 * at which it ended. `rollbacks.slow.test.ts` draws such faults at random.
 */
import { ClusterId, ClusterName, GroupId, NodeId } from "@effect-raft/core/Identity"
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, type Scope, Stream } from "effect"
import * as Catalog from "../../src/internal/Catalog.ts"
import * as DirectoryCheck from "../../src/internal/creation/DirectoryCheck.ts"
import * as RestoreSetting from "../../src/internal/creation/RestoreSetting.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { intercept, listHistories, logTo, unavailable } from "../support/Archiving.ts"
import * as Servers from "../support/Servers.ts"

/** Makes the body of a test that runs on virtual time. */
const simulated = (body: () => Generator<Effect.Effect<unknown, unknown, Scope.Scope>, void, never>) => () =>
  Servers.simulate("directory check", Effect.gen(body))

/** Long enough for an election and an upload, and for a node to report that it has no leader. */
const settle = Effect.sleep("8 seconds")

const startAll = (servers: ReadonlyArray<Servers.Server>, store?: ObjectStore.Service) =>
  Effect.andThen(
    Effect.forEach(servers, (server) => server.start(store)),
    settle
  )
const killAll = (servers: ReadonlyArray<Servers.Server>) => Effect.forEach(servers, (server) => server.kill)

/** Appends `count` texts that begin with `prefix`, all at once, and waits until they are archived. */
const write = (server: Servers.Server, prefix: string, count = 1) =>
  Effect.forEach(
    Array.from({ length: count }, (_, at) => `${prefix} ${at}`),
    server.append,
    { concurrency: "unbounded" }
  ).pipe(Effect.andThen(settle))

/** A running cluster that has archived one write. */
const startCluster = Effect.fnUntraced(function* (size: number) {
  const cluster = yield* Servers.make({ size })
  const [n1, n2, n3] = cluster.servers as [Servers.Server, Servers.Server, Servers.Server]
  yield* startAll(cluster.servers)
  yield* write(n1, "monday")
  const history = yield* cluster.historyOf(n1)
  /** Leaves the marker that a restore of the history's latest state writes. */
  const markAsRestored = Effect.flatMap(listHistories(cluster.store), (histories) => {
    const text = String(Catalog.findLastIndex(histories, history))
    return cluster.store.put(Keys.toContinuedKey(history), Stream.encodeText(Stream.succeed(text)))
  })
  return { ...cluster, n1, n2, n3, history, markAsRestored }
})

const problemOf = (server: Servers.Server) => Effect.map(server.status, ({ archive }) => archive!.problem)
const leaderOf = (server: Servers.Server) => Effect.map(server.status, ({ leader }) => leader)

describe("a sole voter", () => {
  it(
    "does not start on an older image, names the history to restore, and starts with a new archive",
    simulated(function* () {
      const { history, n1 } = yield* startCluster(1)
      const rollBack = n1.takeImage()
      yield* write(n1, "tuesday")
      yield* n1.stop
      rollBack()

      const { message } = yield* Effect.flip(n1.start())
      expect(message).toContain(`set restore (--restore, RESTORE) to ${history}`)
      yield* startAll([n1], yield* ObjectStore.makeMemory)
      expect(yield* n1.texts).toEqual(["monday 0"])
    })
  )

  it(
    "does not start on an image that ends in the middle of a long segment",
    simulated(function* () {
      const { n1 } = yield* startCluster(1)
      // All of these writes take no virtual time, so they share a segment. The image has more of them than
      // the first margin of the check's search, which is 100.
      for (let at = 0; at < 150; at++) yield* n1.append("before the image")
      const rollBack = n1.takeImage()
      yield* write(n1, "after the image")
      yield* n1.stop
      rollBack()
      expect((yield* Effect.flip(n1.start())).message).toContain("that this node lacks")
    })
  )

  it(
    "does not start after its history was restored elsewhere, until the marker is deleted",
    simulated(function* () {
      const { history, markAsRestored, n1, store } = yield* startCluster(1)
      yield* n1.kill
      yield* markAsRestored
      const marker = Keys.toContinuedKey(history)
      expect((yield* Effect.flip(n1.start())).message).toContain(`delete ${marker}`)

      // An operator may delete all of a restored history but its marker.
      const [{ backups, segments }] = (yield* listHistories(store)) as [Catalog.History]
      for (const { key } of [...backups, ...segments]) yield* store.delete(key)
      expect((yield* Effect.flip(n1.start())).message).toContain(`delete ${marker}`)

      yield* store.delete(marker)
      yield* startAll([n1])
      expect(yield* n1.texts).toEqual(["monday 0"])
    })
  )

  it(
    "does not start even if its history has grown since the restore, until the marker is deleted",
    simulated(function* () {
      const { history, markAsRestored, n1, store } = yield* startCluster(1)
      yield* markAsRestored
      // The marker does not stop a running node, whose next upload may be no more than the end of a lease.
      yield* write(n1, "tuesday")
      yield* n1.stop
      const marker = Keys.toContinuedKey(history)
      expect((yield* Effect.flip(n1.start())).message).toContain(`delete ${marker}`)

      yield* store.delete(marker)
      yield* startAll([n1])
      expect(yield* n1.texts).toEqual(["monday 0", "tuesday 0"])
    })
  )

  it(
    "does not start on an older image if the archive fails after it has listed a missing write",
    simulated(function* () {
      const { n1, store } = yield* startCluster(1)
      const rollBack = n1.takeImage()
      yield* write(n1, "tuesday")
      yield* n1.stop
      rollBack()
      const withoutDownloads = { ...store, get: () => Stream.fromEffect(unavailable) }
      expect((yield* Effect.flip(n1.start(withoutDownloads))).message).toContain("that this node lacks")
      expect(n1.log.join()).toContain("could not finish")
      expect(n1.log.join()).not.toContain("starts unchecked")
    })
  )

  it(
    "starts without a warning after a crash",
    simulated(function* () {
      const { n1 } = yield* startCluster(1)
      yield* n1.kill
      yield* startAll([n1])
      expect(yield* n1.texts).toEqual(["monday 0"])
      expect(n1.log.join()).not.toContain("unchecked")
    })
  )

  for (const [state, outage, delayMillis] of [
    ["is down", unavailable, 0],
    ["hangs", Effect.never, 5_000]
  ] as const)
    it(
      `starts after ${delayMillis} ms if the archive ${state}, and says that it is unchecked`,
      simulated(function* () {
        const { n1, store } = yield* startCluster(1)
        yield* n1.stop
        const beganMillis = yield* Clock.currentTimeMillis
        yield* n1.start(intercept(store, () => outage))
        expect((yield* Clock.currentTimeMillis) - beganMillis).toBe(delayMillis)
        expect(n1.log.join()).toContain("This node starts unchecked")
        expect(yield* n1.texts).toEqual(["monday 0"])
      })
    )
})

describe("a group", () => {
  /** Only n1 has the writes "tuesday": n3 was down, and n2 is rolled back. All three are down. */
  const loseTuesdayOnN2 = Effect.gen(function* () {
    const cluster = yield* startCluster(3)
    const { n1, n2, n3 } = cluster
    const rollBack = n2.takeImage()
    yield* n3.kill
    yield* write(n1, "tuesday", 3)
    yield* killAll([n1, n2])
    rollBack()
    return cluster
  })

  it(
    "elects no leader that lacks archived writes, says why, and continues when the last copy is back",
    simulated(function* () {
      const { history, n1, n2, n3 } = yield* loseTuesdayOnN2
      yield* startAll([n2, n3])
      for (const server of [n2, n3]) {
        expect(yield* leaderOf(server)).toBe(null)
        expect(yield* problemOf(server)).toMatch(
          new RegExp(`If another node has them, start that node.*${history}`)
        )
        expect(server.log.join()).toContain("does not help to elect a leader")
      }

      yield* startAll([n1])
      expect(yield* n2.texts).toContain("tuesday 2")
      expect(yield* problemOf(n2)).toBe(null)
    })
  )

  it(
    "elects no such leader if only one of the two nodes could reach the archive",
    simulated(function* () {
      const { n2, n3, store } = yield* loseTuesdayOnN2
      yield* n3.start(intercept(store, () => unavailable))
      yield* startAll([n2])
      expect(yield* leaderOf(n3)).toBe(null)
    })
  )

  it(
    "elects no such leader after a leader has failed before it could send the missing entries",
    simulated(function* () {
      const { n1, n2, n3, network, store } = yield* startCluster(3)
      const rollBack = n2.takeImage()
      yield* n3.kill
      yield* write(n1, "tuesday", 3)
      yield* n2.kill
      rollBack()

      // Messages take 50 ms, so n2 knows its leader 100 ms before it can have the entries that it asks for.
      network.configure({ requestDelayMillis: [50, 50], replyDelayMillis: [50, 50] })
      yield* n2.start()
      while ((yield* leaderOf(n2)) === null) yield* Effect.sleep(1)
      yield* n1.kill
      // n3 starts unchecked, so that everything depends on n2.
      yield* startAll(
        [n3],
        intercept(store, () => unavailable)
      )
      expect(yield* leaderOf(n2)).toBe(null)
    })
  )

  it(
    "does not elect an old image of a leader whose uncommitted entries reach beyond the archive's end",
    simulated(function* () {
      const { n1, n2, n3, network, servers } = yield* startCluster(3)
      expect(yield* leaderOf(n1)).toBe("n1")
      const rollBackN2 = n2.takeImage()
      network.isolate(n1.nodeId)
      for (let at = 0; at < 20; at++) yield* Effect.forkChild(Effect.exit(n1.append("never committed")))
      yield* settle
      yield* n1.kill
      network.heal()
      yield* write(n3, "tuesday")
      yield* killAll(servers)
      rollBackN2()

      yield* startAll([n1, n2])
      expect(yield* leaderOf(n1)).toBe(null)
    })
  )

  it(
    "elects no leader after its history was restored elsewhere, even if that has grown, until the marker is deleted",
    simulated(function* () {
      const { history, markAsRestored, n1, servers, store } = yield* startCluster(3)
      yield* markAsRestored
      yield* write(n1, "tuesday")
      yield* killAll(servers)
      yield* startAll(servers)
      for (const server of servers) {
        expect(yield* leaderOf(server)).toBe(null)
        expect(yield* problemOf(server)).toContain(
          `another cluster has restored this node's history, ${history}`
        )
      }

      yield* store.delete(Keys.toContinuedKey(history))
      yield* killAll(servers)
      yield* startAll(servers)
      expect(yield* n1.texts).toEqual(["monday 0", "tuesday 0"])
    })
  )

  it(
    "keeps serving through a rolling restart beside a drill",
    simulated(function* () {
      const { markAsRestored, n1, servers } = yield* startCluster(3)
      yield* markAsRestored
      for (const server of servers) {
        yield* Effect.andThen(server.stop, startAll([server]))
        yield* write(server, server.nodeId)
      }
      expect(yield* n1.texts).toEqual(["monday 0", "n1 0", "n2 0", "n3 0"])
    })
  )

  it(
    "replaces its leader after its followers were restarted while it was idle beside a drill",
    simulated(function* () {
      const { markAsRestored, n1, n2, n3 } = yield* startCluster(3)
      yield* markAsRestored
      for (const follower of [n2, n3]) yield* Effect.andThen(follower.stop, startAll([follower]))
      expect(yield* leaderOf(n1)).toBe("n1")
      yield* Effect.andThen(n1.kill, settle)
      expect(yield* n2.texts).toEqual(["monday 0"])
    })
  )

  it(
    "elects a leader with a node that was merely down, and reports no problem",
    simulated(function* () {
      const { n1, n2, n3 } = yield* startCluster(3)
      yield* n3.kill
      yield* write(n1, "tuesday")
      yield* killAll([n1, n2])
      yield* startAll([n2, n3])
      expect(yield* n3.texts).toEqual(["monday 0", "tuesday 0"])
      expect(n3.log.join()).not.toContain("does not help")
    })
  )
})

describe("a recovered node", () => {
  it(
    "does not start without writes that the lost cluster has archived, even after a second recovery or start",
    simulated(function* () {
      const { history, n1, n2, n3 } = yield* startCluster(3)
      yield* n3.stop
      yield* write(n1, "tuesday")
      yield* killAll([n1, n2])
      yield* n3.recover
      yield* n3.recover
      for (let attempt = 0; attempt < 2; attempt++) {
        expect((yield* Effect.flip(n3.start())).message).toContain(
          `set restore (--restore, RESTORE) to ${history}`
        )
      }
    })
  )

  it(
    "starts if it has all archived writes, and does so again later",
    simulated(function* () {
      const { n1, n3, servers } = yield* startCluster(3)
      yield* write(n1, "tuesday")
      yield* killAll(servers)
      yield* n3.recover
      yield* startAll([n3])
      yield* write(n3, "wednesday")
      yield* Effect.andThen(n3.stop, startAll([n3]))
      expect(yield* n3.texts).toEqual(["monday 0", "tuesday 0", "wednesday 0"])
    })
  )
})

describe("the setting restore on a node with data", () => {
  const owner = { clusterName: ClusterName.make("a"), groupId: GroupId.make("b"), nodeId: NodeId.make("n1") }
  const clusterId = ClusterId.make("1".repeat(32))
  const [own, unspent, spent, absent] = ["1", "2", "3", "4"].map((digit) => `a_b_${digit.repeat(32)}`)

  it.effect.each([
    { names: "the latest state of its own history", text: own!, isRefused: false },
    { names: "an index of its own history", text: `${own}@3`, isRefused: true },
    { names: "a time of a branch of its own history", text: `${own}~1@2026-03-01T14:30Z`, isRefused: true },
    { names: "another history that was not restored", text: unspent!, isRefused: true },
    { names: "an index of a history that was restored", text: `${spent}@3`, isRefused: false },
    { names: "a history that the archive lacks", text: `${absent}@3`, isRefused: false }
  ])("is refused ($isRefused) if it names $names", ({ isRefused, text }) =>
    Effect.gen(function* () {
      const store = yield* ObjectStore.makeMemory
      const backup = { lastIndex: 5, lastMillis: 1000, lastHash: Keys.unknownHash }
      const keys = [own!, unspent!, spent!].map((history) => Keys.toBackupKey(history, backup))
      for (const key of [...keys, Keys.toContinuedKey(spent!)])
        yield* store.put(key, Stream.succeed(new Uint8Array(1)))

      const setting = yield* RestoreSetting.parse(text)
      const log = { clusterId, lastIndex: 5, commitIndex: 5, isAlone: true }
      const result = yield* Effect.result(DirectoryCheck.check(store, setting, { ...owner, clusterId, log }))
      expect(result).toMatchObject(isRefused ? { failure: { option: "restore" } } : { _tag: "Success" })
    }).pipe(logTo([]))
  )
})
