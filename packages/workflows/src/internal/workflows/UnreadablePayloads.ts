/**
 * Wraps the message storage, so that a workflow whose payload this release can't decode is blocked (see
 * `Blocking.ts`), like one with an unreadable result (see `UnreadableResults.ts`).
 *
 * Effect decodes the payload before it calls any handler, so the engine never learns of the failure. Effect
 * would silently save a defect as the workflow's final result. A parent would then die of that defect and run
 * its compensations, and the workflow itself could no longer be interrupted.
 */
import * as Cause from "effect/Cause"
import { MalformedMessage } from "effect/cluster/ClusterError"
import * as Message from "effect/cluster/Message"
import { MessageStorage } from "effect/cluster/MessageStorage"
import * as Reply from "effect/cluster/Reply"
import type { Snowflake } from "effect/cluster/Snowflake"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import type * as Rpc from "effect/rpc/Rpc"
import { Suspended } from "effect/workflow/Workflow"
import { isWorkflowRun } from "../machine/Message.ts"
import { WorkflowBlocked } from "./Blocking.ts"
import * as Problems from "./Problems.ts"
import { describeUnreadable } from "./UnreadableResults.ts"
import { workflowNameOf } from "./WorkflowIndex.ts"

const make = Effect.gen(function* () {
  const storage = yield* MessageStorage
  const report = yield* Problems.makeReport

  /** Saves a reply to a run. If it says that the payload is malformed, a suspension is saved in its place. */
  const respond = Effect.fnUntraced(function* <R extends Rpc.Any>(
    run: Message.IncomingRequest<R>,
    response: Reply.ReplyWithContext<R>
  ) {
    const malformed = findMalformed(response.reply)
    if (malformed === undefined) return yield* run.respond(response)

    const { address, requestId } = run.envelope
    const reason = describeUnreadable("the payload", malformed)
    yield* report(workflowNameOf(address), address.entityId, `it waits for a retry, because ${reason}`)
    const suspended = new Suspended({ cause: Cause.die(new WorkflowBlocked(reason)), failed: true })
    // Every run may reply with `Suspended`, but the storage's types don't say that `R` is a run.
    const exit = Exit.succeed(suspended as Rpc.SuccessExit<R>)
    const reply = new Reply.WithExit<R>({ id: response.reply.id, requestId, exit })
    yield* run.respond(new Reply.ReplyWithContext({ reply, rpc: response.rpc, context: response.context }))
  })

  const watchRun = <R extends Rpc.Any>(message: Message.Incoming<R>): Message.Incoming<R> => {
    if (!isRun(message)) return message
    const { codecFor, envelope, lastSentReply } = message
    return new Message.IncomingRequest({
      codecFor,
      envelope,
      lastSentReply,
      respond: (response) => respond(message, response)
    })
  }

  return MessageStorage.of({
    ...storage,
    unprocessedMessages: (shardIds, options) =>
      Effect.map(storage.unprocessedMessages(shardIds, options), (messages) => messages.map(watchRun)),
    unprocessedMessagesById: <R extends Rpc.Any>(ids: Iterable<Snowflake>) =>
      Effect.map(storage.unprocessedMessagesById<R>(ids), (messages) => messages.map(watchRun))
  })
})

/** Whether the message is a _run_: the request that executes a workflow. */
const isRun = <R extends Rpc.Any>(message: Message.Incoming<R>): message is Message.IncomingRequest<R> => {
  if (message._tag !== "IncomingRequest") return false
  const { address, tag } = message.envelope
  return isWorkflowRun({ entityType: address.entityType, tag })
}

/** A defect of the workflow's own code is not found here, because the engine replies with it as a value. */
const findMalformed = <R extends Rpc.Any>(reply: Reply.Reply<R>): MalformedMessage | undefined => {
  if (reply._tag !== "WithExit" || Exit.isSuccess(reply.exit)) return undefined
  const defect = Cause.squash(reply.exit.cause)
  return MalformedMessage.is(defect) ? defect : undefined
}

export const layer: Layer.Layer<MessageStorage, never, MessageStorage> = Layer.effect(MessageStorage, make)
