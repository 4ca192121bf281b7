/**
 * Builds messages and replies in the encoded form that Effect's cluster hands to its storage, so that tests
 * can call the storage without a runner. Each one gets a new id.
 */
import type { Encoded as Envelope, PartialRequestEncoded } from "effect/cluster/Envelope"
import * as MachineId from "effect/cluster/MachineId"
import type { Encoded as Reply } from "effect/cluster/Reply"
import * as Snowflake from "effect/cluster/Snowflake"

/** The shards on which {@link address} puts entities. */
export const shards = ["default:1", "default:2"] as const

/** How many ids have been made. */
let idCount = 0

/** The sequence number of a Snowflake has 12 bits, so further ids must move on to the next millisecond. */
const idsPerMillisecond = 4096

/** A new, unique Snowflake id for a message or a reply that was made at about this time. */
export const newId = (timestamp = Date.UTC(2026, 0, 1)): string => {
  idCount += 1
  return String(
    Snowflake.make({
      timestamp: timestamp + Math.floor(idCount / idsPerMillisecond),
      machineId: MachineId.make(1),
      sequence: idCount % idsPerMillisecond
    })
  )
}

/** The address of an entity. The entity "b" is on the shard "default:2", and all others on "default:1". */
export const address = (entityId = "a", entityType = "Counter") => ({
  shardId: { group: "default", id: entityId === "b" ? 2 : 1 },
  entityType,
  entityId
})

/** A request that calls the RPC `tag` of an entity. */
export const request = (
  entity = address(),
  tag = "Add",
  payload: unknown = { by: 1 }
): PartialRequestEncoded => ({
  _tag: "Request",
  requestId: newId(),
  address: entity,
  tag,
  payload,
  headers: { from: "test" }
})

/** The message with which a client interrupts its request. */
export const interrupt = ({ address, requestId }: PartialRequestEncoded): Envelope => ({
  _tag: "Interrupt",
  id: newId(),
  address,
  requestId
})

/** The message with which a client acknowledges the chunk `replyId` of its request. */
export const acknowledge = ({ address, requestId }: PartialRequestEncoded, replyId: string): Envelope => ({
  _tag: "AckChunk",
  id: newId(),
  address,
  requestId,
  replyId
})

/** The final reply to a request: a success with this value. `madeMillis` is the time in the reply's id. */
export const finalReply = (
  { requestId }: PartialRequestEncoded,
  value: unknown = 1,
  madeMillis?: number
): Reply => ({
  _tag: "WithExit",
  id: newId(madeMillis),
  requestId,
  exit: { _tag: "Success", value }
})

/** A reply with a part of a stream. `number` is both its place in the stream and its only value. */
export const chunk = ({ requestId }: PartialRequestEncoded, number: number): Reply => ({
  _tag: "Chunk",
  id: newId(),
  requestId,
  sequence: number,
  values: [number]
})
