/**
 * Versions of a `StateMachine` side by side. replica/machine-version.slow.test.ts has the rules for the
 * switch itself.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { simulateSeed } from "@effect-raft/testing/unstable"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import type { RaftNode } from "../../../src/RaftNode.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import type { LogEntry } from "../../../src/internal/raft/model/LogEntry.ts"
import { MachineConfig } from "../../../src/internal/machines/model/MachineConfig.ts"
import * as UpgradeEntry from "../../../src/internal/machines/model/UpgradeEntry.ts"
import * as ProposalCheck from "../../../src/internal/machines/replica/ProposalCheck.ts"
import { Replicas } from "../../../src/internal/machines/replica/Replicas.ts"
import { specificOf } from "../../../src/RaftError.ts"
import { Kind } from "../../../src/internal/machines/model/EntryKinds.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

class Negative extends Schema.TaggedError<Negative>()("Negative", {}) {}

class V0 extends StateMachine.Service<V0>()("test/Versions", {
  state: Schema.Int,
  initial: 0,
  commands: {
    Add: {
      payload: { by: Schema.Int },
      success: Schema.Int,
      error: Negative,
      apply: (total, { by }) =>
        by < 0 ? { error: new Negative() } : { state: total + by, success: total + by }
    },
    Set: { payload: { to: Schema.Int }, apply: (_, { to }) => ({ state: to }) },
    Clear: { apply: () => ({ state: 0 }) }
  },
  queries: { Total: { success: Schema.Int, read: (total) => total } }
}) {}

let migrations = 0

/** `Add` has a new handler, `Set` a new field, `Clear` is gone and `Note` is new. */
class V1 extends StateMachine.Service<V1>()("test/Versions", {
  previous: V0,
  without: ["Clear"],
  state: Schema.Struct({ total: Schema.Int, note: Schema.String }),
  migrate: (total) => {
    migrations += 1
    return { total, note: "migrated" }
  },
  commands: {
    Add: {
      payload: { by: Schema.Int },
      success: Schema.Int,
      error: Negative,
      apply: ({ total }, { by }) => ({ state: { total: total + by, note: "added" }, success: total + by })
    },
    Set: {
      payload: { to: Schema.Int, note: Schema.optionalKey(Schema.String) },
      apply: (_, { note = "set", to }) => ({ state: { total: to, note } })
    },
    Note: { payload: { note: Schema.String }, apply: (state, { note }) => ({ state: { ...state, note } }) }
  },
  queries: {
    Total: { success: Schema.Int, read: ({ total }) => total },
    LastNote: { success: Schema.String, read: ({ note }) => note }
  }
}) {}

class V2 extends StateMachine.Service<V2>()("test/Versions", {
  previous: V1,
  without: ["Add", "Set", "Note", "Total", "LastNote"],
  state: Schema.Array(Schema.String),
  migrate: ({ note, total }) => [`${total}`, note],
  commands: { Push: { apply: (lines) => ({ state: [...lines, "pushed"] }) } }
}) {}

const held = { maxMachineVersion: 0 }

const versionOf = (node: Pick<RaftNode["Service"], "status">) =>
  Effect.map(node.status, ({ machines }) => machines[0]!.version)

describe("before the switch", () => {
  it.effect("a new binary runs the previous handlers, and presents the migrated state", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V1, { size: 1, config: held })
      const client = cluster.client(V1)
      assert.strictEqual(yield* client.Add({ by: 2 }), 2)
      assert.instanceOf(yield* Effect.flip(client.Add({ by: -1 })), Negative)
      migrations = 0
      assert.strictEqual(yield* client.Total(), 2)
      assert.strictEqual(migrations, 0)
      assert.strictEqual(yield* client.LastNote(), "migrated")
      assert.deepStrictEqual(yield* client.state(), { total: 2, note: "migrated" })
      assert.strictEqual(
        yield* cluster.machineNode(V1, "n1").read(({ note }) => note, { consistency: "stale" }),
        "migrated"
      )
      assert.strictEqual(migrations, 1)
    })
  )

  for (const startWith of [V0, V1])
    it.effect(`new commands and fields are refused by ${startWith.name}, also from a remote client`, () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(V1, { size: 1, config: held, startWith })
        const remote = cluster.remote(V1, "n1")
        for (const call of [
          cluster.client(V1).Note({ note: "" }),
          cluster.at(V1, "n1").Set({ to: 1, note: "" }),
          cluster.drive(remote.Set({ to: 1, note: "" }))
        ])
          assert.deepInclude(
            yield* Effect.map(Effect.flip(call), (error) =>
              error._tag === "RaftError" ? specificOf(error.reason) : error
            ),
            {
              _tag: "VersionNotActive",
              needed: 1,
              current: 0
            }
          )
        assert.strictEqual(yield* cluster.drive(remote.Add({ by: 1 })), 1)
        assert.deepStrictEqual(yield* cluster.drive(remote.state()), { total: 1, note: "migrated" })
      })
    )

  if (includesSlow)
    it.effect("mixed binaries agree on digests and exchange snapshots, and all can be rolled back", () =>
      Effect.gen(function* () {
        const config = {
          ...held,
          consistencyCheckInterval: "200 millis",
          snapshotEveryEntries: 5,
          snapshotTrailingEntries: 0
        } as const
        const cluster = yield* RaftTest.make(V1, { config, startWith: V0 })
        const write = Effect.replicateEffect(
          Effect.andThen(cluster.client(V1).Add({ by: 1 }), cluster.advance("50 millis")),
          12
        )
        for (const machine of [V1, V0])
          for (const nodeId of cluster.nodeIds) {
            yield* cluster.stop(nodeId)
            yield* write
            yield* cluster.deploy(nodeId, machine)
            yield* cluster.advance("1 second")
          }
        for (const nodeId of cluster.nodeIds) {
          assert.deepStrictEqual(cluster.stateOf(V1, nodeId), { total: 72, note: "migrated" })
          assert.strictEqual(yield* versionOf(cluster.node(nodeId)), 0)
        }
        assert.include(cluster.trace().join("\n"), "InstallSnapshot")
      })
    )
})

describe("after the switch", () => {
  it.effect("a new cluster accepts the newest commands from its first call", () =>
    Effect.gen(function* () {
      const client = (yield* RaftTest.make(V2)).client(V2)
      yield* client.Push()
      assert.deepStrictEqual(yield* client.state(), ["0", "migrated", "pushed"])
    })
  )

  it.effect("a binary skips a version, and replays a log from before the switch", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V2, { size: 1, startWith: V0 })
      yield* cluster.remote(V0, "n1").Add({ by: 7 })
      yield* cluster.deploy("n1", V2)
      yield* cluster.client(V2).Push()
      yield* cluster.restart("n1")
      assert.deepStrictEqual(yield* cluster.client(V2).state(), ["7", "migrated", "pushed"])
    })
  )

  it.effect("an old client's commands go to the new handlers if these accept the payload", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V1, { size: 1 })
      yield* cluster.client(V1).Note({ note: "" })
      const old = cluster.remote(V0, "n1")
      yield* cluster.drive(old.Set({ to: 5 }))
      assert.deepStrictEqual(cluster.stateOf(V1, "n1"), { total: 5, note: "set" })
      assert.strictEqual(yield* cluster.drive(old.Add({ by: -1 })), 4)
      assert.strictEqual(yield* cluster.drive(old.Total()), 4)
      const error = yield* Effect.flip(cluster.drive(old.Clear()))
      assert.propertyVal(error, "outcome", "none")
      assert.include(error.message, "does not accept the command Clear of version 0; upgrade the client")
    })
  )

  for (const machine of [V1, V2])
    it.effect(
      `a command that version 1 lacks is rejected before the log by every node of ${machine.name}`,
      () =>
        Effect.gen(function* () {
          const cluster = yield* RaftTest.make(machine as typeof V1, { config: { maxMachineVersion: 1 } })
          const lastIndex = Effect.map(
            cluster.node(yield* cluster.awaitLeader()).status,
            (status) => status.lastIndex
          )
          yield* cluster.advance("2 seconds")
          const before = yield* lastIndex
          for (const nodeId of cluster.nodeIds) {
            const error = yield* Effect.flip(cluster.remote(V0, nodeId).Clear())
            assert.deepNestedInclude(error, { "reason.cause._tag": "InvalidCommand", outcome: "none" })
            assert.include(error.message, "version 1 of test/Versions does not accept the command Clear")
          }
          assert.strictEqual(yield* lastIndex, before)
        })
    )

  it("the bytes of such a command are rejected too, and fail if they are in the log already", () => {
    const { machine } = V1.internals
    const payload = V0.internals.machine.command.encode({ _tag: "Clear" })
    const replicas = new Replicas([machine])
    const check = ProposalCheck.make("n1", MachineConfig.make({}), replicas)
    const proposal = { kind: "Command", machine: machine.id, payload } as const
    assert.propertyVal(check(proposal), "kind", "Command")
    replicas.all[0]!.upgrade(replicas.clock, 1)
    assert.propertyVal(check(proposal), "_tag", "InvalidCommand")
    const entry = { index: 1, term: 1, timestampMillis: 0, ...proposal } as LogEntry
    assert.deepInclude(replicas.routeEntry(entry), { _tag: "CommandFailed", isApplied: false })
  })

  it.effect("every node has logged the switch once", () => {
    const lines: Array<string> = []
    return Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V2)
      yield* cluster.advance("5 seconds")
      assert.lengthOf(
        lines.filter((line) => line.endsWith("has switched to version 2")),
        3
      )
    }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])))
  })
})

describe("a command with another filter in the next version", () => {
  const commandsWith = (accepts: (n: number) => boolean) => ({
    Add: {
      payload: { by: Schema.Int.check(Schema.makeFilter(accepts)) },
      apply: (total: number, { by }: { readonly by: number }) => ({ state: total + by })
    }
  })
  class Old extends StateMachine.Service<Old>()("test/Filters", {
    state: Schema.Int,
    initial: 0,
    commands: commandsWith((by) => by !== 2)
  }) {}
  class New extends StateMachine.Service<New>()("test/Filters", {
    previous: Old,
    commands: commandsWith((by) => by !== 1)
  }) {}

  it.effect("is replayed with the Schema of its version", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(New, { size: 1, startWith: Old })
      yield* cluster.remote(Old, "n1").Add({ by: 1 })
      yield* cluster.deploy("n1", New)
      assert.strictEqual(yield* cluster.client(New).state(), 1)
    })
  )

  it.effect("is refused before the switch if the previous version cannot decode it", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(New, { size: 1, config: held })
      yield* cluster.awaitLeader()
      for (const methods of [cluster.client(New), cluster.at(New, "n1")])
        assert.strictEqual(
          specificOf((yield* Effect.flip(methods.Add({ by: 2 }))).reason)._tag,
          "InvalidCommand"
        )
    })
  )

  it("fails, and does not stop the node, if it follows the switch in the log", () => {
    const replica = new Replicas([New.internals.machine])
    const apply = (index: number, kind: LogEntry["kind"], payload: Uint8Array) =>
      replica.routeEntry({
        index,
        term: 1,
        timestampMillis: 0,
        kind,
        machine: New.internals.machine.id,
        payload
      } as LogEntry)
    apply(1, Kind.Upgrade, UpgradeEntry.toPayload(1))
    const command: StateMachine.CommandOf<typeof Old> = { _tag: "Add", by: 1 }
    assert.deepInclude(apply(2, "Command", Old.internals.machine.command.encode(command)), {
      _tag: "CommandFailed",
      isApplied: false
    })
    // A deleted version may have had this command.
    assert.propertyVal(apply(3, "Command", new Uint8Array(4)), "_tag", "CommandFailed")
  })
})

it.effect("a Structure is migrated, and restored from a snapshot of either version", () =>
  Effect.gen(function* () {
    const structure = <State>(): StateMachine.Structure<State> => ({
      snapshot: (state) => [new TextEncoder().encode(JSON.stringify(state))],
      restore: () => {
        let text = ""
        return {
          add: (chunk) => void (text += new TextDecoder().decode(chunk)),
          finish: () => JSON.parse(text) as State
        }
      }
    })
    class Old extends StateMachine.Service<Old>()("test/Structure", {
      state: structure<Array<number>>(),
      initial: () => [],
      commands: { Push: { success: Schema.Int, apply: (state) => ({ state, success: state.push(0) }) } }
    }) {}
    class New extends StateMachine.Service<New>()("test/Structure", {
      previous: Old,
      state: structure<{ count: number }>(),
      migrate: ({ length }) => ({ count: length }),
      commands: { Push: { success: Schema.Int, apply: (state) => ({ state, success: ++state.count }) } }
    }) {}
    const config = { snapshotEveryEntries: 2, snapshotTrailingEntries: 0 }
    const cluster = yield* RaftTest.make(New, { size: 1, config, startWith: Old })
    for (const count of [4, 8, 12]) {
      yield* Effect.replicateEffect(cluster.client(New).Push(), 4)
      assert.deepStrictEqual(cluster.stateOf(New, "n1"), { count })
      yield* cluster.deploy("n1", New)
      yield* cluster.advance("1 second")
    }
    assert.strictEqual(yield* versionOf(cluster.node("n1")), 1)
  })
)

if (includesSlow)
  it("a simulation runs the newest version", () => {
    const firstLine = (lines: ReadonlyArray<string>) => lines[0]
    const next = ({ last }: { readonly last?: { readonly input: unknown } | undefined }) =>
      last?.input === firstLine ? ({ _tag: "Push" } as const) : firstLine
    const { failure, history } = simulateSeed(V2, RaftTest.workload(V2, { next }), 1, {
      duration: "3 seconds",
      faults: "none",
      size: 3
    })
    assert.isUndefined(failure)
    const answers = history.flatMap(({ outcome }) => (outcome._tag === "Ok" ? [outcome.output.value] : []))
    assert.sameMembers([...new Set(answers)], ["0", undefined])
  })

it("a version with a different name than the previous one is refused", () => {
  assert.throws(
    () => StateMachine.Service<never>()("test/Other", { previous: V0 }),
    /all versions need the same name/
  )
})

it("a command names the first version that understands it, in a format that logs contain", () => {
  const headerOf = (command: StateMachine.CommandOf<typeof V1>, bytes: number) =>
    Buffer.from(V1.internals.machine.command.encode(command)).toString("hex", 0, bytes)
  assert.deepStrictEqual(
    [
      headerOf({ _tag: "Add", by: 1 }, 4),
      headerOf({ _tag: "Set", to: 1 }, 4),
      headerOf({ _tag: "Set", to: 1, note: "" }, 12)
    ],
    ["14aac39d", "a39eb128", "1e4521d401000000a39eb128"]
  )
})
