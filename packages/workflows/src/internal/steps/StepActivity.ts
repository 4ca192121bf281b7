/**
 * Runs a step in its workflow, for `Step.make`. A _step_ is one activity whose code is a loop of attempts
 * (`AttemptLoop.ts`). This file chooses the step's kind (`Kinds.ts`), and makes the activities of the step
 * and of its undo (`Undo.ts`).
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Activity from "effect/workflow/Activity"
import { isEnding } from "../workflows/Execution.ts"
import * as AttemptLoop from "./AttemptLoop.ts"
import { type Kind, mayGiveUp, toKind } from "./Kinds.ts"
import { StepKind } from "./StepEngine.ts"
import type { Policy } from "./StepOptions.ts"
import { currentSurroundings, type Surroundings } from "./StepRunner.ts"
import { runWithUndo } from "./Undo.ts"
import * as UnsavedResults from "./UnsavedResults.ts"

/** What the activity of a step, or of an undo, is made of. */
interface Work<R> {
  readonly name: string
  readonly execute: Effect.Effect<unknown, unknown, R>
  /** Without it, the value of `execute` is dropped. */
  readonly success?: Schema.Top | undefined
  readonly error?: Schema.Top | undefined
  readonly policy: Policy
}

export interface Definition<R> extends Work<R> {
  readonly undo?: Effect.Effect<unknown, unknown, R> | undefined
  readonly abortable?: boolean | undefined
}

export const run = Effect.fnUntraced(function* <R>(definition: Definition<R>) {
  const { name, policy } = definition
  const surroundings = yield* currentSurroundings
  // A step inside a compensation runs as if it had no `undo`, so it must finish unless it is abortable. The
  // workflow's scope is closed by then, and would run the undo at once, before the step.
  const undo = isEnding(surroundings.execution) ? undefined : definition.undo
  const kind = toKind({ isAbortable: definition.abortable === true, hasUndo: undo !== undefined })
  const activity = toActivity(definition, kind, surroundings)

  if (undo !== undefined) {
    const undoWork = { name: `undo ${name}`, execute: undo, policy }
    const undoActivity = Effect.orDie(toActivity(undoWork, "MustFinish", surroundings))
    return yield* runWithUndo({ name, activity, undoActivity }, surroundings)
  }
  if (mayGiveUp(kind)) return yield* activity
  return yield* Effect.tapDefect(activity, (defect) =>
    UnsavedResults.handleDefect(name, defect, surroundings)
  )
})

const toActivity = <R>(work: Work<R>, kind: Kind, surroundings: Surroundings) => {
  const { error = Schema.Never, name, policy, success } = work
  const execute = success === undefined ? Effect.asVoid(work.execute) : work.execute
  return Activity.make({
    name,
    success,
    error,
    execute: AttemptLoop.run({ name, kind, policy, execute, isDeclared: Schema.is(error) }, surroundings),
    annotations: Context.make(StepKind, kind)
  })
}
