/** Several state machines in one log, and how one is added and removed. */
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

const counter = <Self>(name: string) =>
  StateMachine.Service<Self>()(name, {
    state: Schema.Int,
    initial: 0,
    commands: { Add: { payload: { by: Schema.Int }, apply: (total, { by }) => ({ state: total + by }) } }
  })

class Apples extends counter<Apples>("test/Apples") {}
class Pears extends counter<Pears>("test/Pears") {}

const both = [Apples, Pears] as const
const often = { snapshotEveryEntries: 5, snapshotTrailingEntries: 1 }

describe("machines in one log", () => {
  if (includesSlow)
    it.effect("have their own states, also after restarts and snapshot transfers", () =>
      Effect.gen(function* () {
        const cluster = yield* RaftTest.make([Apples, Pears, Orders], { config: often })
        const leader = yield* cluster.awaitLeader()
        const behind = cluster.nodeIds.find((id) => id !== leader)!
        yield* cluster.kill(behind)
        yield* cluster.client(Orders).Plan({ name: "later", after: 60_000 })
        for (let round = 0; round < 10; round++) {
          yield* cluster.client(Apples).Add({ by: 1 })
          yield* cluster.client(Pears).Add({ by: 10 })
        }
        yield* cluster.advance("3 seconds")
        yield* cluster.start(behind)
        yield* cluster.advance("1 second")
        assert.include(cluster.trace().join("\n"), "InstallSnapshot")
        for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
        for (const nodeId of cluster.nodeIds) yield* cluster.start(nodeId)
        yield* cluster.advance("1 minute")
        for (const nodeId of cluster.nodeIds)
          assert.deepEqual(
            [
              cluster.stateOf(Apples, nodeId),
              cluster.stateOf(Pears, nodeId),
              cluster.stateOf(Orders, nodeId).length
            ],
            [10, 100, 1]
          )
      })
    )

  it.effect("each see only their own commands in `committed`", () =>
    Effect.gen(function* () {
      yield* Apples.use((apples) => apples.Add({ by: 1 }))
      yield* Pears.use((pears) => pears.Add({ by: 2 }))
      const [first] = yield* Stream.runCollect(Stream.take((yield* Pears.Node).committed({ from: 1 }), 1))
      assert.deepEqual(first?.command, { _tag: "Add", by: 2 })
    }).pipe(Effect.provide(StateMachine.layerMemory(both)))
  )

  it.effect("are in one backup, which is loaded with any of their classes", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(both, { size: 1 })
      for (const machine of both) yield* cluster.client(machine).Add({ by: 1 })
      const { bytes, header } = yield* cluster.drive(cluster.node("n1").backup)
      assert.sameMembers(
        header.snapshot.machines!.map(({ name }) => name),
        [Apples.key, Pears.key]
      )
      const chunks = yield* Stream.runCollect(bytes)
      for (const known of [both, [Pears], []])
        assert.isAbove(yield* Backup.load(yield* Backup.open(Stream.fromArray(chunks)), known), 0)
    }).pipe(Effect.provide(Digest.layerWebCrypto))
  )

  it.effect("of a new cluster serve at once, although a member is down", () =>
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
    [[], "expected 1 to 32 state machines"],
    [[Apples, Apples], "test/Apples is in the list twice"],
    [[Apples, undefined], "expected the class of a state machine or a list of them, got undefined"]
  ] as const)("an invalid list is rejected: %#", ([list, expected]) =>
    Effect.gen(function* () {
      const exit = yield* Effect.exit(Layer.build(StateMachine.layerMemory(list as unknown as typeof both)))
      assert.include(String(exit), expected)
    })
  )
})

describe("a machine that is added", () => {
  it.effect("is created when the last member has it, and until then a node can go back", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(both, { startWith: Apples })
      yield* cluster.client(Apples).Add({ by: 1 })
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
      for (const [machine, expected] of [
        [Pears, "has not been created yet"],
        [Apples, "the only state machine"]
      ] as const)
        assert.include(
          (yield* Effect.flip(cluster.drive(cluster.node("n1").removeMachine(machine.key)))).message,
          expected
        )
      yield* cluster.deploy("n2", Apples)

      for (const nodeId of ["n2", "n3"]) yield* cluster.deploy(nodeId, both)
      yield* cluster.advance("3 seconds")
      for (const nodeId of cluster.nodeIds)
        assert.strictEqual((yield* cluster.machineNode(Pears, nodeId).status).state, "Active")
      yield* cluster.client(Pears).Add({ by: 5 })
      assert.deepEqual([yield* cluster.client(Apples).state(), yield* cluster.client(Pears).state()], [1, 5])

      const { message } = yield* Effect.flip(cluster.deploy("n2", Apples))
      assert.include(message, "it has data of the state machine test/Pears, but this node runs test/Apples")
      yield* cluster.deploy("n2", both)
    })
  )

  it.effect("does not take over the data of another one, also if that has had no command", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(both, { size: 1, startWith: Apples })
      yield* cluster.awaitLeader()
      assert.include(
        (yield* Effect.flip(cluster.deploy("n1", Pears))).message,
        "data of the state machine test/Apples"
      )
    })
  )
})

describe("a machine that is removed", () => {
  it.effect("is never the last one, also when both are removed at once", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(both)
      yield* cluster.client(Pears).Add({ by: 1 })
      const leader = cluster.node(yield* cluster.awaitLeader())
      const removals = both.map(({ key }) => Effect.isSuccess(leader.removeMachine(key)))
      assert.deepEqual(yield* cluster.drive(Effect.all(removals, { concurrency: 2 })), [true, false])
      assert.strictEqual(yield* cluster.client(Pears).state(), 1)
    })
  )

  it.effect("ends its calls, streams and timers for good, and nodes start and join without it", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make([Apples, Orders], { spares: 1 })
      yield* cluster.client(Apples).Add({ by: 1 })
      yield* cluster.client(Orders).Plan({ name: "never", after: 5_000 })
      const leader = cluster.node(yield* cluster.awaitLeader())
      const following = yield* Effect.forkChild(
        Effect.flip(Stream.runDrain(cluster.client(Orders).Fired.changes()))
      )
      yield* cluster.advance(10)
      yield* cluster.drive(leader.removeMachine(Orders.key))
      yield* cluster.drive(leader.removeMachine(Orders.key))

      const errors = [
        yield* cluster.drive(Fiber.join(following)),
        yield* Effect.flip(cluster.client(Orders).Cancel({ key: "a" })),
        yield* Effect.flip(cluster.client(Orders).Fired())
      ]
      for (const { message } of errors) assert.include(message, "test/Orders was permanently removed")
      for (const error of errors) assert.propertyVal(error, "isRetryable", false)
      assert.isEmpty(yield* leader.scheduled())
      assert.include(
        (yield* Effect.flip(cluster.drive(leader.removeMachine(Apples.key)))).message,
        "the only state machine"
      )

      yield* cluster.advance("1 second")
      yield* cluster.restart("n1")
      yield* cluster.advance("3 seconds")
      assert.strictEqual((yield* cluster.machineNode(Orders, "n1").status).state, "Removed")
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
      assert.strictEqual(
        (yield* Effect.flip(cluster.node(follower).removeMachine(Pears.key))).reason._tag,
        "NotLeader"
      )
      const { message } = yield* Effect.flip(cluster.node(leader).removeMachine("Pears"))
      assert.include(message, "expected one of: test/Apples, test/Pears")
    })
  )
})
