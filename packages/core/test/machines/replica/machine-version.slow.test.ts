/**
 * Tests the rolling upgrade of a state machine. The nodes get the new binary one after the other, while the
 * group continues with the old version. Once every member supports the new version, all _switch_ to it at one
 * index of the log.
 *
 * The tests run three real nodes, n1 to n3, on virtual time. A _program_ stands for a node's binary: it is
 * the class of the newest version that the node supports. The state is a list that records the upgrade: "a@0"
 * is the text "a", appended under version 0, and "0->1" is added by the migration to version 1.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as StateMachine from "../../../src/StateMachine.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { onVirtualTime } from "../../../../../tests/support/ClusterTest.ts"
import * as LogCapture from "../../../../../tests/support/LogCapture.ts"
import * as ReplicaStatus from "../../../src/internal/machines/replica/ReplicaStatus.ts"
import { specificOf } from "../../../src/RaftError.ts"

const Texts = Schema.Array(Schema.String)
type Texts = typeof Texts.Type

/** Appends the text together with the active version, and replies with what it has appended. */
const Append = {
  payload: { text: Schema.String },
  success: Schema.String,
  apply: (texts: Texts, { text }: { readonly text: string }, { machineVersion }: StateMachine.ApplyMeta) => {
    const kept = `${text}@${machineVersion}`
    return { state: [...texts, kept], success: kept }
  }
}
const common = { state: Texts, commands: { Append } }
const migrateTo =
  (version: number) =>
  (texts: Texts): Texts => [...texts, `${version - 1}->${version}`]

class V0 extends StateMachine.Service<V0>()("test/Versioned", { ...common, initial: [] }) {}
class V1 extends StateMachine.Service<V1>()("test/Versioned", {
  ...common,
  previous: V0,
  migrate: migrateTo(1)
}) {}
class V2 extends StateMachine.Service<V2>()("test/Versioned", {
  ...common,
  previous: V1,
  migrate: migrateTo(2)
}) {}
class V3 extends StateMachine.Service<V3>()("test/Versioned", {
  ...common,
  previous: V2,
  migrate: migrateTo(3)
}) {}

type Program = TestCluster.Version
type VersionedCluster = TestCluster.ClusterOf<typeof V0>

interface Rolling {
  readonly cluster: VersionedCluster
  /** Starts or restarts a node with this program. */
  readonly install: (nodeId: NodeId, program: Program) => Effect.Effect<void>
}

/**
 * Defines a test on a cluster whose nodes all begin with `options.program`. The title is also the seed. With
 * `startDown`, the test starts the nodes itself.
 */
const rollingTest = (
  name: string,
  options: Omit<TestCluster.Options, "seed"> & { readonly program: Program },
  body: (rolling: Rolling) => Effect.Effect<void, unknown, Scope.Scope>
) =>
  it.effect(name, () =>
    onVirtualTime(
      name,
      Effect.gen(function* () {
        const programs = new Map<NodeId, Program>()
        const { program, ...rest } = options
        const programOf = (nodeId: NodeId) => programs.get(nodeId) ?? program
        const cluster = yield* TestCluster.make(V0, { ...rest, seed: name }, programOf)
        const install = (nodeId: NodeId, next: Program) =>
          Effect.suspend(() => {
            programs.set(nodeId, next)
            return Effect.orDie(cluster.restart(nodeId))
          })
        yield* body({ cluster, install })
      })
    )
  )

/** The version that is active on each node. */
const readVersions = (cluster: VersionedCluster) =>
  Effect.forEach(cluster.nodeIds, (nodeId) =>
    Effect.map(cluster.node(nodeId).status, ({ machines }) => machines[0]!.version)
  )

/** Reads the state at one node, whichever version that node runs. */
const readState = (cluster: VersionedCluster, nodeId: NodeId) =>
  cluster.drive(
    cluster
      .hosted(nodeId)
      .channel.local()
      .read((applied) => applied.state as Texts)
  )

/** The state of each node. */
const readStates = (cluster: VersionedCluster) =>
  Effect.forEach(cluster.nodeIds, (nodeId) => readState(cluster, nodeId))

describe("the switch", () => {
  rollingTest(
    "the group switches to the new version at one index when the last member has the new program",
    { size: 3, program: V0 },
    ({ cluster, install }) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        yield* cluster.at().Append({ text: "a" })

        // Until the last node has the new program, commands run under version 0.
        const rollOutTo = Effect.fnUntraced(function* (nodeId: NodeId) {
          assert.deepStrictEqual(yield* readVersions(cluster), [0, 0, 0])
          yield* install(nodeId, V1)
          yield* cluster.awaitLeader()
          yield* cluster.advance("300 millis")
        })
        yield* rollOutTo("n1")
        assert.strictEqual(yield* cluster.at().Append({ text: "during 0" }), "during 0@0")
        yield* rollOutTo("n2")
        assert.strictEqual(yield* cluster.at().Append({ text: "during 1" }), "during 1@0")
        yield* rollOutTo("n3")

        // The group switches, and every node has the migration between the same two commands.
        yield* cluster.advance("3 seconds")
        assert.deepStrictEqual(yield* readVersions(cluster), [1, 1, 1])
        assert.strictEqual(yield* cluster.at().Append({ text: "after" }), "after@1")
        for (const state of yield* readStates(cluster)) {
          assert.deepStrictEqual(state, ["a@0", "during 0@0", "during 1@0", "0->1", "after@1"])
        }
      })
  )

  rollingTest(
    "the group switches from version 0 to 3 with all three migrations, and a restart does not repeat them",
    { size: 3, program: V3 },
    ({ cluster, install }) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        yield* cluster.advance("3 seconds")
        assert.deepStrictEqual(yield* readVersions(cluster), [3, 3, 3])
        const [state] = yield* readStates(cluster)
        assert.deepStrictEqual(state, ["0->1", "1->2", "2->3"])

        // A restart of all nodes does not add the migrations again.
        for (const nodeId of cluster.nodeIds) yield* install(nodeId, V3)
        yield* cluster.awaitLeader()
        yield* cluster.advance("3 seconds")
        assert.strictEqual(yield* cluster.at().Append({ text: "x" }), "x@3")
        assert.deepStrictEqual((yield* readStates(cluster))[0], ["0->1", "1->2", "2->3", "x@3"])
      })
  )

  /**
   * Makes a version 2 whose first call of `migrate` cuts off the leader, and stores its id in `trial.leader`.
   * That call is the leader's trial on a copy of the state, just before it proposes the switch.
   */
  const makeV2ThatCutsOffLeader = (cluster: VersionedCluster) => {
    const trial: { leader?: NodeId } = {}
    class V2WithCut extends StateMachine.Service<V2WithCut>()("test/Versioned", {
      ...common,
      previous: V1,
      migrate: (texts) => {
        if (trial.leader === undefined) {
          trial.leader = cluster.leaders()[0]!
          cluster.network.pause(cluster.addressOf(trial.leader))
        }
        return migrateTo(2)(texts)
      }
    }) {}
    return { program: V2WithCut, trial }
  }

  rollingTest(
    "a new leader completes the switch if the old one crashes",
    { size: 3, program: V1 },
    ({ cluster, install }) =>
      Effect.gen(function* () {
        // The first leader switches to version 1 as soon as it is elected, so this crash comes right after a
        // switch.
        const leader = yield* cluster.awaitLeader()
        yield* cluster.kill(leader)
        yield* cluster.awaitLeader()
        yield* cluster.advance("1 second")
        yield* cluster.start(leader)
        yield* cluster.advance("3 seconds")
        assert.deepStrictEqual(yield* readVersions(cluster), [1, 1, 1])
        for (const state of yield* readStates(cluster)) assert.deepStrictEqual(state, ["0->1"])

        // The second crash comes in the middle of a switch.
        const { program, trial } = makeV2ThatCutsOffLeader(cluster)
        for (const nodeId of cluster.nodeIds) yield* install(nodeId, program)
        yield* cluster.until("a leader has begun the switch", () => trial.leader !== undefined)
        const interrupted = trial.leader!
        yield* cluster.kill(interrupted)
        for (const nodeId of cluster.nodeIds) assert.strictEqual(cluster.hosted(nodeId).replica.version(), 1)

        // Another node is elected, and the old leader comes back as its follower.
        yield* cluster.awaitLeader()
        cluster.network.resume(cluster.addressOf(interrupted))
        yield* cluster.start(interrupted)
        yield* cluster.advance("3 seconds")
        assert.deepStrictEqual(yield* readVersions(cluster), [2, 2, 2])
        for (const state of yield* readStates(cluster)) assert.deepStrictEqual(state, ["0->1", "1->2"])
      })
  )
})

describe("waiting for the slowest member", () => {
  rollingTest(
    "the group does not switch before all members have reported their version",
    { size: 3, program: V1, startDown: true },
    ({ cluster }) =>
      Effect.gen(function* () {
        yield* cluster.start("n1")
        yield* cluster.start("n2")
        yield* cluster.awaitLeader()
        yield* cluster.advance("5 seconds")
        assert.strictEqual(yield* cluster.at().Append({ text: "a" }), "a@0")

        yield* cluster.start("n3")
        yield* cluster.advance("3 seconds")
        assert.deepStrictEqual(yield* readVersions(cluster), [1, 1, 1])
        assert.strictEqual(yield* cluster.at().Append({ text: "b" }), "b@1")
      })
  )

  rollingTest(
    "the group uses version 1 while two members support version 3 and one only version 1",
    { size: 3, program: V3, startDown: true },
    ({ cluster, install }) =>
      Effect.gen(function* () {
        yield* install("n1", V1)
        yield* cluster.start("n2")
        yield* cluster.start("n3")
        yield* cluster.awaitLeader()
        yield* cluster.advance("5 seconds")
        const highest = Math.max(...(yield* readVersions(cluster)))
        // The leader proposes the highest version that all members support, whichever binary the leader has.
        assert.strictEqual(highest, 1)
        assert.strictEqual(yield* cluster.at().Append({ text: "x" }), "x@1")

        // Once the last member supports version 3 too, the group switches to it.
        yield* install("n1", V3)
        yield* cluster.advance("5 seconds")
        assert.deepStrictEqual(yield* readVersions(cluster), [3, 3, 3])
        for (const state of yield* readStates(cluster))
          assert.deepStrictEqual(state, ["0->1", "x@1", "1->2", "2->3"])
      })
  )

  /** A version 1 that only adds a command. */
  class WithNewCommand extends StateMachine.Service<WithNewCommand>()("test/Versioned", {
    previous: V0,
    commands: { Novel: Append }
  }) {}

  rollingTest(
    "a command of the next version is refused until all members support it",
    { size: 3, program: V0 },
    ({ cluster, install }) =>
      Effect.gen(function* () {
        yield* install("n1", WithNewCommand)
        yield* cluster.awaitLeader()
        // A client that already has the new class calls the one node that has it too.
        const novel = WithNewCommand.internals.makeMethods(cluster.channel("n1")).Novel({ text: "new" })
        const error = yield* Effect.flip(cluster.drive(novel))
        assert.nestedPropertyVal(error, "reason.cause._tag", "VersionNotActive")

        for (const nodeId of ["n2", "n3"]) yield* install(nodeId, WithNewCommand)
        yield* cluster.advance("3 seconds")
        assert.strictEqual(yield* cluster.drive(novel), "new@1")
      })
  )

  it.effect(
    "while the switch waits for a member that is down, the status names that member, and the two running nodes log two lines",
    () => {
      const logs = LogCapture.make()
      const test = Effect.gen(function* () {
        const cluster = yield* TestCluster.make(V1, { size: 3, seed: "1", startDown: true })
        const pending = () => {
          const { node, replica } = cluster.hosted("n1")
          return ReplicaStatus.describe(node, replica).pendingUpgrade
        }
        yield* cluster.start("n1")
        yield* cluster.start("n2")
        yield* cluster.advance("10 seconds")
        assert.deepStrictEqual(pending(), { version: 1, waitingFor: ["n3"] })

        yield* cluster.start("n3")
        yield* cluster.advance("3 seconds")
        assert.isUndefined(pending())
        const waits = logs.lines.filter((line) => line.includes("is waiting for"))
        assert.lengthOf(waits, 2)
        assert.include(waits[0], "Version 1 of the state machine test/Versioned is waiting for n3.")
      })
      return onVirtualTime("1", Effect.provide(test, logs.layer))
    }
  )
})

describe("a wrong program", () => {
  // The node finds the switch either in its log, or in a snapshot that has replaced that part of the log.
  for (const { from, snapshotEveryEntries } of [
    { from: "the log", snapshotEveryEntries: 1_000_000 },
    { from: "a snapshot", snapshotEveryEntries: 3 }
  ]) {
    rollingTest(
      `a node that is restarted with an older program stops with BinaryTooOld when it finds the switch in ${from}`,
      { size: 3, program: V1, config: { snapshotEveryEntries, snapshotTrailingEntries: 0 } },
      ({ cluster, install }) =>
        Effect.gen(function* () {
          yield* cluster.awaitLeader()
          yield* cluster.advance("3 seconds")
          // The group is at version 1 by now. These are enough entries for a snapshot after the switch, if
          // one is due.
          for (let i = 0; i < 8; i++) yield* cluster.at().Append({ text: `${i}` })
          yield* cluster.advance("1 second")

          // One node is rolled back to a program that has only version 0.
          yield* cluster.expectFailure("BinaryTooOld", "n1")
          yield* install("n1", V0)
          const error = yield* cluster.drive(Effect.flip(cluster.node("n1").failure))
          assert.deepInclude(specificOf(error.reason), { _tag: "BinaryTooOld", version: 1, supported: 0 })
          assert.match(error.message, /with a binary that has version 1; its data is intact/)

          // With the new program again, it has the same state as its peer.
          yield* install("n1", V1)
          yield* cluster.advance("1 second")
          assert.deepStrictEqual(yield* readVersions(cluster), [1, 1, 1])
          const [stateOfN1, stateOfN2] = yield* readStates(cluster)
          assert.deepStrictEqual(stateOfN1, stateOfN2)
          assert.deepStrictEqual(stateOfN1!.slice(0, 2), ["0->1", "0@1"])
        })
    )
  }

  /** A version 1 whose `migrate` works only on the empty initial state. */
  class Throwing extends StateMachine.Service<Throwing>()("test/Versioned", {
    ...common,
    previous: V0,
    migrate: (texts) => {
      if (texts.length > 0) throw new Error("a mistake")
      return texts
    }
  }) {}

  /** A version 1 whose `migrate` puts a number into the list of strings. */
  class Unencodable extends StateMachine.Service<Unencodable>()("test/Versioned", {
    ...common,
    previous: V0,
    // @ts-expect-error a number is not a string
    migrate: () => [1]
  }) {}

  for (const { fault, faulty } of [
    { fault: "throws", faulty: Throwing },
    { fault: "returns a state that does not match the schema", faulty: Unencodable }
  ]) {
    rollingTest(
      `if migrate ${fault}, the group stays at version 0, and can be rolled back or get a correct version 1`,
      { size: 3, program: V0 },
      ({ cluster, install }) =>
        Effect.gen(function* () {
          yield* cluster.expectFailure("the upgrade to version 1 failed")
          yield* cluster.awaitLeader()
          yield* cluster.at().Append({ text: "a" })

          // The group stays at version 0 with the faulty program, and after a rollback.
          for (const program of [faulty, V0]) {
            for (const nodeId of cluster.nodeIds) yield* install(nodeId, program)
            yield* cluster.advance("3 seconds")
            assert.strictEqual(yield* cluster.at().Append({ text: "b" }), "b@0")
          }

          // A correct version 1 then becomes active.
          for (const nodeId of cluster.nodeIds) yield* install(nodeId, V1)
          yield* cluster.advance("3 seconds")
          assert.deepStrictEqual(yield* readState(cluster, "n1"), ["a@0", "b@0", "b@0", "0->1"])
        })
    )
  }
})
