import { Backup, RaftNode, StateMachine } from "@effect-raft/core"
import { type AnyClass, type Replica, makeReplicas } from "@effect-raft/core/unstable"
import { SqlMachine } from "@effect-raft/sqlite"
import type { Database } from "@effect-raft/sqlite/internal/sql/Database"
import { RaftTest } from "@effect-raft/testing"
import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import { expect, it } from "@effect/vitest"
import { Bytes, Clock, Context, Effect, FileSystem, Random, Schema, Stream } from "effect"
import * as TestClock from "effect/testing/TestClock"
import * as Archive from "../../src/Archive.ts"
import * as Segment from "../../src/internal/Segment.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import * as Archiving from "../support/Archiving.ts"

const defineNotes = (...later: ReadonlyArray<string>) =>
  SqlMachine.Service<"Notes">()("Notes", {
    migrations: ["CREATE TABLE notes (id INTEGER PRIMARY KEY, secret INTEGER)", ...later],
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

const defineTally = (factor: number) =>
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
const Tally = defineTally(1)

const describeState = (replicas: ReadonlyArray<Replica.Replica>): string =>
  JSON.stringify(
    replicas.map(({ machine, schedule, view }) => ({
      state: machine.isDatabase
        ? (view().state as Database).db.prepare("SELECT * FROM notes").all()
        : view().state,
      timers: Array.from(schedule.iterate({ state: "Pending" }), ({ dueMillis, id }) => [id, dueMillis])
    }))
  )

/** Runs a cluster with a migration and killed leaders, and notes its state at 20 random times. */
const record = Effect.gen(function* () {
  const store = yield* ObjectStore.makeMemory
  const cluster = yield* RaftTest.make([Notes, Tally], {
    startWith: [defineNotes(), Tally],
    app: Archiving.layer(store),
    config: { consistencyCheckInterval: "2 seconds" },
    trace: false
  })
  const observe = Effect.map(cluster.awaitLeader(), (leader) =>
    describeState(
      Context.get(cluster.app(leader), RaftNode.RaftNode)["~machines"].map(({ replica }) => replica)
    )
  )
  const seen: Array<{ readonly millis: number; readonly state: string }> = []
  for (let id = 1; seen.length < 20; id++) {
    if (id === 10) for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, [Notes, Tally])
    if (id % 6 === 0) {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.kill(leader)
      yield* cluster.awaitLeader()
      yield* cluster.start(leader)
    }
    yield* cluster.client(Notes).Add({ id })
    yield* cluster.client(Tally).Count({ by: 10 * id })
    yield* cluster.advance(yield* Random.nextIntBetween(id === 1 ? 1_000 : 1, 1_500))
    const point = { state: yield* observe, millis: Math.floor(yield* Clock.currentTimeMillis) }
    // The entry of a timer may have had its timestamp then, without being applied yet.
    yield* cluster.advance(50)
    if ((yield* observe) === point.state) seen.push(point)
  }
  yield* cluster.advance("10 seconds")
  // Without the backups that follow the migrations, an export has to replay those.
  for (const { key } of (yield* Archiving.listHistories(store))[0]!.backups.slice(1)) yield* store.delete(key)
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
  const damage = Effect.fnUntraced(function* (key: string) {
    const bytes = Uint8Array.from(yield* read(key))
    bytes[bytes.byteLength - 50]! ^= 1
    yield* store.delete(key)
    yield* store.put(key, Stream.make(bytes))
  })
  return { store, seen, history: history!, read, damage }
})

const code = {
  machines: [Tally],
  makeDatabase: (name: string) => SqlMachine.Service()(name, { migrations: [] })
}

/** Exports with the database in files, and loads the result as a node does. */
const exportState = Effect.fnUntraced(
  function* (store: ObjectStore.Service, options: Archive.ExportOptions) {
    const directory = yield* FileSystem.FileSystem.use((fs) => fs.makeTempDirectoryScoped())
    const exported = yield* Archive.export(store, { ...code, directory, ...options })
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

const addBackup = Effect.fnUntraced(function* (store: ObjectStore.Service, millis: number) {
  const { bytes, header, history } = yield* exportState(store, { at: { millis } })
  const { lastIndex, lastTimestampMillis: lastMillis } = header.snapshot
  const key = Keys.toBackupKey(history, { lastIndex, lastMillis, lastHash: Keys.unknownHash })
  yield* store.put(key, bytes)
  return { key, index: lastIndex }
})

it.effect(
  "at 20 random times, across a migration and changes of leader, the export has the rows, state and timers of then",
  () =>
    Effect.gen(function* () {
      const { seen, store } = yield* setUp
      expect([seen[0]!, seen[19]!].map(({ state }) => state.includes("red"))).toEqual([false, true])
      yield* addBackup(store, seen[15]!.millis)
      for (const { millis, state } of seen)
        expect((yield* exportState(store, { at: { millis } })).state).toBe(state)
    }),
  120_000
)

it.effect("the database alone needs no code, but a machine is never left out unasked", () =>
  Effect.gen(function* () {
    const { seen, store } = yield* setUp
    const backup = yield* addBackup(store, seen[3]!.millis)
    const options = { at: { millis: seen[19]!.millis }, machines: [] }
    expect(yield* Effect.flip(exportState(store, options))).toMatchObject({ reason: "MachineMissing" })
    const { checkedIndex, omitted, state } = yield* exportState(store, { ...options, sqlOnly: true })
    expect(JSON.parse(state)).toEqual((JSON.parse(seen[19]!.state) as Array<unknown>).slice(0, 1))
    expect(omitted).toEqual(["Tally"])
    expect(checkedIndex).toBeGreaterThan(backup.index)
  })
)

it.effect("an edited handler fails at a digest", () =>
  Effect.gen(function* () {
    const { store } = yield* setUp
    const { message } = yield* Effect.flip(exportState(store, { at: "latest", machines: [defineTally(2)] }))
    expect(message).toContain("the state of Tally differs")
  })
)

it.effect("a time outside the archive, damage and a gap each name the nearest times, and those work", () =>
  Effect.gen(function* () {
    const { damage, history, seen, store } = yield* setUp
    const refuse = (at: Archive.ReadOptions["at"]) => Effect.flip(exportState(store, { at }))
    const last = history.segments.at(-1)!
    expect(yield* refuse({ millis: last.lastMillis + 1 })).toMatchObject({
      reason: "OutsideArchive",
      nearest: [{ index: last.lastIndex }]
    })
    expect(yield* refuse({ index: 0 })).toMatchObject({
      reason: "OutsideArchive",
      nearest: [{ index: history.backups[0]!.lastIndex }]
    })
    const backup = yield* addBackup(store, seen[10]!.millis)
    const lost = history.segments[2]!
    const nearest = [{ index: lost.firstIndex - 1 }, { index: backup.index }]
    yield* damage(lost.key)
    expect(yield* refuse({ index: lost.lastIndex + 1 })).toMatchObject({ reason: "Damaged", nearest })
    yield* store.delete(lost.key)
    const gap = (yield* refuse({ millis: lost.lastMillis })) as Archive.ArchiveError
    expect(gap).toMatchObject({ reason: "Gap", nearest })
    for (const { index, millis } of gap.nearest!)
      expect((yield* exportState(store, { at: { millis } })).header.snapshot.lastIndex).toBe(index)
    yield* store.delete(backup.key)
    expect(yield* refuse("latest")).toMatchObject({ reason: "Gap" })
  })
)

it.effect("an earlier backup and an overlapping segment make up for damaged objects", () =>
  Effect.gen(function* () {
    const { damage, history, read, seen, store } = yield* setUp
    yield* damage((yield* addBackup(store, seen[10]!.millis)).key)
    const parts = (yield* Effect.forEach(history.segments.slice(1, 3), ({ key }) => read(key))).map(
      Segment.decode
    )
    const joined = { ...parts[0]!, blocks: parts.flatMap(({ blocks }) => blocks) }
    yield* store.put(
      Keys.toSegmentKey(history.name, Segment.toName(joined)),
      Stream.make(Segment.encode(joined))
    )
    yield* damage(history.segments[2]!.key)
    expect((yield* exportState(store, { at: { millis: seen[12]!.millis } })).state).toBe(seen[12]!.state)
  })
)

it.effect("one of several histories must be named", () =>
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

it.effect("the log names commands, callers, changed rows and migrations", () =>
  Effect.gen(function* () {
    const { store } = yield* setUp
    const lines = yield* Stream.runCollect(Archive.log(store, { ...code, at: "latest", within: "1 hour" }))
    const removal = lines.find(({ command }) => command === "Remove")!
    expect(removal).toMatchObject({ machine: "Notes", caller: { kind: "timer" }, changedRows: 1 })
    expect(lines.map(({ command }) => command)).toEqual(expect.arrayContaining(["Count", "(migration 2)"]))
    const near = Archive.log(store, { ...code, at: { index: removal.index }, within: 500 })
    expect(yield* Stream.runCollect(near)).toEqual(
      lines.filter(({ millis }) => Math.abs(millis - removal.millis) <= 500)
    )
  })
)
