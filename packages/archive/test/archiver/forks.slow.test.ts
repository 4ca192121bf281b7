/**
 * Two clusters with the same seed and clock have the same id and log, like a cluster and its clone, until
 * their writes differ.
 */
import { Backup } from "@effect-raft/core"
import { makeReplicas } from "@effect-raft/core/unstable"
import { RaftTest } from "@effect-raft/testing"
import { expect, it } from "@effect/vitest"
import { Effect, Layer, Stream } from "effect"
import * as TestClock from "effect/testing/TestClock"
import * as Archive from "../../src/Archive.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { Chain, layer, layerDigest, listHistories, logTo, listAll } from "../support/Archiving.ts"

const start = Effect.fnUntraced(function* (settings: Archive.Settings = {}) {
  const store = yield* ObjectStore.makeMemory
  const lines: Array<string> = []
  const url = { store }
  const app = Layer.suspend(() => layer(url.store, settings))
  const cluster = yield* RaftTest.make(Chain, { size: 1, seed: "fork", app }).pipe(logTo(lines))
  yield* Effect.andThen(cluster.awaitLeader(), cluster.advance("1 second"))
  /** Each list of values becomes a segment. Returns the state. */
  const write = Effect.fnUntraced(function* (segments: ReadonlyArray<ReadonlyArray<number>>) {
    for (const values of segments) {
      for (const value of values) yield* cluster.client(Chain).Add({ value })
      yield* cluster.advance("2 seconds")
    }
    return cluster.stateOf(Chain, "n1")
  })
  const shared = yield* write([[1]])
  const status = Effect.suspend(() => Effect.map(cluster.node("n1").status, ({ archive }) => archive!))
  return { cluster, lines, shared, status, store, url, write }
})

const runClone = Effect.fnUntraced(
  function* (segments: ReadonlyArray<ReadonlyArray<number>>, settings?: Archive.Settings) {
    const { store, write } = yield* start(settings)
    const state = yield* write(segments)
    const objects = yield* listAll(store)
    const uploadTo = (to: ObjectStore.Service) =>
      Effect.forEach(objects, ({ key }) => to.put(key, store.get(key)))
    return { state, store, uploadTo }
  },
  Effect.scoped,
  Effect.tap(TestClock.setTime(0))
)

const exportState = Effect.fnUntraced(
  function* (store: ObjectStore.Service, options: Partial<Archive.ExportOptions> = {}) {
    const { bytes } = yield* Archive.export(store, { at: "latest", machines: [Chain], ...options })
    const { contents, header } = yield* Backup.open(bytes)
    const replicas = makeReplicas([Chain.internals.machine])
    const restoration = replicas.restore(header.snapshot)
    for (const chunk of yield* Stream.runCollect(contents)) restoration.add(chunk)
    restoration.finish()
    return replicas.all[0]!.view().state
  },
  Effect.scoped,
  Effect.provide(layerDigest)
)

it.effect.each([
  ["one write at the same index and time", [[9]], {}],
  ["a segment that ends elsewhere", [[9, 9]], {}],
  ["a longer log", [[9, 9], [9], [9, 9, 9, 9, 9]], {}],
  ["a longer log with backups", [[9, 9], [9], [9, 9, 9, 9, 9], [9]], { backupAfterSegments: 2 }]
] as const)(
  "after a clone has archived %s, the node reports a fork, and each branch exports its own state",
  ([, segments, settings]) =>
    Effect.gen(function* () {
      const clone = yield* runClone(segments, settings)
      const { lines, shared, status, store, write } = yield* start()
      yield* clone.uploadTo(store)
      const state = yield* write([[2], [3, 4], [5], [6]])
      expect((yield* status).problem).toContain("fork")
      expect(lines.join()).toContain("is not from this cluster's log")
      expect((yield* Effect.flip(exportState(store))).message).toContain("several histories")
      const names = (yield* Archive.list(store)).map(({ name }) => name)
      const states = yield* Effect.forEach(names, (history) => exportState(store, { history }))
      expect(new Set(states)).toEqual(new Set([state, clone.state]))
      for (const history of names) expect(yield* exportState(store, { history, at: shared })).toEqual(shared)
    })
)

it.effect("a clone that is many backups ahead is not restored in place of the real cluster", () =>
  Effect.gen(function* () {
    const clone = yield* runClone(
      Array.from({ length: 12 }, () => [9, 9]),
      { backupAfterSegments: 2 }
    )
    const { store, write } = yield* start()
    yield* clone.uploadTo(store)
    const state = yield* write([[2], [], [], []])
    expect((yield* Effect.flip(exportState(store))).message).toContain("several histories")
    const names = (yield* Archive.summarize(store)).map(({ name }) => name)
    expect(yield* exportState(store, { history: names[0] })).toEqual(state)

    // Without the leader's marker, only the search for gaps finds the fork. Its names still work.
    yield* store.delete(Keys.toForkKey(Keys.withoutBranch(names[0]!)))
    expect(yield* Archive.summarize(store)).toHaveLength(1)
    expect((yield* Archive.list(store)).map(({ name }) => name)).toEqual(names)
    expect(yield* exportState(store, { history: names[0] })).toEqual(state)
  })
)

it.effect("segments of two logs are not joined when they fit together without an overlap", () =>
  Effect.gen(function* () {
    const clone = yield* runClone([[9]])
    const { store, write } = yield* start()
    yield* write([[2], [3]])
    yield* store.delete((yield* listHistories(store))[0]!.segments.at(-2)!.key)
    yield* clone.uploadTo(store)
    const [first, second] = yield* Archive.list(store)
    expect(yield* exportState(store, { history: first!.name })).toEqual(clone.state)
    expect(yield* Effect.flip(exportState(store, { history: second!.name }))).toMatchObject({ reason: "Gap" })
  })
)

it.effect("a clone's backup is not continued with a segment that reaches across it", () =>
  Effect.gen(function* () {
    const clone = yield* runClone([[2, 9]], { backupAfterSegments: 2 })
    const { store, write } = yield* start()
    yield* write([[2, 3, 4]])
    const { key } = (yield* listHistories(clone.store))[0]!.backups.at(-1)!
    yield* store.put(key, clone.store.get(key))
    expect(yield* Effect.flip(exportState(store))).toMatchObject({ reason: "Fork" })
  })
)

it.effect("an idle leader finds a clone's writes, and deletes nothing for the clone's backups", () =>
  Effect.gen(function* () {
    const clone = yield* runClone([[9], [9]], { backupAfterSegments: 2 })
    const { cluster, status, store } = yield* start({ retention: "8 seconds" })
    yield* clone.uploadTo(store)
    const before = yield* listHistories(store)
    yield* cluster.advance("30 seconds")
    expect((yield* status).problem).toContain("fork")
    expect(yield* listHistories(store)).toEqual(before)
  })
)

it.effect("a cluster whose disks were rolled back writes nothing, and archives again with a new URL", () =>
  Effect.gen(function* () {
    const lost = yield* runClone([
      [9, 9, 9],
      [9, 9, 9]
    ])
    const { cluster, status, store, url, write } = yield* start()
    yield* cluster.stop("n1")
    yield* lost.uploadTo(store)
    const before = yield* listHistories(store)
    yield* cluster.start("n1")
    // First the new log is shorter than the archive's, and then longer.
    for (const length of [1, 20]) {
      yield* write([Array.from({ length }, () => 2), []])
      expect((yield* status).lagMillis).toBeGreaterThanOrEqual(4_000)
      expect((yield* status).problem).toContain("fork")
    }
    const lines: Array<string> = []
    expect(yield* logTo(lines)(exportState(store))).toEqual(lost.state)
    expect(lines.join()).toContain("fork.marker")
    url.store = yield* ObjectStore.makeMemory
    yield* cluster.restart("n1")
    const state = yield* write([[3]])
    expect(yield* status).toEqual({ lagMillis: 0, problem: null })
    expect(yield* exportState(url.store)).toEqual(state)
    expect(yield* listHistories(store)).toEqual(before)
  })
)

it.effect(
  "a leader that sees only a fork's marker keeps archiving, but deletes nothing until it is gone",
  () =>
    Effect.gen(function* () {
      const { cluster, status, store, write } = yield* start({
        backupAfterSegments: 2,
        retention: "8 seconds"
      })
      const { backups, name } = (yield* listHistories(store))[0]!
      const marker = Keys.toForkKey(name)
      yield* store.put(marker, Stream.succeed(new Uint8Array(1)))
      const state = yield* write([[2], [3], [4], [5]])
      yield* cluster.advance("30 seconds")
      expect(yield* listAll(store, backups[0]!.key)).toHaveLength(1)
      expect((yield* status).problem).toContain(`retention is paused, because ${marker}`)
      expect(yield* logTo([])(exportState(store))).toEqual(state)

      yield* store.delete(marker)
      yield* cluster.advance("30 seconds")
      expect(yield* listAll(store, backups[0]!.key)).toEqual([])
      expect((yield* status).problem).toBeNull()
    })
)
