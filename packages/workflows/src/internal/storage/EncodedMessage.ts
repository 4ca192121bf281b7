/**
 * Converts messages and replies between the forms of Effect's cluster and of the state machine.
 */
import type * as Envelope from "effect/cluster/Envelope"
import type * as EffectReply from "effect/cluster/Reply"
import * as ShardId from "effect/cluster/ShardId"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import {
  type Message,
  type NewReply,
  type NewRequest,
  type NewSignal,
  type Reply,
  type Request,
  runKey
} from "../machine/Message.ts"

type SignalEnvelope = Envelope.AckChunkEncoded | Envelope.InterruptEncoded

const toAddress = ({ entityId, entityType, shardId }: Envelope.Encoded["address"]) => ({
  shard: ShardId.toString(shardId),
  entityType,
  entityId
})

export const toRequest = (
  { _tag, address, requestId: id, tag, ...rest }: Envelope.PartialRequestEncoded,
  primaryKey: string | null,
  deliverAtMillis: number | null
): NewRequest => ({
  ...toAddress(address),
  id,
  tag,
  primaryKey,
  deliverAtMillis,
  body: JSON.stringify(rest),
  parent: parentOf(address, tag, rest.payload)
})

/**
 * The primary key of the workflow run that started this one. A workflow is replayed from its beginning, so
 * until it has finished it may ask for the results of its children again.
 */
const parentOf = (
  { entityType }: Envelope.Encoded["address"],
  tag: string,
  payload: unknown
): string | null => {
  if (!entityType.startsWith("Workflow/")) return null
  const key = "~effect/cluster/ClusterWorkflowEngine/payloadParentKey"
  const parent = tag === "parent" ? payload : Predicate.hasProperty(payload, key) ? payload[key] : undefined
  return Predicate.hasProperty(parent, "workflowName") && Predicate.hasProperty(parent, "executionId")
    ? runKey(`Workflow/${String(parent.workflowName)}`, String(parent.executionId))
    : null
}

export const toSignal = (envelope: SignalEnvelope): NewSignal => ({
  ...toAddress(envelope.address),
  id: envelope.id,
  requestId: envelope.requestId,
  replyId: envelope._tag === "AckChunk" ? envelope.replyId : null
})

const fromMessage = (message: Message): Envelope.Encoded => {
  const { entityId, entityType, shard } = message
  const address = { shardId: ShardId.fromStringEncoded(shard), entityType, entityId }
  if (message._tag === "Request") return fromRequest(message)
  const { id, replyId, requestId } = message
  return replyId === null
    ? { _tag: "Interrupt", id, requestId, address }
    : { _tag: "AckChunk", id, requestId, replyId, address }
}

export const fromRequest = (request: Request): Envelope.PartialRequestEncoded => {
  const { body, entityId, entityType, id, shard, tag } = request
  const address = { shardId: ShardId.fromStringEncoded(shard), entityType, entityId }
  const rest = JSON.parse(body) as Pick<Envelope.PartialRequestEncoded, "headers" | "payload">
  return { _tag: "Request", requestId: id, address, tag, ...rest }
}

/** What a runner reads: a message, and the last reply to a request. */
export const toDelivery = (message: Message) => ({
  envelope: fromMessage(message),
  lastSentReply:
    message._tag === "Request" ? fromLastReply(message.id, message.replies.at(-1)) : Option.none()
})

export const toReply = (reply: EffectReply.Encoded): NewReply => {
  const { id, requestId } = reply
  if (reply._tag === "Chunk")
    return { requestId, id, sequence: reply.sequence, body: JSON.stringify(reply.values), isSuspended: false }
  const { exit } = reply
  const isSuspended = exit._tag === "Success" && Predicate.isTagged(exit.value, "Suspended")
  return { requestId, id, sequence: null, body: JSON.stringify(exit), isSuspended }
}

export const fromReply = ({
  body,
  id,
  requestId,
  sequence
}: Omit<NewReply, "isSuspended">): EffectReply.Encoded =>
  sequence === null
    ? { _tag: "WithExit", id, requestId, exit: JSON.parse(body) as EffectReply.WithExitEncoded["exit"] }
    : {
        _tag: "Chunk",
        id,
        requestId,
        sequence,
        values: JSON.parse(body) as EffectReply.ChunkEncoded["values"]
      }

export const fromLastReply = (
  requestId: string,
  reply: Reply | null | undefined
): Option.Option<EffectReply.Encoded> =>
  Option.map(Option.fromNullishOr(reply), (last) => fromReply({ requestId, ...last }))
