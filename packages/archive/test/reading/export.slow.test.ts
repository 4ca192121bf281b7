/**
 * Tests `Archive.export`, which rebuilds the state at an earlier time, and `Archive.log`, which lists
 * entries.
 *
 * A cluster's _history_ in the archive consists of backups and of _segments_, which hold consecutive log
 * entries. An export loads a backup and replays the segments after it. It cannot cross a _gap_ of missing
 * entries. On the way, it compares its state with the _digests_ (hashes of the state) that the cluster has
 * put into the segments.
 *
 * One cluster runs on virtual time, once for all tests, and its state is noted at random times. Each test
 * gets its own copy of that cluster's archive, in an object store in memory.
 */
import { Backup, RaftNode, StateMachine } from "@effect-raft/core"
import { type AnyClass, type Replica, makeReplicas } from "@effect-raft/core/unstable"
import { SqlMachine } from "@effect-raft/sqlite"
import type { Database } from "@effect-raft/sqlite/internal/sql/Database"
import { RaftTest } from "@effect-raft/testing"
import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import { describe, expect, it } from "@effect/vitest"
import { Bytes, Clock, Context, Effect, FileSystem, Random, Schema, Stream } from "effect"
import * as TestClock from "effect/testing/TestClock"
import * as Archive from "../../src/Archive.ts"
import * as Segment from "../../src/internal/Segment.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import * as Archiving from "../support/Archiving.ts"

/** A SQL state machine with random values and timers, both of which a replay must reproduce. */
const defineNotes = (...laterMigrations: ReadonlyArray<string>) =>
  SqlMachine.Service<"Notes">()("Notes", {
    migrations: ["CREATE TABLE notes (id INTEGER PRIMARY KEY, secret INTEGER)", ...laterMigrations],
    commands: {
      Add: {
        payload: { id: Schema.Int },
        apply: (sql, { id }, meta) => {
          sql.run`INSERT INTO notes (id, secret) VALUES (${id}, random() % 1000)`
          meta.schedule("Remove", { id }, { after: "7 seconds" })
        }
      },
      Remove: {
        payload: { id: Schema.Int },
        apply: (sql, { id }) => {
          sql.run`DELETE FROM notes WHERE id = ${id}`
        }
      }
    }
  })
const Notes = defineNotes("ALTER TABLE notes ADD COLUMN colour TEXT DEFAULT 'red'")

/** An in-memory state machine with timers. A `factor` other than 1 stands for a handler that was edited. */
const defineTally = ({ factor }: { readonly factor: number }) =>
  StateMachine.Service<"Tally">()("Tally", {
    state: Schema.Int,
    initial: 0,
    commands: {
      Count: {
        payload: { by: Schema.Int },
        apply: (total, { by }, meta) => {
          if (by > 0) meta.schedule("Count", { by: -1 }, { after: "5 seconds" })
          return { state: total + factor * by }
        }
      }
    }
  })
const Tally = defineTally({ factor: 1 })

/** A JSON array with the rows or state of each state machine, and its pending timers. */
const describeState = (replicas: ReadonlyArray<Replica.Replica>): string =>
  JSON.stringify(
    replicas.map(({ machine, schedule, view }) => ({
      state: machine.isDatabase
        ? (view().state as Database).db.prepare("SELECT * FROM notes").all()
        : view().state,
      timers: Array.from(schedule.iterate({ state: "Pending" }), ({ dueMillis, id }) => [id, dueMillis])
    }))
  )

/** The state that the cluster had at a time, as `describeState` gives it. */
interface Observation {
  readonly millis: number
  readonly state: string
}

const observationCount = 20
/**
 * The recording goes in rounds. Each has two writes and a random pause, and usually gives one observation.
 */
const roundOfMigration = 10
const roundsPerLeader = 6

/**
 * Runs a cluster through a migration and the deaths of several leaders. Returns its archive, and in `seen`
 * the states that it had at random times, from the earliest to the latest.
 */
const record = Effect.gen(function* () {
  const store = yield* ObjectStore.makeMemory
  const cluster = yield* RaftTest.make([Notes, Tally], {
    startWith: [defineNotes(), Tally],
    app: Archiving.layerArchiver(store),
    config: { consistencyCheckInterval: "2 seconds" },
    trace: false
  })
  const readLeaderState = Effect.map(cluster.awaitLeader(), (leader) =>
    describeState(
      Context.get(cluster.app(leader), RaftNode.RaftNode)["~machines"].map(({ replica }) => replica)
    )
  )
  const replaceLeader = Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader()
    yield* cluster.kill(leader)
    yield* cluster.awaitLeader()
    yield* cluster.start(leader)
  })
  const seen: Array<Observation> = []
  for (let round = 1; seen.length < observationCount; round++) {
    if (round === roundOfMigration) {
      for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, [Notes, Tally])
    }
    if (round % roundsPerLeader === 0) yield* replaceLeader
    yield* cluster.client(Notes).Add({ id: round })
    yield* cluster.client(Tally).Count({ by: 10 * round })
    // The first observation must come after the first backup, before which nothing can be exported.
    const minPauseMillis = round === 1 ? 1_000 : 1
    yield* cluster.advance(yield* Random.nextIntBetween(minPauseMillis, 1_500))
    const point = { state: yield* readLeaderState, millis: Math.floor(yield* Clock.currentTimeMillis) }
    // The entry of a timer may already have its timestamp without being applied yet, and an export of this
    // time would include it. So the point counts only if the state stays the same for a moment.
    yield* cluster.advance("50 millis")
    if ((yield* readLeaderState) === point.state) seen.push(point)
  }
  // Let the last timers fire, and their entries reach the archive.
  yield* cluster.advance("10 seconds")
  // Keep only the first backup, so that an export has to replay the migrations.
  const [history] = yield* Archiving.listHistories(store)
  for (const { key } of history!.backups.slice(1)) yield* store.delete(key)
  return { store, seen }
}).pipe(Effect.scoped, Random.withSeed("export"))
const recorded = Effect.runSync(Effect.cached(record))

/** A copy of the recorded archive that a test may damage. */
const setUp = Effect.gen(function* () {
  const { seen, store: original } = yield* recorded
  const store = yield* ObjectStore.makeMemory
  for (const { key } of yield* Archiving.listAll(original)) yield* store.put(key, original.get(key))
  const [history] = yield* Archiving.listHistories(store)
  const read = (key: string) => Effect.map(Stream.runCollect(store.get(key)), Bytes.concat)
  /** Flips one bit near the end of an object. */
  const damage = Effect.fnUntraced(function* (key: string) {
    const bytes = Uint8Array.from(yield* read(key))
    bytes[bytes.byteLength - 50]! ^= 1
    yield* store.delete(key)
    yield* store.put(key, Stream.make(bytes))
  })
  return { store, seen, history: history!, read, damage }
})

/** The code that a reader needs. The entries of a SQL machine can be replayed without its real class. */
const machineCode = {
  machines: [Tally],
  makeDatabase: (name: string) => SqlMachine.Service()(name, { migrations: [] })
}

/** Exports with the database in files, and loads the result as a node does. */
const exportState = Effect.fnUntraced(
  function* (store: ObjectStore.Service, options: Archive.ExportOptions) {
    const directory = yield* FileSystem.FileSystem.use((fs) => fs.makeTempDirectoryScoped())
    const exported = yield* Archive.export(store, { ...machineCode, directory, ...options })
    const bytes = Stream.fromArray(yield* Stream.runCollect(exported.bytes))
    const { contents, header } = yield* Backup.open(bytes)
    const replicas = makeReplicas(
      [Notes, Tally].map((each) => (each as unknown as AnyClass).internals.machine)
    )
    const restoration = replicas.restore(header.snapshot)
    for (const chunk of yield* Stream.runCollect(contents)) restoration.add(chunk)
    restoration.finish()
    const state = describeState(replicas.listed.filter(({ lifecycle }) => lifecycle() === "Present"))
    return { ...exported, bytes, state }
  },
  Effect.scoped,
  Effect.provide([Archiving.layerDigest, NodeFileSystem.layer]),
  TestClock.withLive
)

/** Exports the state at the time of an observation, and puts it into the archive as a further backup. */
const addBackup = Effect.fnUntraced(function* (store: ObjectStore.Service, { millis }: Observation) {
  const { bytes, header, history } = yield* exportState(store, { at: { millis } })
  const { lastIndex, lastTimestampMillis: lastMillis } = header.snapshot
  const key = Keys.toBackupKey(history, { lastIndex, lastMillis, lastHash: Keys.unknownHash })
  yield* store.put(key, bytes)
  return { key, index: lastIndex }
})

/** All lines of `Archive.log`. The recording lasts much less than an hour. */
const listWholeLog = (store: ObjectStore.Service) =>
  Stream.runCollect(Archive.log(store, { ...machineCode, at: "latest", within: "1 hour" }))

/** The error of an export that is expected to fail. */
const exportError = (store: ObjectStore.Service, at: Archive.ReadOptions["at"]) =>
  Effect.map(Effect.flip(exportState(store, { at })), (error) => error as Archive.ArchiveError)

/**
 * Checks that the index and the time of each point that the error suggests can be exported. The time may
 * select a later index, because several entries can share a millisecond.
 */
const expectNearestToWork = Effect.fnUntraced(function* (
  store: ObjectStore.Service,
  error: Archive.ArchiveError
) {
  for (const { index, millis } of error.nearest!) {
    const byIndex = yield* exportState(store, { at: { index } })
    expect(byIndex.header.snapshot.lastIndex).toBe(index)
    const byTime = yield* exportState(store, { at: { millis } })
    expect(Math.floor(byTime.header.snapshot.lastTimestampMillis)).toBe(millis)
  }
})

describe("the replay of an export", () => {
  it.effect(
    "at 20 random times, across a migration and changes of leader, an export has the rows, state and timers of that time",
    () =>
      Effect.gen(function* () {
        const { seen, store } = yield* setUp
        // The migration, which adds a column with the value "red", lies between the first time and the last.
        expect(seen[0]!.state).not.toContain("red")
        expect(seen.at(-1)!.state).toContain("red")
        // The last five exports start from a backup that is itself an export.
        yield* addBackup(store, seen.at(-5)!)
        for (const { millis, state } of seen)
          expect((yield* exportState(store, { at: { millis } })).state).toBe(state)
      }),
    120_000
  )

  it.effect(
    "without the code of an in-memory state machine, an export fails unless sqlOnly asks for the database alone",
    () =>
      Effect.gen(function* () {
        const { seen, store } = yield* setUp
        // This backup contains both state machines, so the export must skip one in it as well as in the log.
        const backup = yield* addBackup(store, seen[3]!)
        const options = { at: { millis: seen.at(-1)!.millis }, machines: [] }
        expect(yield* Effect.flip(exportState(store, options))).toMatchObject({ reason: "MachineMissing" })

        const { checkedIndex, omitted, state } = yield* exportState(store, { ...options, sqlOnly: true })
        const [expectedNotes] = JSON.parse(seen.at(-1)!.state) as Array<unknown>
        expect(JSON.parse(state)).toEqual([expectedNotes])
        expect(omitted).toEqual(["Tally"])
        // The replay of the database is still compared with its digests.
        expect(checkedIndex).toBeGreaterThan(backup.index)
      })
  )

  it.effect(
    "an export with an edited handler fails, because its state differs from the cluster's digest",
    () =>
      Effect.gen(function* () {
        const { store } = yield* setUp
        const { message } = yield* Effect.flip(
          exportState(store, { at: "latest", machines: [defineTally({ factor: 2 })] })
        )
        expect(message).toContain("the state of Tally differs")
      })
  )
})

describe("the target of an export", () => {
  it.effect(
    "an export from after or before the archive fails, and suggests the nearest time that works",
    () =>
      Effect.gen(function* () {
        const { history, store } = yield* setUp
        const lastSegment = history.segments.at(-1)!
        const tooLate = yield* exportError(store, { millis: lastSegment.lastMillis + 1 })
        expect(tooLate).toMatchObject({
          reason: "OutsideArchive",
          nearest: [{ index: lastSegment.lastIndex }]
        })
        yield* expectNearestToWork(store, tooLate)

        const tooEarly = yield* exportError(store, { index: 0 })
        expect(tooEarly).toMatchObject({
          reason: "OutsideArchive",
          nearest: [{ index: history.backups[0]!.lastIndex }]
        })
        yield* expectNearestToWork(store, tooEarly)
      })
  )

  it.effect("an export from an archive with several histories fails unless it names one", () =>
    Effect.gen(function* () {
      const { history, store } = yield* setUp
      const [backup] = history.backups
      yield* store.put(Keys.toBackupKey("staging", backup!), store.get(backup!.key))
      expect((yield* Effect.flip(exportState(store, { at: "latest" }))).message).toContain(
        `staging, ${history.name}`
      )
      expect((yield* exportState(store, { at: "latest", history: history.name })).history).toBe(history.name)
    })
  )
})

describe("an archive with damaged or missing objects", () => {
  it.effect(
    "an export that needs a damaged or missing segment fails, and suggests the nearest times that work",
    () =>
      Effect.gen(function* () {
        const { damage, history, seen, store } = yield* setUp
        // The third segment lies in the first few seconds, long before this backup from halfway through.
        const lost = history.segments[2]!
        const laterBackup = yield* addBackup(store, seen[10]!)
        // Nothing between these two indexes can be restored without that segment.
        const nearest = [{ index: lost.firstIndex - 1 }, { index: laterBackup.index }]

        yield* damage(lost.key)
        expect(yield* exportError(store, { index: lost.lastIndex + 1 })).toMatchObject({
          reason: "Damaged",
          nearest
        })

        yield* store.delete(lost.key)
        const gap = yield* exportError(store, { millis: lost.lastMillis })
        expect(gap).toMatchObject({ reason: "Gap", nearest })
        for (const { index, millis } of gap.nearest!)
          expect((yield* exportState(store, { at: { millis } })).header.snapshot.lastIndex).toBe(index)

        // Without a backup after the gap, "latest" fails too. It must not silently mean the state before the
        // gap.
        yield* store.delete(laterBackup.key)
        expect(yield* exportError(store, "latest")).toMatchObject({ reason: "Gap" })
      })
  )

  it.effect("an earlier backup and an overlapping segment make up for damaged objects", () =>
    Effect.gen(function* () {
      const { damage, history, read, seen, store } = yield* setUp
      const target = seen[12]!
      // The backup from which the export would start is damaged, so it has to start from the first one.
      const backup = yield* addBackup(store, seen[10]!)
      yield* damage(backup.key)

      // Segment 2 is damaged too. But a further segment has the entries of both 1 and 2, as after a change of
      // leader.
      const encodedParts = yield* Effect.forEach(history.segments.slice(1, 3), ({ key }) => read(key))
      const parts = encodedParts.map(Segment.decode)
      const joined = { ...parts[0]!, blocks: parts.flatMap(({ blocks }) => blocks) }
      yield* store.put(
        Keys.toSegmentKey(history.name, Segment.toName(joined)),
        Stream.make(Segment.encode(joined))
      )
      yield* damage(history.segments[2]!.key)

      expect((yield* exportState(store, { at: { millis: target.millis } })).state).toBe(target.state)
    })
  )
})

describe("Archive.log", () => {
  it.effect("names commands, callers, changed rows and migrations", () =>
    Effect.gen(function* () {
      const { store } = yield* setUp
      const lines = yield* listWholeLog(store)
      const removal = lines.find(({ command }) => command === "Remove")!
      expect(removal).toMatchObject({ machine: "Notes", caller: { kind: "timer" }, changedRows: 1 })
      expect(lines.map(({ command }) => command)).toEqual(expect.arrayContaining(["Count", "(migration 2)"]))
    })
  )

  it.effect("lists exactly the entries within the given time of an index", () =>
    Effect.gen(function* () {
      const { store } = yield* setUp
      const lines = yield* listWholeLog(store)
      const removal = lines.find(({ command }) => command === "Remove")!
      const windowMillis = 500
      const near = Archive.log(store, { ...machineCode, at: { index: removal.index }, within: windowMillis })
      expect(yield* Stream.runCollect(near)).toEqual(
        lines.filter(({ millis }) => Math.abs(millis - removal.millis) <= windowMillis)
      )
    })
  )
})
