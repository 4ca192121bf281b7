/**
 * Tests that the test kit fails a user's test when something breaks on a node: the node stops by itself, a
 * fiber of its app dies, or its service stops applying commands. Raft tolerates the loss of a node, so
 * without these checks the user's test would pass. The _app_ is the user's Layer, which runs inside each
 * node.
 *
 * "The test" in a title is the user's test, which we run inside ours. `outcomeOf` runs it, and returns the
 * text with which it fails, or "passes". The nodes are real, their network and disks are simulated, and time
 * is virtual.
 */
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

/** A defect in the user's code. */
const bug = Effect.suspend(() => Effect.die(new Error("my own bug")))

const commandsThatAdd = (by: number) => ({ Add: { apply: (count: number) => ({ state: count + by }) } })

/** A counter, for the tests that need just any state machine. */
class CounterV0 extends StateMachine.Service<CounterV0>()("Counter", {
  state: Schema.Int,
  initial: 0,
  commands: commandsThatAdd(1)
}) {}

/** The next version of the counter, whose `Add` adds 2. */
class CounterV1 extends StateMachine.Service<CounterV1>()("Counter", {
  previous: CounterV0,
  commands: commandsThatAdd(2)
}) {}

describe("a node that stops by itself", () => {
  /** Recurses until the stack overflows. */
  const descend = (depth: number): number => descend(depth + 1) + 1

  /** The handler of `Descend` overflows the stack, which stops each node that applies it. */
  class Deep extends StateMachine.Service<Deep>()("Deep", {
    state: Schema.Int,
    initial: 0,
    commands: { Descend: { apply: () => ({ state: descend(0) }) } }
  }) {}

  /**
   * The outcome of a test in which n1 stops by itself. `declareExpectation` runs before that. The spare node
   * n2 is not a member, so it never gets the command.
   */
  const outcomeWhenN1Stops = (
    declareExpectation?: (cluster: RaftTest.ClusterControl) => Effect.Effect<void>
  ) =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(Deep, { size: 1, spares: 1, seed: "seven" })
      yield* declareExpectation?.(cluster) ?? Effect.void
      yield* Effect.ignore(cluster.at(Deep, "n1").Descend())
    }).pipe(outcomeOf)

  it.effect(
    "makes `deploy` fail with the reason if a rollback comes too late, and the test can continue",
    () =>
      Effect.gen(function* () {
        // Upgrade all nodes, wait until they have switched to the new version, and use it.
        const cluster = yield* RaftTest.make(CounterV1, {
          startWith: CounterV0,
          network: { requestDelay: [30, 30] }
        })
        for (const nodeId of cluster.nodeIds) yield* cluster.deploy(nodeId, CounterV1)
        yield* cluster.advance("5 seconds")
        yield* cluster.client(CounterV1).Add()

        // The old version cannot run that log any more.
        assert.strictEqual((yield* Effect.flip(cluster.deploy("n1", CounterV0)))._tag, "BinaryTooOld")

        yield* cluster.deploy("n1", CounterV1)
        assert.strictEqual(cluster.stateOf(CounterV1, "n1"), 2)
      })
  )

  it.effect("fails the test, with the reason, the seed and the last lines of the trace", () =>
    Effect.map(outcomeWhenN1Stops(), (outcome) =>
      assert.match(
        outcome,
        /n1 stopped on its own with MachineFailure: .*\nseed: seven\n[^]* Stopped reason=Mach/
      )
    )
  )

  // If `expectFailure` gets no node id, any node matches.
  it.effect.each([
    { matching: "MachineFailure", nodeId: "n1", expected: /^passes$/ },
    { matching: /handler of Descend/g, nodeId: undefined, expected: /^passes$/ },
    { matching: "MachineFailure", nodeId: "n2", expected: /n1 stopped on its own/ },
    { matching: "BinaryTooOld", nodeId: "n1", expected: /n1 stopped on its own/ }
  ] as const)(
    "is accepted only if `expectFailure` matches its message and node: $matching at $nodeId",
    ({ expected, matching, nodeId }) =>
      Effect.gen(function* () {
        const outcome = yield* outcomeWhenN1Stops((cluster) => cluster.expectFailure(matching, nodeId))
        assert.match(outcome, expected)
      })
  )

  it.effect("is required by `expectFailure`, so the test fails if no node stops", () =>
    Effect.gen(function* () {
      const test = Effect.flatMap(RaftTest.make(CounterV0), (cluster) =>
        cluster.expectFailure("BinaryTooOld", "n2")
      )
      assert.include(
        yield* outcomeOf(test),
        `expects a failure with "BinaryTooOld" at n2, but there was none`
      )
    })
  )

  it.effect("does not fail the test if the test has made its disk fail", () =>
    Effect.gen(function* () {
      // The apply loop of this service dies when its node stops. That must not fail the test either.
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

  /** A test whose app forks `program` on n2, and never joins it. */
  const runOnN2 = (program: Program) =>
    Effect.gen(function* () {
      const onN2 = RaftNode.use(({ nodeId }) => (nodeId === "n2" ? Effect.forkScoped(program) : Effect.void))
      const cluster = yield* RaftTest.make(CounterV0, { app: Layer.effectDiscard(onN2) })
      yield* cluster.advance("1 second")
    })
  const delayedBug = Effect.delay(bug, "100 millis")
  /** Keeps a fiber running after it has forked another, so that it could still join that one. */
  const andKeepRunning = Effect.andThen(Effect.never)

  it.effect.each<readonly [string, Program]>([
    ["it dies", delayedBug],
    ["it dies in its first step", andKeepRunning(Effect.forkScoped(bug, { startImmediately: true }))],
    [
      "it dies, and its parent keeps running without joining it",
      andKeepRunning(Effect.forkChild(delayedBug))
    ],
    [
      "it dies in a FiberSet that nobody joins",
      andKeepRunning(Effect.flatMap(FiberSet.make(), (set) => FiberSet.run(set, bug)))
    ],
    ["it dies in a race, which drops the defect", Effect.race(delayedBug, Effect.sleep("500 millis"))],
    ["it dies of a defect that `Effect.timeout` passes on", Effect.timeout(delayedBug, "500 millis")]
  ])("fails the test if $0", ([, program]) =>
    Effect.map(outcomeOf(runOnN2(program)), (outcome) =>
      assert.match(outcome, /The app of n2 has a fiber that died: Error: my own bug/)
    )
  )

  // `Effect.exit` handles each defect that reaches the program.
  it.effect.each<readonly [string, Program]>([
    ["it dies and is joined", Effect.flatMap(Effect.forkChild(delayedBug), Fiber.join)],
    ["it dies and is awaited", Effect.flatMap(Effect.forkChild(delayedBug), Fiber.await)],
    [
      "it dies and is joined later",
      Effect.flatMap(Effect.forkChild(delayedBug), (fiber) => Effect.delay(Fiber.join(fiber), "500 millis"))
    ],
    ["it dies at once in an `Effect.timeout` whose defect is handled", Effect.timeout(bug, "500 millis")],
    [
      "it dies at once in an `Effect.all` whose defect is handled",
      Effect.all([bug, delayedBug], { concurrency: 2 })
    ],
    [
      "it dies in a FiberSet that is joined",
      Effect.flatMap(FiberSet.make(), (set) =>
        Effect.andThen(FiberSet.run(set, delayedBug), FiberSet.join(set))
      )
    ],
    ["it fails with an ordinary error", andKeepRunning(Effect.forkChild(Effect.fail("no leader")))]
  ])("does not fail the test if $0", ([, program]) =>
    Effect.map(outcomeOf(runOnN2(Effect.exit(program))), (outcome) => assert.strictEqual(outcome, "passes"))
  )
})

describe("the layer of an app", () => {
  it.effect("fails the test if its finalizer dies in a graceful stop, but not after a kill", () =>
    Effect.gen(function* () {
      const makeCluster = RaftTest.make(CounterV0, {
        app: Layer.effectDiscard(Effect.addFinalizer(() => bug))
      })
      assert.include(yield* outcomeOf(Effect.flatMap(makeCluster, ({ stop }) => stop("n1"))), "my own bug")
      assert.strictEqual(yield* outcomeOf(Effect.flatMap(makeCluster, ({ kill }) => kill("n1"))), "passes")
    })
  )

  it.effect("fails the test if its build fails after `start` has returned", () =>
    Effect.gen(function* () {
      let isBroken = false
      const app = Layer.effectDiscard(
        Effect.suspend(() => (isBroken ? Effect.delay(Effect.fail("late"), "10 millis") : Effect.void))
      )
      const test = Effect.gen(function* () {
        const cluster = yield* RaftTest.make(CounterV0, { app })
        // While no majority is running, `start` does not wait until the app is built.
        for (const nodeId of cluster.nodeIds) yield* cluster.kill(nodeId)
        isBroken = true
        yield* Effect.andThen(cluster.start("n1"), cluster.advance("1 second"))
      })
      assert.match(yield* outcomeOf(test), /The app of n1 could not be built: .*late/)
    })
  )
})

// `Notebook` is a small service on `Raft`. Its _apply loop_ is the fiber that takes the committed commands
// from `applyCh`. The option `onCommand` runs in that loop for each command, and `around` wraps the whole
// loop.
describe("the apply loop of a service", () => {
  type Around = NonNullable<Notebook.Options["around"]>

  /**
   * The outcome of a test that sends one command to a `Notebook` with these options, and waits for a minute.
   * With `expectedOnN3`, that test declares that it expects such a failure on n3.
   */
  const outcomeWith = ({
    checks = {},
    expectedOnN3,
    ...options
  }: Notebook.Options & {
    readonly checks?: RaftTest.ServiceChecks<Raft>
    readonly expectedOnN3?: string
  }) =>
    Effect.gen(function* () {
      // The service also provides `Raft`, so that `checks.failure` can ask on which node it runs.
      const service = Layer.merge(Notebook.layer(options), Layer.effect(Raft, Raft))
      const cluster = yield* RaftTest.makeService(service, checks)
      if (expectedOnN3 !== undefined) yield* cluster.expectFailure(expectedOnN3, "n3")
      yield* cluster.node(yield* cluster.awaitLeader()).start(Notebook.bytes("a"))
      yield* cluster.advance("1 minute")
    }).pipe(outcomeOf)

  /** An `onCommand` that runs `effect` on n3, and does nothing on the other nodes. */
  const onN3 = (effect: Effect.Effect<unknown, unknown>) => (nodeId: string) =>
    nodeId === "n3" ? effect : Effect.void

  it.effect("fails the test with its defect if it dies on one node, unless the test expects that", () =>
    Effect.gen(function* () {
      assert.match(
        yield* outcomeWith({ onCommand: onN3(bug) }),
        /app of n3 has a fiber that died: Error: my own bug/
      )
      assert.strictEqual(yield* outcomeWith({ onCommand: onN3(bug), expectedOnN3: "my own bug" }), "passes")
    })
  )

  it.effect("fails the test with its error if it ends with an ordinary error", () =>
    Effect.map(outcomeWith({ onCommand: onN3(Effect.fail("undecodable")) }), (outcome) =>
      assert.match(outcome, /app of n3 has no fiber left that reads applyCh: .*undecodable/)
    )
  )

  describe("that catches its own defect", () => {
    /**
     * The `options` of a service whose loop dies on n3, catches the defect, and puts it into a Deferred. Its
     * `checks` pass the defect on to the kit, with the option `failure`.
     */
    const makeCatchingService = () => {
      const stopped = Deferred.makeUnsafe<never, unknown>()
      const around: Around = (loop) => Effect.catchCause(loop, (cause) => Deferred.failCause(stopped, cause))
      const failure = Raft.use(({ nodeId }) => (nodeId === "n3" ? Deferred.await(stopped) : Effect.never))
      return { options: { onCommand: onN3(bug), around }, checks: { failure } }
    }

    it.effect("fails the test because it has ended, and the kit recommends the option `failure`", () =>
      Effect.gen(function* () {
        const { options } = makeCatchingService()
        assert.match(
          yield* outcomeWith(options),
          /no fiber left that reads applyCh.\n.* the `failure` option/
        )
      })
    )

    it.effect("fails the test with that defect if the option `failure` reveals it", () =>
      Effect.gen(function* () {
        const { checks, options } = makeCatchingService()
        assert.match(
          yield* outcomeWith({ ...options, checks }),
          /app of n3 has a fiber that died: Error: my own bug/
        )
      })
    )

    it.effect("does not fail a test that expects the defect which `failure` reveals", () =>
      Effect.gen(function* () {
        const { checks, options } = makeCatchingService()
        assert.strictEqual(yield* outcomeWith({ ...options, checks, expectedOnN3: "my own bug" }), "passes")
      })
    )
  })

  // In the first two rows, the loop runs in a child fiber. In the last, it need not block on `applyCh` at
  // first.
  it.effect.each<readonly [string, Around]>([
    ["within `Effect.timeout`", (loop) => Effect.timeout(loop, "1 hour")],
    ["within `Effect.all`", (loop) => Effect.all([loop, Effect.never], { concurrency: 2 })],
    ["after it has found its first message waiting", (loop) => Effect.delay(loop, "100 millis")]
  ])("fails the test if it ends with an error $0", ([, around]) =>
    Effect.map(outcomeWith({ onCommand: onN3(Effect.fail("undecodable")), around }), (outcome) =>
      assert.match(outcome, /app of n3 has no fiber left that reads applyCh: .*undecodable/)
    )
  )

  it.effect("does not fail the test if it is slow, or blocked forever", () =>
    Effect.gen(function* () {
      assert.strictEqual(yield* outcomeWith({ onCommand: onN3(Effect.sleep("50 seconds")) }), "passes")
      const closedLatch = Latch.makeUnsafe()
      assert.strictEqual(yield* outcomeWith({ onCommand: onN3(closedLatch.await) }), "passes")
    })
  )

  it.effect("does not fail the test if the service pauses it by interrupting it", () =>
    Effect.gen(function* () {
      const interruptSoon: Around = (loop) =>
        Effect.flatMap(Effect.forkChild(loop), (fiber) =>
          Effect.andThen(Effect.delay(Fiber.interrupt(fiber), "10 millis"), Effect.never)
        )
      assert.strictEqual(yield* outcomeWith({ around: interruptSoon }), "passes")
    })
  )
})
