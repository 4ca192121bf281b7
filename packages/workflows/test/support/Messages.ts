/** Encoded messages and replies for tests. */
import type { Encoded as Envelope, PartialRequestEncoded } from "effect/cluster/Envelope"
import * as MachineId from "effect/cluster/MachineId"
import type { Encoded as Reply } from "effect/cluster/Reply"
import * as Snowflake from "effect/cluster/Snowflake"

export const shards = ["default:1", "default:2"] as const

let sequence = 0

/** A new id of a message or reply that was made at this time. */
export const id = (timestamp = Date.UTC(2026, 0, 1)): string => {
  sequence += 1
  return String(
    Snowflake.make({
      timestamp: timestamp + (sequence >> 12),
      machineId: MachineId.make(1),
      sequence: sequence & 4095
    })
  )
}

/** The address of an entity, which is on shard 1 or 2. */
export const address = (entityId = "a", entityType = "Counter") => ({
  shardId: { group: "default", id: entityId === "b" ? 2 : 1 },
  entityType,
  entityId
})

export const request = (
  entity = address(),
  tag = "Add",
  payload: unknown = { by: 1 }
): PartialRequestEncoded => ({
  _tag: "Request",
  requestId: id(),
  address: entity,
  tag,
  payload,
  headers: { from: "test" }
})

export const interrupt = ({ address, requestId }: PartialRequestEncoded): Envelope => ({
  _tag: "Interrupt",
  id: id(),
  address,
  requestId
})

export const acknowledge = ({ address, requestId }: PartialRequestEncoded, replyId: string): Envelope => ({
  _tag: "AckChunk",
  id: id(),
  address,
  requestId,
  replyId
})

export const exit = (
  { requestId }: PartialRequestEncoded,
  value: unknown = 1,
  madeMillis?: number
): Reply => ({
  _tag: "WithExit",
  id: id(madeMillis),
  requestId,
  exit: { _tag: "Success", value }
})

export const chunk = ({ requestId }: PartialRequestEncoded, number: number): Reply => ({
  _tag: "Chunk",
  id: id(),
  requestId,
  sequence: number,
  values: [number]
})
