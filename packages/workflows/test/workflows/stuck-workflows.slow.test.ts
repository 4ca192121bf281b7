/** A workflow that was accepted ends, whatever the limits of the store. */
import { fromReason, CommandTooLarge, type RaftError } from "@effect-raft/core/RaftError"
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as Entity from "effect/cluster/Entity"
import * as Rpc from "effect/rpc/Rpc"
import * as ClusterWorkflowEngine from "effect/cluster/ClusterWorkflowEngine"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as TestClock from "effect/testing/TestClock"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as DurableQueue from "effect/workflow/DurableQueue"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../../src/RaftPersistedQueue.ts"
import { QueuesFull } from "../../src/internal/queues/Queues.ts"
import type * as RaftMessageStorage from "../../src/internal/storage/RaftMessageStorage.ts"
import * as VirtualRunner from "../support/VirtualRunner.ts"

const maxCommandBytes = 10_000

const limited =
  <Payload, A, E>(command: (payload: Payload) => Effect.Effect<A, E>) =>
  (payload: Payload): Effect.Effect<A, E | RaftError> => {
    const bytes = JSON.stringify(payload).length
    return bytes > maxCommandBytes
      ? Effect.fail(fromReason(new CommandTooLarge({ bytes, maxBytes: maxCommandBytes })))
      : command(payload)
  }

const offers: Array<{ readonly queue: string; readonly id: string }> = []

/** A state machine whose log refuses large commands. */
const machine = Layer.effect(
  ClusterMachine,
  Effect.map(ClusterMachine, (service) => ({
    ...service,
    OfferElement: limited((offer: Parameters<typeof service.OfferElement>[0]) => {
      offers.push(offer)
      return service.OfferElement(offer)
    }),
    SaveReplies: limited(service.SaveReplies),
    SaveRequest: limited(service.SaveRequest)
  }))
).pipe(Layer.provide(ClusterMachine.layerMemory))

const engine = (options: RaftMessageStorage.Options = {}, on = machine) =>
  Layer.merge(
    ClusterWorkflowEngine.layer,
    Layer.provide(PersistedQueue.layer, RaftPersistedQueue.layer)
  ).pipe(
    Layer.provideMerge(VirtualRunner.layer("one", on, {}, options)),
    Layer.provideMerge(Layer.succeed(References.MinimumLogLevel, "None"))
  )

const pass = (seconds: number) => Effect.replicateEffect(TestClock.adjust("5 seconds"), seconds / 5)

const Order = Workflow.make("Order", { payload: { id: Schema.Int }, idempotencyKey: ({ id }) => `${id}` })

const start = (id: number) => Effect.isSuccess(Effect.sandbox(Order.execute({ id }, { discard: true })))

/** "Open", "Suspended", "Succeeded", or the cause of the failure. */
const stateOf = Effect.fnUntraced(function* (id: number) {
  const result = Option.getOrUndefined(yield* Order.poll(yield* Order.executionId({ id })))
  if (result?._tag !== "Complete") return result?._tag ?? "Open"
  return Exit.isSuccess(result.exit) ? "Succeeded" : Cause.pretty(result.exit.cause)
})

it.effect("a full store refuses new workflows, and the accepted ones end or can be interrupted", () => {
  const order = Order.toLayer(
    Effect.fnUntraced(function* () {
      yield* DurableClock.sleep({ name: "nap", duration: "30 seconds", inMemoryThreshold: 0 })
      for (const name of ["a", "b", "c"]) yield* Activity.make({ name, execute: Effect.void })
    })
  )
  return Effect.gen(function* () {
    yield* pass(10)
    let accepted = 0
    while (yield* start(accepted)) accepted += 1
    assert.isAbove(accepted, 3)
    yield* Effect.all([Order.interrupt(yield* Order.executionId({ id: 0 })), pass(120)], { concurrency: 2 })
    assert.match(yield* stateOf(0), /interrupt/i)
    for (let id = 1; id < accepted; id++) assert.strictEqual(yield* stateOf(id), "Succeeded")
  }).pipe(Effect.provide(Layer.provideMerge(order, engine({ maxBytes: "10 KiB" }))))
})

const calls = [Rpc.make("Call", { payload: { id: Schema.Int } }).annotate(ClusterSchema.Persisted, true)]
const Shelf = Entity.make("Shelf", calls)
const Stock = Entity.make("Stock", calls)

it.effect("a full store accepts the calls of a running workflow and of the entities that it calls", () => {
  const call = (entity: typeof Shelf | typeof Stock, id: number) =>
    Effect.flatMap(entity.client, (client) => Effect.orDie(client("bread").Call({ id })))
  const layer = Layer.mergeAll(
    Order.toLayer(({ id }) =>
      Effect.andThen(
        DurableClock.sleep({ name: "nap", duration: "30 seconds", inMemoryThreshold: 0 }),
        Activity.make({ name: "pack", execute: call(Shelf, id) })
      )
    ),
    Shelf.toLayer({ Call: ({ payload }) => call(Stock, payload.id) }),
    Stock.toLayer({ Call: () => Effect.void })
  )
  return Effect.gen(function* () {
    yield* pass(10)
    let accepted = 0
    while (yield* start(accepted)) accepted += 1
    yield* pass(60)
    for (let id = 0; id < accepted; id++) assert.strictEqual(yield* stateOf(id), "Succeeded")
    const other = yield* Effect.flip(Effect.sandbox(call(Shelf, -1)))
    assert.match(Cause.pretty(other), /new requests are refused/)
  }).pipe(Effect.provide(Layer.provideMerge(layer, engine({ maxBytes: "10 KiB" }))))
})

const Jobs = DurableQueue.make({
  name: "jobs",
  payload: { text: Schema.String },
  success: Schema.String,
  idempotencyKey: () => "key"
})

/** A workflow with one job, and how often that has run. */
const withJob = (text: string, result: string) => {
  const job = { runs: 0 }
  const work = Effect.sync(() => {
    job.runs += 1
    return result
  })
  const layer = Layer.merge(
    Order.toLayer(() => Effect.asVoid(DurableQueue.process(Jobs, { text }))),
    DurableQueue.worker(Jobs, () => work)
  ).pipe(Layer.provideMerge(engine({ keepFinished: "5 minutes" })))
  return { job, layer }
}

it.effect("a workflow that runs again after keepFinished runs its job again, once for each run", () => {
  const { job, layer } = withJob("", "")
  return Effect.gen(function* () {
    for (const runs of [1, 2]) {
      yield* Effect.all([pass(10), start(1), pass(310)])
      assert.deepStrictEqual([yield* stateOf(1), job.runs], ["Succeeded", runs])
    }
  }).pipe(Effect.provide(layer))
})

it.effect("a job runs once although its workflow is replayed, and nothing of it stays in the queue", () => {
  const { job, layer } = withJob("", "")
  return Effect.gen(function* () {
    yield* Effect.all([pass(10), start(1), pass(30)])
    assert.deepStrictEqual([yield* stateOf(1), job.runs], ["Succeeded", 1])
    // Its id is free again.
    const { id, queue } = offers.at(-1)!
    const element = { queue, id, element: "null", isCustomId: true, delayMillis: 0, untilExecuted: false }
    const machine = yield* ClusterMachine
    yield* machine.OfferElement(element)
    yield* pass(5)
    assert.lengthOf(yield* machine.FailedElements({ queue }), 1)
  }).pipe(Effect.provide(layer))
})

it.effect("a workflow can be interrupted while its queue is full", () => {
  const full = Layer.effect(
    ClusterMachine,
    Effect.map(ClusterMachine, (service) => ({
      ...service,
      OfferElement: () => Effect.fail(new QueuesFull())
    }))
  ).pipe(Layer.provide(ClusterMachine.layerMemory))
  const order = Order.toLayer(() => Effect.asVoid(DurableQueue.process(Jobs, { text: "" })))
  return Effect.gen(function* () {
    yield* Effect.all([pass(10), start(1), pass(10)])
    yield* Effect.all([Order.interrupt(yield* Order.executionId({ id: 1 })), pass(30)], { concurrency: 2 })
    assert.match(yield* stateOf(1), /interrupt/i)
  }).pipe(Effect.provide(Layer.provideMerge(order, engine({}, full))))
})

it.effect("a full store accepts the result of a job whose workflow was interrupted", () => {
  let runs = 0
  const work = Effect.as(
    Effect.andThen(
      Effect.sync(() => runs++),
      Effect.sleep("20 seconds")
    ),
    ""
  )
  const layer = Layer.merge(
    Order.toLayer(() => Effect.asVoid(DurableQueue.process(Jobs, { text: "" }))),
    DurableQueue.worker(Jobs, () => work)
  )
  return Effect.gen(function* () {
    yield* Effect.all([pass(10), start(1), pass(5), start(2), pass(5)])
    yield* Effect.all([Order.interrupt(yield* Order.executionId({ id: 1 })), pass(60)], { concurrency: 2 })
    assert.isFalse(yield* start(3))
    // Otherwise the only worker would never get to the second job.
    assert.deepStrictEqual([yield* stateOf(2), runs], ["Succeeded", 2])
  }).pipe(Effect.provide(Layer.provideMerge(layer, engine({ maxBytes: "1500 B" }))))
})

const large = "x".repeat(maxCommandBytes)

it.effect.each([
  { what: "payload", text: large, result: "", runs: 0 },
  { what: "result", text: "", result: large, runs: 1 }
])("a workflow fails if the $what of its job is too large for the log", ({ result, runs, text }) => {
  const { job, layer } = withJob(text, result)
  return Effect.gen(function* () {
    yield* Effect.all([pass(10), start(1), pass(60)])
    assert.match(yield* stateOf(1), /takes \d+ bytes, and the limit is 10000/)
    assert.strictEqual(job.runs, runs)
  }).pipe(Effect.provide(layer))
})
