/**
 * What runs on each node of the model test: a runner, a worker for jobs, and one workflow, which executes the
 * program of its key (see `Scenario.ts`). They record in the history what they do and what they get.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { OnDefect } from "@effect-raft/core/unstable"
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
import * as Steps from "../../../src/Step.ts"
import { makeResult, makeTimeoutResult, Start, type StepOfRun, toId } from "./History.ts"
import { noReplyMessage, runCharge } from "./Provider.ts"
import { keepFinishedMillis, nameStep, type Scenario, type Step, type Work } from "./Scenario.ts"
import type { World } from "./World.ts"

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

/** Only the key of a payload goes into its execution id. */
export const executionIdOf = (key: string): Effect.Effect<string> =>
  Flow.executionId({ key, run: "", parent: null, isAwaited: false, sentMillis: 0 })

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
 * A workflow may stop because of its own bug, because a step has used up its attempts, or because its child
 * was interrupted or deleted. Other defects fail the test.
 */
const expectedDefects = ["a bug in an activity", noReplyMessage, '" was interrupted', "WorkflowDeleted"]

const layerExpectedDefects = Layer.effect(
  OnDefect,
  OnDefect.useSync((report): OnDefect => (what, defect) => {
    if (!expectedDefects.some((text) => String(defect).includes(text))) report(what, defect)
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
        // A runner dies of a reply that it can't save within this time. The default is too short for the
        // model's slow elections.
        shardLockExpiration: "70 seconds",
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
  const { nodeId } = yield* RaftNode
  if (world.isBehind(nodeId)) world.count("execution on a lagging follower")
  world.failedRuns.delete(run)
  const runSteps = Effect.forEach(world.scenario.programs.get(key)!, (step, index) =>
    runStep(world, { run, step: nameStep(step, index) }, step)
  )
  const stepResults = yield* Effect.tapCause(runSteps, (cause) =>
    Effect.sync(() => {
      if (!Cause.hasInterruptsOnly(cause)) world.failedRuns.add(run)
    })
  )
  return stepResults[0]!
})

const runStep = Effect.fnUntraced(function* (world: World, at: StepOfRun, step: Step) {
  switch (step._tag) {
    case "Activity": {
      const activity = runActivity(world, at, step)
      if (step.compensation === "none") return yield* activity
      const note = world.record({ _tag: "Compensated", run: at.run })
      const undo = runActivity(world, { ...at, step: `${at.step}Undo` }, { millis: 200, failure: "none" })
      const compensate = step.compensation === "plain" ? note : Effect.andThen(note, undo)
      return yield* Workflow.withCompensation(activity, () => Effect.asVoid(Effect.orDie(compensate)))
    }
    case "Charge":
      return yield* runCharge(world, at, step)
    case "Deadline":
      return yield* runWait(world, at, step.timeoutMillis)
    case "Job": {
      const { failure, isAbandonable, millis } = step
      const sentMillis = yield* Clock.currentTimeMillis
      const job = world.recordResult(at, DurableQueue.process(Jobs, { ...at, sentMillis, millis, failure }))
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
      const id = toId(at)
      world.openApprovals.set(id, { ...at, token: yield* DurableDeferred.token(approval) })
      const exit = yield* Effect.exit(world.recordResult(at, DurableDeferred.await(approval)))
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
  const sentMillis = yield* world.noteReached(at)
  const activity = Activity.make({
    name: at.step,
    ...results,
    execute: execute(world, { ...work, ...at, sentMillis }, false)
  })
  return yield* world.recordResult(at, activity)
})

const runWait = Effect.fnUntraced(function* (world: World, at: StepOfRun, timeoutMillis: number) {
  const instance = yield* WorkflowInstance
  yield* world.record({ _tag: "WaitBegan", ...at, timeoutMillis })
  const wait = Steps.wait(makeApproval(at.step), { timeout: timeoutMillis }).pipe(
    Effect.map(Option.getOrElse(() => makeTimeoutResult(at))),
    Effect.onInterrupt(() =>
      instance.suspended && !instance.abandoned ? world.record({ _tag: "WaitSuspended", ...at }) : Effect.void
    )
  )
  return yield* world.recordResult(at, wait)
})

const runChild = Effect.fnUntraced(function* (world: World, at: StepOfRun, key: string, isAwaited: boolean) {
  const instance = yield* WorkflowInstance
  const start = yield* makeStart(world, key, at.run, isAwaited)
  const id = yield* executionIdOf(key)
  const ask = isAwaited
    ? world.recordResult(at, Flow.execute(start))
    : Flow.execute(start, { discard: true, detached: true })
  // If the workflow is cut off, its request may not have been saved. If it suspends, the request was saved.
  const hasAsked = (exit: Exit.Exit<unknown, unknown>) =>
    Exit.hasInterrupts(exit) ? instance.suspended && !instance.abandoned : !isDeletionOf(id, exit)
  return yield* Effect.onExit(ask, (exit) =>
    hasAsked(exit) ? world.record({ _tag: "Asked", ...at, key, isAwaited }) : Effect.void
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
  yield* world.record({ _tag: "Began", run, step, isJob, sentMillis })
  yield* Effect.sleep(millis)
  yield* world.record({ _tag: "Ended", run, step, isJob })
  const result = makeResult({ run, step }, world.nextSerial())
  if (failure === "none" || world.rng.happens(0.4)) return result
  return yield* failure === "error" ? Effect.fail(result) : Effect.die(new Error("a bug in an activity"))
})
