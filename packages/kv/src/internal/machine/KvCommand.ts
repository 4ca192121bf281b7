/**
 * The commands and replies of the key-value store, as schemas and in binary form.
 *
 * Puts and deletions of one key, which are most commands, have a short form, little-endian:
 *
 * | offset | bytes | what |
 * | --- | --- | --- |
 * | 0 | 1 | 0 put, 1 delete |
 * | 1 | 1 | condition: 0 none, 1 if absent, 2 if match; 4 more if a put names a lease |
 * | 2 | 2 | length of the key in bytes |
 * | 4 | 8 | the revision to match (float64); 0 without such a condition |
 * | 12 | 0 or 8 | the lease (float64) |
 * | … | … | the key in UTF-8, and then, of a put, the value |
 *
 * Their reply is one byte (0 written, 1 deleted, 2 condition failed) and a float64: the new revision; whether the key existed (1 or 0); the
 * present revision (0 if there is none).
 *
 * All others have the binary form of their schema, behind a byte (2 for a command, 3 for a reply).
 */
import { ByteSlab } from "@effect-raft/core/internal/model/ByteSlab"
import { verified } from "@effect-raft/core/internal/MachineClass"
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import * as Schema from "effect/Schema"
import { isRevision, Key, Revision } from "../store/Entry.ts"
import { reject } from "../store/Invalid.ts"
import * as KvKey from "../store/KvKey.ts"
import { maxQuotaBytes } from "../store/KvStore.ts"
import * as RecordFormat from "../store/RecordFormat.ts"
import { LeaseCommand, LeaseReply } from "./LeaseCommand.ts"
import { TxnCommand, TxnReply } from "./TxnCommand.ts"

/** The key must not exist. */
export const IfAbsent = Schema.TaggedStruct("IfAbsent", {})

/** The present value must have this revision. */
export const IfMatch = Schema.TaggedStruct("IfMatch", { revision: Revision })

/** The condition of a write. */
export const Condition = Schema.Union([IfAbsent, IfMatch])
export type Condition = typeof Condition.Type

/** Writes a value. */
export const Put = Schema.TaggedStruct("Put", {
  key: Key,
  value: Schema.Uint8Array,
  condition: Schema.optionalKey(Condition),
  /** The lease that the key belongs to from now on. Default: none. */
  lease: Schema.optionalKey(Revision)
})

/** Removes a key and its value. */
export const Delete = Schema.TaggedStruct("Delete", { key: Key, condition: Schema.optionalKey(IfMatch) })

/** A command for one key. */
export const KvWrite = Schema.Union([Put, Delete])
export type KvWrite = typeof KvWrite.Type

/** The size that all records together may have, in bytes. */
export const QuotaBytes = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: maxQuotaBytes }))

/** Changes the quota. It deletes nothing, also if the store is larger. */
export const SetQuota = Schema.TaggedStruct("SetQuota", { bytes: QuotaBytes })

const OtherCommand = Schema.Union([TxnCommand, LeaseCommand, SetQuota])

/** Everything that changes the state. */
export const KvCommand = Schema.Union([KvWrite, OtherCommand])
export type KvCommand = typeof KvCommand.Type

/** The value was written; `revision` is its revision from now on. */
export const Written = Schema.TaggedStruct("Written", { revision: Revision })

/** The key is gone; `deleted` tells whether it was there. */
export const Deleted = Schema.TaggedStruct("Deleted", { deleted: Schema.Boolean })

/** Nothing was changed. `revision` is that of the value there, `null` where there is none. */
export const ConditionFailed = Schema.TaggedStruct("ConditionFailed", { revision: Schema.NullOr(Revision) })

/** The reply to a command for one key. */
export const WriteReply = Schema.Union([Written, Deleted, ConditionFailed])
export type WriteReply = typeof WriteReply.Type

const OtherReply = Schema.Union([TxnReply, LeaseReply, Schema.TaggedStruct("QuotaSet", {})])

/** The replies to {@link KvCommand}. */
export const KvReply = Schema.Union([WriteReply, OtherReply])
export type KvReply = typeof KvReply.Type

/** A codec that is made at its first use. Making those of transactions and ranges is a twentieth of the start of a process. */
export const lazily = <A>(make: () => BinaryCodec.BinaryCodec<A>): BinaryCodec.BinaryCodec<A> => {
  let codec: BinaryCodec.BinaryCodec<A> | undefined
  return {
    encode: (value) => (codec ??= make()).encode(value),
    decode: (bytes) => (codec ??= make()).decode(bytes)
  }
}

const otherCommands = lazily(() => verified(BinaryCodec.fromSchema(OtherCommand)))
const otherReplies = lazily(() => BinaryCodec.fromSchema(OtherReply))
const otherCommand = 2
const otherReply = 3

const headerBytes = 12
const leaseBytes = 8

/** The most that a put takes beyond its value, in bytes. */
export const maxOverheadBytes = headerBytes + leaseBytes + KvKey.maxKeyBytes

/** The default of `RaftConfig.maxCommandBytes`. */
export const defaultMaxCommandBytes = 1024 * 1024

const conditionCodes = { IfAbsent: 1, IfMatch: 2 } as const
const withLease = 4

const slab = new ByteSlab()

/** The binary form of a command. A decoded value is a view of the bytes it was read from. */
export const commandCodec: BinaryCodec.BinaryCodec<KvCommand> = {
  encode: (command) =>
    command._tag === "Put" || command._tag === "Delete"
      ? encodeWrite(command)
      : behind(otherCommand, otherCommands.encode(command)),
  decode: (bytes) =>
    bytes[0] === otherCommand ? otherCommands.decode(bytes.subarray(1)) : decodeWrite(bytes)
}

/** The bytes after a first byte. */
export const behind = (code: number, bytes: Uint8Array): Uint8Array => {
  const whole = new Uint8Array(1 + bytes.byteLength)
  whole[0] = code
  whole.set(bytes, 1)
  return whole
}

/** Refuses what {@link decodeWrite} refuses: an entry of the log that cannot be decoded would stop all nodes for good. */
const encodeWrite = (command: KvWrite): Uint8Array => {
  const problem = KvKey.problemWith(command.key)
  if (problem !== undefined) return reject(problem)
  const keyBytes = KvKey.encode(command.key)
  const value = command._tag === "Put" ? command.value : undefined
  const lease = command._tag === "Put" ? command.lease : undefined
  const keyStart = headerBytes + (lease === undefined ? 0 : leaseBytes)
  const bytes = slab.take(keyStart + keyBytes + (value?.byteLength ?? 0))
  bytes[0] = command._tag === "Put" ? 0 : 1
  bytes[1] = command.condition === undefined ? 0 : conditionCodes[command.condition._tag]
  const revision = command.condition?._tag === "IfMatch" ? expectRevision(command.condition.revision) : 0
  bytes[2] = keyBytes & 0xff
  bytes[3] = keyBytes >>> 8
  RecordFormat.write(bytes, 4, revision)
  if (lease !== undefined) {
    bytes[1] += withLease
    RecordFormat.write(bytes, headerBytes, expectRevision(lease))
  }
  KvKey.place(bytes, keyStart, keyBytes)
  if (value !== undefined) bytes.set(value, keyStart + keyBytes)
  return bytes
}

const decodeWrite = (bytes: Uint8Array): KvWrite => {
  if (bytes.byteLength < headerBytes) return reject("a command has at least 12 bytes")
  const hasLease = (bytes[1]! & withLease) > 0
  const keyStart = headerBytes + (hasLease ? leaseBytes : 0)
  const keyEnd = keyStart + bytes[2]! + 256 * bytes[3]!
  if (keyEnd > bytes.byteLength) return reject("the key is cut off")
  const key = KvKey.fromBytes(bytes, keyStart, keyEnd)
  const condition = decodeCondition(bytes)
  switch (bytes[0]) {
    case 0: {
      const value = bytes.subarray(keyEnd)
      const put =
        condition === undefined
          ? { _tag: "Put" as const, key, value }
          : { _tag: "Put" as const, key, value, condition }
      return hasLease ? { ...put, lease: expectRevision(RecordFormat.read(bytes, headerBytes)) } : put
    }
    case 1: {
      if (keyEnd !== bytes.byteLength) return reject("a delete carries no value")
      if (hasLease) return reject("a delete names no lease")
      if (condition === undefined) return { _tag: "Delete", key }
      if (condition._tag === "IfAbsent") return reject("a delete cannot be conditional on absence")
      return { _tag: "Delete", key, condition }
    }
    default:
      return reject(`${bytes[0]} is no command`)
  }
}

const decodeCondition = (bytes: Uint8Array): Condition | undefined => {
  switch (bytes[1]! & ~withLease) {
    case 0:
      return undefined
    case conditionCodes.IfAbsent:
      return { _tag: "IfAbsent" }
    case conditionCodes.IfMatch:
      return { _tag: "IfMatch", revision: expectRevision(RecordFormat.read(bytes, 4)) }
    default:
      return reject(`${bytes[1]} is no condition`)
  }
}

const expectRevision = (revision: number): Revision =>
  isRevision(revision) ? revision : reject(`${revision} is no revision`)

const replyBytes = 9

const encodeReply = (kind: number, number: number): Uint8Array => {
  const bytes = new Uint8Array(replyBytes)
  bytes[0] = kind
  RecordFormat.write(bytes, 1, number)
  return bytes
}

/** The binary form of a reply. */
export const replyCodec: BinaryCodec.BinaryCodec<KvReply> = {
  encode: (reply) => {
    switch (reply._tag) {
      case "Written":
        return encodeReply(0, reply.revision)
      case "Deleted":
        return encodeReply(1, reply.deleted ? 1 : 0)
      case "ConditionFailed":
        return encodeReply(2, reply.revision ?? 0)
      default:
        return behind(otherReply, otherReplies.encode(reply))
    }
  },
  decode: (bytes) => {
    if (bytes[0] === otherReply) return otherReplies.decode(bytes.subarray(1))
    if (bytes.byteLength !== replyBytes)
      return reject(`a reply has ${replyBytes} bytes, not ${bytes.byteLength}`)
    const number = RecordFormat.read(bytes, 1)
    switch (bytes[0]) {
      case 0:
        return { _tag: "Written", revision: expectRevision(number) }
      case 1:
        return {
          _tag: "Deleted",
          deleted: number === 1 || (number === 0 ? false : reject("neither yes nor no"))
        }
      case 2:
        return { _tag: "ConditionFailed", revision: number === 0 ? null : expectRevision(number) }
      default:
        return reject(`${bytes[0]} is no reply`)
    }
  }
}
