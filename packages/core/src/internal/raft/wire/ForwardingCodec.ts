/**
 * Encodes the messages with which followers forward commands to the leader, and the replies. `MessageCodec`
 * adds the term.
 */
import { ProposalKind } from "../model/LogEntry.ts"
import type { ForwardOutcome, ForwardProposal, ForwardReply } from "../model/RaftMessage.ts"
import { MalformedMessage, type Reader, textBytes, type Writer } from "./MessageBytes.ts"

/** The code of a kind is its position. */
const proposalKinds = ProposalKind.literals
/** Added to the code if the caller's span follows. */
const withTraceParent = 128
const outcomeCodes = { Applied: 0, Failed: 1 } as const

// --- proposal -----------------------------------------------------------------------------------------

export const proposalBytes = ({ payload, traceParent }: ForwardProposal): number =>
  16 + payload.byteLength + (traceParent === undefined ? 0 : textBytes(traceParent))

export const encodeProposal = (
  writer: Writer,
  { kind, machine, payload, requestId, traceParent }: ForwardProposal
): void => {
  writer.natural(requestId)
  writer.byte(proposalKinds.indexOf(kind) + (traceParent === undefined ? 0 : withTraceParent))
  for (const shift of [0, 8, 16]) writer.byte((machine >> shift) & 0xff)
  if (traceParent !== undefined) writer.text(traceParent)
  writer.bytestring(payload)
}

export const decodeProposal = (reader: Reader): Omit<ForwardProposal, "_tag" | "term"> => {
  const requestId = reader.natural()
  const code = reader.byte()
  const kind = proposalKinds[code & ~withTraceParent]
  if (kind === undefined)
    throw new MalformedMessage({ detail: `a forwarded command of unknown kind ${code}` })
  const machine = reader.byte() | (reader.byte() << 8) | (reader.byte() << 16)
  return (code & withTraceParent) === 0
    ? { requestId, kind, machine, payload: reader.bytestring() }
    : { requestId, kind, machine, traceParent: reader.text(), payload: reader.bytestring() }
}

// --- reply ---------------------------------------------------------------------------------------------

export const replyBytes = ({ outcome }: ForwardReply): number => 9 + outcomeBytes(outcome)

const outcomeBytes = (outcome: ForwardOutcome): number =>
  outcome._tag === "Applied" ? 20 + outcome.reply.byteLength : textBytes(outcome.reason)

export const encodeReply = (writer: Writer, { outcome, requestId }: ForwardReply): void => {
  writer.natural(requestId)
  writer.byte(outcomeCodes[outcome._tag])
  if (outcome._tag === "Failed") return writer.text(outcome.reason)
  writer.natural(outcome.index)
  writer.natural(outcome.term)
  return writer.bytestring(outcome.reply)
}

export const decodeReply = (reader: Reader): Pick<ForwardReply, "outcome" | "requestId"> => ({
  requestId: reader.natural(),
  outcome: decodeOutcome(reader)
})

const decodeOutcome = (reader: Reader): ForwardOutcome => {
  const code = reader.byte()
  switch (code) {
    case outcomeCodes.Applied:
      return { _tag: "Applied", index: reader.logIndex(), term: reader.term(), reply: reader.bytestring() }
    case outcomeCodes.Failed:
      return { _tag: "Failed", reason: reader.text() }
    default:
      throw new MalformedMessage({ detail: `an outcome of unknown kind ${code}` })
  }
}
