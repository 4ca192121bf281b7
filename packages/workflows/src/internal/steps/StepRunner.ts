/**
 * What steps and waits need of their runner: logs, and facts that Effect's engine does not offer, about what
 * `ClusterMachine` has stored for the current workflow. `StepEngine.ts` provides it to each workflow.
 *
 * A lookup that fails is logged and repeated until it has an answer. An error would fail the workflow, and a
 * guess could give up a step or accept a late value.
 */
import { BoundedLog, ErrorText } from "@effect-raft/core/unstable"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { ClusterMachine } from "../../ClusterMachine.ts"
import type { Request } from "../machine/Message.ts"
import { LocalRunner } from "../storage/LocalRunner.ts"
import { CurrentExecution, type Execution } from "../workflows/Execution.ts"
import { activityKey, deferredKey, interruptName, timerKey } from "../workflows/Runs.ts"
import { workflowPrefix } from "../workflows/WorkflowIndex.ts"

type Lookup<A> = Effect.Effect<A, never, WorkflowInstance>

export interface StepRunner {
  /** Whether an activity is stored. It is from just before it begins until its workflow is deleted. */
  readonly hasActivity: (name: string, attempt: number) => Lookup<boolean>
  /** Whether someone has asked to interrupt the workflow. */
  readonly hasInterrupt: Lookup<boolean>
  /** The log's time when the deferred with this name was completed. */
  readonly deferredSavedMillis: (name: string) => Lookup<Option.Option<number>>
  /** The log's time when the timer with this name was started. */
  readonly timerSavedMillis: (name: string) => Lookup<Option.Option<number>>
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
  const { shutdown } = yield* LocalRunner
  const logWarning = BoundedLog.make("Warn")

  const askUntilAnswered = <A, E>(query: Effect.Effect<A, E>, primaryKey: string): Effect.Effect<A> =>
    shutdown.call(query).pipe(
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

  const savedMillis = Effect.fnUntraced(function* (keyOf: (entity: Entity) => string) {
    const primaryKey = keyOf(yield* currentEntity)
    return Option.fromNullOr(yield* askUntilAnswered(cluster.SavedMillis({ primaryKey }), primaryKey))
  })

  const runner: StepRunner = {
    hasActivity: (name, attempt) => isStored((entity) => activityKey(entity, name, attempt)),
    hasInterrupt: isStored((entity) => deferredKey(entity, interruptName)),
    deferredSavedMillis: (name) => savedMillis((entity) => deferredKey(entity, name)),
    timerSavedMillis: (name) => savedMillis((entity) => timerKey(entity, name)),
    logWarning,
    logError: BoundedLog.make("Error")
  }
  return runner
})
