/**
 * Time spent in handlers makes a snapshot due (see `SnapshotPolicy.ts` in the core). Snapshots compact the
 * log, which the archiver reads, so these tests check that the extra ones leave no gap in an archive: no time
 * that cannot be restored.
 *
 * In a SQL machine only the handlers' statements count, because a node that starts repeats only those.
 *
 * The node runs on virtual time, with an object store in memory. A handler is made slow by moving the node's
 * clock ahead while its command is applied.
 */
import { Backup } from "@effect-raft/core"
import { makeReplicas } from "@effect-raft/core/unstable"
import { SqlMachine } from "@effect-raft/sqlite"
import type { Database } from "@effect-raft/sqlite/internal/sql/Database"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import { expect, it } from "@effect/vitest"
import { Clock, Effect, Schema, Stream } from "effect"
import * as TestClock from "effect/testing/TestClock"
import { onVirtualTime } from "../../../../tests/support/ClusterTest.ts"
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

/**
 * Runs one node, on whose clock each command takes `commandMillis` to apply. Returns its archive, the number
 * of snapshots that those commands have caused, and a time after each command.
 */
const record = Effect.fnUntraced(function* (commandMillis: number) {
  const store = yield* ObjectStore.makeMemory
  const clock = new NodeClock(yield* Clock.Clock, 0)
  /** True during the commands that are slowed down, and whose snapshots are counted. */
  let isMeasuring = false
  let snapshots = 0
  const cluster = yield* TestCluster.make(Notes, {
    size: 1,
    seed: "slow handlers",
    app: Archiving.layerArchiver(store),
    clockOf: () => clock,
    observe: () => ({
      onApplied: ({ kind }) => {
        if (isMeasuring && kind === "Command") clock.runAhead(commandMillis)
      },
      onEvent: ({ _tag }) => {
        if (isMeasuring && _tag === "SnapshotTaken") snapshots += 1
      }
    })
  })
  // The migration is followed by a snapshot of its own, which must not be counted.
  yield* cluster.at("n1").Add({ id: 0 })
  yield* cluster.advance("5 seconds")

  isMeasuring = true
  /** How many rows the table had at each of these times. */
  const samples: Array<{ readonly millis: number; readonly rows: number }> = []
  for (let id = 1; id <= seconds; id++) {
    yield* cluster.at("n1").Add({ id })
    yield* cluster.advance("900 millis")
    // The ids begin at 0.
    samples.push({ millis: clock.currentTimeMillisUnsafe(), rows: id + 1 })
    yield* cluster.advance("100 millis")
  }
  isMeasuring = false
  // The archive must reach beyond the last of those times.
  yield* cluster.at("n1").Add({ id: seconds + 1 })
  yield* cluster.advance("5 seconds")
  return { snapshots, store, samples }
})

/** Exports the state at `millis`, loads it as a node does, and counts the rows. */
const countRowsAt = Effect.fnUntraced(
  function* (store: ObjectStore.Service, millis: number) {
    const makeDatabase = (name: string) => SqlMachine.Service()(name, { migrations: [] })
    const { bytes } = yield* Archive.export(store, { at: { millis }, machines: [], makeDatabase })
    const { contents, header } = yield* Backup.open(bytes)
    const replicas = makeReplicas([Notes.internals.machine])
    const restoration = replicas.restore(header.snapshot)
    for (const chunk of yield* Stream.runCollect(contents)) restoration.add(chunk)
    restoration.finish()
    const { db } = replicas.listed[0]!.view().state as Database
    return db.prepare("SELECT * FROM notes").all().length
  },
  Effect.scoped,
  Effect.provide(Archiving.layerDigest),
  TestClock.withLive
)

it.effect("fast commands with a short log cause no snapshot", () =>
  Effect.gen(function* () {
    // `onVirtualTime` runs an effect on a virtual clock of its own. Its first argument is the seed.
    const { snapshots } = yield* onVirtualTime("fast", record(0))
    expect(snapshots).toBe(0)
  })
)

it.effect(
  "slow commands cause a snapshot for every ten seconds of their time, and each second can be restored",
  () =>
    Effect.gen(function* () {
      // 70 commands of half a second take 35 seconds.
      const { snapshots, store, samples } = yield* onVirtualTime("slow", record(500))
      expect(snapshots).toBe(3)
      for (const { millis, rows } of samples) expect(yield* countRowsAt(store, millis)).toBe(rows)
    })
)
