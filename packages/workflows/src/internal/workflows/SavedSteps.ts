/**
 * The query `SavedSteps` of `ClusterMachine`, with which a runner reads at once all that a replay of a
 * workflow will ask for. `storage/StepCache.ts` keeps the answer, and explains why that is safe.
 *
 * It lists the workflow's activities, deferreds and timers (see `Runs.ts`), and the children that it has
 * started and waits for. Other children are left out, because only `SaveRequest` can decide about them: it
 * may have to keep them from expiring (see `lifetimes/Holds.ts`), or to run them again.
 */
import * as Schema from "effect/Schema"
import * as Marks from "../lifetimes/Marks.ts"
import type { ClusterState } from "../machine/ClusterState.ts"
import { maxAnswerBytes } from "../machine/Answers.ts"
import { clockType, isSettled, isWorkflowRun, NewReply, type Request, runKey } from "../machine/Message.ts"
import type { Messages } from "../machine/Messages.ts"
import { isDetached } from "./Runs.ts"

const SavedStep = Schema.Struct({
  primaryKey: Schema.String,
  /** The final reply; `null` if the step is still open, or is suspended. */
  result: Schema.NullOr(NewReply)
})
type SavedStep = typeof SavedStep.Type

const Answer = Schema.Struct({
  steps: Schema.Array(SavedStep),
  /** `false` if there are further steps, which don't fit into an answer. */
  isComplete: Schema.Boolean
})
export type Answer = typeof Answer.Type

export type Entity = Pick<Request, "entityId" | "entityType">

/** An estimate of what a step adds to an answer, apart from its key and the body of its result. */
const stepOverheadBytes = 64

export const query = {
  payload: { entityType: Schema.String, entityId: Schema.String },
  success: Answer,
  read: ({ messages }: ClusterState, workflow: Entity): Answer => {
    const steps: Array<SavedStep> = []
    let bytes = 0
    for (const request of requestsOfSteps(messages, workflow)) {
      if (request.primaryKey === null) continue
      if (bytes > maxAnswerBytes) return { steps, isComplete: false }
      const step = { primaryKey: request.primaryKey, result: resultOf(request) }
      steps.push(step)
      bytes += stepOverheadBytes + step.primaryKey.length + (step.result?.body.length ?? 0)
    }
    return { steps, isComplete: true }
  }
}

function* requestsOfSteps(messages: Messages, { entityId, entityType }: Entity): Generator<Request> {
  for (const request of messages.eachOfEntity(entityType, entityId))
    if (request.tag === "activity" || request.tag === "deferred") yield request

  yield* messages.eachOfEntity(clockType, entityId)

  // A link is a request to a child that names this workflow as its parent. A child with a restart mark must
  // run again, so its old result is left out (see `lifetimes/Restarts.ts`).
  const linkIds = Array.from(messages.workflows.byParent.get(runKey(entityType, entityId)))
  for (const link of messages.withIds(linkIds)) {
    const isAwaitedChild = isWorkflowRun(link) && !isDetached(link)
    if (isAwaitedChild && !Marks.has(messages, link, "restart")) yield link
  }
}

const resultOf = (request: Request): NewReply | null => {
  const reply = request.replies.at(-1)
  if (reply === undefined || !isSettled(request)) return null
  const { body, id, isSuspended, sequence } = reply
  return { requestId: request.id, id, sequence, body, isSuspended }
}
