/**
 * What steps and waits need of their runner: logs, its lock, and facts that Effect's engine does not offer,
 * about what `ClusterMachine` has stored for the current workflow. `StepEngine.ts` provides it to each
 * workflow.
 *
 * A lookup that fails is logged and repeated until it has an answer. An error would fail the workflow, and a
 * guess could give up a step or accept a late value.
 */
import { BoundedLog, ErrorText, Monotonic } from "@effect-raft/core/unstable"
import { ShardGroup } from "effect/cluster/ClusterSchema"
import * as EntityId from "effect/cluster/EntityId"
import * as ShardId from "effect/cluster/ShardId"
import { Sharding } from "effect/cluster/Sharding"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Activity from "effect/workflow/Activity"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { ClusterMachine } from "../../ClusterMachine.ts"
import type { Request } from "../machine/Message.ts"
import { LocalRunner } from "../storage/LocalRunner.ts"
import { CurrentExecution, type Execution } from "../workflows/Execution.ts"
import { hasDefect, type Outcome, outcomeOfReply } from "../workflows/Outcome.ts"
import { activityKey, deferredKey, interruptName, timerKey } from "../workflows/Runs.ts"
import { workflowPrefix } from "../workflows/WorkflowIndex.ts"

type Lookup<A> = Effect.Effect<A, never, WorkflowInstance>

/** Names one of the current workflow's activities. */
export interface ActivityId {
  readonly name: string
  /** Effect's number, which only `Activity.retry` raises. All attempts of a step share it. */
  readonly attempt: number
}

export const activityNamed = (name: string): Effect.Effect<ActivityId> =>
  Activity.CurrentAttempt.useSync((attempt) => ({ name, attempt }))

export interface StepRunner {
  /** An activity is stored just before it begins, and stays stored until its workflow is deleted. */
  readonly hasActivity: (activity: ActivityId) => Lookup<boolean>
  /** Whether a value or a declared error is saved for the activity. A saved defect is not a result. */
  readonly hasResult: (activity: ActivityId) => Lookup<boolean>
  /**
   * Whether the activity has begun, and has neither completed nor failed. A failure that `SuspendOnFailure`
   * has saved as a suspension is a failure too.
   */
  readonly isUnfinished: (activity: ActivityId) => Lookup<boolean>
  /** Whether someone has asked to interrupt the workflow. */
  readonly hasInterrupt: Lookup<boolean>
  /** The log's time when the deferred with this name was completed. */
  readonly deferredSavedMillis: (name: string) => Lookup<Option.Option<number>>
  /** The log's time when the timer with this name was saved, which starts it. */
  readonly timerSavedMillis: (name: string) => Lookup<Option.Option<number>>
  /**
   * Waits while this runner's lock on the workflow's shard may have expired, by the local clock. Either a
   * renewal ends the wait, or Effect finds that the lock is lost, and interrupts the workflow's fibers.
   */
  readonly awaitLock: Effect.Effect<void, never, WorkflowInstance>
  readonly logWarning: BoundedLog.BoundedLog
  readonly logError: BoundedLog.BoundedLog
}

export const CurrentRunner = Context.Reference<StepRunner | undefined>("@effect-raft/workflows/StepRunner", {
  defaultValue: () => undefined
})

/** Where a step or a wait runs: on which runner, and in which pass through the workflow's function. */
export interface Surroundings {
  readonly runner: StepRunner
  readonly execution: Execution
}

/** Dies if another engine runs the workflow. */
export const currentSurroundings: Effect.Effect<Surroundings> = Effect.gen(function* () {
  const runner = yield* CurrentRunner
  const execution = yield* CurrentExecution
  if (runner !== undefined && execution !== undefined) return { runner, execution }
  return yield* Effect.die(
    new Error(
      "Step.make and Step.wait work only in a workflow that a runner of @effect-raft/workflows executes. " +
        "Provide RaftRunner.layer, or RaftRunner.layerMemory in a test, instead of another WorkflowEngine"
    )
  )
})

type Entity = Pick<Request, "entityId" | "entityType">

const currentEntity: Lookup<Entity> = WorkflowInstance.useSync(({ executionId, workflow }) => ({
  entityType: workflowPrefix + workflow._tag,
  entityId: executionId
}))

export const make = Effect.gen(function* () {
  const cluster = yield* ClusterMachine
  const sharding = yield* Sharding
  const localRunner = yield* LocalRunner
  const logWarning = BoundedLog.make("Warn")

  const askUntilAnswered = <A, E>(query: Effect.Effect<A, E>, primaryKey: string): Effect.Effect<A> =>
    localRunner.shutdown.call(query).pipe(
      Effect.tapError(({ cause }) =>
        logWarning(
          "lookup",
          `A workflow can't look up ${primaryKey}, and keeps trying: ${ErrorText.describeError(cause)}`
        )
      ),
      Effect.retry(Schedule.spaced("1 second")),
      Effect.orDie
    )

  const isStored = Effect.fnUntraced(function* (keyOf: (entity: Entity) => string) {
    const primaryKey = keyOf(yield* currentEntity)
    const id = yield* askUntilAnswered(cluster.RequestWithKey({ primaryKey }), primaryKey)
    return id !== null
  })

  /** Returns `undefined` if the activity has not begun. */
  const savedOutcome = Effect.fnUntraced(function* ({
    attempt,
    name
  }: ActivityId): Effect.fn.Return<Outcome | undefined, never, WorkflowInstance> {
    const primaryKey = activityKey(yield* currentEntity, name, attempt)
    const id = yield* askUntilAnswered(cluster.RequestWithKey({ primaryKey }), primaryKey)
    if (id === null) return undefined
    const { replies } = yield* askUntilAnswered(cluster.RepliesTo({ ids: [id], all: true }), primaryKey)
    const reply = replies.at(-1)
    return reply === undefined ? { state: "running", json: "" } : outcomeOfReply(reply, "activity")
  })

  const hasResult = Effect.fnUntraced(function* (activity: ActivityId) {
    const outcome = yield* savedOutcome(activity)
    return outcome?.state === "completed" || (outcome?.state === "failed" && !hasDefect(outcome))
  })

  const isUnfinished = Effect.fnUntraced(function* (activity: ActivityId) {
    const outcome = yield* savedOutcome(activity)
    return outcome?.state === "running" || outcome?.state === "suspended"
  })

  const awaitLock = Effect.gen(function* () {
    const { executionId, workflow } = yield* WorkflowInstance
    // This must be the shard that Effect's engine computes for the workflow.
    const entityId = EntityId.make(executionId)
    const group = Context.get(workflow.annotations, ShardGroup)(entityId)
    const shard = ShardId.toString(sharding.getShardId(entityId, group))
    while (!localRunner.holds(shard, yield* Monotonic.currentMillis)) yield* Effect.sleep("100 millis")
  })

  const savedMillis = Effect.fnUntraced(function* (keyOf: (entity: Entity) => string) {
    const primaryKey = keyOf(yield* currentEntity)
    return Option.fromNullOr(yield* askUntilAnswered(cluster.SavedMillis({ primaryKey }), primaryKey))
  })

  const runner: StepRunner = {
    hasActivity: ({ attempt, name }) => isStored((entity) => activityKey(entity, name, attempt)),
    hasResult,
    isUnfinished,
    hasInterrupt: isStored((entity) => deferredKey(entity, interruptName)),
    deferredSavedMillis: (name) => savedMillis((entity) => deferredKey(entity, name)),
    timerSavedMillis: (name) => savedMillis((entity) => timerKey(entity, name)),
    awaitLock,
    logWarning,
    logError: BoundedLog.make("Error")
  }
  return runner
})
