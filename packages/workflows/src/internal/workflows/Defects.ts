/**
 * Logs each workflow and each activity that dies, and tells a test of it. Effect's engine only stores the
 * defect as the result, without its stack trace, and nobody reads that if the workflow was started without
 * waiting.
 */
import { BoundedLog, ErrorText, OnDefect } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"

type Instance = WorkflowInstance["Service"]

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine> = Layer.effect(
  WorkflowEngine,
  Effect.gen(function* () {
    const inner = yield* WorkflowEngine
    const onDefect = yield* OnDefect
    const logError = BoundedLog.make("Error")
    /** A workflow usually dies of its activity's defect, which must not be reported twice. */
    const reported = new WeakSet<Instance>()

    const report = (instance: Instance, what: string, cause: Cause.Cause<unknown>) => {
      reported.add(instance)
      const { defect } = cause.reasons.find(Cause.isDieReason)!
      // Also if a fault has caused it: unlike a job, a step that has died is not run again.
      onDefect(what, defect)
      return logError(
        what,
        `${what} (${instance.executionId}) died: ${ErrorText.describeError(defect)}`,
        defect
      )
    }

    const engine: WorkflowEngine["Service"] = {
      ...inner,
      register: (workflow, execute) =>
        inner.register(workflow, (payload, executionId) =>
          Effect.suspend(() => execute(payload, executionId)).pipe(
            Effect.tapCauseIf(Cause.hasDies, (cause) =>
              WorkflowInstance.use((instance) =>
                reported.has(instance)
                  ? Effect.void
                  : report(instance, `The workflow ${workflow._tag}`, cause)
              )
            ),
            Effect.provideService(WorkflowEngine, engine)
          )
        ) as never,
      activityExecute: (activity, attempt) =>
        WorkflowInstance.use((instance) => {
          const value = Effect.tapCauseIf(activity.executeEncoded, Cause.hasDies, (cause) =>
            report(instance, `The activity ${activity.name} of the workflow ${instance.workflow._tag}`, cause)
          )
          return inner.activityExecute(
            Object.create(activity, { executeEncoded: { value } }) as typeof activity,
            attempt
          )
        })
    }
    return engine
  })
)
