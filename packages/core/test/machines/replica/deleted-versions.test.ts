/**
 * Binaries without the classes of earlier versions. `@effect-raft/sqlite` has the whole procedure on real
 * files.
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
const [name, state] = ["test/Deleted", Schema.Int]

const Add = {
  payload: { by: Schema.Int },
  success: Schema.Int,
  apply: (total: number, { by }: { readonly by: number }) => ({ state: total + by, success: total + by })
}
const Plan = {
  apply: (total: number, _: object, meta: StateMachine.CommandMeta<{ _tag: "Add"; by: number }>) => {
    meta.schedule("Add", { by: 100 }, { after: "20 seconds" })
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
 * `Set` has a new field. The types in `Get` and `Label` are others, which would read the old bytes without an
 * error.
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
const V1 = define(name, { previous: V0, commands: changed })
const Alone = define(name, { version: 1, state, initial: 0, commands: { Add, Plan, ...changed }, queries })

const config = { consistencyCheckInterval: "500 millis" } as const

if (includesSlow)
  it.effect(
    "nodes with and without the old class agree on all commands, replies and timers of all clients",
    () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(V1, { config, startWith: V0 })
        yield* cluster.client(V1).Plan()
        for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, V1)
        yield* cluster.advance("2 seconds")
        yield* cluster.deploy("n1", Alone)
        for (const nodeId of cluster.nodeIds)
          for (const client of [V0, V1, Alone]) {
            const remote = cluster.remote(client as typeof V0, nodeId)
            yield* cluster.awaitLeader()
            yield* remote.Set({ to: 5 })
            assert.strictEqual(yield* remote.Add({ by: 1 }), 7)
            assert.strictEqual(yield* remote.Total(), 7)
            yield* remote.Plan()
          }
        yield* cluster.advance("30 seconds")
        for (const nodeId of cluster.nodeIds) assert.strictEqual(yield* cluster.at(V1, nodeId).Total(), 1007)
      })
  )

it.effect("an old client's command is rejected if its payload or reply would be misread", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(V1, { size: 1 })
    yield* cluster.client(V1).Get()
    const old = cluster.remote(V0, "n1")
    for (const call of [Effect.asVoid(old.Get()), old.Label({ text: "b" })]) {
      const { message, outcome } = yield* Effect.flip(call)
      assert.deepStrictEqual([outcome, message.includes("upgrade the client")], ["none", true])
    }
  })
)

it.effect(
  "a client without the old class is rejected before the switch, also with an unchanged command",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V1, { size: 1, config: { maxMachineVersion: 0 } })
      const { reason } = yield* Effect.flip(
        cluster.remote(Alone, yield* cluster.awaitLeader()).Add({ by: 1 })
      )
      assert.deepInclude(specificOf(reason), { _tag: "VersionNotActive", needed: 1, current: 0 })
    })
)

it.effect("a new cluster begins with the version, restarts, and is upgraded further", () =>
  Effect.gen(function* () {
    const Next = define(name, { previous: Alone, migrate: (total) => total * 10 })
    const cluster = yield* RaftTest.make(Next, { config, startWith: Alone })
    assert.strictEqual(yield* cluster.client(Next).Add({ by: 2 }), 2)
    for (const machine of [Alone, Next])
      for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, machine)
    yield* cluster.advance("2 seconds")
    assert.strictEqual(yield* cluster.client(Next).Total(), 20)
    assert.deepInclude((yield* cluster.node("n1").status).machines[0]!, { version: 2, oldestVersion: 2 })
  })
)

it.effect("layerMemory accepts the first command at once", () =>
  Effect.provide(
    Alone.use((machine) => Effect.map(machine.Add({ by: 2 }), (total) => assert.strictEqual(total, 2))),
    Alone.layerMemory
  )
)

it.effect("a node refuses a log of the old version, and starts again with the old class", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(V1, { size: 1, config: { maxMachineVersion: 0 } })
    yield* cluster.client(V1).Add({ by: 2 })
    assert.deepInclude((yield* cluster.node("n1").status).machines[0]!, { oldestVersion: 0 })
    const { message } = yield* Effect.flip(cluster.deploy("n1", Alone))
    assert.include(message, "needs version 0 of test/Deleted, but this binary begins with version 1")
    yield* cluster.deploy("n1", V1)
    assert.strictEqual(yield* cluster.client(V1).Total(), 2)
  })
)

it.each([
  ["Command", V0.internals.machine.command.encode({ _tag: "Plan" })],
  [Kind.Upgrade, UpgradeEntry.toPayload(0)]
] as const)("a new member does not apply a leader's %s entry of the old version", (kind, payload) => {
  const { machine } = Alone.internals
  const entry = { index: 1, term: 1, timestampMillis: 0, kind, machine: machine.id, payload } as LogEntry
  assert.throws(() => new Replicas([machine]).routeEntry(entry), "needs version 0")
})

it.each([
  ["set version or previous, not both", { previous: V0, version: 1 }],
  ["version is -1, but must be an integer", { state, initial: 0, version: -1 }]
])("a wrong version throws: %s", (message, definition) =>
  assert.throws(() => define(name, definition as never), message)
)
