/**
 * Time spent in handlers makes a snapshot due (see `Snapshotter.ts` in the core). Snapshots compact the log,
 * which the archiver reads, so this test checks that the extra ones leave no gap in an archive.
 *
 * In a SQL machine only the handlers' statements count, because a node that starts repeats only those.
 */
import { Backup } from "@effect-raft/core"
import { makeReplicas } from "@effect-raft/core/unstable"
import { SqlMachine } from "@effect-raft/sqlite"
import type { Database } from "@effect-raft/sqlite/internal/sql/Database"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import * as NodeFileSystem from "@effect/platform-node/NodeFileSystem"
import { expect, it } from "@effect/vitest"
import { Clock, Effect, FileSystem, Schema, Stream } from "effect"
import * as TestClock from "effect/testing/TestClock"
import { virtually } from "../../../../tests/support/ClusterTest.ts"
import * as Archive from "../../src/Archive.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import * as Archiving from "../support/Archiving.ts"

class Notes extends SqlMachine.Service<Notes>()("Notes", {
  migrations: ["CREATE TABLE notes (id INTEGER PRIMARY KEY)"],
  commands: {
    Add: {
      payload: { id: Schema.Int },
      apply: (sql, { id }) => {
        sql.run`INSERT INTO notes VALUES (${id})`
      }
    }
  }
}) {}

/** One command a second for this long. Their log is far too short to make a snapshot due. */
const seconds = 70

/** Runs one node, on whose clock each command takes `commandMillis` to apply. */
const record = Effect.fnUntraced(function* (commandMillis: number) {
  const store = yield* ObjectStore.makeMemory
  const clock = new NodeClock(yield* Clock.Clock, 0)
  let isAdding = false
  let snapshots = 0
  const cluster = yield* TestCluster.make(Notes, {
    size: 1,
    seed: "slow handlers",
    app: Archiving.layer(store),
    clockOf: () => clock,
    observe: () => ({
      onApplied: ({ kind }) => {
        if (isAdding && kind === "Command") clock.runAhead(commandMillis)
      },
      onEvent: ({ _tag }) => {
        if (isAdding && _tag === "SnapshotTaken") snapshots += 1
      }
    })
  })
  // The migration is followed by a snapshot of its own, which must not be counted.
  yield* cluster.at("n1").Add({ id: 0 })
  yield* cluster.advance("5 seconds")

  isAdding = true
  /** At the time `timesMillis[i]`, the table had `i + 2` rows. */
  const timesMillis: Array<number> = []
  for (let id = 1; id <= seconds; id++) {
    yield* cluster.at("n1").Add({ id })
    yield* cluster.advance("900 millis")
    timesMillis.push(clock.currentTimeMillisUnsafe())
    yield* cluster.advance("100 millis")
  }
  isAdding = false
  // The archive must reach beyond the last of those times.
  yield* cluster.at("n1").Add({ id: seconds + 1 })
  yield* cluster.advance("5 seconds")
  return { snapshots, store, timesMillis }
})

const countRowsAt = Effect.fnUntraced(
  function* (store: ObjectStore.Service, millis: number) {
    const directory = yield* FileSystem.FileSystem.use((fs) => fs.makeTempDirectoryScoped())
    const makeDatabase = (name: string) => SqlMachine.Service()(name, { migrations: [] })
    const { bytes } = yield* Archive.export(store, { at: { millis }, directory, machines: [], makeDatabase })
    const { contents, header } = yield* Backup.open(bytes)
    const replicas = makeReplicas([Notes.internals.machine])
    const restoration = replicas.restore(header.snapshot)
    for (const chunk of yield* Stream.runCollect(contents)) restoration.add(chunk)
    restoration.finish()
    const { db } = replicas.listed[0]!.view().state as Database
    return db.prepare("SELECT * FROM notes").all().length
  },
  Effect.scoped,
  Effect.provide([Archiving.layerDigest, NodeFileSystem.layer]),
  TestClock.withLive
)

it.effect("fast commands with a short log cause no snapshot", () =>
  Effect.gen(function* () {
    const { snapshots } = yield* virtually("fast", record(0))
    expect(snapshots).toBe(0)
  })
)

it.effect(
  "slow commands cause a snapshot for every ten seconds of their time, and each second can be restored",
  () =>
    Effect.gen(function* () {
      // 70 commands of half a second take 35 seconds.
      const { snapshots, store, timesMillis } = yield* virtually("slow", record(500))
      expect(snapshots).toBe(3)
      for (const [at, millis] of timesMillis.entries()) expect(yield* countRowsAt(store, millis)).toBe(at + 2)
    })
)
