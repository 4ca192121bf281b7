/**
 * A rolling upgrade of the state machine: nodes get the new binary one after the other, the group continues
 * with the old version meanwhile, and all copies switch at one index of the log.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as StateMachine from "../../../src/StateMachine.ts"
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { virtually } from "../../../../../tests/support/ClusterTest.ts"
import * as ReplicaStatus from "../../../src/internal/machines/replica/ReplicaStatus.ts"
import { specificOf } from "../../../src/RaftError.ts"

const state = Schema.Array(Schema.String)
type Texts = typeof state.Type

/** Each command is kept with the version that was in force; a migration adds an item. */
const Append = {
  payload: { text: Schema.String },
  success: Schema.String,
  apply: (texts: Texts, { text }: { readonly text: string }, { machineVersion }: StateMachine.ApplyMeta) => {
    const kept = `${text}@${machineVersion}`
    return { state: [...texts, kept], success: kept }
  }
}
const common = { state, commands: { Append } }
const migrateTo =
  (version: number) =>
  (texts: Texts): Texts => [...texts, `${version - 1}->${version}`]

class Old extends StateMachine.Service<Old>()("test/Versioned", { ...common, initial: [] }) {}
class New extends StateMachine.Service<New>()("test/Versioned", {
  ...common,
  previous: Old,
  migrate: migrateTo(1)
}) {}
class Newer extends StateMachine.Service<Newer>()("test/Versioned", {
  ...common,
  previous: New,
  migrate: migrateTo(2)
}) {}
class Newest extends StateMachine.Service<Newest>()("test/Versioned", {
  ...common,
  previous: Newer,
  migrate: migrateTo(3)
}) {}

type Program = TestCluster.Version
type VersionedCluster = TestCluster.ClusterOf<typeof Old>

interface Rolling {
  readonly cluster: VersionedCluster
  /** Restarts a node with another process. */
  readonly install: (nodeId: NodeId, program: Program) => Effect.Effect<void>
}

const rolling = (
  name: string,
  options: Omit<TestCluster.Options, "seed"> & { readonly program: Program },
  body: (rolling: Rolling) => Effect.Effect<void, unknown, Scope.Scope>
) =>
  it.effect(name, () =>
    virtually(
      name,
      Effect.gen(function* () {
        const programs = new Map<NodeId, Program>()
        const { program, ...rest } = options
        const programOf = (nodeId: NodeId) => programs.get(nodeId) ?? program
        const cluster = yield* TestCluster.make(Old, { ...rest, seed: name }, programOf)
        const install = (nodeId: NodeId, next: Program) =>
          Effect.suspend(() => {
            programs.set(nodeId, next)
            return Effect.orDie(cluster.restart(nodeId))
          })
        yield* body({ cluster, install })
      })
    )
  )

const versions = (cluster: VersionedCluster) =>
  Effect.forEach(cluster.nodeIds, (nodeId) =>
    Effect.map(cluster.node(nodeId).status, ({ machines }) => machines[0]!.version)
  )

/** As the node has it, in whichever version. */
const readState = (cluster: VersionedCluster, nodeId: NodeId) =>
  cluster.drive(
    cluster
      .hosted(nodeId)
      .channel.local()
      .read((history) => history.state as Texts)
  )

const states = (cluster: VersionedCluster) =>
  Effect.forEach(cluster.nodeIds, (nodeId) => readState(cluster, nodeId))

rolling(
  "the group switches to the new version at one index when the last member has the new program",
  { size: 3, program: Old },
  ({ cluster, install }) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      yield* cluster.at().Append({ text: "a" })
      for (const [i, nodeId] of cluster.nodeIds.entries()) {
        assert.deepStrictEqual(yield* versions(cluster), [0, 0, 0])
        yield* install(nodeId, New)
        yield* cluster.awaitLeader()
        yield* cluster.advance("300 millis")
        if (i < 2) assert.strictEqual(yield* cluster.at().Append({ text: `during ${i}` }), `during ${i}@0`)
      }
      yield* cluster.advance("3 seconds")
      assert.deepStrictEqual(yield* versions(cluster), [1, 1, 1])
      assert.strictEqual(yield* cluster.at().Append({ text: "after" }), "after@1")
      for (const state of yield* states(cluster)) {
        assert.deepStrictEqual(state, ["a@0", "during 0@0", "during 1@0", "0->1", "after@1"])
      }
    })
)

rolling(
  "the group does not switch before all members have reported their version",
  { size: 3, program: New, startDown: true },
  ({ cluster }) =>
    Effect.gen(function* () {
      const [first, second, third] = cluster.nodeIds
      yield* cluster.start(first!)
      yield* cluster.start(second!)
      yield* cluster.awaitLeader()
      yield* cluster.advance("5 seconds")
      assert.strictEqual(yield* cluster.at().Append({ text: "a" }), "a@0")
      yield* cluster.start(third!)
      yield* cluster.advance("3 seconds")
      assert.deepStrictEqual(yield* versions(cluster), [1, 1, 1])
      assert.strictEqual(yield* cluster.at().Append({ text: "b" }), "b@1")
    })
)

rolling(
  "the group switches once to the highest version that all members support",
  { size: 3, program: Newest },
  ({ cluster, install }) =>
    Effect.gen(function* () {
      yield* cluster.awaitLeader()
      yield* cluster.advance("3 seconds")
      assert.deepStrictEqual(yield* versions(cluster), [3, 3, 3])
      const [state] = yield* states(cluster)
      assert.deepStrictEqual(state, ["0->1", "1->2", "2->3"])
      for (const nodeId of cluster.nodeIds) yield* install(nodeId, Newest)
      yield* cluster.awaitLeader()
      yield* cluster.advance("3 seconds")
      assert.strictEqual(yield* cluster.at().Append({ text: "x" }), "x@3")
      assert.deepStrictEqual((yield* states(cluster))[0], ["0->1", "1->2", "2->3", "x@3"], "once")
    })
)

rolling(
  "the group uses version 1 while two members support version 3 and one only version 1",
  { size: 3, program: Newest, startDown: true },
  ({ cluster, install }) =>
    Effect.gen(function* () {
      const [first, second, third] = cluster.nodeIds
      yield* install(first!, New)
      yield* cluster.start(second!)
      yield* cluster.start(third!)
      yield* cluster.awaitLeader()
      yield* cluster.advance("5 seconds")
      const highest = Math.max(...(yield* versions(cluster)))
      // The leader proposes the highest version that all members support, whichever binary the leader has.
      assert.strictEqual(highest, 1)
      assert.strictEqual(yield* cluster.at().Append({ text: "x" }), "x@1")
      yield* install(first!, Newest)
      yield* cluster.advance("5 seconds")
      assert.deepStrictEqual(yield* versions(cluster), [3, 3, 3])
      for (const state of yield* states(cluster))
        assert.deepStrictEqual(state, ["0->1", "x@1", "1->2", "2->3"])
    })
)

for (const snapshotEveryEntries of [1_000_000, 3]) {
  const from = snapshotEveryEntries === 3 ? "a snapshot" : "the log"
  rolling(
    `a node that is restarted with an older program stops with BinaryTooOld, from ${from}`,
    { size: 3, program: New, config: { snapshotEveryEntries, snapshotTrailingEntries: 0 } },
    ({ cluster, install }) =>
      Effect.gen(function* () {
        yield* cluster.awaitLeader()
        yield* cluster.advance("3 seconds")
        for (let i = 0; i < 8; i++) yield* cluster.at().Append({ text: `${i}` })
        yield* cluster.advance("1 second")
        const [first] = cluster.nodeIds
        yield* cluster.expectFailure("BinaryTooOld", first)
        yield* install(first!, Old)
        const error = yield* cluster.drive(Effect.flip(cluster.node(first!).failure))
        assert.deepInclude(specificOf(error.reason), { _tag: "BinaryTooOld", version: 1, supported: 0 })
        assert.match(error.message, /with a binary that has version 1; its data is intact/)
        yield* install(first!, New)
        yield* cluster.advance("1 second")
        assert.deepStrictEqual(yield* versions(cluster), [1, 1, 1])
        const [one, other] = yield* states(cluster)
        assert.deepStrictEqual(one, other)
        assert.deepStrictEqual(one!.slice(0, 2), ["0->1", "0@1"])
      })
  )
}

rolling(
  "a new leader completes the switch if the old one crashes",
  { size: 3, program: New },
  ({ cluster }) =>
    Effect.gen(function* () {
      const leader = yield* cluster.awaitLeader()
      yield* cluster.kill(leader)
      yield* cluster.awaitLeader()
      yield* cluster.advance("1 second")
      yield* cluster.start(leader)
      yield* cluster.advance("3 seconds")
      assert.deepStrictEqual(yield* versions(cluster), [1, 1, 1])
      for (const state of yield* states(cluster)) assert.deepStrictEqual(state, ["0->1"])
    })
)

class WithNewCommand extends StateMachine.Service<WithNewCommand>()("test/Versioned", {
  previous: Old,
  commands: { Novel: Append }
}) {}

rolling(
  "a command of the next version is refused until all members support it",
  { size: 3, program: Old },
  ({ cluster, install }) =>
    Effect.gen(function* () {
      const [first, ...others] = cluster.nodeIds
      yield* install(first!, WithNewCommand)
      yield* cluster.awaitLeader()
      const novel = WithNewCommand.internals.makeMethods(cluster.channel(first!)).Novel({ text: "new" })
      const error = yield* Effect.flip(cluster.drive(novel))
      assert.nestedPropertyVal(error, "reason.cause._tag", "VersionNotActive")
      for (const nodeId of others) yield* install(nodeId, WithNewCommand)
      yield* cluster.advance("3 seconds")
      assert.strictEqual(yield* cluster.drive(novel), "new@1")
    })
)

class Throwing extends StateMachine.Service<Throwing>()("test/Versioned", {
  ...common,
  previous: Old,
  migrate: (texts) => {
    if (texts.length > 0) throw new Error("a mistake")
    return texts
  }
}) {}

class Unencodable extends StateMachine.Service<Unencodable>()("test/Versioned", {
  ...common,
  previous: Old,
  migrate: () => [1 as never]
}) {}

for (const [what, faulty] of [
  ["throws", Throwing],
  ["returns a state that does not match the schema", Unencodable]
] as const) {
  rolling(
    `an upgrade that ${what} is not made, so the previous binary and a correct one still run`,
    { size: 3, program: Old },
    ({ cluster, install }) =>
      Effect.gen(function* () {
        yield* cluster.expectFailure("the upgrade to version 1 failed")
        yield* cluster.awaitLeader()
        yield* cluster.at().Append({ text: "a" })
        for (const program of [faulty, Old]) {
          for (const nodeId of cluster.nodeIds) yield* install(nodeId, program)
          yield* cluster.advance("3 seconds")
          assert.strictEqual(yield* cluster.at().Append({ text: "b" }), "b@0")
        }
        for (const nodeId of cluster.nodeIds) yield* install(nodeId, New)
        yield* cluster.advance("3 seconds")
        assert.deepStrictEqual(yield* readState(cluster, cluster.nodeIds[0]!), ["a@0", "b@0", "b@0", "0->1"])
      })
  )
}

it.effect(
  "a switch that waits for a member that is down names it in the status, and once in each log",
  () => {
    const lines: Array<string> = []
    const logger = Logger.make(({ message }) => void lines.push(String(message)))
    const test = Effect.gen(function* () {
      const cluster = yield* TestCluster.make(New, { size: 3, seed: "1", startDown: true })
      const [first, second, third] = cluster.nodeIds
      const pending = () => {
        const { node, replica } = cluster.hosted(first!)
        return ReplicaStatus.describe(node, replica).pendingUpgrade
      }
      yield* cluster.start(first!)
      yield* cluster.start(second!)
      yield* cluster.advance("10 seconds")
      assert.deepStrictEqual(pending(), { version: 1, waitingFor: [third!] })
      yield* cluster.start(third!)
      yield* cluster.advance("3 seconds")
      assert.isUndefined(pending())
      const waits = lines.filter((line) => line.includes("is waiting for"))
      assert.lengthOf(waits, 2)
      assert.include(waits[0], "Version 1 of the state machine test/Versioned is waiting for n3.")
    })
    return virtually("1", Effect.provide(test, Logger.layer([logger])))
  }
)
