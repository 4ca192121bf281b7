/**
 * Tests that the work on an archive depends on what is asked for, and not on how much the archive keeps. It
 * also tests that readers, which list only a part of it, notice a listing that was cut short.
 *
 * A cluster's _history_ consists of backups and of _segments_, which hold consecutive log entries. A month of
 * steady writes leaves millions of segments, so a reader lists only a _window_ of them around its target.
 *
 * Most tests use a fake object store that computes the keys of such a history, and has no contents. Two run a
 * real node on virtual time, with an object store in memory.
 */
import { ClusterName, GroupId, NodeId } from "@effect-raft/core/Identity"
import { RaftTest } from "@effect-raft/testing"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Stream } from "effect"
import * as TestClock from "effect/testing/TestClock"
import * as Archive from "../../src/Archive.ts"
import * as Guard from "../../src/internal/creation/Guard.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import { Chain, layerArchiver, layerDigest, listHistories, logTo } from "../support/Archiving.ts"

/** A node in the group "b" of the cluster "a", and a history of that group. */
const owner = { clusterName: ClusterName.make("a"), groupId: GroupId.make("b"), nodeId: NodeId.make("n1") }
const history = `a_b_${"1".repeat(32)}`

const dayMillis = 86_400_000
// The defaults of the settings `interval` and `backupAfterSegments`.
const segmentMillis = 750
const segmentsPerBackup = 10_000
/** How many keys one page of a listing has, as in S3. */
const pageSize = 1000

/** The fields of a key that describe the object's last entry. */
const endingAt = (index: number) => ({
  lastIndex: index,
  lastMillis: index * segmentMillis,
  lastHash: index.toString(16).padStart(16, "0")
})

/** The key of the segment that holds only the entry at `index`. */
const toSegmentKey = (index: number) =>
  Keys.toSegmentKey(history, {
    ...endingAt(index),
    firstIndex: index,
    firstMillis: index * segmentMillis,
    previousHash: endingAt(index - 1).lastHash,
    aheadMillis: 0
  })

/**
 * The archive that `days` of steady writes leave with the default settings. The backups are at the indexes 1,
 * 10,001 and so on. Each entry from 2 on has a segment of its own, except for the one at `missingIndex`.
 *
 * `usage` counts the segments that were listed, and collects the keys that were read. Every read fails with
 * the message "only names".
 */
const makeOldArchive = Effect.fnUntraced(function* ({
  days,
  missingIndex
}: {
  readonly days: number
  readonly missingIndex?: number
}) {
  /** Holds all objects but the segments, whose keys are computed page by page. */
  const stored = yield* ObjectStore.makeMemory
  const lastIndex = Math.round((days * dayMillis) / segmentMillis)
  for (let index = 1; index <= lastIndex; index += segmentsPerBackup)
    yield* stored.put(Keys.toBackupKey(history, endingAt(index)), Stream.empty)
  const usage = { listed: 0, read: [] as Array<string> }

  /** A binary search for the index of the first segment whose key sorts after `after`. */
  const findFirstIndex = (after: string) => {
    let low = 2
    let high = lastIndex + 1
    while (low < high) {
      const middle = Math.floor((low + high) / 2)
      if (toSegmentKey(middle) > after) high = middle
      else low = middle + 1
    }
    return low
  }

  const listSegments = (after: string) =>
    Stream.paginate(findFirstIndex(after), (from) =>
      Effect.sync(() => {
        const indexes = Array.from(
          { length: Math.min(pageSize, lastIndex + 1 - from) },
          (_, offset) => from + offset
        )
        usage.listed += indexes.length
        const page = indexes.filter((index) => index !== missingIndex).map(toSegmentKey)
        const next = from + pageSize > lastIndex ? Option.none() : Option.some(from + pageSize)
        return [page.map((key) => ({ key, sizeBytes: 1 })), next] as const
      })
    )

  const segmentsFolder = `${history}/segments/`
  const store: ObjectStore.Service = {
    ...stored,
    get: (key) => {
      usage.read.push(key)
      return Stream.fail(new ObjectStore.ObjectStoreError({ reason: "Unavailable", message: "only names" }))
    },
    // A listing is sorted, so the segments go between the stored objects that sort before and after them.
    list: (prefix, after = "") =>
      Stream.filter(stored.list(prefix, after), ({ key }) => key < segmentsFolder).pipe(
        Stream.concat(segmentsFolder.startsWith(prefix) ? listSegments(after) : Stream.empty),
        Stream.concat(Stream.filter(stored.list(prefix, after), ({ key }) => key > segmentsFolder))
      )
  }
  return { usage, lastIndex, store }
})

type OldArchive = Effect.Success<ReturnType<typeof makeOldArchive>>

/** Runs an export, and checks that it gets through its listings and fails only when it reads an object. */
const exportUntilFirstRead = Effect.fnUntraced(
  function* ({ store, usage }: OldArchive, at: Archive.ReadOptions["at"]) {
    const error = yield* Effect.flip(Archive.export(store, { at, history }))
    expect(error.message).toBe("only names")
    expect(usage.read).not.toEqual([])
  },
  Effect.scoped,
  Effect.provide(layerDigest)
)

/**
 * Runs the _guard_, with which an empty node looks for a history before it creates a cluster, for long enough
 * to begin a restore. Returns its last reason for waiting.
 */
const runGuard = Effect.fnUntraced(function* (store: ObjectStore.Service, restore?: Guard.Restore) {
  let lastReason = ""
  const report = (reason: string) => {
    lastReason = reason
  }
  yield* Guard.make(store, restore)(owner, report).pipe(
    logTo([]),
    Effect.forkScoped({ startImmediately: true })
  )
  yield* TestClock.adjust("15 seconds")
  return lastReason
}, Effect.scoped)

/** The tasks whose listings are counted. Each also checks that it has found what it was looking for. */
const tasks = Object.entries<(archive: OldArchive) => Effect.Effect<unknown, unknown>>({
  "the guard of an empty node": Effect.fnUntraced(function* ({ store }) {
    expect(yield* runGuard(store)).toContain(history)
  }),
  "a restore": Effect.fnUntraced(function* (archive) {
    const run = () => Effect.orDie(exportUntilFirstRead(archive, "latest"))
    yield* runGuard(archive.store, { setting: { history, at: "latest" }, run })
    expect(archive.usage.read).not.toEqual([])
  }),
  "an export of an earlier time": (archive) => exportUntilFirstRead(archive, { millis: dayMillis }),
  "Archive.log": Effect.fnUntraced(function* ({ store, usage }) {
    yield* Effect.flip(Stream.runDrain(Archive.log(store, { at: { millis: dayMillis } })))
    // By default, the list begins a minute before the requested time.
    expect(usage.read[0]).toBe(toSegmentKey((dayMillis - 60_000) / segmentMillis))
  }),
  "Archive.summarize": Effect.fnUntraced(function* ({ lastIndex, store }) {
    expect(yield* Archive.summarize(store)).toMatchObject([
      { span: { firstIndex: 1, lastIndex }, isSpent: false }
    ])
  })
})

/**
 * An object store in memory. After `startBacklog`, the leader's search for expired segments takes an hour: it
 * gets a page with one expired segment each second. `backlog` counts those pages, and the deletions of
 * segments.
 */
const makeStoreWithBacklog = Effect.gen(function* () {
  const realStore = yield* ObjectStore.makeMemory
  let hasBacklog = false
  const backlog = { listed: 0, deleted: 0 }
  const listBacklog = (historyName: string) => {
    const page = [{ key: toSegmentKey(1).replace(history, historyName), sizeBytes: 1 }]
    const readPage = Effect.sync(() => {
      backlog.listed += 1
      return page
    })
    const pageCount = 3600
    const chunkSize = 1
    return Stream.range(1, pageCount, chunkSize).pipe(
      Stream.mapEffect(() => Effect.delay(readPage, "1 second")),
      Stream.flattenIterable
    )
  }
  const store: ObjectStore.Service = {
    ...realStore,
    list: (prefix, after) => {
      const historyName = prefix.split("/")[0]!
      // The search for expired segments is the listing that begins at index 0.
      const isFromStart = after === Keys.toSegmentPrefix(historyName, 0)
      return hasBacklog && isFromStart ? listBacklog(historyName) : realStore.list(prefix, after)
    },
    delete: (key) =>
      Effect.map(realStore.delete(key), () => {
        if (key.endsWith(".segment")) backlog.deleted += 1
      })
  }
  const startBacklog = () => {
    hasBacklog = true
  }
  return { backlog, startBacklog, store }
})

/**
 * Starts a real node that archives to `store`. Each `write` to its state machine, `Chain`, becomes a segment.
 */
const startNode = Effect.fnUntraced(function* (store: ObjectStore.Service, settings: Archive.Settings) {
  const cluster = yield* RaftTest.make(Chain, { size: 1, app: layerArchiver(store, settings) }).pipe(
    logTo([])
  )
  const write = Effect.andThen(cluster.client(Chain).Add({ value: 1 }), cluster.advance("2 seconds"))
  return { cluster, write }
})

describe("reading a large archive", () => {
  it.effect.each(tasks)("%s lists at most twice as many segments after 30 days as after two", ([, task]) =>
    Effect.gen(function* () {
      // With these ages, both archives end about halfway between two backups.
      const young = yield* makeOldArchive({ days: 2.04 })
      const old = yield* makeOldArchive({ days: 30 })
      yield* task(young)
      yield* task(old)
      expect(young.usage.listed).toBeGreaterThan(0)
      expect(old.usage.listed).toBeLessThanOrEqual(2 * young.usage.listed)
    })
  )

  it.effect("Archive.list finds one missing segment among many pages", () =>
    Effect.gen(function* () {
      // About 35 pages. Nothing can be restored from the missing entry until the backup at 20,001.
      const { lastIndex, store } = yield* makeOldArchive({ days: 0.3, missingIndex: 15_002 })
      expect(yield* Archive.list(store)).toMatchObject([
        {
          // Neither the first entry nor the missing one has a segment.
          segments: lastIndex - 2,
          ranges: [
            { firstIndex: 1, lastIndex: 15_001 },
            { firstIndex: 20_001, lastIndex }
          ]
        }
      ])
    })
  )

  it.effect("an export widens its window back to the first backup if all later ones are damaged", () =>
    Effect.gen(function* () {
      const store = yield* ObjectStore.makeMemory
      const { cluster, write } = yield* startNode(store, { backupAfterSegments: 2 })
      yield* Effect.replicateEffect(write, 14)
      const { backups } = (yield* listHistories(store))[0]!
      // A window normally reaches back only two backups.
      expect(backups.length).toBeGreaterThan(6)
      // Replace each later backup with an empty object.
      for (const { key } of backups.slice(1)) {
        yield* store.delete(key)
        yield* store.put(key, Stream.empty)
      }

      const { header, replayedEntries } = yield* Archive.export(store, { at: "latest", machines: [Chain] })
      expect(header.snapshot.lastIndex).toBeGreaterThanOrEqual(cluster.stateOf(Chain, "n1").index)
      expect(header.snapshot.lastIndex - replayedEntries).toBe(backups[0]!.lastIndex)
    }).pipe(logTo([]), Effect.provide(layerDigest))
  )
})

describe("the retention of a large archive", () => {
  it.effect(
    "the leader deletes expired segments as it lists them, if listing them all would take an hour",
    () =>
      Effect.gen(function* () {
        const { backlog, startBacklog, store } = yield* makeStoreWithBacklog
        const { cluster, write } = yield* startNode(store, { backupAfterSegments: 2, retention: "1 minute" })
        yield* Effect.replicateEffect(write, 8)

        startBacklog()
        yield* cluster.advance("4 minutes")
        // The listing has gone on for longer than the time limit of 120 seconds, which applies only to each
        // page.
        expect(backlog.listed).toBeGreaterThan(130)
        expect(backlog.deleted).toBe(backlog.listed)
        expect((yield* cluster.node("n1").status).archive).toMatchObject({ problem: null })
      })
  )
})

describe("the check for listings that were cut short", () => {
  it.effect("readers refuse a server that ends every listing after one page", () =>
    Effect.gen(function* () {
      // A little more than two pages of segments.
      const { store } = yield* makeOldArchive({ days: 0.02 })
      const truncating: ObjectStore.Service = {
        ...store,
        list: (...range) => Stream.take(store.list(...range), pageSize)
      }
      const errors = [
        yield* Effect.flip(Archive.export(truncating, { at: "latest" })),
        yield* Effect.flip(Archive.summarize(truncating))
      ]
      for (const { message } of errors) expect(message).toContain("out of a listing")
    }).pipe(Effect.provide(layerDigest))
  )

  it.effect("a reader does not blame the server if the history grows between any two listings", () =>
    Effect.gen(function* () {
      const { store } = yield* makeOldArchive({ days: 0.001 })
      // Of the 115 entries, each listing shows one more than the listing before.
      let lastIndex = 10
      const list: ObjectStore.Service["list"] = (...range) => {
        lastIndex += 1
        const lastKey = toSegmentKey(lastIndex)
        return Stream.filter(store.list(...range), ({ key }) => key <= lastKey)
      }
      const [summary] = yield* Archive.summarize({ ...store, list })
      expect(summary!.span!.lastIndex).toBe(lastIndex)
    })
  )
})
