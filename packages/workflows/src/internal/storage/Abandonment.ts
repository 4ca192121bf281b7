/**
 * The ways to end work so that it is replayed later. Such work is _abandoned_: it is interrupted with
 * Effect's annotation `Abandon`. That is the only failure which Effect's workflows neither retry nor store as
 * their result. `Shutdown.ts` abandons what can't finish before the process exits. `DeletedRuns.ts`,
 * `Halting.ts` and `AbandonedWorkflows.ts` abandon workflows that must not go on.
 *
 * Abandoning has two halves: to mark the workflow or activity, and to interrupt its fiber. Choose by where
 * your code runs:
 *
 * - In the fiber that is to be abandoned: `abandonCaller` does both.
 * - In another fiber, which answers a request of that one: `abandonWithReply` does both.
 * - Anywhere else: call `markAbandoned`, and interrupt the fiber yourself, as with `interruptAsAbandoned`.
 */
import * as Cause from "effect/Cause"
import { Abandon } from "effect/cluster/ClusterSchema"
import type * as Message from "effect/cluster/Message"
import * as Reply from "effect/cluster/Reply"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import type * as Rpc from "effect/rpc/Rpc"
import { CurrentAttempt } from "effect/workflow/Activity"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { isWorkflowType } from "../machine/Message.ts"

/** Abandons the current fiber, and the workflow or activity that it runs, if any. */
export const abandonCaller: Effect.Effect<never> = Effect.withFiber((fiber) => {
  markAbandoned(fiber.context)
  interruptAsAbandoned(fiber)
  // The fiber may be in an uninterruptible region, so open one in which the interruption takes effect.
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

export const interruptAsAbandoned = (fiber: Fiber.Fiber<unknown, unknown>): void =>
  fiber.interruptUnsafe(fiber.id, Abandon.annotation)

/**
 * Whether an activity's code sends this request to an entity of the application. Such a sender must be marked
 * before it is interrupted, or the activity would retry. Requests to workflows don't count, because the
 * engine sends those itself, and deals with their abandonment.
 */
export const isEntityCallOfActivity = <R extends Rpc.Any>({
  context,
  envelope
}: Message.OutgoingRequest<R>): boolean => {
  // The engine puts the attempt's number into the context of each activity's code. Unlike `Context.get`, this
  // lookup ignores the default value that all other code would see.
  const isFromActivity = Context.getOrUndefined(context, CurrentAttempt) !== undefined
  return isFromActivity && !isWorkflowType(envelope.address.entityType)
}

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
