/**
 * Tests what happens when two clusters upload different logs to one archive.
 *
 * A cluster's _history_ is its backups and its _segments_, the objects that hold its log. A _clone_, which
 * was started on copied or rolled-back disks, has the same cluster id, and so uploads to the same history.
 * That is a _fork_. A leader that finds one records it in a _marker_ object, and readers list each _branch_
 * of the fork as a history of its own.
 *
 * The tests need no copied disks: two clusters with the same seed and virtual clock have the same id and log
 * until their writes differ. So the clone runs first, with an object store of its own. The clock is then
 * reset, the real cluster runs, and the test copies the clone's objects into its store. Each cluster has one
 * node. Its state machine, `Chain`, hashes the numbers that are written to it. The clone writes the value 9
 * where its log is to differ.
 */
import { Backup } from "@effect-raft/core"
import { makeReplicas } from "@effect-raft/core/unstable"
import { RaftTest } from "@effect-raft/testing"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer, Stream } from "effect"
import * as TestClock from "effect/testing/TestClock"
import * as Archive from "../../src/Archive.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { Chain, layerArchiver, layerDigest, listHistories, logTo, listAll } from "../support/Archiving.ts"

/** The values to write, with one list for each segment. */
type Segments = ReadonlyArray<ReadonlyArray<number>>

const frequentBackups: Archive.Settings = { backupAfterSegments: 2 }

/** `write` waits this long after each list of values, so that the leader uploads them as one segment. */
const pauseMillis = 2_000

/** Starts a cluster, and archives the one write that the clone and the real cluster have in common. */
const start = Effect.fnUntraced(function* (settings: Archive.Settings = {}) {
  const store = yield* ObjectStore.makeMemory
  const lines: Array<string> = []
  /** The store that the node uses from its next start on. */
  let configuredStore = store
  const app = Layer.suspend(() => layerArchiver(configuredStore, settings))
  const cluster = yield* RaftTest.make(Chain, { size: 1, seed: "fork", app }).pipe(logTo(lines))
  yield* cluster.awaitLeader()
  // The leader takes its first backup in this time.
  yield* cluster.advance("1 second")
  /**
   * Writes the values, and returns the resulting state. Its hash depends on all writes and on their order.
   */
  const write = Effect.fnUntraced(function* (segments: Segments) {
    for (const values of segments) {
      for (const value of values) yield* cluster.client(Chain).Add({ value })
      yield* cluster.advance(pauseMillis)
    }
    return cluster.stateOf(Chain, "n1")
  })
  const sharedState = yield* write([[1]])
  const status = Effect.suspend(() => Effect.map(cluster.node("n1").status, ({ archive }) => archive!))
  /** Restarts the node as if the URL of its archive had been changed. */
  const restartWithStore = (newStore: ObjectStore.Service) =>
    Effect.suspend(() => {
      configuredStore = newStore
      return cluster.restart("n1")
    })
  return { cluster, lines, sharedState, status, store, restartWithStore, write }
})

/** Runs the clone to its end, and resets the clock. `uploadTo` copies its archive into another store. */
const runClone = Effect.fnUntraced(
  function* (segments: Segments, settings?: Archive.Settings) {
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

/** Exports a backup, by default of the latest state, and returns the state that a node would load from it. */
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

describe("reading an archive with a fork", () => {
  it.effect.each([
    { difference: "one write at the same index and time", segments: [[9]] },
    { difference: "a segment that ends at another index", segments: [[9, 9]] },
    { difference: "a longer log", segments: [[9, 9], [9], [9, 9, 9, 9, 9]] },
    {
      difference: "a longer log with backups",
      segments: [[9, 9], [9], [9, 9, 9, 9, 9], [9]],
      settings: frequentBackups
    }
  ])(
    "after a clone has archived $difference, the node reports a fork, and each branch exports its own state",
    ({ segments, settings }) =>
      Effect.gen(function* () {
        const clone = yield* runClone(segments, settings)
        const { lines, sharedState, status, store, write } = yield* start()
        yield* clone.uploadTo(store)
        const state = yield* write([[2], [3, 4], [5], [6]])

        expect((yield* status).problem).toContain("fork")
        expect(lines.join()).toContain("is not from this cluster's log")

        // An export must name a branch.
        expect((yield* Effect.flip(exportState(store))).message).toContain("several histories")
        const names = (yield* Archive.list(store)).map(({ name }) => name)
        const states = yield* Effect.forEach(names, (history) => exportState(store, { history }))
        expect(new Set(states)).toEqual(new Set([state, clone.state]))
        // Both branches also have the state from before the fork. Its field `index` selects the entry.
        for (const history of names)
          expect(yield* exportState(store, { history, at: sharedState })).toEqual(sharedState)
      })
  )

  it.effect("a clone that is many backups ahead is not restored in place of the real cluster", () =>
    Effect.gen(function* () {
      const clone = yield* runClone(
        Array.from({ length: 12 }, () => [9, 9]),
        frequentBackups
      )
      const { cluster, store, write } = yield* start()
      yield* clone.uploadTo(store)
      const state = yield* write([[2]])
      // Give the leader time to find the fork and write its marker.
      yield* cluster.advance("6 seconds")
      expect((yield* Effect.flip(exportState(store))).message).toContain("several histories")
      // The branch that ends last comes last, and that is the clone's.
      const names = (yield* Archive.summarize(store)).map(({ name }) => name)
      const realBranch = names[0]!
      expect(yield* exportState(store, { history: realBranch })).toEqual(state)

      // Without the marker, `summarize` misses the fork, because it lists only the last segments. `list` goes
      // through all of them, and the names that it gives the branches still work.
      yield* store.delete(Keys.toForkKey(Keys.withoutBranch(realBranch)))
      expect(yield* Archive.summarize(store)).toHaveLength(1)
      expect((yield* Archive.list(store)).map(({ name }) => name)).toEqual(names)
      expect(yield* exportState(store, { history: realBranch })).toEqual(state)
    })
  )

  it.effect("segments of two logs are not joined when they fit together without an overlap", () =>
    Effect.gen(function* () {
      const clone = yield* runClone([[9]])
      const { store, write } = yield* start()
      yield* write([[2], [3]])
      // The clone's segment takes the place of the one with the write of 2, so the indexes stay consecutive.
      const [history] = yield* listHistories(store)
      const segmentWithTwo = history!.segments.at(-2)!
      yield* store.delete(segmentWithTwo.key)
      yield* clone.uploadTo(store)

      const [cloneBranch, realBranch] = yield* Archive.list(store)
      expect(yield* exportState(store, { history: cloneBranch!.name })).toEqual(clone.state)
      expect(yield* Effect.flip(exportState(store, { history: realBranch!.name }))).toMatchObject({
        reason: "Gap"
      })
    })
  )

  it.effect("an export fails if a clone's backup lies in the middle of a segment of the real cluster", () =>
    Effect.gen(function* () {
      // The clone's newest backup is at the index at which the real cluster writes 3. Only that object is
      // copied.
      const clone = yield* runClone([[2, 9]], frequentBackups)
      const { store, write } = yield* start()
      yield* write([[2, 3, 4]])
      const { key } = (yield* listHistories(clone.store))[0]!.backups.at(-1)!
      yield* store.put(key, clone.store.get(key))
      expect(yield* Effect.flip(exportState(store))).toMatchObject({ reason: "Fork" })
    })
  )
})

describe("archiving after a fork", () => {
  it.effect(
    "an idle leader finds a fork, and does not let the clone's newer backups make its own expire",
    () =>
      Effect.gen(function* () {
        const clone = yield* runClone([[9], [9]], frequentBackups)
        const { cluster, status, store } = yield* start({ retention: "8 seconds" })
        yield* clone.uploadTo(store)
        const before = yield* listHistories(store)
        yield* cluster.advance("30 seconds")
        expect((yield* status).problem).toContain("fork")
        expect(yield* listHistories(store)).toEqual(before)
      })
  )

  it.effect(
    "a cluster whose disks were rolled back uploads no backup or segment until it gets a new archive URL",
    () =>
      Effect.gen(function* () {
        // The archive gets the writes that the cluster made before its disks were rolled back.
        const beforeRollback = yield* runClone([
          [9, 9, 9],
          [9, 9, 9]
        ])
        const { cluster, status, store, restartWithStore, write } = yield* start()
        yield* cluster.stop("n1")
        yield* beforeRollback.uploadTo(store)
        const before = yield* listHistories(store)
        yield* cluster.start("n1")

        // The new log is shorter than the archive's after one write, and longer after 20 more.
        for (const writes of [1, 20]) {
          yield* write([Array.from({ length: writes }, () => 2)])
          yield* cluster.advance(pauseMillis)
          // The writes have not been archived, neither in the pause of `write` nor in this one.
          expect((yield* status).lagMillis).toBeGreaterThanOrEqual(2 * pauseMillis)
          expect((yield* status).problem).toContain("fork")
        }

        // An export still gives the state from before the rollback, and warns about the marker.
        const lines: Array<string> = []
        expect(yield* logTo(lines)(exportState(store))).toEqual(beforeRollback.state)
        // The one log could be the copy's, so the warning asks for a check before the marker is deleted.
        expect(lines.join()).toMatch(
          /archive log` ends with the real cluster's writes.*delete \S+fork\.marker/
        )

        // With a new store, the node archives again. The old archive is as it was.
        const newStore = yield* ObjectStore.makeMemory
        yield* restartWithStore(newStore)
        const state = yield* write([[3]])
        expect(yield* status).toEqual({ lagMillis: 0, problem: null })
        expect(yield* exportState(newStore)).toEqual(state)
        expect(yield* listHistories(store)).toEqual(before)
      })
  )

  it.effect(
    "a leader that sees only a fork's marker keeps archiving, but deletes nothing until it is gone",
    () =>
      Effect.gen(function* () {
        const { cluster, status, store, write } = yield* start({ ...frequentBackups, retention: "8 seconds" })
        const { backups, name } = (yield* listHistories(store))[0]!

        // While the marker exists, the first backup stays although it has expired.
        const marker = Keys.toForkKey(name)
        yield* store.put(marker, Stream.succeed(new Uint8Array(1)))
        const state = yield* write([[2], [3], [4], [5]])
        yield* cluster.advance("30 seconds")
        expect(yield* listAll(store, backups[0]!.key)).toHaveLength(1)
        expect((yield* status).problem).toContain(`retention is paused, because ${marker}`)
        expect((yield* status).problem).toMatch(
          /archive log` ends with the real cluster's writes.*delete the marker/
        )
        expect(yield* logTo([])(exportState(store))).toEqual(state)

        yield* store.delete(marker)
        yield* cluster.advance("30 seconds")
        expect(yield* listAll(store, backups[0]!.key)).toEqual([])
        expect((yield* status).problem).toBeNull()
      })
  )
})
