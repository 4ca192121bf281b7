/**
 * Handles the messages that are too large, for `RaftMessageStorage`.
 *
 * A message that does not fit into a command would be refused every time, and a workflow would send it again
 * forever. So the sender of such a request gets a defect with {@link MessageTooLarge}, and such a reply is
 * replaced with that defect.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { MalformedMessage, type PersistenceError } from "effect/cluster/ClusterError"
import type * as MessageStorage from "effect/cluster/MessageStorage"
import * as Reply from "effect/cluster/Reply"
import type { NewReply } from "../machine/Message.ts"
import { type MessageTooLarge, toTooLarge } from "../machine/MessageError.ts"

/** Returns `MessageTooLarge` if the error says that a message did not fit into a command. */
export const asTooLarge = (
  kind: MessageTooLarge["kind"],
  { cause }: PersistenceError | MalformedMessage
): MessageTooLarge | undefined => toTooLarge(kind, cause)

/** An `Exit` that dies with this error, as Effect's cluster encodes it. */
export const defectExit = (error: MessageTooLarge) => ({
  _tag: "Failure",
  cause: [{ _tag: "Die", defect: Schema.encodeSync(Schema.Defect())(error) }]
})

export const replaceWithDefect = (
  replies: ReadonlyArray<NewReply>,
  error: MessageTooLarge
): ReadonlyArray<NewReply> => {
  const body = JSON.stringify(defectExit(error))
  return replies.map((reply) => ({ ...reply, body, isSuspended: false }))
}

/**
 * Turns requests and replies that are too large into defects. A request fails with `MalformedMessage`, which
 * Effect turns into a defect of the sender.
 *
 * A reply is replaced here and not in the bottom layer, because Effect hands the reply that it was asked to
 * save directly to callers in this process. They would otherwise get the large reply, and all others the
 * defect.
 */
export const withSizeErrors = (
  storage: MessageStorage.MessageStorage["Service"]
): MessageStorage.MessageStorage["Service"] => ({
  ...storage,
  saveRequest: (message) =>
    Effect.mapError(storage.saveRequest(message), (error) => {
      const cause = asTooLarge("request", error)
      if (cause === undefined) return error
      // Effect's class has no message of its own.
      return Object.assign(new MalformedMessage({ cause }), { message: cause.message })
    }),
  saveReply: (reply) =>
    Effect.catch(storage.saveReply(reply), (error) => {
      const defect = asTooLarge("reply", error)
      if (defect === undefined) return Effect.fail(error)
      const { _tag, id, requestId } = reply.reply
      const saved = storage.saveReply(Reply.ReplyWithContext.fromDefect({ id, requestId, defect }))
      // The defect is the final reply. A stream would now wait forever for the client to acknowledge its
      // chunk, so it is interrupted.
      return _tag === "Chunk" ? Effect.andThen(saved, Effect.interrupt) : saved
    })
})
