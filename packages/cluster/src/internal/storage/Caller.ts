/**
 * Finds the workflow for which a request is sent. A full store accepts such a request, because the workflow could not end without it.
 */
import { CurrentAddress } from "effect/cluster/Entity"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { isWorkflowType, type Request, runKey } from "../machine/Message.ts"
import { entityKey } from "../machine/Messages.ts"
import type { RunnerState } from "./LocalRunner.ts"

/** The primary key of the run that sends the request, or that waits for the entity that sends it. */
export const callerOf = (
  target: Pick<Request, "entityId" | "entityType">,
  runner: RunnerState
): Effect.Effect<string | undefined> =>
  Effect.contextWith((context: Context.Context<never>) => {
    const instance = Context.getOrUndefined(context, WorkflowInstance)
    if (instance !== undefined) {
      // The state machine knows the run of a step or a timer by its address.
      const isOwn = isWorkflowType(target.entityType) && target.entityId === instance.executionId
      return Effect.succeed(
        isOwn ? undefined : runKey(`Workflow/${instance.workflow._tag}`, instance.executionId)
      )
    }
    const address = Context.getOrUndefined(context, CurrentAddress)
    return Effect.succeed(address === undefined ? undefined : runner.callerOf(entityKey(address)))
  })
