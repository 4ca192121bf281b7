/**
 * The running release can always export the latest state, because each change of the machines gets a backup.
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
  layer,
  layerDigest,
  listHistories,
  logTo,
  unavailable
} from "../support/Archiving.ts"

const counting = {
  state: Schema.Int,
  commands: { Count: { apply: (total: number) => ({ state: total + 1 }) } }
}
const Zero = StateMachine.Service<"Counter">()("Counter", { ...counting, initial: 0 })
const One = StateMachine.Service<"Counter">()("Counter", {
  ...counting,
  previous: Zero,
  migrate: (total) => total
})
const OneAlone = StateMachine.Service<"Counter">()("Counter", { ...counting, version: 1, initial: 0 })

const defineTables = (...names: ReadonlyArray<string>) =>
  SqlMachine.Service<"Tables">()("Tables", {
    migrations: names.map((name) => `CREATE TABLE ${name} (n INT)`)
  })
const [Before, After] = [defineTables("a"), defineTables("a", "b")]

const start = Effect.gen(function* () {
  const store = yield* ObjectStore.makeMemory
  const faults = { failsBackups: false }
  const faulty = intercept(store, (request, name) =>
    faults.failsBackups && name.endsWith(".backup") ? unavailable : request
  )
  const cluster = yield* RaftTest.make([One, After, Chain], {
    startWith: [Zero, Before, Chain],
    app: layer(faulty),
    config: { snapshotEveryEntries: 4 },
    trace: false
  }).pipe(logTo([]))
  yield* Effect.andThen(cluster.awaitLeader(), cluster.advance("3 seconds"))
  const write = Effect.gen(function* () {
    for (let value = 0; value < 5; value++) yield* cluster.client(Chain).Add({ value })
    yield* cluster.advance("3 seconds")
  })
  yield* Effect.andThen(cluster.client(One).Count(), write)
  const leader = Effect.map(cluster.awaitLeader(), cluster.node)
  const status = Effect.flatMap(leader, (node) => node.status)
  const exportWith = (machines: Archive.ReadOptions["machines"], at: Archive.ReadOptions["at"] = "latest") =>
    Archive.export(store, { at, machines, makeDatabase: () => defineTables() }).pipe(
      Effect.scoped,
      Effect.provide(layerDigest)
    )
  const countBackups = Effect.map(listHistories(store), ([history]) => history!.backups.length)
  return { cluster, countBackups, exportWith, faults, leader, status, write }
})

it.effect(
  "after a switch, the latest state needs no deleted version, and an earlier one finds its release",
  () =>
    Effect.gen(function* () {
      const { cluster, exportWith, status, write } = yield* start
      const { index } = cluster.stateOf(Chain, "n1")
      for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, [One, Before, Chain])
      yield* write
      expect((yield* status).archive).toEqual({ lagMillis: 0, problem: null })
      yield* exportWith([OneAlone, Chain])
      expect((yield* exportWith([OneAlone, Zero, Chain], { index })).header.snapshot.lastIndex).toBe(index)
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
  ["a switch", [One, Before, Chain]],
  ["a migration", [Zero, After, Chain]]
] as const)(
  "the backup after %s counts as lag, survives a restart of all nodes, and is taken once",
  ([, release]) =>
    Effect.gen(function* () {
      const { cluster, countBackups, faults, status, write } = yield* start
      const before = yield* countBackups
      faults.failsBackups = true
      for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, release)
      yield* Effect.andThen(write, write)
      expect((yield* status).archive!.lagMillis).toBeGreaterThan(2_000)
      for (let restart = 0; restart < 2; restart++) {
        for (const nodeId of cluster.nodeIds) yield* cluster.stop(nodeId)
        faults.failsBackups = false
        for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
        yield* write
        expect((yield* status).archive).toEqual({ lagMillis: 0, problem: null })
        expect(yield* countBackups).toBe(before + 1)
      }
    })
)
