/**
 * The ways in which `Shutdown` ends work that can't finish before the process exits.
 *
 * Such work is _abandoned_: it is interrupted with Effect's annotation `Abandon`. That is the only failure
 * which Effect's workflows neither retry nor store as their result, so the work is replayed later.
 */
import * as Cause from "effect/Cause"
import { Abandon } from "effect/cluster/ClusterSchema"
import type * as Message from "effect/cluster/Message"
import * as Reply from "effect/cluster/Reply"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Rpc from "effect/rpc/Rpc"
import { CurrentAttempt } from "effect/workflow/Activity"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { isWorkflowType } from "../machine/Message.ts"

/**
 * Abandons the current fiber, as Effect's cluster does internally. The fiber may be in an uninterruptible
 * region, so it opens an interruptible one, in which the interruption takes effect.
 */
const abandonFiber: Effect.Effect<never> = Effect.withFiber((fiber) => {
  fiber.interruptUnsafe(fiber.id, Abandon.annotation)
  return Effect.interruptible(Effect.never)
})

/**
 * If the context is that of a workflow or an activity, prepares it for being abandoned. Without `abandoned`,
 * a workflow that is ending would run its compensations. Without `suspended`, an activity would retry after
 * the interruption.
 */
export const markAbandoned = (context: Context.Context<never>): void => {
  const instance = Context.getOrUndefined(context, WorkflowInstance)
  if (instance === undefined) return
  instance.abandoned = true
  instance.suspended = true
}

/** Abandons the current fiber, and the workflow or activity that it runs, if any. */
export const abandonCaller = Effect.contextWith((context: Context.Context<never>) => {
  markAbandoned(context)
  return abandonFiber
})

/** Whether an activity sends this request, to an entity that is not a workflow. */
export const isEntityCallOfActivity = <R extends Rpc.Any>({
  context,
  envelope
}: Message.OutgoingRequest<R>): boolean =>
  Context.getOrUndefined(context, CurrentAttempt) !== undefined &&
  !isWorkflowType(envelope.address.entityType)

const abandonedExit = Exit.failCause(Cause.annotate(Cause.interrupt(), Abandon.annotation))

/**
 * Makes up a final reply that abandons the sender of a request, and marks the sender if it is an activity.
 * The reply is not saved, so the request stays open for its entity.
 */
export const abandonWithReply = <R extends Rpc.Any>(request: Message.OutgoingRequest<R>) => {
  if (isEntityCallOfActivity(request)) markAbandoned(request.context)
  const { requestId } = request.envelope
  return new Reply.WithExit<R>({ id: requestId, requestId, exit: abandonedExit })
}
