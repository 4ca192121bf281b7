/**
 * Tests nodes that run several state machines in one log, and how a machine is added to a running cluster or
 * removed from it.
 *
 * Most tests use real nodes in a test cluster. There, `startWith` lists the machines in the nodes' first
 * binary, and `deploy` restarts a node with a binary that has other machines.
 *
 * `Orders` is the machine with timers. Its command `Plan` sets one, which adds an item to its state when it
 * fires. The query `Fired` lists those items.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Backup from "../../../src/Backup.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { Orders } from "../../support/Orders.ts"
import { specificOf } from "../../../src/RaftError.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

/**
 * Defines a counter. `Apples` and `Pears` differ only in their names, so each could decode the other's data.
 */
const counter = <Self>(name: string) =>
  StateMachine.Service<Self>()(name, {
    state: Schema.Int,
    initial: 0,
    commands: { Add: { payload: { by: Schema.Int }, apply: (total, { by }) => ({ state: total + by }) } }
  })

class Apples extends counter<Apples>("test/Apples") {}
class Pears extends counter<Pears>("test/Pears") {}

const both = [Apples, Pears] as const
const frequentSnapshots = { snapshotEveryEntries: 5, snapshotTrailingEntries: 1 }

describe("state machines in one log", () => {
  if (includesSlow)
    it.effect("keep their own states and timers through a snapshot transfer and a restart of all nodes", () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make([Apples, Pears, Orders], { config: frequentSnapshots })
        const leader = yield* cluster.awaitLeader()
        const behind = cluster.nodeIds.find((id) => id !== leader)!

        // While one node is down, the others change all three machines and compact their logs.
        yield* cluster.kill(behind)
        yield* cluster.client(Orders).Plan({ name: "later", after: 60_000 })
        const rounds = 10
        for (let round = 0; round < rounds; round++) {
          yield* cluster.client(Apples).Add({ by: 1 })
          yield* cluster.client(Pears).Add({ by: 10 })
        }
        yield* cluster.advance("3 seconds")

        // The node catches up from a snapshot.
        yield* cluster.start(behind)
        yield* cluster.advance("1 second")
        assert.include(cluster.trace().join("\n"), "InstallSnapshot")

        // All nodes restart, and then the timer fires.
        for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
        for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
        yield* cluster.advance("1 minute")
        for (const nodeId of cluster.nodeIds) {
          assert.strictEqual(cluster.stateOf(Apples, nodeId), rounds)
          assert.strictEqual(cluster.stateOf(Pears, nodeId), rounds * 10)
          assert.lengthOf(cluster.stateOf(Orders, nodeId), 1)
        }
      })
    )

  it.effect("do not see another machine's command in their `committed` stream", () =>
    Effect.gen(function* () {
      yield* Apples.use((apples) => apples.Add({ by: 1 }))
      yield* Pears.use((pears) => pears.Add({ by: 2 }))
      const commandsOfPears = (yield* Pears.Node).committed({ from: 1 })
      const [first] = yield* Stream.runCollect(Stream.take(commandsOfPears, 1))
      assert.deepEqual(first?.command, { _tag: "Add", by: 2 })
    }).pipe(Effect.provide(StateMachine.layerMemory(both)))
  )

  it.effect("share one backup, which can be loaded with all, some or none of their classes", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(both, { size: 1 })
      for (const machine of both) yield* cluster.client(machine).Add({ by: 1 })
      const { bytes, header } = yield* cluster.drive(cluster.node("n1").backup)
      assert.sameMembers(
        header.snapshot.machines!.map(({ name }) => name),
        [Apples.key, Pears.key]
      )
      const chunks = yield* Stream.runCollect(bytes)
      for (const knownMachines of [both, [Pears], []]) {
        const backup = yield* Backup.open(Stream.fromArray(chunks))
        const loadedBytes = yield* Backup.load(backup, knownMachines)
        assert.isAbove(loadedBytes, 0)
      }
    }).pipe(Effect.provide(Digest.layerWebCrypto))
  )

  // A machine that is added later waits until every member has it. Those of a new cluster must not.
  it.effect("of a new cluster take their first command while a member is down", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(both)
      yield* cluster.awaitLeader()
      for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
      for (const nodeId of ["n1", "n2"]) yield* cluster.start(nodeId)
      yield* cluster.client(Pears).Add({ by: 1 })
      assert.strictEqual(yield* cluster.client(Pears).state(), 1)
    })
  )

  it.effect.each([
    { list: [], expected: "expected 1 to 32 state machines" },
    { list: [Apples, Apples], expected: "test/Apples is in the list twice" },
    {
      list: [Apples, undefined],
      expected: "expected the class of a state machine or a list of them, got undefined"
    }
  ])("are refused if their list is invalid: $expected", ({ expected, list }) =>
    Effect.gen(function* () {
      const exit = yield* Effect.exit(Layer.build(StateMachine.layerMemory(list as unknown as typeof both)))
      assert.include(String(exit), expected)
    })
  )
})

describe("a state machine that is added", () => {
  it.effect("is created when the last member has it, and a node can be rolled back only until then", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(both, { startWith: Apples })
      yield* cluster.client(Apples).Add({ by: 1 })

      // While n3 lacks `Pears`, its commands are refused, whether or not the leader has it.
      for (const nodeId of ["n1", "n2"]) yield* cluster.deploy(nodeId, both)
      for (const to of ["n3", "n1"]) {
        yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).transferLeadership({ to }))
        yield* cluster.advance("1 second")
        const { outcome, reason } = yield* Effect.flip(cluster.at(Pears, "n2").Add({ by: 1 }))
        assert.deepInclude(specificOf(reason), {
          _tag: "MachineNotActive",
          machine: Pears.key,
          lacking: ["n3"]
        })
        assert.strictEqual(outcome, "none")
      }
      assert.strictEqual((yield* cluster.machineNode(Pears, "n1").status).state, "Waiting")

      // The waiting machine cannot be removed, and does not count as a second machine either.
      const failToRemove = (name: string) =>
        Effect.flip(cluster.drive(cluster.node("n1").removeMachine(name)))
      assert.include((yield* failToRemove(Pears.key)).message, "has not been created yet")
      assert.include((yield* failToRemove(Apples.key)).message, "the only state machine")

      // A node can still be rolled back.
      yield* cluster.deploy("n2", Apples)

      // Once all members have `Pears`, it is created.
      for (const nodeId of ["n2", "n3"]) yield* cluster.deploy(nodeId, both)
      yield* cluster.advance("3 seconds")
      for (const nodeId of cluster.nodeIds)
        assert.strictEqual((yield* cluster.machineNode(Pears, nodeId).status).state, "Active")
      yield* cluster.client(Pears).Add({ by: 5 })
      assert.strictEqual(yield* cluster.client(Apples).state(), 1)
      assert.strictEqual(yield* cluster.client(Pears).state(), 5)

      // Now a node refuses to start without `Pears`, but starts again with it.
      const { message } = yield* Effect.flip(cluster.deploy("n2", Apples))
      assert.include(message, "it has data of the state machine test/Pears, but this node runs test/Apples")
      yield* cluster.deploy("n2", both)
    })
  )

  it.effect("in place of another keeps the node from starting, even if the other has had no command", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(both, { size: 1, startWith: Apples })
      yield* cluster.awaitLeader()
      const { message } = yield* Effect.flip(cluster.deploy("n1", Pears))
      assert.include(message, "data of the state machine test/Apples")
    })
  )
})

describe("a state machine that is removed", () => {
  it.effect("is never the last one: of two concurrent removals, the second fails", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(both)
      yield* cluster.client(Pears).Add({ by: 1 })
      const leader = cluster.node(yield* cluster.awaitLeader())
      const removals = {
        apples: Effect.isSuccess(leader.removeMachine(Apples.key)),
        pears: Effect.isSuccess(leader.removeMachine(Pears.key))
      }
      const succeeded = yield* cluster.drive(Effect.all(removals, { concurrency: 2 }))
      assert.deepEqual(succeeded, { apples: true, pears: false })
      assert.strictEqual(yield* cluster.client(Pears).state(), 1)
    })
  )

  it.effect("ends its calls, streams and timers for good, and nodes start and join without it", () =>
    Effect.gen(function* () {
      // `Orders` gets a pending timer and a live query. The spare node n4 joins at the end.
      const cluster = yield* RaftTest.make([Apples, Orders], { spares: 1 })
      yield* cluster.client(Apples).Add({ by: 1 })
      yield* cluster.client(Orders).Plan({ name: "never", after: 5_000 })
      const leader = cluster.node(yield* cluster.awaitLeader())
      const liveQueryError = yield* Effect.forkChild(
        Effect.flip(Stream.runDrain(cluster.client(Orders).Fired.changes()))
      )
      // Let the live query begin.
      yield* cluster.advance("10 millis")

      // Removing the machine a second time is no error.
      yield* cluster.drive(leader.removeMachine(Orders.key))
      yield* cluster.drive(leader.removeMachine(Orders.key))

      // Its live query, commands and queries fail, and its timer is gone.
      const errors = [
        yield* cluster.drive(Fiber.join(liveQueryError)),
        yield* Effect.flip(cluster.client(Orders).Cancel({ key: "a" })),
        yield* Effect.flip(cluster.client(Orders).Fired())
      ]
      for (const { message } of errors) assert.include(message, "test/Orders was permanently removed")
      for (const error of errors) assert.propertyVal(error, "isRetryable", false)
      assert.isEmpty(yield* leader.scheduled())

      // It no longer counts as a second machine.
      const removalError = yield* Effect.flip(cluster.drive(leader.removeMachine(Apples.key)))
      assert.include(removalError.message, "the only state machine")

      // A node that restarts with `Orders` in its binary does not create it again.
      yield* cluster.advance("1 second")
      yield* cluster.restart("n1")
      yield* cluster.advance("3 seconds")
      assert.strictEqual((yield* cluster.machineNode(Orders, "n1").status).state, "Removed")

      // All nodes start with a binary that lacks `Orders`, and the spare joins with that binary.
      for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, Apples)
      const change = { _tag: "AddLearner", nodeId: "n4", address: "memory:n4" } as const
      yield* cluster.drive(cluster.node(yield* cluster.awaitLeader()).changeMembership(change))
      yield* cluster.client(Apples).Add({ by: 1 })
      yield* cluster.advance("3 seconds")
      for (const nodeId of cluster.nodeIds) assert.strictEqual(cluster.stateOf(Apples, nodeId), 2)
    })
  )

  it.effect("is removed only by the leader, and only if the name is known", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(both)
      const leader = yield* cluster.awaitLeader()
      const follower = cluster.nodeIds.find((id) => id !== leader)!
      const { reason } = yield* Effect.flip(cluster.node(follower).removeMachine(Pears.key))
      assert.strictEqual(reason._tag, "NotLeader")
      const { message } = yield* Effect.flip(cluster.node(leader).removeMachine("Pears"))
      assert.include(message, "expected one of: test/Apples, test/Pears")
    })
  )
})
