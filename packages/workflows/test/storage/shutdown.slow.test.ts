/** A process stops in time, although the quorum and the other runners have stopped before it. */
import { assert, it } from "@effect/vitest"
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

/** A node needs the rest of the five seconds to transfer its leadership and close its session. */
const budgetMillis = 3000

const pass = (millis: number) => Effect.replicateEffect(TestClock.adjust(250), millis / 250)

const setUp = Effect.gen(function* () {
  const service = yield* ClusterMachine
  const quorum = { isLost: false, callsLeft: Infinity }
  const machine = Layer.succeed(
    ClusterMachine,
    VirtualRunner.silentWhile(service, () => quorum.isLost || quorum.callsLeft-- <= 0)
  )
  // A timer of a real clock is a little late. Otherwise Effect would pause after each probe of its locks that
  // times out.
  const clock = yield* Clock.Clock
  const late = Object.assign({}, clock, {
    sleep: (duration: Duration.Duration) => clock.sleep(Duration.sum(duration, Duration.millis(1)))
  })
  /** Starts a process. `stop` asserts that it stops in time. */
  const start = Effect.fnUntraced(function* <A, E>(layer: Layer.Layer<A, E>) {
    const scope = yield* Scope.make()
    const context = yield* Effect.provideService(
      Layer.buildWithScope(Layer.fresh(layer), scope),
      Clock.Clock,
      late
    )
    const stop = Effect.gen(function* () {
      const closing = yield* Effect.forkDetach(Scope.close(scope, Exit.void))
      yield* pass(budgetMillis)
      assert.deepStrictEqual(closing.pollUnsafe(), Exit.void)
    })
    yield* pass(2000)
    return { context, stop }
  })
  return { machine, quorum, start }
})

const environment = Layer.merge(ClusterMachine.layerMemory, Layer.succeed(References.MinimumLogLevel, "None"))

const Order = Workflow.make("Order", { payload: { id: Schema.Int }, idempotencyKey: ({ id }) => `${id}` })

/** No runner has its shards. */
const Shelf = Entity.make("Shelf", [Rpc.make("Pack", { payload: {}, primaryKey: () => "" })])
  .annotateRpcs(ClusterSchema.Persisted, true)
  .annotate(ClusterSchema.ShardGroup, () => "elsewhere")

const withOrder = <R>(machine: Layer.Layer<ClusterMachine>, order: Layer.Layer<never, never, R>) =>
  order.pipe(Layer.provideMerge(VirtualRunner.layer("one", machine)))

it.effect.each([
  { when: "a step ends", stepMillis: 1000, restMillis: 0, lostMillis: 0 },
  { when: "the workflow ends", stepMillis: 0, restMillis: 1000, lostMillis: 0 },
  { when: "it waits to save a reply", stepMillis: 1000, restMillis: 0, lostMillis: 2000 },
  { when: "it cannot renew its locks", stepMillis: 1000, restMillis: 0, lostMillis: 24_000 },
  { when: "its locks have expired", stepMillis: 1000, restMillis: 0, lostMillis: 63_000 }
])("a runner without a quorum stops while $when, and the workflow resumes later", (times) =>
  Effect.gen(function* () {
    const { machine, quorum, start } = yield* setUp
    let compensations = 0
    const order = Order.toLayer(() =>
      Activity.make({ name: "pay", execute: Effect.sleep(times.stepMillis) }).pipe(
        Order.withCompensation(() =>
          Effect.sync(() => {
            compensations += 1
          })
        ),
        Effect.andThen(Effect.sleep(times.restMillis))
      )
    )
    const first = yield* start(withOrder(machine, order))
    const id = yield* Effect.provideContext(Order.execute({ id: 1 }, { discard: true }), first.context)
    yield* pass(500)
    quorum.isLost = true
    yield* pass(times.lostMillis)
    yield* first.stop

    quorum.isLost = false
    yield* TestClock.adjust("1 minute")
    const second = yield* start(withOrder(machine, order))
    yield* pass(5000)
    const result = yield* Effect.provideContext(Order.poll(id), second.context)
    assert.deepStrictEqual(result, Option.some(new Workflow.Complete({ exit: Exit.void })))
    assert.strictEqual(compensations, 0)
    yield* second.stop
  }).pipe(Effect.provide(environment))
)

it.effect.each([
  { who: "step", when: "before", millis: 0 },
  { who: "step", when: "during", millis: 1500 },
  { who: "workflow", when: "before", millis: 0 }
])("a runner stops although a $who calls an entity without a runner $when the shutdown", ({ millis, who }) =>
  Effect.gen(function* () {
    const { machine, start } = yield* setUp
    let compensations = 0
    const pack = Effect.flatMap(Shelf.client, (shelf) =>
      Effect.delay(Effect.orDie(shelf("bread").Pack({})), millis)
    )
    const order = Order.toLayer(() =>
      Order.withCompensation(Effect.void, () =>
        Effect.sync(() => {
          compensations += 1
        })
      ).pipe(Effect.andThen(who === "step" ? Activity.make({ name: "pack", execute: pack }) : pack))
    )
    const { context, stop } = yield* start(withOrder(machine, order))
    yield* Effect.provideContext(Order.execute({ id: 1 }, { discard: true }), context)
    yield* pass(1000)
    yield* stop
    assert.strictEqual(compensations, 0)
    const open = { runner: null, entities: null, nowMillis: 0, known: [], limit: 10 }
    const shards = [1, 2, 3, 4].map((shard) => `default:${shard}`)
    const { messages } = yield* (yield* ClusterMachine).Unprocessed({ ...open, shards })
    assert.lengthOf(messages, who === "step" ? 2 : 1)
  }).pipe(Effect.provide(environment))
)

it.effect(
  "a runner without a quorum stops while a step waits for a request that it has saved and not read",
  () =>
    Effect.gen(function* () {
      const { machine, quorum, start } = yield* setUp
      const Stock = Entity.make("Stock", [Rpc.make("Take")]).annotateRpcs(ClusterSchema.Persisted, true)
      const take = Effect.flatMap(Stock.client, (stock) => {
        quorum.callsLeft = 1
        return Effect.orDie(stock("bread").Take())
      })
      const order = Order.toLayer(() => Activity.make({ name: "take", execute: Effect.delay(take, 100) }))
      const { context, stop } = yield* start(
        withOrder(machine, Layer.merge(order, Stock.toLayer({ Take: () => Effect.void })))
      )
      yield* Effect.provideContext(Order.execute({ id: 1 }, { discard: true }), context)
      yield* pass(500)
      yield* stop
    }).pipe(Effect.provide(environment))
)

it.effect("a runner without a quorum stops while a cron job schedules its next run", () =>
  Effect.gen(function* () {
    const { machine, quorum, start } = yield* setUp
    const execute = Effect.sync(() => {
      quorum.isLost = true
    })
    const job = ClusterCron.make({ name: "job", cron: Cron.parseUnsafe("*/3 * * * * *"), execute })
    const { stop } = yield* start(withOrder(machine, job))
    yield* pass(2000)
    assert.isTrue(quorum.isLost)
    yield* stop
  }).pipe(Effect.provide(environment))
)

it.effect("a runner with a quorum saves the result of a step that ends while it stops", () =>
  Effect.gen(function* () {
    const { machine, start } = yield* setUp
    let payments = 0
    const pay = Effect.andThen(
      Effect.sleep(2500),
      Effect.sync(() => {
        payments += 1
      })
    )
    const order = Order.toLayer(() => Activity.make({ name: "pay", execute: pay }))
    for (let i = 0; i < 2; i++) {
      const { context, stop } = yield* start(withOrder(machine, order))
      yield* Effect.provideContext(Order.execute({ id: 1 }, { discard: true }), context)
      yield* pass(250)
      yield* stop
    }
    assert.strictEqual(payments, 1)
  }).pipe(Effect.provide(environment))
)

it.effect("a process that only sends stops without a quorum while it waits for a reply", () =>
  Effect.gen(function* () {
    const { machine, quorum, start } = yield* setUp
    const send = Effect.flatMap(Shelf.client, (shelf) => Effect.forkScoped(shelf("bread").Pack({})))
    const client = VirtualRunner.layer("one", machine, { runnerAddress: Option.none() })
    const { stop } = yield* start(Layer.provide(Layer.effectDiscard(send), client))
    quorum.isLost = true
    yield* stop
  }).pipe(Effect.provide(environment))
)

it.effect("the workers of a queue stop without a quorum while they work, settle and claim", () =>
  Effect.gen(function* () {
    const { machine, quorum, start } = yield* setUp
    const work = Effect.gen(function* () {
      const queue = yield* PersistedQueue.make({ name: "naps", schema: Schema.Int })
      for (const millis of [2250, 60_000]) {
        yield* queue.offer(millis)
        yield* Effect.forkScoped(queue.take(Effect.sleep))
      }
      const idle = yield* PersistedQueue.make({ name: "idle", schema: Schema.Int })
      yield* Effect.forkScoped(Effect.delay(idle.take(Effect.succeed), 2250))
    })
    const queues = PersistedQueue.layer.pipe(Layer.provide(RaftPersistedQueue.layer), Layer.provide(machine))
    const { stop } = yield* start(Layer.provide(Layer.effectDiscard(work), queues))
    quorum.isLost = true
    yield* pass(500)
    yield* stop
  }).pipe(Effect.provide(environment))
)
