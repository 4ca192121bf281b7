/**
 * Tests nodes and clients that have different versions of a state machine.
 *
 * The _switch_ is the log entry at which all nodes move to a new version, and migrate their state. Before it,
 * a node with the new binary must behave exactly like one with the old binary.
 * `replica/machine-version.slow.test.ts` tests when the switch happens.
 *
 * Most tests use real nodes in a test cluster. There, `startWith` is the binary with which the nodes start,
 * `deploy` restarts a node with another binary, and `remote(V0, …)` is a client that has only `V0`.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { simulateSeed } from "@effect-raft/testing/unstable"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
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
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

class Negative extends Schema.TaggedError<Negative>()("Negative", {}) {}

/** A counter that refuses to add a negative number. */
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

/** Counts the calls of `migrate` in `V1`. The test that reads it resets it first. */
let migrations = 0

/**
 * The state gains a note, which shows what has last written it. `Add` now accepts negative numbers, `Set` has
 * a new optional field, `Clear` is gone, and `Note` and `LastNote` are new.
 */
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

/** Drops all earlier methods. Its state is a list that begins with the total and the note of `V1`. */
class V2 extends StateMachine.Service<V2>()("test/Versions", {
  previous: V1,
  without: ["Add", "Set", "Note", "Total", "LastNote"],
  state: Schema.Array(Schema.String),
  migrate: ({ note, total }) => [`${total}`, note],
  commands: { Push: { apply: (lines) => ({ state: [...lines, "pushed"] }) } }
}) {}

/** Keeps a cluster from switching, whatever binaries its nodes have. */
const stayAtVersion0 = { maxMachineVersion: 0 }

/** The version that is active on a node, which may be older than the newest one in its binary. */
const versionOf = (node: Pick<RaftNode["Service"], "status">) =>
  Effect.map(node.status, ({ machines }) => machines[0]!.version)

/** Applies a log entry without a node, and returns its result. It throws where a node would stop. */
const applyEntry = (
  replicas: Replicas,
  entry: { index: number; kind: LogEntry["kind"]; machine: number; payload: Uint8Array }
) => replicas.routeEntry({ term: 1, timestampMillis: 0, ...entry } as LogEntry)

describe("before the switch", () => {
  it.effect(
    "a new binary runs the previous handlers, and migrates a copy of the state for the reads that need it",
    () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(V1, { size: 1, config: stayAtVersion0 })
        const client = cluster.client(V1)
        assert.strictEqual(yield* client.Add({ by: 2 }), 2)
        assert.instanceOf(yield* Effect.flip(client.Add({ by: -1 })), Negative)

        // Version 0 has this query, so it needs no migration.
        migrations = 0
        assert.strictEqual(yield* client.Total(), 2)
        assert.strictEqual(migrations, 0)

        // These three reads need the state of version 1, and share one migration.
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
    it.effect(
      `a node with the binary ${startWith.name} refuses new commands and fields, but serves the rest`,
      () =>
        Effect.gen(function* () {
          const cluster = yield* RaftTest.make(V1, { size: 1, config: stayAtVersion0, startWith })
          const remote = cluster.remote(V1, "n1")
          const callsThatNeedVersion1 = [
            cluster.client(V1).Note({ note: "" }),
            cluster.at(V1, "n1").Set({ to: 1, note: "" }),
            cluster.drive(remote.Set({ to: 1, note: "" }))
          ]
          for (const call of callsThatNeedVersion1) {
            const error = yield* Effect.flip(call)
            const reason = error._tag === "RaftError" ? specificOf(error.reason) : error
            assert.deepInclude(reason, { _tag: "VersionNotActive", needed: 1, current: 0 })
          }

          assert.strictEqual(yield* cluster.drive(remote.Add({ by: 1 })), 1)
          assert.deepStrictEqual(yield* cluster.drive(remote.state()), { total: 1, note: "migrated" })
        })
    )

  if (includesSlow)
    it.effect("mixed binaries agree on digests and exchange snapshots, and all can be rolled back", () =>
      Effect.gen(function* () {
        const config = {
          ...stayAtVersion0,
          consistencyCheckInterval: "200 millis",
          snapshotEveryEntries: 5,
          snapshotTrailingEntries: 0
        } as const
        // The test cluster fails the test if the digests of two nodes differ.
        const cluster = yield* RaftTest.make(V1, { config, startWith: V0 })
        const writesPerDeploy = 12
        const write = Effect.replicateEffect(
          Effect.andThen(cluster.client(V1).Add({ by: 1 }), cluster.advance("50 millis")),
          writesPerDeploy
        )

        // Upgrade each node, and then roll each back. A node misses so many writes that it needs a snapshot.
        const binaries = [V1, V0]
        for (const machine of binaries)
          for (const nodeId of cluster.nodeIds) {
            yield* cluster.stop(nodeId)
            yield* write
            yield* cluster.deploy(nodeId, machine)
            yield* cluster.advance("1 second")
          }

        const total = binaries.length * cluster.nodeIds.length * writesPerDeploy
        for (const nodeId of cluster.nodeIds) {
          assert.deepStrictEqual(cluster.stateOf(V1, nodeId), { total, note: "migrated" })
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

  it.effect(
    "a node goes from version 0 straight to 2, and after a restart replays its log across the switch",
    () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make(V2, { size: 1, startWith: V0 })
        yield* cluster.remote(V0, "n1").Add({ by: 7 })
        yield* cluster.deploy("n1", V2)
        yield* cluster.client(V2).Push()
        yield* cluster.restart("n1")
        assert.deepStrictEqual(yield* cluster.client(V2).state(), ["7", "migrated", "pushed"])
      })
  )

  it.effect("an old client's commands go to the new handlers, and a dropped command is refused", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V1, { size: 1 })
      // This command needs version 1, so the switch has happened when it returns.
      yield* cluster.client(V1).Note({ note: "" })

      // Only the new handlers write a note, and accept a negative number.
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
      `at version 1, every node with the binary ${machine.name} keeps a dropped command out of the log`,
      () =>
        Effect.gen(function* () {
          const cluster = yield* RaftTest.make(machine as typeof V1, { config: { maxMachineVersion: 1 } })
          const leader = cluster.node(yield* cluster.awaitLeader())
          const lastIndex = Effect.map(leader.status, (status) => status.lastIndex)
          // Wait for the switch to version 1.
          yield* cluster.advance("2 seconds")
          const lastIndexBefore = yield* lastIndex

          for (const nodeId of cluster.nodeIds) {
            const error = yield* Effect.flip(cluster.remote(V0, nodeId).Clear())
            assert.deepNestedInclude(error, { "reason.cause._tag": "InvalidCommand", outcome: "none" })
            assert.include(error.message, "version 1 of test/Versions does not accept the command Clear")
          }
          assert.strictEqual(yield* lastIndex, lastIndexBefore)
        })
    )

  it("a dropped command is rejected as a proposal, and fails if it is already in the log", () => {
    // There is no node here. `Replicas` applies log entries, and `ProposalCheck` decides what may enter the
    // log.
    const { machine } = V1.internals
    const payload = V0.internals.machine.command.encode({ _tag: "Clear" })
    const replicas = new Replicas([machine])
    const check = ProposalCheck.make("n1", MachineConfig.make({}), replicas, () => undefined)
    const proposal = { kind: "Command", machine: machine.id, payload } as const

    // The check returns the proposal while version 0 is active, and an error after the switch.
    assert.propertyVal(check(proposal), "kind", "Command")
    const newVersion = 1
    replicas.all[0]!.upgrade(replicas.clock, newVersion)
    assert.propertyVal(check(proposal), "_tag", "InvalidCommand")

    assert.deepInclude(applyEntry(replicas, { index: 1, ...proposal }), {
      _tag: "CommandFailed",
      isApplied: false
    })
  })

  it.effect("every node has logged the switch once", () => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V2)
      yield* cluster.advance("5 seconds")
      const switches = logs.entries.filter(({ text }) => text.endsWith("has switched to version 2"))
      assert.lengthOf(switches, 3)
      assert.sameMembers(
        switches.map(({ annotations }) => annotations["nodeId"]),
        [...cluster.nodeIds]
      )
    }).pipe(Effect.provide(logs.layer))
  })
})

describe("a command whose Schema has a different filter in the next version", () => {
  const commandsWith = (accepts: (by: number) => boolean) => ({
    Add: {
      payload: { by: Schema.Int.check(Schema.makeFilter(accepts)) },
      apply: (total: number, { by }: { readonly by: number }) => ({ state: total + by })
    }
  })
  // Only `Old` accepts adding 1, and only `New` accepts adding 2.
  class Old extends StateMachine.Service<Old>()("test/Filters", {
    state: Schema.Int,
    initial: 0,
    commands: commandsWith((by) => by !== 2)
  }) {}
  class New extends StateMachine.Service<New>()("test/Filters", {
    previous: Old,
    commands: commandsWith((by) => by !== 1)
  }) {}

  it.effect("is replayed with the Schema of the version that first applied it", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(New, { size: 1, startWith: Old })
      yield* cluster.remote(Old, "n1").Add({ by: 1 })
      yield* cluster.deploy("n1", New)
      assert.strictEqual(yield* cluster.client(New).state(), 1)
    })
  )

  it.effect("is refused before the switch if the previous version cannot decode it", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(New, { size: 1, config: stayAtVersion0 })
      yield* cluster.awaitLeader()
      for (const methods of [cluster.client(New), cluster.at(New, "n1")]) {
        const error = yield* Effect.flip(methods.Add({ by: 2 }))
        assert.strictEqual(specificOf(error.reason)._tag, "InvalidCommand")
      }
    })
  )

  it("fails without stopping the node if it follows the switch in the log, and the new filter refuses it", () => {
    const machine = New.internals.machine.id
    const replicas = new Replicas([New.internals.machine])
    const switchToVersion1 = UpgradeEntry.toPayload(1)
    applyEntry(replicas, { index: 1, kind: Kind.Upgrade, machine, payload: switchToVersion1 })

    const command: StateMachine.CommandOf<typeof Old> = { _tag: "Add", by: 1 }
    const payload = Old.internals.machine.command.encode(command)
    assert.deepInclude(applyEntry(replicas, { index: 2, kind: "Command", machine, payload }), {
      _tag: "CommandFailed",
      isApplied: false
    })

    // The same goes for a command that this binary does not know, because a version whose class has been
    // deleted may have had it. A command begins with four bytes that identify its method.
    const unknownCommand = new Uint8Array(4)
    const result = applyEntry(replicas, { index: 3, kind: "Command", machine, payload: unknownCommand })
    assert.propertyVal(result, "_tag", "CommandFailed")
  })
})

/** Describes a mutable state whose snapshot is its JSON. */
const jsonStructure = <State>(): StateMachine.Structure<State> => ({
  snapshot: (state) => [new TextEncoder().encode(JSON.stringify(state))],
  restore: () => {
    let text = ""
    return {
      add: (chunk) => {
        text += new TextDecoder().decode(chunk)
      },
      finish: () => JSON.parse(text) as State
    }
  }
})

describe("a state that is a Structure", () => {
  /** Counts the calls of `Push` with an array. */
  class OldTally extends StateMachine.Service<OldTally>()("test/Structure", {
    state: jsonStructure<Array<number>>(),
    initial: () => [],
    commands: {
      Push: {
        success: Schema.Int,
        apply: (state) => {
          state.push(0)
          return { state, success: state.length }
        }
      }
    }
  }) {}

  /** The next version, which counts them with a number. */
  class NewTally extends StateMachine.Service<NewTally>()("test/Structure", {
    previous: OldTally,
    state: jsonStructure<{ count: number }>(),
    migrate: ({ length }) => ({ count: length }),
    commands: {
      Push: {
        success: Schema.Int,
        apply: (state) => {
          state.count += 1
          return { state, success: state.count }
        }
      }
    }
  }) {}

  it.effect("is migrated, and restored from a snapshot of either version", () =>
    Effect.gen(function* () {
      const config = { snapshotEveryEntries: 2, snapshotTrailingEntries: 0 }
      const cluster = yield* RaftTest.make(NewTally, { size: 1, config, startWith: OldTally })

      // Each round pushes four times, which causes a snapshot, and restarts the node with the new binary.
      for (const { count, snapshotVersion } of [
        { count: 4, snapshotVersion: 0 },
        { count: 8, snapshotVersion: 1 },
        { count: 12, snapshotVersion: 1 }
      ]) {
        yield* Effect.replicateEffect(cluster.client(NewTally).Push(), 4)
        assert.deepStrictEqual(cluster.stateOf(NewTally, "n1"), { count })
        // `oldestVersion` is the version at which a restart begins.
        const { machines } = yield* cluster.node("n1").status
        assert.strictEqual(machines[0]!.oldestVersion, snapshotVersion)
        yield* cluster.deploy("n1", NewTally)
        yield* cluster.advance("1 second")
      }
      const restores = cluster.trace().filter((line) => line.includes("Restored"))
      assert.lengthOf(restores, 3)
      assert.strictEqual(yield* versionOf(cluster.node("n1")), 1)
    })
  )
})

if (includesSlow)
  it("a simulation runs the newest version", () => {
    // Each simulated client alternates between reading the first line and `Push`, which only `V2` has.
    const firstLine = (lines: ReadonlyArray<string>) => lines[0]
    const next = ({ last }: { readonly last?: { readonly input: unknown } | undefined }) =>
      last?.input === firstLine ? ({ _tag: "Push" } as const) : firstLine
    const seed = 1
    const { failure, history } = simulateSeed(V2, RaftTest.workload(V2, { next }), seed, {
      duration: "3 seconds",
      faults: "none",
      size: 3
    })
    assert.isUndefined(failure)
    // A read returns the total 0 that the migration has made the first line, and `Push` returns nothing.
    const answers = history.flatMap(({ outcome }) => (outcome._tag === "Ok" ? [outcome.output.value] : []))
    assert.sameMembers([...new Set(answers)], ["0", undefined])
  })

it("a version with a different name than the previous one is refused", () => {
  assert.throws(
    () => StateMachine.Service<never>()("test/Other", { previous: V0 }),
    /all versions need the same name/
  )
})

it("a command's header names the first version that understands it, in bytes that must never change", () => {
  // Existing logs contain these headers. Each part is a little-endian word, in hex (see `Codecs.ts`).
  const idOfAdd = "14aac39d"
  const idOfSet = "a39eb128"
  const versionMarker = "1e4521d4"
  const version1 = "01000000"
  const hexOf = (command: StateMachine.CommandOf<typeof V1>) =>
    Buffer.from(V1.internals.machine.command.encode(command)).toString("hex")

  // A command that version 0 understands has only the id of its method.
  assert.match(hexOf({ _tag: "Add", by: 1 }), new RegExp(`^${idOfAdd}`))
  assert.match(hexOf({ _tag: "Set", to: 1 }), new RegExp(`^${idOfSet}`))
  // The field `note` needs version 1.
  assert.match(hexOf({ _tag: "Set", to: 1, note: "" }), new RegExp(`^${versionMarker}${version1}${idOfSet}`))
})
