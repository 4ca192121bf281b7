/**
 * Tests that the running release of an application can export the latest state from its archive. An export
 * loads a backup and replays the log after it, which needs the code that applied those entries. So the leader
 * takes a new backup after each of these changes:
 *
 * - a _switch_ of an in-memory state machine to its next version, once all nodes have that version;
 * - a migration of the SQL state machine;
 * - the removal of a state machine.
 *
 * The three nodes run on virtual time, with an object store in memory. Their state machine `Chain` never
 * changes, and only takes the writes that fill the log.
 */
import { StateMachine } from "@effect-raft/core"
import { SqlMachine } from "@effect-raft/sqlite"
import { RaftTest } from "@effect-raft/testing"
import { expect, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import * as Archive from "../../src/Archive.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"
import {
  Chain,
  intercept,
  layerArchiver,
  layerDigest,
  listHistories,
  logTo,
  unavailable
} from "../support/Archiving.ts"

const counting = {
  state: Schema.Int,
  commands: { Count: { apply: (total: number) => ({ state: total + 1 }) } }
}
const CounterV0 = StateMachine.Service<"Counter">()("Counter", { ...counting, initial: 0 })
const CounterV1 = StateMachine.Service<"Counter">()("Counter", {
  ...counting,
  previous: CounterV0,
  migrate: (total) => total
})
/** Version 1 as a later release has it, when the code of version 0 has been deleted. */
const CounterV1Alone = StateMachine.Service<"Counter">()("Counter", { ...counting, version: 1, initial: 0 })

const defineTables = (...names: ReadonlyArray<string>) =>
  SqlMachine.Service<"Tables">()("Tables", {
    migrations: names.map((name) => `CREATE TABLE ${name} (n INT)`)
  })
const OneTable = defineTables("a")
const TwoTables = defineTables("a", "b")

/** Starts a cluster with `CounterV0` and `OneTable`, and archives a few writes. */
const start = Effect.gen(function* () {
  const store = yield* ObjectStore.makeMemory
  const faults = { failsBackups: false }
  const faulty = intercept(store, (request, name) =>
    faults.failsBackups && name.endsWith(".backup") ? unavailable : request
  )
  const cluster = yield* RaftTest.make([CounterV1, TwoTables, Chain], {
    startWith: [CounterV0, OneTable, Chain],
    app: layerArchiver(faulty),
    config: { snapshotEveryEntries: 4 },
    trace: false
  }).pipe(logTo([]))
  yield* Effect.andThen(cluster.awaitLeader(), cluster.advance("3 seconds"))
  /** Makes enough writes for a snapshot, and waits until they are archived. */
  const write = Effect.gen(function* () {
    for (let value = 0; value < 5; value++) yield* cluster.client(Chain).Add({ value })
    yield* cluster.advance("3 seconds")
  })
  yield* Effect.andThen(cluster.client(CounterV1).Count(), write)
  const leader = Effect.map(cluster.awaitLeader(), cluster.node)
  const status = Effect.flatMap(leader, (node) => node.status)
  /** Exports with the code of only these in-memory state machines. The SQL machine needs none of its own. */
  const exportWith = (machines: Archive.ReadOptions["machines"], at: Archive.ReadOptions["at"] = "latest") =>
    Archive.export(store, { at, machines, makeDatabase: () => defineTables() }).pipe(
      Effect.scoped,
      Effect.provide(layerDigest)
    )
  const countBackups = Effect.map(listHistories(store), ([history]) => history!.backups.length)
  return { cluster, countBackups, exportWith, faults, leader, status, write }
})

it.effect(
  "after a switch, the latest state exports without the old version, and an earlier state exports with it",
  () =>
    Effect.gen(function* () {
      const { cluster, exportWith, status, write } = yield* start
      const { index: indexBeforeSwitch } = cluster.stateOf(Chain, "n1")
      for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, [CounterV1, OneTable, Chain])
      yield* write
      expect((yield* status).archive).toEqual({ lagMillis: 0, problem: null })

      // This would fail if the export had to start from a backup of version 0.
      yield* exportWith([CounterV1Alone, Chain])
      // Given both versions, the export picks the one that can load the earlier backup.
      const earlier = yield* exportWith([CounterV1Alone, CounterV0, Chain], { index: indexBeforeSwitch })
      expect(earlier.header.snapshot.lastIndex).toBe(indexBeforeSwitch)
    })
)

it.effect("after a removal, the latest state needs no code of the removed machine", () =>
  Effect.gen(function* () {
    const { cluster, exportWith, leader, write } = yield* start
    yield* cluster.drive((yield* leader).removeMachine("Counter"))
    yield* write
    expect((yield* exportWith([Chain])).omitted).toEqual([])
  })
)

it.effect.each([
  ["a switch", [CounterV1, OneTable, Chain]],
  ["a migration", [CounterV0, TwoTables, Chain]]
] as const)(
  "a backup that fails after %s shows as lag, and is taken exactly once after all nodes have restarted",
  ([, release]) =>
    Effect.gen(function* () {
      const { cluster, countBackups, faults, status, write } = yield* start
      const backupsBefore = yield* countBackups

      // The writes are uploaded, but the lag keeps growing while the backup is missing.
      faults.failsBackups = true
      for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, release)
      yield* Effect.andThen(write, write)
      expect((yield* status).archive!.lagMillis).toBeGreaterThan(2_000)

      // After the first restart, the new leader takes the backup. After the second, it takes no other.
      for (let restart = 0; restart < 2; restart++) {
        for (const nodeId of cluster.nodeIds) yield* cluster.stop(nodeId)
        faults.failsBackups = false
        for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
        yield* write
        expect((yield* status).archive).toEqual({ lagMillis: 0, problem: null })
        expect(yield* countBackups).toBe(backupsBefore + 1)
      }
    })
)
