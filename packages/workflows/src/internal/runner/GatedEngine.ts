/**
 * Wraps Effect's workflow engine, to put starting, signalling, polling, interrupting and resuming a workflow
 * behind the `Gate`. A workflow's own steps, timers and deferreds start no other work, so they need not
 * pass.
 */
import { ServerRights } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { WorkflowEngine } from "effect/workflow/WorkflowEngine"
import { CurrentExecution } from "../workflows/Execution.ts"
import { type Gate, RunnerGate } from "./Gate.ts"

export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine | Gate> = Layer.effect(
  WorkflowEngine,
  Effect.gen(function* () {
    const inner = yield* WorkflowEngine
    const gate = yield* RunnerGate
    const checked = <A, E, R>(action: string, call: Effect.Effect<A, E, R>) =>
      Effect.andThen(gate.check(action), call)
    return WorkflowEngine.of({
      ...inner,
      // The engine keeps the context of the registration for each run, so that must name no caller.
      register: (workflow, execute) => ServerRights.asBackgroundWork(inner.register(workflow, execute)),
      execute: (workflow, options) =>
        checked(`Starting the workflow ${workflow._tag}`, inner.execute(workflow, options)),
      poll: (workflow, id) => checked(`Polling the workflow ${workflow._tag}`, inner.poll(workflow, id)),
      interrupt: (workflow, id) =>
        checked(`Interrupting the workflow ${workflow._tag}`, inner.interrupt(workflow, id)),
      interruptUnsafe: (workflow, id) =>
        checked(`Interrupting the workflow ${workflow._tag}`, inner.interruptUnsafe(workflow, id)),
      resume: (workflow, id) => checked(`Resuming the workflow ${workflow._tag}`, inner.resume(workflow, id)),
      deferredDone: (deferred, options) =>
        Effect.flatMap(isCurrentWorkflow(options.workflowName, options.executionId), (isOwn) => {
          const call = inner.deferredDone(deferred, options)
          // The message leaves out the workflow, whose name comes from a token that a visitor may have made
          // up.
          return isOwn ? call : checked(`Completing the deferred ${deferred.name}`, call)
        })
    })
  })
)

const isCurrentWorkflow = (workflowName: string, executionId: string): Effect.Effect<boolean> =>
  CurrentExecution.useSync(
    (execution) =>
      execution?.instance.workflow._tag === workflowName && execution.instance.executionId === executionId
  )
