/**
 * Converts messages and replies between the encoded forms of Effect's cluster and the records that
 * `ClusterMachine` stores (see `machine/Message.ts`). `RaftMessageStorage` calls the `to…` functions for what
 * it saves, and the `from…` functions for what it reads.
 *
 * Effect calls a message an _envelope_. It is either a request or a _signal_, which is our word for an
 * interrupt or the acknowledgement of a stream's chunk. A record has fields for what the state machine's
 * rules need, and keeps the rest as JSON in `body`.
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

import { WorkflowDeleted } from "../machine/MessageError.ts"
import { deletedIdOf } from "../lifetimes/Tombstones.ts"

type Exit = EffectReply.WithExitEncoded["exit"]
type SignalEnvelope = Envelope.AckChunkEncoded | Envelope.InterruptEncoded

/** The field in which Effect's workflow engine adds the parent to the payload of a child workflow. */
const parentField = "~effect/cluster/ClusterWorkflowEngine/payloadParentKey"

// --- from Effect's forms to records ---------------------------------------------------------------------

const toAddress = ({ entityId, entityType, shardId }: Envelope.Encoded["address"]) => ({
  shard: ShardId.toString(shardId),
  entityType,
  entityId
})

/** The body holds the fields that the record has no place for: the payload, the headers and the trace. */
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
  parent: parentKeyOf(address, tag, rest.payload)
})

/**
 * For a request to a child workflow, the primary key of the parent's run; otherwise `null`. The state machine
 * keeps the child until the parent has ended, because the parent is replayed from its beginning, and then
 * asks for the child's result again.
 */
const parentKeyOf = (
  { entityType }: Envelope.Encoded["address"],
  tag: string,
  payload: unknown
): string | null => {
  if (!entityType.startsWith("Workflow/")) return null
  // A workflow registers as waiting for a child with a "parent" request, whose whole payload names the
  // parent. The request that starts a child names the parent in an extra field.
  const parentInField = Predicate.hasProperty(payload, parentField) ? payload[parentField] : undefined
  const parent = tag === "parent" ? payload : parentInField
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

/** A chunk of a stream has a `sequence`, and the final reply has none. */
export const toReply = (reply: EffectReply.Encoded): NewReply => {
  const { id, requestId } = reply
  if (reply._tag === "Chunk")
    return { requestId, id, sequence: reply.sequence, body: JSON.stringify(reply.values), isSuspended: false }
  const { exit } = reply
  // When a workflow or an activity suspends, its request succeeds with the value `Workflow.Suspended`.
  const isSuspended = exit._tag === "Success" && Predicate.isTagged(exit.value, "Suspended")
  return { requestId, id, sequence: null, body: JSON.stringify(exit), isSuspended }
}

// --- from records to Effect's forms ---------------------------------------------------------------------

/** What a runner is given for an unprocessed message: its envelope and, for a request, the last reply. */
export const fromUnprocessed = (message: Message) => ({
  envelope: fromMessage(message),
  lastSentReply:
    message._tag === "Request" ? fromLastReply(message.id, message.replies.at(-1)) : Option.none()
})

const fromMessage = (message: Message): Envelope.Encoded => {
  if (message._tag === "Request") return fromRequest(message)
  const { id, replyId, requestId } = message
  const address = fromAddress(message)
  return replyId === null
    ? { _tag: "Interrupt", id, requestId, address }
    : { _tag: "AckChunk", id, requestId, replyId, address }
}

const fromAddress = ({ entityId, entityType, shard }: Message): Envelope.Encoded["address"] => ({
  shardId: ShardId.fromStringEncoded(shard),
  entityType,
  entityId
})

export const fromRequest = (request: Request): Envelope.PartialRequestEncoded => {
  const { body, id, tag } = request
  const address = fromAddress(request)
  const rest = JSON.parse(body) as Pick<Envelope.PartialRequestEncoded, "headers" | "payload">
  return { _tag: "Request", requestId: id, address, tag, ...rest }
}

export const fromReply = (reply: Omit<NewReply, "isSuspended">): EffectReply.Encoded => {
  const { body, id, requestId, sequence } = reply
  if (sequence === null) {
    const deletedId = deletedIdOf(reply)
    const exit = deletedId === undefined ? (JSON.parse(body) as Exit) : toDeletionExit(deletedId)

    return { _tag: "WithExit", id, requestId, exit }
  }
  const values = JSON.parse(body) as EffectReply.ChunkEncoded["values"]
  return { _tag: "Chunk", id, requestId, sequence, values }
}

/** A tombstone stores only the workflow's id, because a replicated rule must not store a text. */
const toDeletionExit = (id: string): Exit => {
  const { message, name } = new WorkflowDeleted({ id })
  return { _tag: "Failure", cause: [{ _tag: "Die", defect: { name, message } }] }
}

/** Converts a request's last reply, if it has one. A stored reply lacks the id of its request. */
export const fromLastReply = (
  requestId: string,
  reply: Omit<Reply, "isAcknowledged"> | null | undefined
): Option.Option<EffectReply.Encoded> =>
  Option.map(Option.fromNullishOr(reply), (last) => fromReply({ requestId, ...last }))
