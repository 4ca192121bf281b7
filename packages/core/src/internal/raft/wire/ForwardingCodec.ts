/**
 * Encodes the messages with which followers forward commands to the leader, and the leader's replies.
 * `MessageCodec` writes the message's type and term first, and then calls these functions for the rest:
 *
 * - A proposal has its request id, one byte for its kind, the id of its state machine, optionally the
 *   caller's tracing span, and the payload.
 * - A reply has the request id, and one byte for the outcome. `Applied` is followed by the entry's index and
 *   term and the application's reply, and `Failed` by the reason.
 *
 * The decoders read fields inside object literals, so the order of those properties must match the order on
 * the wire.
 */
import { ProposalKind } from "../model/LogEntry.ts"
import type { ForwardOutcome, ForwardProposal, ForwardReply } from "../model/RaftMessage.ts"
import {
  MalformedMessage,
  naturalBytes,
  type Reader,
  textBytes,
  uint32Bytes,
  type Writer
} from "./MessageBytes.ts"

/** A kind is encoded as its index in this list. */
const proposalKinds = ProposalKind.literals

/**
 * This bit is set in the byte for the kind if the proposal includes the caller's span, as a W3C
 * `traceparent`.
 */
const traceParentBit = 128

/** The id of a state machine has 24 bits. The lowest byte is written first. */
const machineIdBytes = 3

const outcomeCodes = { Applied: 0, Failed: 1 } as const

// --- proposal -----------------------------------------------------------------------------------------

export const proposalBytes = ({ payload, traceParent }: ForwardProposal): number => {
  // The request id, the kind and the state machine.
  const fixedBytes = naturalBytes + 1 + machineIdBytes
  const traceParentBytes = traceParent === undefined ? 0 : textBytes(traceParent)
  return fixedBytes + traceParentBytes + uint32Bytes + payload.byteLength
}

export const encodeProposal = (
  writer: Writer,
  { kind, machine, payload, requestId, traceParent }: ForwardProposal
): void => {
  writer.natural(requestId)
  writer.byte(proposalKinds.indexOf(kind) + (traceParent === undefined ? 0 : traceParentBit))
  for (const shift of [0, 8, 16]) writer.byte((machine >> shift) & 0xff)
  if (traceParent !== undefined) writer.text(traceParent)
  writer.bytestring(payload)
}

export const decodeProposal = (reader: Reader): Omit<ForwardProposal, "_tag" | "term"> => {
  const requestId = reader.natural()
  const code = reader.byte()
  const kind = proposalKinds[code & ~traceParentBit]
  if (kind === undefined)
    throw new MalformedMessage({ detail: `a forwarded command of unknown kind ${code}` })
  const machine = reader.byte() | (reader.byte() << 8) | (reader.byte() << 16)
  const hasTraceParent = (code & traceParentBit) !== 0
  return hasTraceParent
    ? { requestId, kind, machine, traceParent: reader.text(), payload: reader.bytestring() }
    : { requestId, kind, machine, payload: reader.bytestring() }
}

// --- reply ---------------------------------------------------------------------------------------------

/** The size of the request id, the outcome's code and the outcome's fields. */
export const replyBytes = ({ outcome }: ForwardReply): number => naturalBytes + 1 + outcomeBytes(outcome)

const outcomeBytes = (outcome: ForwardOutcome): number =>
  outcome._tag === "Applied"
    ? 2 * naturalBytes + uint32Bytes + outcome.reply.byteLength
    : textBytes(outcome.reason)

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
