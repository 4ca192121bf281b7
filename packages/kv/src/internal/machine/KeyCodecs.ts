/**
 * Hand-written binary codecs for the methods `Put` and `Get` of `KvMachine`. These two are most of the
 * traffic, so they do not use the slower codecs that are derived from Schemas. Invalid input throws a
 * `SchemaError`.
 *
 * The payload of a put, in little-endian byte order:
 *
 * | offset | bytes  | what                                                                               |
 * | ------ | ------ | ---------------------------------------------------------------------------------- |
 * | 0      | 1      | flags: the condition (0 none, 1 if absent, 2 if match), plus 4 if there is a lease |
 * | 1      | 2      | the length of the key in bytes                                                     |
 * | 3      | 8      | the revision to match (float64); 0 without such a condition                        |
 * | 11     | 0 or 8 | the lease's id (int64), if there is one                                            |
 * | …      | …      | the key, and then the value up to the end                                          |
 *
 * The reply to a put is its revision, as a float64. The payload of a get is just the key. Its answer is the
 * entry as a record (see `RecordFormat`), or no bytes if the key does not exist.
 */
import type { BinaryCodec } from "@effect-raft/core/BinaryCodec"
import * as Caller from "@effect-raft/core/Caller"
import { ByteSlab } from "@effect-raft/core/unstable"
import { type Entry, isRevision } from "../store/Entry.ts"
import { reject } from "../store/Invalid.ts"
import * as KvKey from "../store/KvKey.ts"
import * as RecordFormat from "../store/RecordFormat.ts"
import type { Condition, Put } from "./KeyCommand.ts"
import * as LeaseId from "../store/LeaseId.ts"

// The offsets in the payload of a put.
const flagsAt = 0
const keyLengthAt = 1
const revisionAt = 3
const leaseAt = 11

/** The size of the part that every put has: the flags, the key's length and the revision. */
const headerBytes = 11
const leaseBytes = 8
const revisionBytes = 8

/** The core puts this many bytes in front of a payload, to identify its method. */
const methodIdBytes = 4

/**
 * The most bytes that a put command needs in addition to its value. The largest value is the largest command
 * minus this.
 */
export const maxOverheadBytes =
  Caller.maxHeaderBytes + methodIdBytes + headerBytes + leaseBytes + KvKey.maxKeyBytes

const conditionCodes = { None: 0, IfAbsent: 1, IfMatch: 2 } as const
const leaseFlag = 4

/** Encoded messages are cut from shared buffers, which is faster than allocating a buffer for each. */
const messageSlab = new ByteSlab()

/** The payload of a put. The decoded `value` is not a copy, but a view of the encoded bytes. */
export const put: BinaryCodec<Put> = {
  encode: ({ condition, key, lease, value }) => {
    const keyLength = prepareKey(key)
    const keyStart = headerBytes + (lease === undefined ? 0 : leaseBytes)
    // The headroom lets the core add its headers to a large command without copying it.
    const bytes = messageSlab.takeWithHeadroom(keyStart + keyLength + value.byteLength)
    const conditionCode = condition === undefined ? conditionCodes.None : conditionCodes[condition._tag]
    bytes[flagsAt] = conditionCode + (lease === undefined ? 0 : leaseFlag)
    bytes[keyLengthAt] = keyLength & 0xff
    bytes[keyLengthAt + 1] = keyLength >>> 8
    RecordFormat.write(bytes, revisionAt, condition?._tag === "IfMatch" ? condition.revision : 0)
    if (lease !== undefined) viewOf(bytes).setBigInt64(leaseAt, checkLease(lease), true)
    KvKey.copyEncoded(bytes, keyStart, keyLength)
    bytes.set(value, keyStart + keyLength)
    return bytes
  },
  decode: (bytes) => {
    if (bytes.byteLength < headerBytes) return reject(`a put has at least ${headerBytes} bytes`)
    const hasLease = (bytes[flagsAt]! & leaseFlag) > 0
    const keyLength = bytes[keyLengthAt]! + 256 * bytes[keyLengthAt + 1]!
    const keyStart = headerBytes + (hasLease ? leaseBytes : 0)
    const keyEnd = keyStart + keyLength
    if (keyEnd > bytes.byteLength) return reject("the key is truncated")
    const key = KvKey.fromBytes(bytes, keyStart, keyEnd)
    const value = bytes.subarray(keyEnd)
    const condition = decodeCondition(bytes)
    const decoded = condition === undefined ? { key, value } : { key, value, condition }
    if (!hasLease) return decoded
    return { ...decoded, lease: checkLease(viewOf(bytes).getBigInt64(leaseAt, true)) }
  }
}

const decodeCondition = (bytes: Uint8Array): Condition | undefined => {
  switch (bytes[flagsAt]! & ~leaseFlag) {
    case conditionCodes.None:
      return undefined
    case conditionCodes.IfAbsent:
      return { _tag: "IfAbsent" }
    case conditionCodes.IfMatch:
      return { _tag: "IfMatch", revision: readRevision(bytes, revisionAt) }
    default:
      return reject(`invalid condition ${bytes[flagsAt]}`)
  }
}

const checkLease = (id: bigint): bigint => (LeaseId.isValid(id) ? id : reject(`invalid lease id ${id}`))

const readRevision = (bytes: Uint8Array, at: number): number => {
  const number = RecordFormat.read(bytes, at)
  return isRevision(number) ? number : reject(`invalid revision ${number}: expected a positive integer`)
}

/**
 * Validates a key, encodes it into `KvKey`'s scratch buffer, and returns its length in bytes.
 * `KvKey.copyEncoded` then copies it into the message. No other key may be encoded in between, because it
 * would overwrite this one.
 */
const prepareKey = (key: string): number => {
  const problem = KvKey.validate(key)
  return problem === undefined ? KvKey.encode(key) : reject(problem)
}

/** The reply to a put. */
export const revision: BinaryCodec<number> = {
  encode: (number) => {
    const bytes = new Uint8Array(revisionBytes)
    RecordFormat.write(bytes, 0, number)
    return bytes
  },
  decode: (bytes) =>
    bytes.byteLength === revisionBytes
      ? readRevision(bytes, 0)
      : reject(`a revision has ${revisionBytes} bytes, not ${bytes.byteLength}`)
}

/** The payload of a get. */
export const get: BinaryCodec<{ readonly key: string }> = {
  encode: ({ key }) => {
    const keyLength = prepareKey(key)
    const bytes = messageSlab.take(keyLength)
    KvKey.copyEncoded(bytes, 0, keyLength)
    return bytes
  },
  decode: (bytes) => ({ key: KvKey.fromBytes(bytes, 0, bytes.byteLength) })
}

const noEntry = new Uint8Array(0)

/**
 * The buffers for decoded values. An application may keep a value for a long time, and a small value keeps
 * its whole buffer in memory, so these buffers are smaller than those for messages.
 */
const valueSlab = new ByteSlab(8 * 1024)

/** The answer to a get. The decoded `value` is a copy, so the caller may modify its bytes. */
export const entry: BinaryCodec<Entry | null> = {
  encode: (answer) => {
    if (answer === null) return noEntry
    const { createRevision, key, lease, revision, value, version } = answer
    const keyLength = KvKey.encode(key)
    const valueStart = RecordFormat.headerBytes + keyLength
    const bytes = messageSlab.take(valueStart + value.byteLength)
    const header = { keyLength, valueLength: value.byteLength, revision, createRevision, version, lease }
    RecordFormat.writeHeader(viewOf(bytes), 0, header)
    KvKey.copyEncoded(bytes, RecordFormat.headerBytes, keyLength)
    bytes.set(value, valueStart)
    return bytes
  },
  decode: (bytes) => {
    if (bytes.byteLength === 0) return null
    const view = viewOf(bytes)
    if (bytes.byteLength < RecordFormat.headerBytes || bytes.byteLength !== RecordFormat.lengthOf(view, 0))
      return reject("the record has the wrong length")
    const stored = RecordFormat.valueOf(bytes, view, 0)
    const value = valueSlab.take(stored.byteLength)
    value.set(stored)
    const decoded = RecordFormat.entryOf(view, 0, RecordFormat.keyOf(bytes, view, 0), value)
    const { createRevision, revision, version } = decoded
    const isValid = isRevision(revision) && isRevision(createRevision) && isRevision(version)
    return isValid ? decoded : reject("the numbers of the record are invalid")
  }
}

const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
