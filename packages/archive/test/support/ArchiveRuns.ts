/**
 * Simulated clusters whose archive fails, hangs, is slow and loses replies.
 *
 * After every single change of the store, so also in the middle of the retention, each range that `list`
 * shows is exported at its ends, at a random index and at a random time, and compared with the state that the
 * cluster had.
 */
import { Backup } from "@effect-raft/core"
import { LogIndex, makeReplicas } from "@effect-raft/core/unstable"
import { RaftTest } from "@effect-raft/testing"
import { digestOf } from "@effect-raft/testing/internal/invariants/StateComparison"
import { makeRng, type Rng } from "@effect-raft/testing/internal/Rng"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import { Effect, Stream } from "effect"
import { expect } from "vitest"
import * as Archive from "../../src/Archive.ts"
import * as Catalog from "../../src/internal/Catalog.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { type Around, Chain, intercept, layer, layerDigest, unavailable } from "./Archiving.ts"

type Cluster = Parameters<Simulation.Alongside<unknown, unknown, unknown>>[0]

const workload = RaftTest.workload(Chain, {
  next: ({ rng }) => ({ _tag: "Add", value: rng.within([1, 1000]) })
})

const injectFaults =
  (rng: Rng): Around =>
  (request) => {
    const delayed = Effect.delay(request, rng.within([1, 60]))
    if (rng.happens(0.01)) return rng.happens(0.5) ? Effect.never : Effect.andThen(delayed, Effect.never)
    if (rng.happens(0.08)) return unavailable
    if (rng.happens(0.08)) return Effect.andThen(delayed, unavailable)
    return rng.happens(0.03) ? Effect.delay(request, rng.within([500, 3000])) : delayed
  }

/** A store that keeps a view of itself after each change. */
const makeRecordingStore = () => {
  const everything = Effect.runSync(ObjectStore.makeMemory)
  const keys = new Set<string>()
  const views: Array<ObjectStore.Service> = []
  const toView = (visible: ReadonlySet<string>): ObjectStore.Service => ({
    ...everything,
    get: (key) => everything.get(visible.has(key) ? key : "deleted"),
    list: (prefix, after) => Stream.filter(everything.list(prefix, after), ({ key }) => visible.has(key))
  })
  const counts = { deletions: 0 }
  const record = () => void views.push(toView(new Set(keys)))
  const store: ObjectStore.Service = {
    ...toView(keys),
    put: (key, content) =>
      Effect.map(everything.put(key, content), () => {
        keys.add(key)
        record()
      }),
    delete: (key) =>
      Effect.sync(() => {
        if (keys.delete(key) && key.includes("/")) counts.deletions += 1
        record()
      })
  }
  return { store, views, counts }
}

/** Returns the number of exports. */
const checkExports = Effect.fnUntraced(function* (
  cluster: Cluster,
  views: ReadonlyArray<ObjectStore.Service>,
  rng: Rng
) {
  const { machine } = Chain.internals
  const replicas = makeReplicas([machine])
  const truth: Array<{ index: number; millis: number; digest: unknown }> = []
  for (
    let index = LogIndex.plus(LogIndex.zero, 1);
    cluster.appliedAt(index);
    index = LogIndex.plus(index, 1)
  ) {
    replicas.routeEntry(cluster.appliedAt(index)!)
    truth.push({ index, millis: replicas.clock.timestampMillis, digest: digestOf(replicas.all[0]!) })
  }

  const checkExport = Effect.fnUntraced(function* (
    view: ObjectStore.Service,
    at: Catalog.Target,
    lastIndex: number
  ) {
    const { bytes } = yield* Archive.export(view, { at, machines: [Chain] })
    const { contents, header } = yield* Backup.open(bytes)
    const restored = makeReplicas([machine])
    const restoration = restored.restore(header.snapshot)
    for (const chunk of yield* Stream.runCollect(contents)) restoration.add(chunk)
    restoration.finish()
    const expected = truth.findLast(
      ({ index, millis }) => index <= lastIndex && Catalog.compare(index, millis, at) <= 0
    )!
    expect([header.snapshot.lastIndex, digestOf(restored.all[0]!)]).toEqual([expected.index, expected.digest])
  }, Effect.scoped)

  let exports = 0
  let latestIndex = 0
  for (const view of views) {
    const histories = yield* Archive.list(view)
    expect(histories.length, "overlapping leaders make no fork").toBeLessThanOrEqual(1)
    const ranges = histories.flatMap((history) => history.ranges)
    expect(ranges.at(-1)?.lastIndex ?? 0, "the latest restorable index").toBeGreaterThanOrEqual(latestIndex)
    latestIndex = ranges.at(-1)?.lastIndex ?? 0
    for (const { firstIndex, firstMillis, lastIndex, lastMillis } of ranges) {
      const targets: Array<Catalog.Target> = [firstIndex, lastIndex, rng.within([firstIndex, lastIndex])].map(
        (index) => ({ index })
      )
      if (firstMillis < lastMillis) targets.push({ millis: rng.within([firstMillis, lastMillis - 1]) })
      for (const target of targets) yield* checkExport(view, target, lastIndex)
      exports += targets.length
    }
  }
  return exports
})

const runSeed = (seed: number) => {
  const rng = makeRng(`archive/${seed}`)
  const { counts, store, views } = makeRecordingStore()
  const seen = { exports: 0, gaps: 0 }
  let around = injectFaults(rng)
  const app = layer(
    // A new cluster does not start if its probe fails.
    intercept(store, (request, name) => (name.includes(" probe-") ? request : around(request, name))),
    {
      retention: rng.oneOf([1_000, 4_000]),
      interval: rng.oneOf([200, 750]),
      backupAfterSegments: rng.oneOf([2, 5, 100]),
      bufferBytes: rng.oneOf([3_000, 1_000_000])
    }
  )
  const check = Effect.fnUntraced(
    function* (cluster: Cluster) {
      around = (request) => request
      const { index } = cluster.of(Chain).stateOf(yield* cluster.awaitLeader())
      const isArchived = Effect.map(
        Archive.list(store),
        ([history]) => (history?.ranges.at(-1)?.lastIndex ?? -1) >= index
      )
      for (let second = 0; !(yield* isArchived); second++) {
        if (second === 200) return `the write at index ${index} is never archived`
        yield* Effect.sleep("1 second")
      }
      const recorded = [...views]
      seen.exports = yield* checkExports(cluster, recorded, rng)
      const listings = yield* Effect.forEach(recorded, Archive.list)
      seen.gaps = Number(listings.flat().some(({ ranges }) => ranges.length > 1))
      return undefined
    },
    Effect.provide(layerDigest),
    Effect.orDie
  )
  // An export needs a real database.
  const drawn = DrawPlan.draw(String(seed), {
    operationsPerSecond: 10,
    durationMillis: 20_000,
    withDatabase: false
  })
  const plan = { ...drawn, config: { ...drawn.config, consistencyCheckIntervalMillis: 500 } }
  const { failure } = Simulation.runApplication(
    { machines: [Chain], workloads: [workload], app },
    plan,
    {},
    (cluster) => Effect.succeed(check(cluster))
  )
  if (failure !== undefined) throw new Error(`seed ${seed}: ${failure.message}`, { cause: failure })
  return { ...seen, ...counts }
}

/** Throws at the first failure. */
export const run = (first: number, last: number) => {
  const totals = { exports: 0, deletions: 0, runsWithGaps: 0 }
  for (let seed = first; seed <= last; seed++) {
    const { deletions, exports, gaps } = runSeed(seed)
    totals.exports += exports
    totals.deletions += deletions
    totals.runsWithGaps += gaps
  }
  process.stdout.write(`Seeds ${first} to ${last}: ${JSON.stringify(totals)}\n`)
  return totals
}
