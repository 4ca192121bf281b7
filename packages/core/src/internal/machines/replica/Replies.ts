/** Encodes what a replica has returned for an entry, for a session or for a caller. */
import { CommandFailed } from "../../../RaftError.ts"
import type { Applied } from "../../raft/calls/Proposals.ts"
import { messageOf } from "../../util/ErrorText.ts"
import type { Machine } from "../definition/Machine.ts"
import * as Versions from "../definition/Versions.ts"
import type { CommandResult } from "../model/Handler.ts"
import type { LogIndex } from "../../raft/model/LogIndex.ts"
import type { EntryResult, Reply } from "../sessions/EntryResult.ts"
import { answerCodec, type SessionAnswer } from "../sessions/SessionRecord.ts"

/** Encodes a reply. If it does not match its schema, only the call fails, not the node. */
export const encodeReply = (
  machine: Machine,
  index: LogIndex,
  result: CommandResult
): Uint8Array | CommandFailed => {
  if (result.encoded !== undefined) return result.encoded
  try {
    const author = result.version === machine.version ? machine : Versions.at(machine, result.version)
    return author.encodeReply(result)
  } catch (cause) {
    return new CommandFailed({
      index,
      isApplied: true,
      detail: `it does not match the schema: ${messageOf(cause)}`
    })
  }
}

/** Encodes the reply to a proposal, unless it was forwarded and the leader has done so. */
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

/** The answer to the proposal of a session's record, forwarded or not. */
export const toSessionAnswer = ({ reply }: { readonly reply: EntryResult | Uint8Array }): SessionAnswer => {
  if (reply instanceof Uint8Array) return answerCodec.decode(reply)
  if (reply._tag !== "SessionAnswer") throw new Error(`A session's record has the result ${reply._tag}`)
  return reply.answer
}
