/**
 * Runs one release of an application after another on the same in-memory node, under a test clock. It
 * collects what would otherwise fail the test, so that a test can assert on it.
 */
import { Caller, StateMachine } from "@effect-raft/core"
import { OnDefect } from "@effect-raft/core/unstable"
import { RaftTest } from "@effect-raft/testing"
import { Effect, Fiber, Layer, Schema } from "effect"
import { PersistedQueue } from "effect/persistence"
import { TestClock } from "effect/testing"
import { Activity, DurableClock, Workflow } from "effect/workflow"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import * as RaftPersistedQueue from "../../src/RaftPersistedQueue.ts"
import * as RaftRunner from "../../src/RaftRunner.ts"
import * as RaftWorkflows from "../../src/RaftWorkflows.ts"

const runner = Layer.mergeAll(
  RaftRunner.layerMemory,
  RaftWorkflows.layer,
  Layer.provide(PersistedQueue.layer, RaftPersistedQueue.layer)
)

export type Services = Layer.Success<typeof runner>

/** The options of a workflow whose payload is its key. */
export const byId = { payload: { id: Schema.String }, idempotencyKey: ({ id }: { id: string }) => id }

export const Order = Workflow.make("Order", { ...byId, error: Schema.String })

/** A sleep that suspends its workflow, so that the workflow is replayed afterwards. */
export const nap = (name: string) => DurableClock.sleep({ name, duration: "1 second", inMemoryThreshold: 0 })

/** Long enough for a few naps, and for all that they wake. */
const settleMillis = 4000

/** Runs the effect as the server, and lets the workflows do what follows from it. */
export const drive = Effect.fnUntraced(function* <A, E, R>(effect: Effect.Effect<A, E, R>) {
  const fiber = yield* Effect.forkChild(Caller.asServer(effect))
  yield* TestClock.adjust(settleMillis)
  return yield* Fiber.join(fiber)
})

/**
 * Runs the effect while the clock advances. Put it around `during` if the runner can't stop at once, because
 * a compensation, which can't be interrupted, is waiting for something.
 */
export const whileTimePasses = Effect.fnUntraced(function* <A, E, R>(effect: Effect.Effect<A, E, R>) {
  const fiber = yield* Effect.forkChild(effect)
  while (fiber.pollUnsafe() === undefined) yield* TestClock.adjust("1 second")
  return yield* Fiber.join(fiber)
})

export const startOrder = drive(Order.execute({ id: "1" }, { discard: true }))

/** The workflow as an operator sees it. */
export const show = (id: string) => Caller.asServer(RaftWorkflows.RaftWorkflows.use(({ show }) => show(id)))

export const retry = (id: string) => drive(RaftWorkflows.RaftWorkflows.use(({ retry }) => retry(id)))

export const provideNode = Effect.provide(
  Layer.provideMerge(StateMachine.layerMemory([ClusterMachine]), RaftTest.layerClock)
)

export const make = () => {
  /** What the workflows have done to the outside, in order. */
  const done: Array<string> = []
  /** The messages that `OnDefect` has got. Each would fail a user's test. */
  const defects: Array<string> = []
  const log = LogCapture.make()
  const observers = Layer.merge(
    log.layer,
    Layer.succeed(OnDefect, (_, thrown) => defects.push(String(thrown)))
  )
  const note = (what: string) => Effect.asVoid(Effect.sync(() => done.push(what)))
  return {
    done,
    defects,
    log,
    note,
    /** An activity that notes its name. */
    step: (name: string) => Activity.make({ name, execute: note(name) }),
    /** Starts a runner with these workflows, runs the effect, and stops the runner. */
    during: <A, E, R>(release: Layer.Layer<never, never, Services>, effect: Effect.Effect<A, E, R>) =>
      Effect.provide(effect, Layer.fresh(release.pipe(Layer.provideMerge(runner), Layer.provide(observers))))
  }
}

export type Releases = ReturnType<typeof make>
