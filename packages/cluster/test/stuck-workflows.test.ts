/** A workflow that was accepted ends, whatever the limits of the store. */
import { CommandTooLarge, RaftError } from "@effect-raft/core/RaftError"
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as ClusterWorkflowEngine from "effect/cluster/ClusterWorkflowEngine"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as TestClock from "effect/testing/TestClock"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as DurableQueue from "effect/workflow/DurableQueue"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../src/RaftPersistedQueue.ts"
import type * as RaftMessageStorage from "../src/internal/storage/RaftMessageStorage.ts"
import * as VirtualRunner from "./support/VirtualRunner.ts"

const maxCommandBytes = 10_000

const limited =
  <Payload, A, E>(command: (payload: Payload) => Effect.Effect<A, E>) =>
  (payload: Payload): Effect.Effect<A, E | RaftError> => {
    const bytes = JSON.stringify(payload).length
    return bytes > maxCommandBytes
      ? Effect.fail(new RaftError({ reason: new CommandTooLarge({ bytes, maxBytes: maxCommandBytes }) }))
      : command(payload)
  }

/** A state machine whose log refuses large commands. */
const machine = Layer.effect(
  ClusterMachine,
  Effect.map(ClusterMachine, (service) => ({
    ...service,
    OfferElement: limited(service.OfferElement),
    SaveReplies: limited(service.SaveReplies),
    SaveRequest: limited(service.SaveRequest)
  }))
).pipe(Layer.provide(ClusterMachine.layerMemory))

const engine = (options: RaftMessageStorage.Options = {}) =>
  Layer.merge(
    ClusterWorkflowEngine.layer,
    Layer.provide(PersistedQueue.layer, RaftPersistedQueue.layer)
  ).pipe(
    Layer.provideMerge(VirtualRunner.layer("one", machine, {}, options)),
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

const large = "x".repeat(maxCommandBytes)

it.effect.each([
  { what: "payload", text: large, result: "", runs: 0 },
  { what: "result", text: "", result: large, runs: 1 }
])("a workflow fails if the $what of its job is too large for the log", ({ result, runs, text }) => {
  const { job, layer } = withJob(text, result)
  return Effect.gen(function* () {
    yield* Effect.all([pass(10), start(1), pass(60)])
    assert.match(yield* stateOf(1), /takes \d+ bytes, and 10000 are allowed/)
    assert.strictEqual(job.runs, runs)
  }).pipe(Effect.provide(layer))
})
