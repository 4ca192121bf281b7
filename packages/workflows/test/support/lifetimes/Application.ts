/**
 * What runs on each node of the model test: a runner, a worker for jobs, and one workflow, which executes the
 * program of its key (see `Scenario.ts`). They record in the history what they do and what they get.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { OnDefect } from "@effect-raft/core/unstable"
import type { Rng } from "@effect-raft/testing/internal/Rng"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as ShardingConfig from "effect/cluster/ShardingConfig"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FiberSet from "effect/FiberSet"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as DurableQueue from "effect/workflow/DurableQueue"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import * as HashingInPlace from "../../../src/internal/storage/HashingInPlace.ts"
import { ClusterMachine } from "../../../src/ClusterMachine.ts"
import * as DeadRunners from "../../../src/internal/runner/DeadRunners.ts"
import * as MemoryRunners from "../../../src/internal/runner/MemoryRunners.ts"
import * as RaftClusterStorage from "../../../src/RaftClusterStorage.ts"
import * as RaftPersistedQueue from "../../../src/RaftPersistedQueue.ts"
import { type Entry, type Event, makeResult, Start, type StepOfRun } from "./History.ts"
import { keepFinishedMillis, type Scenario, type Step, type Work } from "./Scenario.ts"

/** What the nodes share with the test. It outlives their crashes. */
export interface World {
  readonly scenario: Scenario
  readonly rng: Rng
  readonly history: Array<Entry>
  /** The approvals that workflows have asked for, and have not got yet. */
  readonly openApprovals: Map<string, StepOfRun & { readonly token: DurableDeferred.Token }>
  /** Returns another number each time. */
  readonly nextSerial: () => number
}

export const record = (world: World, event: Event): Effect.Effect<void> =>
  Effect.map(Clock.currentTimeMillis, (millis) => {
    world.history.push({ ...event, millis: Math.floor(millis) })
  })

/** A result is made by `makeResult`, whether it is a success or an error. */
const results = { success: Schema.String, error: Schema.String }

export const Flow = Workflow.make("Flow", { payload: Start, ...results, idempotencyKey: ({ key }) => key })

const Jobs = DurableQueue.make({
  name: "jobs",
  payload: {
    run: Schema.String,
    step: Schema.String,
    sentMillis: Schema.Finite,
    millis: Schema.Finite,
    failure: Schema.Literals(["none", "error", "defect"])
  },
  ...results,
  // The run is left out, as an application would leave it out.
  idempotencyKey: ({ step }) => step
})

export const makeApproval = (step: string) => DurableDeferred.make(step, results)

export const makeStart = (world: World, key: string, parent: string | null, isAwaited: boolean) =>
  Effect.map(Clock.currentTimeMillis, (sentMillis): Start => {
    return { key, run: `${key}${world.nextSerial()}`, parent, isAwaited, sentMillis }
  })

/** The callers on one node that wait for the result of a workflow. They end with their node. */
export class WaitingCallers extends Context.Service<WaitingCallers, FiberSet.FiberSet>()(
  "test/WaitingCallers"
) {}

export const layer = (world: World) =>
  Layer.mergeAll(
    Flow.toLayer((start) => runProgram(world, start)),
    DurableQueue.worker(Jobs, (job) => execute(world, job, true)),
    Layer.effect(WaitingCallers, FiberSet.make())
  ).pipe(
    Layer.provide(Layer.provide(PersistedQueue.layer, RaftPersistedQueue.layer)),
    Layer.provideMerge(layerRunner(world.scenario)),
    Layer.provide(layerExpectedDefects),
    Layer.provideMerge(HashingInPlace.layer)
  )

/**
 * A workflow may die of its own bug, or because its child was interrupted or deleted. Others fail the test.
 */
const layerExpectedDefects = Layer.effect(
  OnDefect,
  OnDefect.useSync((report): OnDefect => (what, defect) => {
    if (!/a bug in an activity|" was interrupted|WorkflowDeleted/.test(String(defect))) report(what, defect)
  })
)

/** The option `keepFinished` is at least five minutes, which would make each run several times as slow. */
const layerShortRetention = Layer.effect(
  ClusterMachine,
  ClusterMachine.useSync((machine): ClusterMachine["Service"] => ({
    ...machine,
    SaveRequest: Object.assign(
      (...[payload, options]: Parameters<typeof machine.SaveRequest>) =>
        machine.SaveRequest({ ...payload, keepFinishedMillis }, options),
      machine.SaveRequest
    )
  }))
)

/** Like `RaftRunner.layerMemory`, which has no options. */
const layerRunner = ({ terminationMillis }: Scenario) =>
  Layer.unwrap(
    RaftNode.useSync(({ nodeId }) => {
      const config = ShardingConfig.layer({
        runnerAddress: Option.some(MemoryRunners.toAddress(nodeId)),
        shardsPerGroup: 6,
        entityTerminationTimeout: `${terminationMillis} millis`,
        refreshAssignmentsInterval: "3 seconds"
      })
      const sharding = Layer.provide(MemoryRunners.layer, config)
      return Layer.merge(
        Layer.provide(RaftClusterStorage.layer(sharding), layerShortRetention),
        DeadRunners.layer(MemoryRunners.probe)
      )
    })
  )

const runProgram = Effect.fnUntraced(function* (world: World, { key, run }: Start) {
  const stepResults = yield* Effect.forEach(world.scenario.programs.get(key)!, (step, index) =>
    runStep(world, { run, step: `${step._tag}${index}` }, step)
  )
  return stepResults[0]!
})

const runStep = Effect.fnUntraced(function* (world: World, at: StepOfRun, step: Step) {
  switch (step._tag) {
    case "Activity": {
      const activity = runActivity(world, at, step)
      if (step.compensation === "none") return yield* activity
      const note = record(world, { _tag: "Compensated", run: at.run })
      const undo = runActivity(world, { ...at, step: `${at.step}Undo` }, { millis: 200, failure: "none" })
      const compensate = step.compensation === "plain" ? note : Effect.andThen(note, undo)
      return yield* Workflow.withCompensation(activity, () => Effect.asVoid(Effect.orDie(compensate)))
    }
    case "Job": {
      const { failure, isAbandonable, millis } = step
      const sentMillis = yield* Clock.currentTimeMillis
      const job = recordResult(world, at, DurableQueue.process(Jobs, { ...at, sentMillis, millis, failure }))
      if (!isAbandonable) return yield* job
      const beside = runActivity(
        world,
        { ...at, step: `${at.step}Beside` },
        { millis: 200, failure: "error" }
      )
      return (yield* Effect.all([job, beside], { concurrency: 2 }))[0]
    }
    case "Approval": {
      const approval = makeApproval(at.step)
      const id = `${at.run}/${at.step}`
      world.openApprovals.set(id, { ...at, token: yield* DurableDeferred.token(approval) })
      const exit = yield* Effect.exit(recordResult(world, at, DurableDeferred.await(approval)))
      if (!Exit.hasInterrupts(exit)) world.openApprovals.delete(id)
      return yield* exit
    }
    case "Sleep":
      return yield* Effect.as(
        DurableClock.sleep({ name: at.step, duration: step.millis, inMemoryThreshold: 0 }),
        ""
      )
    case "Child":
      return yield* runChild(world, at, step.key, step.isAwaited)
  }
})

const runActivity = Effect.fnUntraced(function* (world: World, at: StepOfRun, work: Work) {
  const sentMillis = yield* Clock.currentTimeMillis
  const activity = Activity.make({
    name: at.step,
    ...results,
    execute: execute(world, { ...work, ...at, sentMillis }, false)
  })
  return yield* recordResult(world, at, activity)
})

const runChild = Effect.fnUntraced(function* (world: World, at: StepOfRun, key: string, isAwaited: boolean) {
  const instance = yield* WorkflowInstance
  const start = yield* makeStart(world, key, at.run, isAwaited)
  const id = yield* Flow.executionId(start)
  const ask = isAwaited
    ? recordResult(world, at, Flow.execute(start))
    : Flow.execute(start, { discard: true, detached: true })
  // If the workflow is cut off, its request may not have been saved. If it suspends, the request was saved.
  const hasAsked = (exit: Exit.Exit<unknown, unknown>) =>
    Exit.hasInterrupts(exit) ? instance.suspended && !instance.abandoned : !isDeletionOf(id, exit)
  return yield* Effect.onExit(ask, (exit) =>
    hasAsked(exit) ? record(world, { _tag: "Asked", ...at, key, isAwaited }) : Effect.void
  )
})

/**
 * Whether the exit says that this workflow was deleted. A child may also pass on that defect from its own.
 */
export const isDeletionOf = (id: string, exit: Exit.Exit<unknown, unknown>): boolean =>
  Exit.isFailure(exit) && new RegExp(`WorkflowDeleted.*${id}`).test(String(Cause.squash(exit.cause)))

/** The side effect of an activity or a job. */
const execute = Effect.fnUntraced(function* (
  world: World,
  { failure, millis, run, sentMillis, step }: Work & StepOfRun & { readonly sentMillis: number },
  isJob: boolean
) {
  yield* record(world, { _tag: "Began", run, step, isJob, sentMillis })
  yield* Effect.sleep(millis)
  yield* record(world, { _tag: "Ended", run, step, isJob })
  const result = makeResult({ run, step }, world.nextSerial())
  if (failure === "none" || world.rng.happens(0.4)) return result
  return yield* failure === "error" ? Effect.fail(result) : Effect.die(new Error("a bug in an activity"))
})

const recordResult = <R>(world: World, at: StepOfRun, step: Effect.Effect<string, string, R>) =>
  step.pipe(
    Effect.tap((result) => record(world, { _tag: "Got", ...at, result, isSuccess: true })),
    Effect.tapError((result) => record(world, { _tag: "Got", ...at, result, isSuccess: false }))
  )
