/**
 * Tests that a process stops in time even if the quorum or the other runners are gone, as when all hosts are
 * stopped together. `src/internal/storage/Shutdown.ts` describes the mechanism.
 *
 * A _process_ is a layer with a Scope of its own, usually with a real runner of Effect's cluster. The
 * processes of a test share one in-memory state machine, and run on a test clock. To imitate the loss of the
 * quorum, calls of the state machine get no answer.
 *
 * A _step_ is an activity of a workflow.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Cron from "effect/Cron"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as ClusterCron from "effect/cluster/ClusterCron"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as Entity from "effect/cluster/Entity"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Rpc from "effect/rpc/Rpc"
import * as TestClock from "effect/testing/TestClock"
import * as Activity from "effect/workflow/Activity"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../../src/RaftPersistedQueue.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

/**
 * How long a process may take to stop. A whole shutdown should take at most five seconds, and a node needs
 * the other two to transfer its leadership and close its session.
 */
const stopBudgetMillis = 3000

/** How long a new process runs before a test continues, so that its runner can acquire its shards. */
const startUpMillis = 2000

/** Advances the test clock, in steps of 250 ms. */
const passMillis = (millis: number) => Effect.replicateEffect(TestClock.adjust(250), millis / 250)

/** What `stop` returns for a process that has stopped within the budget, and without an error. */
const stoppedInTime = Exit.void

/**
 * A clock whose timers fire 1 ms late, as real ones do. Effect probes its shard locks on a fixed schedule,
 * with a timeout of one interval. With exact timers, it would pause after each probe that times out, whereas
 * with late ones it starts the next probe at once.
 */
const withLateTimers = (clock: Clock.Clock) =>
  Object.assign({}, clock, {
    // A real clock sets no timer for a sleep of zero.
    sleep: (duration: Duration.Duration) =>
      clock.sleep(Duration.isZero(duration) ? duration : Duration.sum(duration, Duration.millis(1)))
  })

/** Returns the `machine` for all processes of a test, a `quorum` that the test controls, and `start`. */
const setUp = Effect.gen(function* () {
  const service = yield* ClusterMachine
  // Calls get no answer while `isLost` is set, or after `callsLeft` further calls.
  const quorum = { isLost: false, callsLeft: Infinity }
  const dropsNextCall = () => {
    if (quorum.isLost || quorum.callsLeft <= 0) return true
    quorum.callsLeft -= 1
    return false
  }
  const machine = Layer.succeed(ClusterMachine, VirtualRunner.silentWhile(service, dropsNextCall))

  const lateClock = withLateTimers(yield* Clock.Clock)

  /**
   * Starts a process. Returns its services, and `stop`, which begins its shutdown and lets `stopBudgetMillis`
   * pass. `stop` returns the Exit of the shutdown, or `undefined` if it has not ended.
   */
  const start = Effect.fnUntraced(function* <A, E>(layer: Layer.Layer<A, E>) {
    const scope = yield* Scope.make()
    const context = yield* Effect.provideService(
      Layer.buildWithScope(Layer.fresh(layer), scope),
      Clock.Clock,
      lateClock
    )
    const stop = Effect.gen(function* () {
      const closing = yield* Effect.forkDetach(Scope.close(scope, Exit.void))
      yield* passMillis(stopBudgetMillis)
      return closing.pollUnsafe()
    })
    yield* passMillis(startUpMillis)
    return { context, stop }
  })
  return { machine, quorum, start }
})

/** The state machine of a test. The log is off, because runners without a quorum write many warnings. */
const environment = Layer.merge(ClusterMachine.layerMemory, Layer.succeed(References.MinimumLogLevel, "None"))

/** Each test gives this workflow its own body. */
const Order = Workflow.make("Order", { payload: { id: Schema.Int }, idempotencyKey: ({ id }) => `${id}` })

/** An entity that never answers, because no runner serves its shard group. */
const Shelf = Entity.make("Shelf", [Rpc.make("Pack", { payload: {}, primaryKey: () => "" })])
  .annotateRpcs(ClusterSchema.Persisted, true)
  .annotate(ClusterSchema.ShardGroup, () => "elsewhere")

/** The layer of a process with a runner, which runs these workflows, entities or cron jobs. */
const runnerWith = <R>(machine: Layer.Layer<ClusterMachine>, handlers: Layer.Layer<never, never, R>) =>
  handlers.pipe(Layer.provideMerge(VirtualRunner.layer("one", machine)))

describe("without a quorum", () => {
  // The workflow spends `stepMillis` in a step, and then `afterStepMillis` outside of one. The quorum is lost
  // 500 ms after the workflow's start, and the shutdown begins `outageMillis` later. Effect renews shard
  // locks every 10 seconds, and they expire after 35.
  it.effect.each([
    { when: "a step ends", stepMillis: 1000, afterStepMillis: 0, outageMillis: 0 },
    { when: "the workflow ends", stepMillis: 0, afterStepMillis: 1000, outageMillis: 0 },
    { when: "it waits to save a reply", stepMillis: 1000, afterStepMillis: 0, outageMillis: 2000 },
    { when: "it cannot renew its locks", stepMillis: 1000, afterStepMillis: 0, outageMillis: 24_000 },
    { when: "its locks have expired", stepMillis: 1000, afterStepMillis: 0, outageMillis: 63_000 }
  ])(
    "a runner without a quorum stops while $when, and the workflow resumes later",
    ({ afterStepMillis, outageMillis, stepMillis }) =>
      Effect.gen(function* () {
        const { machine, quorum, start } = yield* setUp
        let compensations = 0
        const order = Order.toLayer(() =>
          Activity.make({ name: "pay", execute: Effect.sleep(stepMillis) }).pipe(
            Order.withCompensation(() =>
              Effect.sync(() => {
                compensations += 1
              })
            ),
            Effect.andThen(Effect.sleep(afterStepMillis))
          )
        )

        // The first process starts the workflow, loses the quorum, and stops.
        const first = yield* start(runnerWith(machine, order))
        const id = yield* Effect.provideContext(Order.execute({ id: 1 }, { discard: true }), first.context)
        yield* passMillis(500)
        quorum.isLost = true
        yield* passMillis(outageMillis)
        assert.deepStrictEqual(yield* first.stop, stoppedInTime)

        // The quorum returns, and the old locks expire. A second process then completes the workflow. The
        // shutdown must not have counted as a failure, which would have run the compensation.
        quorum.isLost = false
        yield* TestClock.adjust("1 minute")
        const second = yield* start(runnerWith(machine, order))
        yield* passMillis(5000)
        const result = yield* Effect.provideContext(Order.poll(id), second.context)
        assert.deepStrictEqual(result, Option.some(new Workflow.Complete({ exit: Exit.void })))
        assert.strictEqual(compensations, 0)
        assert.deepStrictEqual(yield* second.stop, stoppedInTime)
      }).pipe(Effect.provide(environment))
  )

  it.effect(
    "a runner without a quorum stops while a step waits for a request that is saved, but not yet read",
    () =>
      Effect.gen(function* () {
        const { machine, quorum, start } = yield* setUp
        const Stock = Entity.make("Stock", [Rpc.make("Take")]).annotateRpcs(ClusterSchema.Persisted, true)
        const take = Effect.flatMap(Stock.client, (stock) => {
          // One more call saves the request. The runner can then no longer read it, and so can't answer it.
          quorum.callsLeft = 1
          return Effect.orDie(stock("bread").Take())
        })
        const order = Order.toLayer(() => Activity.make({ name: "take", execute: Effect.delay(take, 100) }))
        const { context, stop } = yield* start(
          runnerWith(machine, Layer.merge(order, Stock.toLayer({ Take: () => Effect.void })))
        )
        yield* Effect.provideContext(Order.execute({ id: 1 }, { discard: true }), context)
        yield* passMillis(500)
        assert.deepStrictEqual(yield* stop, stoppedInTime)
      }).pipe(Effect.provide(environment))
  )

  it.effect("a runner without a quorum stops while a cron job schedules its next run", () =>
    Effect.gen(function* () {
      const { machine, quorum, start } = yield* setUp
      // The job runs every 3 seconds. Its first run ends the quorum, so the next run can't be scheduled.
      const execute = Effect.sync(() => {
        quorum.isLost = true
      })
      const job = ClusterCron.make({ name: "job", cron: Cron.parseUnsafe("*/3 * * * * *"), execute })
      const { stop } = yield* start(runnerWith(machine, job))
      yield* passMillis(2000)
      assert.isTrue(quorum.isLost)
      assert.deepStrictEqual(yield* stop, stoppedInTime)
    }).pipe(Effect.provide(environment))
  )

  it.effect("a process that is no runner stops without a quorum while it waits for a reply", () =>
    Effect.gen(function* () {
      const { machine, quorum, start } = yield* setUp
      const send = Effect.flatMap(Shelf.client, (shelf) => Effect.forkScoped(shelf("bread").Pack({})))
      // Without an address, the process only sends messages.
      const client = VirtualRunner.layer("one", machine, { runnerAddress: Option.none() })
      const { stop } = yield* start(Layer.provide(Layer.effectDiscard(send), client))
      quorum.isLost = true
      assert.deepStrictEqual(yield* stop, stoppedInTime)
    }).pipe(Effect.provide(environment))
  )

  it.effect("queue workers stop without a quorum while they work, report a result or claim an element", () =>
    Effect.gen(function* () {
      const { machine, quorum, start } = yield* setUp
      // `start` returns after `startUpMillis`, and the quorum is then lost at once.
      const afterLossMillis = startUpMillis + 250
      const work = Effect.gen(function* () {
        // Each element says how long its worker sleeps. The first worker ends just after the loss, and can't
        // report its result. The second one is still working at the shutdown.
        const queue = yield* PersistedQueue.make({ name: "naps", schema: Schema.Int })
        for (const millis of [afterLossMillis, 60_000]) {
          yield* queue.offer(millis)
          yield* Effect.forkScoped(queue.take(Effect.sleep))
        }
        // The third worker first asks for an element just after the loss.
        const idle = yield* PersistedQueue.make({ name: "idle", schema: Schema.Int })
        yield* Effect.forkScoped(Effect.delay(idle.take(Effect.succeed), afterLossMillis))
      })
      const queues = PersistedQueue.layer.pipe(
        Layer.provide(RaftPersistedQueue.layer),
        Layer.provide(machine)
      )
      const { stop } = yield* start(Layer.provide(Layer.effectDiscard(work), queues))
      quorum.isLost = true
      yield* passMillis(500)
      assert.deepStrictEqual(yield* stop, stoppedInTime)
    }).pipe(Effect.provide(environment))
  )
})

describe("with a quorum", () => {
  // The shutdown begins 1000 ms after the workflow's start, and the call is made `delayMillis` after that
  // start.
  it.effect.each([
    { caller: "step", when: "before", delayMillis: 0 },
    { caller: "step", when: "during", delayMillis: 1500 },
    { caller: "workflow", when: "before", delayMillis: 0 }
  ])(
    "a runner stops although, $when the shutdown, a $caller calls an entity that never answers",
    ({ caller, delayMillis }) =>
      Effect.gen(function* () {
        const { machine, start } = yield* setUp
        let compensations = 0
        const pack = Effect.flatMap(Shelf.client, (shelf) =>
          Effect.delay(Effect.orDie(shelf("bread").Pack({})), delayMillis)
        )
        const order = Order.toLayer(() =>
          Order.withCompensation(Effect.void, () =>
            Effect.sync(() => {
              compensations += 1
            })
          ).pipe(Effect.andThen(caller === "step" ? Activity.make({ name: "pack", execute: pack }) : pack))
        )
        const { context, stop } = yield* start(runnerWith(machine, order))
        yield* Effect.provideContext(Order.execute({ id: 1 }, { discard: true }), context)
        yield* passMillis(1000)
        assert.deepStrictEqual(yield* stop, stoppedInTime)

        // The workflow has not failed. Its request, and that of its step if it has one, are still unanswered,
        // so the next runner would replay them. The query covers all four shards of a `VirtualRunner`.
        assert.strictEqual(compensations, 0)
        const unfiltered = { runner: null, entities: null, nowMillis: 0, known: [], limit: 10 }
        const shards = [1, 2, 3, 4].map((shard) => `default:${shard}`)
        const { messages } = yield* (yield* ClusterMachine).Unprocessed({ ...unfiltered, shards })
        assert.lengthOf(messages, caller === "step" ? 2 : 1)
      }).pipe(Effect.provide(environment))
  )

  it.effect("a runner with a quorum saves the result of a step that ends while it stops", () =>
    Effect.gen(function* () {
      const { machine, start } = yield* setUp
      let payments = 0
      // The step starts 250 ms before the shutdown, and ends within `stopBudgetMillis`.
      const pay = Effect.andThen(
        Effect.sleep(2500),
        Effect.sync(() => {
          payments += 1
        })
      )
      const order = Order.toLayer(() => Activity.make({ name: "pay", execute: pay }))
      // Two processes in turn start the same workflow. The first one pays. If it had not saved the result,
      // the second one would pay again.
      for (let i = 0; i < 2; i++) {
        const { context, stop } = yield* start(runnerWith(machine, order))
        yield* Effect.provideContext(Order.execute({ id: 1 }, { discard: true }), context)
        yield* passMillis(250)
        assert.deepStrictEqual(yield* stop, stoppedInTime)
        assert.strictEqual(payments, 1)
      }
    }).pipe(Effect.provide(environment))
  )
})
