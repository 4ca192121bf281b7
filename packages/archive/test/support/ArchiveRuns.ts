/**
 * The simulation of the archive. Each seed runs a cluster under the simulator's faults, with the real
 * archiver. Its object store is in memory, and its requests fail, hang, are slow and lose replies.
 *
 * The object store records a _view_ of itself after every put and delete, so some views show the retention
 * halfway through deleting old objects. After the run, everything that `Archive.list` offers in a view must
 * be restorable. Each _range_ (a run of log indexes without a gap) is exported at both ends, at a random
 * index and at a random time. Each export must contain the state that the cluster had at that point.
 */
import { Backup } from "@effect-raft/core"
import { LogIndex, makeReplicas } from "@effect-raft/core/unstable"
import { RaftTest } from "@effect-raft/testing"
import { digestOf } from "@effect-raft/testing/internal/invariants/StateComparison"
import { makeRng, type Rng } from "@effect-raft/testing/internal/Rng"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import { Effect, Stream } from "effect"
import assert from "node:assert/strict"
import * as Archive from "../../src/Archive.ts"
import * as Catalog from "../../src/internal/Catalog.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import {
  type Interceptor,
  Chain,
  intercept,
  layerArchiver,
  layerDigest,
  unavailable,
  listHistories
} from "./Archiving.ts"

/** The simulated cluster, as `Simulation.runApplication` passes it to a test. */
type Cluster = Parameters<Simulation.Alongside<unknown, unknown, unknown>>[0]

/** The simulated clients add random numbers to the `Chain`. */
const workload = RaftTest.workload(Chain, {
  next: ({ rng }) => ({ _tag: "Add", value: rng.within([1, 1000]) })
})

/**
 * Makes the requests to the object store misbehave at random. Without a fault, a request takes up to 60 ms. A
 * request whose reply is lost has taken effect, but the archiver cannot know that.
 */
const injectFaults =
  (rng: Rng): Interceptor =>
  (request) => {
    const delayed = Effect.delay(request, rng.within([1, 60]))

    const hangs = rng.happens(0.01)
    if (hangs) {
      const isRequestLost = rng.happens(0.5)
      return isRequestLost ? Effect.never : Effect.andThen(delayed, Effect.never)
    }

    const isRefused = rng.happens(0.08)
    if (isRefused) return unavailable

    const isReplyLost = rng.happens(0.08)
    if (isReplyLost) return Effect.andThen(delayed, unavailable)

    const isSlow = rng.happens(0.03)
    return isSlow ? Effect.delay(request, rng.within([500, 3000])) : delayed
  }

/**
 * An object store that appends a view of itself to `views` after each put and delete. A view can be read like
 * a store, and keeps showing the objects that existed at that moment.
 */
const makeRecordingStore = () => {
  /** Every object that was ever written. A delete leaves it here, because earlier views still show it. */
  const everything = Effect.runSync(ObjectStore.makeMemory)
  /** The keys that exist now. */
  const keys = new Set<string>()
  const views: Array<ObjectStore.Service> = []
  const counts = { deletions: 0 }

  const toView = (visible: ReadonlySet<string>): ObjectStore.Service => ({
    ...everything,
    // No object has the key "deleted", so reading it fails with the store's own `NotFound` error.
    get: (key) => everything.get(visible.has(key) ? key : "deleted"),
    list: (prefix, after) => Stream.filter(everything.list(prefix, after), ({ key }) => visible.has(key))
  })
  const recordView = () => {
    views.push(toView(new Set(keys)))
  }

  const store: ObjectStore.Service = {
    ...toView(keys),
    put: (key, content) =>
      Effect.map(everything.put(key, content), () => {
        keys.add(key)
        recordView()
      }),
    delete: (key) =>
      Effect.sync(() => {
        const didExist = keys.delete(key)
        // Backups and segments are in folders. A key without a slash is a probe, with which a node has only
        // tested the store.
        if (didExist && key.includes("/")) counts.deletions += 1
        recordView()
      })
  }
  return { store, views, counts }
}

/** The cluster's state after one log entry. */
interface StateAtEntry {
  readonly index: number
  readonly millis: number
  /** A hash of the state. */
  readonly digest: unknown
}

const { machine } = Chain.internals

/** The oracle: applies the cluster's log to a fresh state machine, and returns the state after each entry. */
const replayLog = (cluster: Cluster): ReadonlyArray<StateAtEntry> => {
  const replicas = makeReplicas([machine])
  const states: Array<StateAtEntry> = []
  let index = LogIndex.plus(LogIndex.zero, 1)
  while (cluster.appliedAt(index) !== undefined) {
    replicas.routeEntry(cluster.appliedAt(index)!)
    states.push({ index, millis: replicas.clock.timestampMillis, digest: digestOf(replicas.all[0]!) })
    index = LogIndex.plus(index, 1)
  }
  return states
}

/** Exports a backup at `target`, and restores it into a fresh state machine. Returns what that then holds. */
const exportAndRestore = Effect.fnUntraced(function* (view: ObjectStore.Service, target: Catalog.Target) {
  const { bytes } = yield* Archive.export(view, { at: target, machines: [Chain] })
  const { contents, header } = yield* Backup.open(bytes)
  const restored = makeReplicas([machine])
  const restoration = restored.restore(header.snapshot)
  for (const chunk of yield* Stream.runCollect(contents)) restoration.add(chunk)
  restoration.finish()
  return { index: header.snapshot.lastIndex, digest: digestOf(restored.all[0]!) }
}, Effect.scoped)

/** The points at which a range is exported: both ends, a random index and, if possible, a random time. */
const drawTargets = ({ firstIndex, firstMillis, lastIndex, lastMillis }: Catalog.Range, rng: Rng) => {
  const targets: Array<Catalog.Target> = [
    { index: firstIndex },
    { index: lastIndex },
    { index: rng.within([firstIndex, lastIndex]) }
  ]
  if (firstMillis < lastMillis) targets.push({ millis: rng.within([firstMillis, lastMillis - 1]) })
  return targets
}

/**
 * Checks the exports of every range in every view, and that the archive's end never moves back from one view
 * to the next. Returns the number of exports.
 */
const checkExports = Effect.fnUntraced(function* (
  cluster: Cluster,
  views: ReadonlyArray<ObjectStore.Service>,
  rng: Rng
) {
  const states = replayLog(cluster)
  let exports = 0
  let previousEndIndex = 0
  for (const view of views) {
    // Two leaders that upload at the same time have the same log. If the archive took their objects for those
    // of different logs (a fork), it would list two histories.
    const histories = yield* Archive.list(view)
    assert.ok(histories.length <= 1, "overlapping leaders have made a fork")

    const ranges = histories.flatMap((history) => history.ranges)
    const endIndex = ranges.at(-1)?.lastIndex ?? 0
    assert.ok(
      endIndex >= previousEndIndex,
      `the archive's end has moved from ${previousEndIndex} to ${endIndex}`
    )
    previousEndIndex = endIndex

    // The simulator makes clocks jump. Above a minute of skew, an export may refuse a time, and ask for an
    // index.
    const segments = (yield* listHistories(view)).flatMap((history) => history.segments)
    const hasLargeSkew = segments.some(({ aheadMillis }) => Math.abs(aheadMillis) > 60_000)

    for (const range of ranges) {
      for (const target of drawTargets(range, rng)) {
        // An export ends with the range's last entry that is not after the target.
        const expected = states.findLast(
          ({ index, millis }) => index <= range.lastIndex && Catalog.compare(index, millis, target) <= 0
        )!
        const restored = yield* Effect.catchIf(
          exportAndRestore(view, target),
          (error) => hasLargeSkew && error._tag === "ArchiveError" && error.reason === "InvalidRequest",
          () => exportAndRestore(view, { index: expected.index })
        )
        assert.deepEqual(restored, { index: expected.index, digest: expected.digest })
        exports += 1
      }
    }
  }
  return exports
})

/** How long, in simulated time, the archiver may take to catch up once all faults have ended. */
const maxCatchUpSeconds = 200

export const run = (seed: number, trace: boolean) => {
  const rng = makeRng(`archive/${seed}`)
  const { counts, store, views } = makeRecordingStore()
  const coverage = { exports: 0, viewsWithGaps: 0 }

  /** What happens to the archiver's requests. `checkAfterRecovery` switches the faults off. */
  let around = injectFaults(rng)
  const app = layerArchiver(
    // The requests for a probe, the object with which a starting node tests the store, get no faults.
    intercept(store, (request, name) => (name.includes(" probe-") ? request : around(request, name))),
    // The small values make backups, deletions and gaps happen within a run of 20 seconds. A gap arises if
    // the buffer overflows while the object store fails.
    {
      retention: { seconds: rng.oneOf([1, 4]) },
      interval: rng.oneOf([200, 750]),
      backupAfterSegments: rng.oneOf([2, 5, 100]),
      bufferBytes: rng.oneOf([3_000, 1_000_000])
    }
  )

  /** Runs when the cluster has recovered from its faults. A returned text fails the run. */
  const checkAfterRecovery = Effect.fnUntraced(
    function* (cluster: Cluster) {
      around = (request) => request

      // The last write must reach the archive.
      const { index } = cluster.of(Chain).stateOf(yield* cluster.awaitLeader())
      const isArchived = Effect.map(
        Archive.list(store),
        ([history]) => (history?.ranges.at(-1)?.lastIndex ?? -1) >= index
      )
      for (let second = 0; !(yield* isArchived); second++) {
        if (second === maxCatchUpSeconds) return `the write at index ${index} is never archived`
        yield* Effect.sleep("1 second")
      }

      // The archiver is still running, and may add more views, so check a copy of the list.
      const recorded = [...views]
      coverage.exports = yield* checkExports(cluster, recorded, rng)
      const listings = yield* Effect.forEach(recorded, Archive.list)
      coverage.viewsWithGaps = listings.flat().filter(({ ranges }) => ranges.length > 1).length
      return undefined
    },
    Effect.provide(layerDigest),
    Effect.orDie
  )

  const drawn = DrawPlan.draw(String(seed), {
    operationsPerSecond: 10,
    durationMillis: 20_000,
    // An export needs a real database, so the simulated one cannot be used.
    withDatabase: false
  })
  // Each consistency check puts a digest of the state into the archive, which an export then verifies.
  const plan = { ...drawn, config: { ...drawn.config, consistencyCheckIntervalMillis: 500 } }
  const { failure } = Simulation.runApplication(
    { machines: [Chain], workloads: [workload], app },
    plan,
    { trace },
    (cluster) => Effect.succeed(checkAfterRecovery(cluster))
  )
  return { failure, reached: { ...coverage, ...counts } }
}
