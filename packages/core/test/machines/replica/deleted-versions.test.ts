/**
 * Once a cluster has switched to a new version of a state machine, the application may delete the classes of
 * the earlier versions, and state the number with `version` instead of `previous`. These tests check how such
 * a binary works with older clients, peers and data.
 *
 * The clusters are real nodes on virtual time. `files/deleted-versions.process.test.ts` in
 * `@effect-raft/sqlite` tests the whole procedure on real files.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"
import type { LogEntry } from "../../../src/internal/raft/model/LogEntry.ts"
import * as UpgradeEntry from "../../../src/internal/machines/model/UpgradeEntry.ts"
import { Replicas } from "../../../src/internal/machines/replica/Replicas.ts"
import { specificOf } from "../../../src/RaftError.ts"
import { Kind } from "../../../src/internal/machines/model/EntryKinds.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const define = StateMachine.Service<never>()
const name = "test/Deleted"
const state = Schema.Int

// `Add`, `Plan` and the query are the same in all versions.
const Add = {
  payload: { by: Schema.Int },
  success: Schema.Int,
  apply: (total: number, { by }: { readonly by: number }) => ({ state: total + by, success: total + by })
}
/** What the timer of each `Plan` adds to the total. */
const addedByTimer = 100
const Plan = {
  apply: (total: number, _: object, meta: StateMachine.CommandMeta<{ _tag: "Add"; by: number }>) => {
    meta.schedule("Add", { by: addedByTimer }, { after: "20 seconds" })
    return { state: total }
  }
}
const queries = { Total: { success: Schema.Int, read: (total: number) => total } }

const V0 = define(name, {
  state,
  initial: 0,
  commands: {
    Add,
    Plan,
    Set: { payload: { to: Schema.Int }, apply: (_, { to }) => ({ state: to }) },
    Get: { success: Schema.Int, apply: (total) => ({ state: total, success: total }) },
    Label: { payload: { text: Schema.Literals(["a", "b"]) }, apply: (total) => ({ state: total }) }
  },
  queries
})

/**
 * The commands that version 1 changes. `Set` gets an optional field, so an old client can still call it.
 * `Get` and `Label` get other types, which would decode the other version's bytes without an error, but
 * wrongly.
 */
const changed = {
  Set: {
    payload: { to: Schema.Int, plus: Schema.optionalKey(Schema.Int) },
    apply: (_: number, { plus = 1, to }: { readonly to: number; readonly plus?: number }) => ({
      state: to + plus
    })
  },
  Get: { success: Schema.String, apply: (total: number) => ({ state: total, success: `${total}` }) },
  Label: { payload: { text: Schema.BigInt }, apply: (total: number) => ({ state: total }) }
}
/** Version 1 in a binary that still has the old class. */
const V1 = define(name, { previous: V0, commands: changed })
/** The same version after the old class has been deleted. */
const V1Only = define(name, { version: 1, state, initial: 0, commands: { Add, Plan, ...changed }, queries })

/** The nodes compare their states often, so that a difference fails the test. */
const config = { consistencyCheckInterval: "500 millis" } as const

if (includesSlow)
  it.effect(
    "nodes with and without the old class agree on all commands, replies and timers of all clients",
    () =>
      Effect.gen(function* () {
        // Schedule a timer in version 0, switch to version 1, and delete the old class on n1 only.
        const cluster = yield* RaftTest.make(V1, { config, startWith: V0 })
        yield* cluster.client(V1).Plan()
        for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, V1)
        yield* cluster.advance("2 seconds")
        yield* cluster.deploy("n1", V1Only)

        // Each of the three kinds of client calls each of the three nodes, and schedules another timer.
        for (const nodeId of cluster.nodeIds)
          for (const client of [V0, V1, V1Only]) {
            const remote = cluster.remote(client as typeof V0, nodeId)
            yield* cluster.awaitLeader()
            // Version 1 adds the default of `plus`, so this sets the total to 6.
            yield* remote.Set({ to: 5 })
            assert.strictEqual(yield* remote.Add({ by: 1 }), 7)
            assert.strictEqual(yield* remote.Total(), 7)
            yield* remote.Plan()
          }

        // All ten timers run.
        yield* cluster.advance("30 seconds")
        const expectedTotal = 7 + 10 * addedByTimer
        for (const nodeId of cluster.nodeIds)
          assert.strictEqual(yield* cluster.at(V1, nodeId).Total(), expectedTotal)
      })
  )

it.effect("an old client's command is rejected if its payload or reply would be misread", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(V1, { size: 1 })
    // Once a command of version 1 has succeeded, the cluster has switched.
    yield* cluster.client(V1).Get()
    const old = cluster.remote(V0, "n1")
    for (const call of [Effect.asVoid(old.Get()), old.Label({ text: "b" })]) {
      const { message, outcome } = yield* Effect.flip(call)
      assert.strictEqual(outcome, "none")
      assert.include(message, "upgrade the client")
    }
  })
)

it.effect(
  "while the cluster is still at version 0, a client without the old class is rejected, even with an unchanged command",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V1, { size: 1, config: { maxMachineVersion: 0 } })
      const { reason } = yield* Effect.flip(
        cluster.remote(V1Only, yield* cluster.awaitLeader()).Add({ by: 1 })
      )
      assert.deepInclude(specificOf(reason), { _tag: "VersionNotActive", needed: 1, current: 0 })
    })
)

it.effect(
  "a new cluster without the old class begins at version 1, can restart, and can be upgraded to version 2",
  () =>
    Effect.gen(function* () {
      const V2 = define(name, { previous: V1Only, migrate: (total) => total * 10 })
      const cluster = yield* RaftTest.make(V2, { config, startWith: V1Only })
      assert.strictEqual(yield* cluster.client(V2).Add({ by: 2 }), 2)
      assert.deepInclude((yield* cluster.node("n1").status).machines[0]!, { version: 1 })

      // Restart all nodes with the same binary, and then with the next one.
      for (const machine of [V1Only, V2])
        for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, machine)
      yield* cluster.advance("2 seconds")
      assert.strictEqual(yield* cluster.client(V2).Total(), 20)
      assert.deepInclude((yield* cluster.node("n1").status).machines[0]!, { version: 2, oldestVersion: 2 })
    })
)

it.effect("layerMemory of a version without the old class accepts the first command at once", () =>
  Effect.provide(
    V1Only.use((machine) => Effect.map(machine.Add({ by: 2 }), (total) => assert.strictEqual(total, 2))),
    V1Only.layerMemory
  )
)

it.effect(
  "a node without the old class refuses its log of version 0, and starts again when the class is back",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V1, { size: 1, config: { maxMachineVersion: 0 } })
      yield* cluster.client(V1).Add({ by: 2 })
      assert.deepInclude((yield* cluster.node("n1").status).machines[0]!, { oldestVersion: 0 })
      const { message } = yield* Effect.flip(cluster.deploy("n1", V1Only))
      assert.include(message, "needs version 0 of test/Deleted, but this binary begins with version 1")
      yield* cluster.deploy("n1", V1)
      assert.strictEqual(yield* cluster.client(V1).Total(), 2)
    })
)

it.each([
  ["Command", V0.internals.machine.command.encode({ _tag: "Plan" })],
  [Kind.Upgrade, UpgradeEntry.toPayload(0)]
] as const)(
  "a new member without the old class throws at a leader's %s entry of version 0",
  (kind, payload) => {
    const { machine } = V1Only.internals
    const entry = { index: 1, term: 1, timestampMillis: 0, kind, machine: machine.id, payload } as LogEntry
    assert.throws(() => new Replicas([machine]).routeEntry(entry), "needs version 0")
  }
)

it.each([
  ["set version or previous, not both", { previous: V0, version: 1 }],
  ["version is -1, but must be an integer", { state, initial: 0, version: -1 }]
])("a definition with an invalid version option throws: %s", (message, definition) =>
  assert.throws(() => define(name, definition as never), message)
)
