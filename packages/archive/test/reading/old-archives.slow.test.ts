/** The work depends on what is asked for, not on how much the archive keeps. */
import { ClusterName, GroupId, NodeId } from "@effect-raft/core/Identity"
import { RaftTest } from "@effect-raft/testing"
import { expect, it } from "@effect/vitest"
import { Effect, Option, Stream } from "effect"
import * as TestClock from "effect/testing/TestClock"
import * as Archive from "../../src/Archive.ts"
import * as Guard from "../../src/internal/creation/Guard.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { Chain, layer, layerDigest, listHistories, logTo } from "../support/Archiving.ts"

const owner = { clusterName: ClusterName.make("a"), groupId: GroupId.make("b"), nodeId: NodeId.make("n1") }
const history = `a_b_${"1".repeat(32)}`
const dayMillis = 86_400_000
const segmentMillis = 750
const segmentsPerBackup = 10_000

const toName = (index: number) => ({
  lastIndex: index,
  lastMillis: index * segmentMillis,
  lastHash: index.toString(16).padStart(16, "0")
})
const toSegmentKey = (index: number) =>
  Keys.toSegmentKey(history, {
    ...toName(index),
    firstIndex: index,
    firstMillis: index * segmentMillis,
    previousHash: toName(index - 1).lastHash,
    aheadMillis: 0
  })

/**
 * The names that steady writes leave with the default settings, computed page by page. Segment N has entry N.
 * No object can be read, so `counts.read` tells what an export would use.
 */
const makeOld = Effect.fnUntraced(function* (days: number, missing = 0) {
  const others = yield* ObjectStore.makeMemory
  const lastIndex = Math.round((days * dayMillis) / segmentMillis)
  for (let index = 1; index <= lastIndex; index += segmentsPerBackup)
    yield* others.put(Keys.toBackupKey(history, toName(index)), Stream.empty)
  const counts = { listed: 0, read: [] as Array<string> }
  const listSegments = (after: string) => {
    let [low, high] = [2, lastIndex + 1]
    while (low < high) {
      const middle = (low + high) >> 1
      if (toSegmentKey(middle) > after) high = middle
      else low = middle + 1
    }
    return Stream.paginate(low, (from) =>
      Effect.sync(() => {
        const indexes = Array.from({ length: Math.min(1000, lastIndex + 1 - from) }, (_, at) => from + at)
        counts.listed += indexes.length
        const page = indexes.filter((index) => index !== missing).map(toSegmentKey)
        const next = from + 1000 > lastIndex ? Option.none() : Option.some(from + 1000)
        return [page.map((key) => ({ key, sizeBytes: 1 })), next] as const
      })
    )
  }
  const segments = `${history}/segments/`
  const store: ObjectStore.Service = {
    ...others,
    get: (key) => {
      counts.read.push(key)
      return Stream.fail(new ObjectStore.ObjectStoreError({ reason: "Unavailable", message: "only names" }))
    },
    list: (prefix, after = "") =>
      Stream.filter(others.list(prefix, after), ({ key }) => key < segments).pipe(
        Stream.concat(segments.startsWith(prefix) ? listSegments(after) : Stream.empty),
        Stream.concat(Stream.filter(others.list(prefix, after), ({ key }) => key > segments))
      )
  }
  return { counts, lastIndex, store }
})

type Old = Effect.Success<ReturnType<typeof makeOld>>

const tryExport = ({ counts, store }: Old, at: Archive.ReadOptions["at"]) =>
  Archive.export(store, { at, history }).pipe(
    Effect.flip,
    Effect.tap((error) =>
      Effect.sync(() => expect([error.message, counts.read.length > 0]).toEqual(["only names", true]))
    ),
    Effect.scoped,
    Effect.provide(layerDigest)
  )

const runGuard = Effect.fnUntraced(function* (store: ObjectStore.Service, restore?: Guard.Restore) {
  let reason = ""
  yield* Guard.make(store, restore)(owner, (given) => void (reason = given)).pipe(
    logTo([]),
    Effect.forkScoped({ startImmediately: true })
  )
  yield* TestClock.adjust("15 seconds")
  return reason
}, Effect.scoped)

const tasks = Object.entries<(old: Old) => Effect.Effect<unknown, unknown>>({
  "the guard": ({ store }) => Effect.map(runGuard(store), (reason) => expect(reason).toContain(history)),
  "a restore": (old) => {
    const run = () => Effect.asVoid(Effect.orDie(tryExport(old, "latest")))
    return Effect.map(runGuard(old.store, { setting: { history, at: "latest" }, run }), () =>
      expect(old.counts.read).not.toEqual([])
    )
  },
  "an export of an earlier time": (old) => tryExport(old, { millis: dayMillis }),
  "the log": ({ counts, store }) =>
    Effect.map(Effect.flip(Stream.runDrain(Archive.log(store, { at: { millis: dayMillis } }))), () =>
      expect(counts.read[0]).toBe(toSegmentKey((dayMillis - 60_000) / segmentMillis))
    ),
  "a summary": ({ lastIndex, store }) =>
    Effect.map(Archive.summarize(store), (found) =>
      expect(found).toMatchObject([{ span: { firstIndex: 1, lastIndex }, isSpent: false }])
    )
})

// Both archives end about halfway between two backups.
it.effect.each(tasks)("%s lists about as many segments after 30 days as after two", ([, task]) =>
  Effect.gen(function* () {
    const [young, old] = [yield* makeOld(2.04), yield* makeOld(30)]
    yield* Effect.andThen(task(young), task(old))
    expect(young.counts.listed).toBeGreaterThan(0)
    expect(old.counts.listed).toBeLessThanOrEqual(2 * young.counts.listed)
  })
)

it.effect("the search for gaps finds one among many pages", () =>
  Effect.gen(function* () {
    const { lastIndex, store } = yield* makeOld(0.3, 15_002)
    expect(yield* Archive.list(store)).toMatchObject([
      {
        segments: lastIndex - 2,
        ranges: [
          { firstIndex: 1, lastIndex: 15_001 },
          { firstIndex: 20_001, lastIndex }
        ]
      }
    ])
  })
)

const startChain = Effect.fnUntraced(function* (store: ObjectStore.Service, settings: Archive.Settings) {
  const cluster = yield* RaftTest.make(Chain, { size: 1, app: layer(store, settings) }).pipe(logTo([]))
  const write = Effect.andThen(cluster.client(Chain).Add({ value: 1 }), cluster.advance("2 seconds"))
  return { cluster, write }
})

it.effect("damaged backups widen the window as far as necessary", () =>
  Effect.gen(function* () {
    const store = yield* ObjectStore.makeMemory
    const { cluster, write } = yield* startChain(store, { backupAfterSegments: 2 })
    yield* Effect.replicateEffect(write, 14)
    const { backups } = (yield* listHistories(store))[0]!
    expect(backups.length).toBeGreaterThan(6)
    for (const { key } of backups.slice(1))
      yield* Effect.andThen(store.delete(key), store.put(key, Stream.empty))
    const { header, replayedEntries } = yield* Archive.export(store, { at: "latest", machines: [Chain] })
    expect(header.snapshot.lastIndex).toBeGreaterThanOrEqual(cluster.stateOf(Chain, "n1").index)
    expect(header.snapshot.lastIndex - replayedEntries).toBe(backups[0]!.lastIndex)
  }).pipe(logTo([]), Effect.provide(layerDigest))
)

it.effect("the retention deletes from a backlog whose listing would take an hour", () =>
  Effect.gen(function* () {
    const kept = yield* ObjectStore.makeMemory
    let isOld = false
    const backlog = { listed: 0, deleted: 0 }
    const store: ObjectStore.Service = {
      ...kept,
      list: (prefix, after) => {
        const name = prefix.split("/")[0]!
        if (after !== Keys.toSegmentPrefix(name, 0) || !isOld) return kept.list(prefix, after)
        const page = [{ key: toSegmentKey(1).replace(history, name), sizeBytes: 1 }]
        return Stream.range(1, 3600, 1).pipe(
          Stream.mapEffect(() =>
            Effect.delay(
              Effect.sync(() => (backlog.listed++, page)),
              "1 second"
            )
          ),
          Stream.flattenIterable
        )
      },
      delete: (key) =>
        Effect.map(kept.delete(key), () => void (backlog.deleted += Number(key.endsWith(".segment"))))
    }
    const { cluster, write } = yield* startChain(store, { backupAfterSegments: 2, retention: "1 minute" })
    yield* Effect.replicateEffect(write, 8)
    isOld = true
    yield* cluster.advance("4 minutes")
    expect(backlog.listed).toBeGreaterThan(130)
    expect(backlog.deleted).toBe(backlog.listed)
    expect((yield* cluster.node("n1").status).archive).toMatchObject({ problem: null })
  })
)

it.effect("readers refuse a server that ends every listing after one page", () =>
  Effect.gen(function* () {
    const { store } = yield* makeOld(0.02)
    const cut: ObjectStore.Service = { ...store, list: (...range) => Stream.take(store.list(...range), 1000) }
    const errors = [
      yield* Effect.flip(Archive.export(cut, { at: "latest" })),
      yield* Effect.flip(Archive.summarize(cut))
    ]
    for (const { message } of errors) expect(message).toContain("out of a listing")
  }).pipe(Effect.provide(layerDigest))
)

it.effect("a history that grows between any two listings is not taken for a faulty one", () =>
  Effect.gen(function* () {
    const { store } = yield* makeOld(0.001)
    let lastIndex = 10
    const list: ObjectStore.Service["list"] = (...range) => {
      const lastKey = toSegmentKey(++lastIndex)
      return Stream.filter(store.list(...range), ({ key }) => key <= lastKey)
    }
    const [summary] = yield* Archive.summarize({ ...store, list })
    expect(summary!.span!.lastIndex).toBe(lastIndex)
  })
)
