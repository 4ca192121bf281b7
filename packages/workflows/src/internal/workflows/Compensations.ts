/**
 * Wraps Effect's workflow engine, so that a failed workflow saves a _compensation note_ before its
 * compensations run. Once it has a note, the state machine refuses a plain retry, which would for example
 * charge for goods that a compensation has released. Without the note, a compensation that is not an activity
 * would leave no trace.
 *
 * Effect runs compensations as finalizers of the workflow's scope, and they can't be told from harmless ones
 * of `Workflow.addFinalizer`. So any such finalizer causes a note when the workflow fails, and an operator
 * can override the refusal.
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

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  WorkflowEngine.useSync((inner): Engine => ({
    ...inner,
    register: aroundWorkflows(inner, (body) => withNote(body, inner))
  }))
)

/** Runs a workflow's function, and sees to it that the note is stored before any compensation begins. */
const withNote = Effect.fnUntraced(function* <A, E, R>(body: Effect.Effect<A, E, R>, engine: Engine) {
  const { executionId, scope, workflow } = yield* WorkflowInstance
  // A scope is "Empty" until it gets its first finalizer, and then "Open".
  const hasFinalizers = (): boolean => scope.state._tag === "Open"
  // With this annotation, Effect suspends a workflow whose function fails, and runs no compensations.
  const suspendsOnFailure = Context.get(workflow.annotations, Workflow.SuspendOnFailure)

  let isSaved = false
  const saveOnce = Effect.gen(function* () {
    if (isSaved) return
    const note = { workflowName: workflow._tag, executionId, deferredName: compensatingName, exit: Exit.void }
    yield* engine.deferredDone(CompensationNote, note)
    isSaved = true
  })

  // Usually the function fails, and saves the note itself. If the workflow has been deleted, the attempt to
  // save suspends it (see `storage/SavingRequests.ts`), so that it doesn't compensate. The finalizer below
  // can't do that, because Effect has decided the outcome by then.
  const saveIfFunctionFailed = (cause: Cause.Cause<E>) =>
    isMoreThanInterruption(cause) && !suspendsOnFailure && hasFinalizers() ? saveOnce : Effect.void

  // A workflow also fails if its cleanup dies, which `tapCause` can miss: Effect releases resources after the
  // function, and a suspension skips `tapCause`. So a finalizer checks the outcome too. It is added last, and
  // thus runs before the compensations.
  const saveIfOutcomeIsFailure = (exit: Exit.Exit<unknown, unknown>) =>
    Exit.isFailure(exit) && isMoreThanInterruption(exit.cause) ? saveOnce : Effect.void
  const checkOutcomeLater = Effect.suspend(() =>
    hasFinalizers() ? Workflow.addFinalizer(saveIfOutcomeIsFailure) : Effect.void
  )

  return yield* body.pipe(Effect.tapCause(saveIfFunctionFailed), Effect.ensuring(checkOutcomeLater))
})

/**
 * A workflow that suspends exits with nothing but interruptions. So does one that someone has interrupted,
 * which needs no note (see `lifetimes/CompensationNotes.ts`).
 */
const isMoreThanInterruption = (cause: Cause.Cause<unknown>): boolean => !Cause.hasInterruptsOnly(cause)
