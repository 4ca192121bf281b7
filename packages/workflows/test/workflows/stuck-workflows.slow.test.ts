/**
 * Tests that a workflow which was accepted does not get stuck at a limit: when the message storage or a queue
 * is full, when a message is too large for the log, or when an earlier run with its id has expired.
 *
 * One real runner runs Effect's workflow engine on a test clock. The state machine is in memory, and a
 * wrapper imitates the log's size limit. A _job_ is an element that a workflow adds to a `DurableQueue`, and
 * whose result it then waits for.
 */
import { fromReason, CommandTooLarge, type RaftError } from "@effect-raft/core/RaftError"
import { assert, describe, it } from "@effect/vitest"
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

/** The size limit of a command in `sizeLimitedMachine`. */
const maxCommandBytes = 10_000

/** Wraps a command, so that it is refused like on a real node if its payload is too large. */
const withSizeLimit =
  <Payload, A, E>(command: (payload: Payload) => Effect.Effect<A, E>) =>
  (payload: Payload): Effect.Effect<A, E | RaftError> => {
    const bytes = JSON.stringify(payload).length
    return bytes > maxCommandBytes
      ? Effect.fail(fromReason(new CommandTooLarge({ bytes, maxBytes: maxCommandBytes })))
      : command(payload)
  }

/** The queue elements that have been offered to `sizeLimitedMachine`, in all tests so far. */
const offers: Array<{ readonly queue: string; readonly id: string }> = []

/** A state machine that refuses messages and queue elements above `maxCommandBytes`. */
const sizeLimitedMachine = Layer.effect(
  ClusterMachine,
  Effect.map(ClusterMachine, (service) => ({
    ...service,
    OfferElement: withSizeLimit((offer: Parameters<typeof service.OfferElement>[0]) => {
      offers.push(offer)
      return service.OfferElement(offer)
    }),
    SaveReplies: withSizeLimit(service.SaveReplies),
    SaveRequest: withSizeLimit(service.SaveRequest)
  }))
).pipe(Layer.provide(ClusterMachine.layerMemory))

/** A state machine that refuses every queue element, as if its queues were full. */
const machineWithFullQueues = Layer.effect(
  ClusterMachine,
  Effect.map(ClusterMachine, (service) => ({
    ...service,
    OfferElement: () => Effect.fail(new QueuesFull())
  }))
).pipe(Layer.provide(ClusterMachine.layerMemory))

/** A runner with the workflow engine and queues. The log is off, because the tests provoke errors. */
const engine = (options: RaftMessageStorage.Options, machine = sizeLimitedMachine) =>
  Layer.merge(
    ClusterWorkflowEngine.layer,
    Layer.provide(PersistedQueue.layer, RaftPersistedQueue.layer)
  ).pipe(
    Layer.provideMerge(VirtualRunner.layer("one", machine, {}, options)),
    Layer.provideMerge(Layer.succeed(References.MinimumLogLevel, "None"))
  )

/** Advances the test clock, in steps of 5 seconds. */
const passSeconds = (seconds: number) => Effect.replicateEffect(TestClock.adjust("5 seconds"), seconds / 5)

/** Each test begins with this wait, in which the runner acquires its shards. */
const awaitRunner = passSeconds(10)

/** Each test gives this workflow its own body. */
const Order = Workflow.make("Order", { payload: { id: Schema.Int }, idempotencyKey: ({ id }) => `${id}` })

/** A sleep that stores a timer. It keeps workflows unfinished while a test fills the message storage. */
const nap = DurableClock.sleep({ name: "nap", duration: "30 seconds", inMemoryThreshold: 0 })

/** Starts a workflow without waiting for its result. Returns whether it was accepted. */
const start = (id: number) => Effect.isSuccess(Effect.sandbox(Order.execute({ id }, { discard: true })))

/** Starts workflows with the ids 0, 1, 2 and so on, until one is refused. Returns how many were accepted. */
const startUntilFull = Effect.gen(function* () {
  let accepted = 0
  while (yield* start(accepted)) accepted += 1
  return accepted
})

/** Interrupts a workflow. The test clock advances concurrently, in case the call has to wait. */
const interrupt = Effect.fnUntraced(function* (id: number, { passingSeconds }: { passingSeconds: number }) {
  const executionId = yield* Order.executionId({ id })
  yield* Effect.all([Order.interrupt(executionId), passSeconds(passingSeconds)], { concurrency: 2 })
})

/**
 * A workflow's state: "Open" if it has no result yet, "Suspended", "Succeeded", or the cause of its failure.
 */
const stateOf = Effect.fnUntraced(function* (id: number) {
  const result = Option.getOrUndefined(yield* Order.poll(yield* Order.executionId({ id })))
  if (result?._tag !== "Complete") return result?._tag ?? "Open"
  return Exit.isSuccess(result.exit) ? "Succeeded" : Cause.pretty(result.exit.cause)
})

/** A queue for the jobs of `Order`. */
const Jobs = DurableQueue.make({
  name: "jobs",
  payload: { text: Schema.String },
  success: Schema.String,
  idempotencyKey: () => "key"
})

/**
 * A runner whose workflow consists of one job with the payload `text`, and a worker that answers with
 * `result`. `job.runs` counts how often the worker has run the job. Finished workflows are kept for 5
 * minutes.
 */
const withJob = ({ result = "", text = "" }: { readonly text?: string; readonly result?: string } = {}) => {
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

describe("a full message storage", () => {
  it.effect("refuses new workflows, and the accepted ones end or can be interrupted", () => {
    const order = Order.toLayer(
      Effect.fnUntraced(function* () {
        yield* nap
        for (const name of ["a", "b", "c"]) yield* Activity.make({ name, execute: Effect.void })
      })
    )
    return Effect.gen(function* () {
      yield* awaitRunner
      const accepted = yield* startUntilFull
      assert.isAbove(accepted, 3, "several workflows fit into the storage")

      // The interrupt of the first workflow, and the steps of the others, must be saved above the limit.
      yield* interrupt(0, { passingSeconds: 120 })
      assert.match(yield* stateOf(0), /interrupt/i)
      for (let id = 1; id < accepted; id++) assert.strictEqual(yield* stateOf(id), "Succeeded")
    }).pipe(Effect.provide(Layer.provideMerge(order, engine({ maxBytes: "10 KiB" }))))
  })

  // In the next test, a workflow calls a `Shelf`, which in turn calls a `Stock`.
  const calls = [Rpc.make("Call", { payload: { id: Schema.Int } }).annotate(ClusterSchema.Persisted, true)]
  const Shelf = Entity.make("Shelf", calls)
  const Stock = Entity.make("Stock", calls)

  it.effect("accepts the calls of a running workflow and of the entities that it calls", () => {
    const call = (entity: typeof Shelf | typeof Stock, id: number) =>
      Effect.flatMap(entity.client, (client) => Effect.orDie(client("bread").Call({ id })))
    const layer = Layer.mergeAll(
      Order.toLayer(({ id }) =>
        Effect.andThen(nap, Activity.make({ name: "pack", execute: call(Shelf, id) }))
      ),
      Shelf.toLayer({ Call: ({ payload }) => call(Stock, payload.id) }),
      Stock.toLayer({ Call: () => Effect.void })
    )
    return Effect.gen(function* () {
      yield* awaitRunner
      const accepted = yield* startUntilFull
      yield* passSeconds(60)
      for (let id = 0; id < accepted; id++) assert.strictEqual(yield* stateOf(id), "Succeeded")

      // The same call is refused if no workflow waits for it.
      const unusedId = -1
      const refusal = yield* Effect.flip(Effect.sandbox(call(Shelf, unusedId)))
      assert.match(Cause.pretty(refusal), /new requests are refused/)
    }).pipe(Effect.provide(Layer.provideMerge(layer, engine({ maxBytes: "10 KiB" }))))
  })

  it.effect("accepts the result of a job whose workflow was interrupted", () => {
    let runs = 0
    const countRun = Effect.sync(() => {
      runs += 1
    })
    const work = countRun.pipe(Effect.andThen(Effect.sleep("20 seconds")), Effect.as(""))
    const layer = Layer.merge(
      Order.toLayer(() => Effect.asVoid(DurableQueue.process(Jobs, { text: "" }))),
      DurableQueue.worker(Jobs, () => work)
    )
    return Effect.gen(function* () {
      // Two workflows fill the storage. The only worker takes the job of the first one.
      yield* awaitRunner
      yield* start(1)
      yield* passSeconds(5)
      yield* start(2)
      yield* passSeconds(5)

      // The first workflow is interrupted before its job ends. A third one shows that the storage is full.
      yield* interrupt(1, { passingSeconds: 60 })
      assert.isFalse(yield* start(3))

      // If the first result were refused, the worker would retry it forever, and never get to the second job.
      assert.deepStrictEqual([yield* stateOf(2), runs], ["Succeeded", 2])
    }).pipe(Effect.provide(Layer.provideMerge(layer, engine({ maxBytes: "1500 B" }))))
  })
})

describe("a job that is offered again", () => {
  it.effect("a workflow that runs again after keepFinished runs its job again, once for each run", () => {
    const { job, layer } = withJob()
    return Effect.gen(function* () {
      for (const runs of [1, 2]) {
        yield* awaitRunner
        yield* start(1)
        // This is longer than the 5 minutes of `keepFinished`, so the next start with this id runs the
        // workflow anew.
        yield* passSeconds(310)
        assert.deepStrictEqual([yield* stateOf(1), job.runs], ["Succeeded", runs])
      }
    }).pipe(Effect.provide(layer))
  })

  it.effect("a job runs once although its workflow is replayed, and nothing of it stays in the queue", () => {
    // The workflow is suspended while it waits for the job. The result replays it, and it offers the job
    // again.
    const { job, layer } = withJob()
    return Effect.gen(function* () {
      yield* awaitRunner
      yield* start(1)
      yield* passSeconds(30)
      assert.deepStrictEqual([yield* stateOf(1), job.runs], ["Succeeded", 1])

      // Offer an invalid element with the job's id. If the queue still knew that id, it would ignore the
      // offer as a duplicate. Instead, the worker takes the element, can't decode it, and reports it as
      // failed.
      const { id, queue } = offers.at(-1)!
      const element = { queue, id, element: "null", isCustomId: true, delayMillis: 0, untilExecuted: false }
      const machine = yield* ClusterMachine
      yield* machine.OfferElement(element)
      yield* passSeconds(5)
      assert.lengthOf(yield* machine.FailedElements({ queue }), 1)
    }).pipe(Effect.provide(layer))
  })
})

describe("a job that the state machine refuses", () => {
  it.effect("a workflow can be interrupted while its queue is full", () => {
    const order = Order.toLayer(() => Effect.asVoid(DurableQueue.process(Jobs, { text: "" })))
    return Effect.gen(function* () {
      yield* awaitRunner
      yield* start(1)
      yield* passSeconds(10)
      yield* interrupt(1, { passingSeconds: 30 })
      assert.match(yield* stateOf(1), /interrupt/i)
    }).pipe(Effect.provide(Layer.provideMerge(order, engine({}, machineWithFullQueues))))
  })

  const tooLarge = "x".repeat(maxCommandBytes)

  it.effect.each([
    { what: "payload", text: tooLarge, result: "", runs: 0 },
    { what: "result", text: "", result: tooLarge, runs: 1 }
  ])("a workflow fails if the $what of its job is too large for the log", ({ result, runs, text }) => {
    const { job, layer } = withJob({ text, result })
    return Effect.gen(function* () {
      yield* awaitRunner
      yield* start(1)
      yield* passSeconds(60)
      assert.match(yield* stateOf(1), /takes \d+ bytes, and the limit is 10000/)
      assert.strictEqual(job.runs, runs)
    }).pipe(Effect.provide(layer))
  })
})
