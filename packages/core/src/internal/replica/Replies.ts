/** Encodes what a replica has returned for an entry, for a session or for a caller. */
import { CommandFailed, messageOf } from "../../RaftError.ts"
import type { Applied } from "../calls/Proposals.ts"
import type { Machine } from "../machine/Machine.ts"
import * as Versions from "../machine/Versions.ts"
import type { CommandResult } from "../model/Handler.ts"
import type { ProposalKind } from "../model/LogEntry.ts"
import type { LogIndex } from "../model/LogIndex.ts"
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

/** Encodes the reply to a proposal for another process. */
export const encodeApplied = (
  machine: Machine,
  kind: ProposalKind,
  { index, reply }: Applied
): Uint8Array | CommandFailed => {
  if (kind === "Schedule") return new Uint8Array()
  return kind === "Session"
    ? answerCodec.encode(reply as SessionAnswer)
    : encodeReply(machine, index, reply as CommandResult)
}
