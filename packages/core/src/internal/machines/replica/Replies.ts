/**
 * Converts the result of applying an entry into the bytes of a reply, which is sent to a caller or kept for a
 * retry.
 */
import { CommandFailed } from "../../../RaftError.ts"
import type { Applied } from "../../raft/calls/Proposals.ts"
import { messageOf } from "../../util/ErrorText.ts"
import type { Machine } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"
import type { CommandResult } from "../model/Handler.ts"
import type { LogIndex } from "../../raft/model/LogIndex.ts"
import type { EntryResult, Reply } from "../sessions/EntryResult.ts"
import { answerCodec, type SessionAnswer } from "../sessions/SessionRecord.ts"

/**
 * Encodes what a handler has returned, with the Schemas of the version that the handler belongs to. A result
 * that does not match its Schema gives a `CommandFailed` instead of an exception, so that only this call
 * fails, and the node keeps running.
 */
export const encodeReply = (
  machine: Machine,
  index: LogIndex,
  result: CommandResult
): Uint8Array | CommandFailed => {
  // The reply of a SQL command comes from the log, where the leader has put it already encoded.
  if (result.encoded !== undefined) return result.encoded
  try {
    const handlerVersion = result.version === machine.version ? machine : Versions.at(machine, result.version)
    return handlerVersion.encodeReply(result)
  } catch (cause) {
    return new CommandFailed({
      index,
      isApplied: true,
      detail: `it does not match the schema: ${messageOf(cause)}`
    })
  }
}

/**
 * Encodes the reply to a proposal. If the proposal was forwarded, the leader has already done so. An entry
 * without a command has an empty reply.
 */
export const encodeApplied = (
  machine: Machine,
  { index, reply }: Applied<Reply | Uint8Array>
): Uint8Array | CommandFailed => {
  if (reply instanceof Uint8Array) return reply
  switch (reply._tag) {
    case "Executed":
      return encodeReply(machine, index, reply.result)
    case "KeyReply":
      return reply.reply
    case "SessionAnswer":
      return answerCodec.encode(reply.answer)
    case "Done":
    case "Ignored":
    case "Stale":
      return new Uint8Array()
  }
}

/**
 * Extracts the answer from the result of proposing a session's record. It arrives as bytes if the record was
 * forwarded to the leader.
 */
export const toSessionAnswer = ({ reply }: { readonly reply: EntryResult | Uint8Array }): SessionAnswer => {
  if (reply instanceof Uint8Array) return answerCodec.decode(reply)
  if (reply._tag !== "SessionAnswer") throw new Error(`A session's record has the result ${reply._tag}`)
  return reply.answer
}
