/** A failure that the test has not asked for fails the test. */
import { StateMachine } from "@effect-raft/core"
import { Raft } from "@effect-raft/core/Raft"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as RaftTest from "../../src/RaftTest.ts"
import * as Notebook from "../support/Notebook.ts"
import { outcomeOf } from "../support/Notebook.ts"
import { specificOf } from "@effect-raft/core/RaftError"

const bug = Effect.suspend(() => Effect.die(new Error("my own bug")))

const add = (by: number) => ({ Add: { apply: (count: number) => ({ state: count + by }) } })
class V0 extends StateMachine.Service<V0>()("Counter", { state: Schema.Int, initial: 0, commands: add(1) }) {}
class V1 extends StateMachine.Service<V1>()("Counter", { previous: V0, commands: add(2) }) {}

describe("a node that stops by itself", () => {
  /** Each node that applies its command runs out of stack. */
  const descend = (depth: number): number => descend(depth + 1) + 1
  class Deep extends StateMachine.Service<Deep>()("Deep", {
    state: Schema.Int,
    initial: 0,
    commands: { Descend: { apply: () => ({ state: descend(0) }) } }
  }) {}
  const stopN1 = (expect?: (cluster: RaftTest.ClusterControl) => Effect.Effect<void>) =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Deep, { size: 1, spares: 1, seed: "seven" })
      yield* expect?.(cluster) ?? Effect.void
      yield* Effect.ignore(cluster.at(Deep, "n1").Descend())
    }).pipe(outcomeOf)

  it.effect("after a rollback that comes too late fails deploy with its reason, and the test continues", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V1, { startWith: V0, network: { requestDelay: [30, 30] } })
      for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, V1)
      yield* cluster.advance("5 seconds")
      yield* cluster.client(V1).Add()
      assert.strictEqual((yield* Effect.flip(cluster.deploy("n1", V0)))._tag, "BinaryTooOld")
      yield* cluster.deploy("n1", V1)
      assert.strictEqual(cluster.stateOf(V1, "n1"), 2)
    })
  )

  it.effect("fails the test with its reason, the seed and the events before it", () =>
    Effect.map(stopN1(), (outcome) =>
      assert.match(
        outcome,
        /n1 stopped on its own with MachineFailure: .*\nseed: seven\n[^]* Stopped reason=Mach/
      )
    )
  )

  it.effect.each([
    ["MachineFailure", "n1", /^passes$/],
    [/handler of Descend/g, undefined, /^passes$/],
    ["MachineFailure", "n2", /n1 stopped on its own/],
    ["BinaryTooOld", "n1", /n1 stopped on its own/]
  ] as const)("is accepted only by an expectation that fits: $0 at $1", ([matching, nodeId, expected]) =>
    Effect.map(
      stopN1((cluster) => cluster.expectFailure(matching, nodeId)),
      (outcome) => assert.match(outcome, expected)
    )
  )

  it.effect("that is expected, but does not happen, fails the test", () =>
    Effect.gen(function* () {
      const test = Effect.flatMap(RaftTest.make(V0), (cluster) => cluster.expectFailure("BinaryTooOld", "n2"))
      assert.include(
        yield* outcomeOf(test),
        `expects a failure with "BinaryTooOld" at n2, but there was none`
      )
    })
  )

  it.effect("after the test has made its disk fail is what the test has asked for", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.makeService(Notebook.layer({ around: Effect.orDie }))
      const leader = yield* cluster.awaitLeader()
      yield* cluster.disk(leader).failNextWrite
      yield* cluster.node(leader).start(Notebook.bytes("a"))
      const { reason } = yield* cluster.drive(Effect.flip(cluster.node(leader).failure))
      assert.strictEqual(specificOf(reason)._tag, "StorageFailure")
      yield* cluster.advance("1 second")
    })
  )
})

describe("a fiber of an app", () => {
  type Program = Effect.Effect<unknown, unknown, Scope.Scope>
  /** Runs a program in the background of n2. */
  const runOnN2 = (program: Program) =>
    Effect.gen(function* () {
      const onN2 = RaftNode.use(({ nodeId }) => (nodeId === "n2" ? Effect.forkScoped(program) : Effect.void))
      const cluster = yield* RaftTest.make(V0, { app: Layer.effectDiscard(onN2) })
      yield* cluster.advance("1 second")
    })
  const later = Effect.delay(bug, 100)
  const andLive = Effect.andThen(Effect.never)

  it.effect.each<readonly [string, Program]>([
    ["that dies", later],
    ["that dies in its first step", andLive(Effect.forkScoped(bug, { startImmediately: true }))],
    ["whose forker lives on, and never joins it", andLive(Effect.forkChild(later))],
    [
      "in a FiberSet that nobody joins",
      andLive(Effect.flatMap(FiberSet.make(), (set) => FiberSet.run(set, bug)))
    ],
    ["whose defect a race drops", Effect.race(later, Effect.sleep(500))],
    ["that passes on the defect of a timeout", Effect.timeout(later, 500)]
  ])("fails the test: one $0", ([, program]) =>
    Effect.map(outcomeOf(runOnN2(program)), (outcome) =>
      assert.match(outcome, /The app of n2 has a fiber that died: Error: my own bug/)
    )
  )

  it.effect.each<readonly [string, Program]>([
    ["that is joined", Effect.flatMap(Effect.forkChild(later), Fiber.join)],
    ["that is awaited", Effect.flatMap(Effect.forkChild(later), Fiber.await)],
    [
      "that is joined later",
      Effect.flatMap(Effect.forkChild(later), (fiber) => Effect.delay(Fiber.join(fiber), 500))
    ],
    ["that dies at once within a timeout", Effect.timeout(bug, 500)],
    ["that dies at once among others", Effect.all([bug, later], { concurrency: 2 })],
    [
      "in a FiberSet that is joined",
      Effect.flatMap(FiberSet.make(), (set) => Effect.andThen(FiberSet.run(set, later), FiberSet.join(set)))
    ],
    ["that has an ordinary error", andLive(Effect.forkChild(Effect.fail("no leader")))]
  ])("does not fail the test if its defect is handled: one $0", ([, program]) =>
    runOnN2(Effect.exit(program))
  )

  it.effect("whose finalizer dies fails a graceful stop, but not a kill", () =>
    Effect.gen(function* () {
      const make = RaftTest.make(V0, { app: Layer.effectDiscard(Effect.addFinalizer(() => bug)) })
      assert.include(yield* outcomeOf(Effect.flatMap(make, ({ stop }) => stop("n1"))), "my own bug")
      assert.strictEqual(yield* outcomeOf(Effect.flatMap(make, ({ kill }) => kill("n1"))), "passes")
    })
  )

  it.effect("that fails the build after its start has returned fails the test", () =>
    Effect.gen(function* () {
      let isBroken = false
      const app = Layer.effectDiscard(
        Effect.suspend(() => (isBroken ? Effect.delay(Effect.fail("late"), 10) : Effect.void))
      )
      const test = Effect.gen(function* () {
        const cluster = yield* RaftTest.make(V0, { app })
        for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
        isBroken = true
        yield* Effect.andThen(cluster.start("n1"), cluster.advance("1 second"))
      })
      assert.match(yield* outcomeOf(test), /The app of n1 could not be built: .*late/)
    })
  )
})

describe("the apply loop of a service", () => {
  const run = (options: Notebook.Options, checks: RaftTest.ServiceChecks<Raft> = {}, expected?: string) =>
    Effect.gen(function* () {
      const service = Layer.merge(Notebook.layer(options), Layer.effect(Raft, Raft))
      const cluster = yield* RaftTest.makeService(service, checks)
      if (expected !== undefined) yield* cluster.expectFailure(expected, "n3")
      yield* cluster.node(yield* cluster.awaitLeader()).start(Notebook.bytes("a"))
      yield* cluster.advance("1 minute")
    }).pipe(outcomeOf)
  const onN3 = (effect: Effect.Effect<unknown, unknown>) => (nodeId: string) =>
    nodeId === "n3" ? effect : Effect.void

  it.effect("that throws on one follower fails the test with that error, unless the test expects it", () =>
    Effect.gen(function* () {
      assert.match(yield* run({ onCommand: onN3(bug) }), /app of n3 has a fiber that died: Error: my own bug/)
      assert.strictEqual(yield* run({ onCommand: onN3(bug) }, {}, "my own bug"), "passes")
    })
  )

  it.effect("that ends with an ordinary error fails the test with that error", () =>
    Effect.map(run({ onCommand: onN3(Effect.fail("undecodable")) }), (outcome) =>
      assert.match(outcome, /app of n3 has no fiber left that reads applyCh: .*undecodable/)
    )
  )

  it.effect(
    "that catches its cause fails the test too, and with the option failure the test has the cause",
    () =>
      Effect.gen(function* () {
        const caught = () => {
          const stopped = Deferred.makeUnsafe<never, unknown>()
          const around: Notebook.Options["around"] = (loop) =>
            Effect.catchCause(loop, (cause) => Deferred.failCause(stopped, cause))
          const failure = Raft.use(({ nodeId }) => (nodeId === "n3" ? Deferred.await(stopped) : Effect.never))
          return [{ onCommand: onN3(bug), around }, { failure }] as const
        }
        assert.match(yield* run(caught()[0]), /no fiber left that reads applyCh.\n.* the `failure` option/)
        assert.match(yield* run(...caught()), /app of n3 has a fiber that died: Error: my own bug/)
        assert.strictEqual(yield* run(...caught(), "my own bug"), "passes")
      })
  )

  type Around = NonNullable<Notebook.Options["around"]>
  it.effect.each<readonly [string, Around]>([
    ["within a timeout", (loop) => Effect.timeout(loop, "1 hour")],
    ["among other fibers", (loop) => Effect.all([loop, Effect.never], { concurrency: 2 })],
    ["that has found its first message waiting", (loop) => Effect.delay(loop, 100)]
  ])("that ends with an error fails the test: one $0", ([, around]) =>
    Effect.map(run({ onCommand: onN3(Effect.fail("undecodable")), around }), (outcome) =>
      assert.match(outcome, /app of n3 has no fiber left that reads applyCh: .*undecodable/)
    )
  )

  it.effect("that is slow or paused has not failed", () =>
    Effect.gen(function* () {
      assert.strictEqual(yield* run({ onCommand: onN3(Effect.sleep("50 seconds")) }), "passes")
      assert.strictEqual(yield* run({ onCommand: onN3(Latch.makeUnsafe().await) }), "passes")
      const around: Around = (loop) =>
        Effect.flatMap(Effect.forkChild(loop), (fiber) =>
          Effect.andThen(Effect.delay(Fiber.interrupt(fiber), 10), Effect.never)
        )
      assert.strictEqual(yield* run({ around }), "passes")
    })
  )
})
