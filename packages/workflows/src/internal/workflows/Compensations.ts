/**
 * Wraps Effect's workflow engine, so that a failed workflow saves a _compensation note_ before its
 * compensations run. Once it has a note, the state machine refuses a plain retry, which would for example
 * charge for goods that a compensation has released. Without the note, a compensation that is not an activity
 * would leave no trace.
 *
 * Effect runs compensations as finalizers of the workflow's scope, and they can't be told from harmless ones
 * of `Workflow.addFinalizer`. So any finalizer of that scope causes a note, and an operator can override the
 * refusal.
 *
 * The note is a deferred that nobody awaits. A command of its own would need a new version of the state
 * machine, whereas every version can save a deferred.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { aroundWorkflows } from "./EngineWrappers.ts"
import { compensatingName } from "./Runs.ts"

export const CompensationNote = DurableDeferred.make(compensatingName)

type Engine = WorkflowEngine["Service"]
type Instance = WorkflowInstance["Service"]

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): Engine => ({
    ...inner,
    register: aroundWorkflows(inner, (body) =>
      body.pipe(
        Effect.tapCause((cause) => noteIfFailed(inner, Exit.failCause(cause))),
        Effect.onExit((exit) => guardAgainstLateFailure(inner, exit))
      )
    )
  }))
)

/**
 * The usual case: the workflow's function has failed. This runs as a part of the function, and so before any
 * finalizer. A crash can't come between a compensation and its note.
 */
const noteIfFailed = Effect.fnUntraced(function* (engine: Engine, functionExit: Exit.Exit<unknown, unknown>) {
  const instance = yield* WorkflowInstance
  if (hasFinalizers(instance) && failsWorkflow(instance, functionExit)) yield* saveNote(engine, instance)
})

/**
 * A workflow can also fail after its function has succeeded or suspended. Effect then releases the function's
 * resources (`Effect.acquireRelease`, step 2 in `Execution.ts`), and if that dies, the compensations run. So
 * this adds a finalizer that saves the note. It is the newest, and so runs before them.
 */
const guardAgainstLateFailure = Effect.fnUntraced(function* (
  engine: Engine,
  functionExit: Exit.Exit<unknown, unknown>
) {
  const instance = yield* WorkflowInstance
  if (!hasFinalizers(instance) || failsWorkflow(instance, functionExit)) return
  yield* Workflow.addFinalizer((workflowExit) =>
    hasFailed(workflowExit) ? saveNote(engine, instance) : Effect.void
  )
})

/** A scope is "Empty" until it gets its first finalizer, and then "Open". */
const hasFinalizers = ({ scope }: Instance): boolean => scope.state._tag === "Open"

/** With `SuspendOnFailure`, Effect suspends a workflow whose function fails, and runs no compensations. */
const failsWorkflow = ({ workflow }: Instance, functionExit: Exit.Exit<unknown, unknown>): boolean =>
  hasFailed(functionExit) && !Context.get(workflow.annotations, Workflow.SuspendOnFailure)

/**
 * A workflow that suspends exits with nothing but interruptions. So does one that someone has interrupted,
 * which needs no note (see `lifetimes/CompensationNotes.ts`).
 */
const hasFailed = (exit: Exit.Exit<unknown, unknown>): boolean =>
  Exit.isFailure(exit) && !Cause.hasInterruptsOnly(exit.cause)

const saveNote = (engine: Engine, { executionId, workflow }: Instance) =>
  engine.deferredDone(CompensationNote, {
    workflowName: workflow._tag,
    executionId,
    deferredName: compensatingName,
    exit: Exit.void
  })
