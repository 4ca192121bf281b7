/**
 * Codecs for puts and gets, which are most of the traffic. All other methods use those of their Schemas.
 *
 * A put, little-endian:
 *
 * | offset | bytes  | what                                                                   |
 * | ------ | ------ | ---------------------------------------------------------------------- |
 * | 0      | 1      | condition: 0 none, 1 if absent, 2 if match; 4 more if it names a lease |
 * | 1      | 2      | length of the key in bytes                                             |
 * | 3      | 8      | the revision to match (float64); 0 without such a condition            |
 * | 11     | 0 or 8 | the lease (int64)                                                      |
 * | …      | …      | the key, and then the value                                            |
 *
 * Its reply is a float64. A get is the key, and its answer a record (`RecordFormat`), or empty.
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

const headerBytes = 11
const numberBytes = 8

/** The most that a put takes beyond its value, with its caller and the four bytes that name the command. */
export const maxOverheadBytes = Caller.maxHeaderBytes + 4 + headerBytes + numberBytes + KvKey.maxKeyBytes

const conditionCodes = { IfAbsent: 1, IfMatch: 2 } as const
const withLease = 4

const slab = new ByteSlab()

/** A decoded value is a view of the bytes that it was read from. */
export const put: BinaryCodec<Put> = {
  encode: ({ condition, key, lease, value }) => {
    const keyBytes = encodeKey(key)
    const keyStart = headerBytes + (lease === undefined ? 0 : numberBytes)
    const bytes = slab.takeWithHeadroom(keyStart + keyBytes + value.byteLength)
    bytes[0] =
      (condition === undefined ? 0 : conditionCodes[condition._tag]) + (lease === undefined ? 0 : withLease)
    bytes[1] = keyBytes & 0xff
    bytes[2] = keyBytes >>> 8
    RecordFormat.write(bytes, 3, condition?._tag === "IfMatch" ? condition.revision : 0)
    if (lease !== undefined) viewOf(bytes).setBigInt64(headerBytes, checkLease(lease), true)
    KvKey.place(bytes, keyStart, keyBytes)
    bytes.set(value, keyStart + keyBytes)
    return bytes
  },
  decode: (bytes) => {
    if (bytes.byteLength < headerBytes) return reject(`a put has at least ${headerBytes} bytes`)
    const hasLease = (bytes[0]! & withLease) > 0
    const keyStart = headerBytes + (hasLease ? numberBytes : 0)
    const keyEnd = keyStart + bytes[1]! + 256 * bytes[2]!
    if (keyEnd > bytes.byteLength) return reject("the key is truncated")
    const key = KvKey.fromBytes(bytes, keyStart, keyEnd)
    const value = bytes.subarray(keyEnd)
    const condition = decodeCondition(bytes)
    const decoded = condition === undefined ? { key, value } : { key, value, condition }
    return hasLease
      ? { ...decoded, lease: checkLease(viewOf(bytes).getBigInt64(headerBytes, true)) }
      : decoded
  }
}

const decodeCondition = (bytes: Uint8Array): Condition | undefined => {
  switch (bytes[0]! & ~withLease) {
    case 0:
      return undefined
    case conditionCodes.IfAbsent:
      return { _tag: "IfAbsent" }
    case conditionCodes.IfMatch:
      return { _tag: "IfMatch", revision: readRevision(bytes, 3) }
    default:
      return reject(`invalid condition ${bytes[0]}`)
  }
}

const checkLease = (id: bigint): bigint => (LeaseId.isValid(id) ? id : reject(`invalid lease id ${id}`))

const readRevision = (bytes: Uint8Array, at: number): number => {
  const number = RecordFormat.read(bytes, at)
  return isRevision(number) ? number : reject(`invalid revision ${number}: expected a positive integer`)
}

/** Returns the size of the key, for `KvKey.place`. */
const encodeKey = (key: string): number => {
  const problem = KvKey.validate(key)
  return problem === undefined ? KvKey.encode(key) : reject(problem)
}

export const revision: BinaryCodec<number> = {
  encode: (number) => {
    const bytes = new Uint8Array(numberBytes)
    RecordFormat.write(bytes, 0, number)
    return bytes
  },
  decode: (bytes) =>
    bytes.byteLength === numberBytes
      ? readRevision(bytes, 0)
      : reject(`a revision has ${numberBytes} bytes, not ${bytes.byteLength}`)
}

export const get: BinaryCodec<{ readonly key: string }> = {
  encode: ({ key }) => {
    const keyBytes = encodeKey(key)
    const bytes = slab.take(keyBytes)
    KvKey.place(bytes, 0, keyBytes)
    return bytes
  },
  decode: (bytes) => ({ key: KvKey.fromBytes(bytes, 0, bytes.byteLength) })
}

const absent = new Uint8Array(0)

/** A small value keeps at most this much memory. */
const values = new ByteSlab(8 * 1024)

/** The caller may change a decoded value. Small values share buffers of a few kilobytes. */
export const entry: BinaryCodec<Entry | null> = {
  encode: (answer) => {
    if (answer === null) return absent
    const { createRevision, key, lease, revision, value, version } = answer
    const keyLength = KvKey.encode(key)
    const valueStart = RecordFormat.headerBytes + keyLength
    const bytes = slab.take(valueStart + value.byteLength)
    const header = { keyLength, valueLength: value.byteLength, revision, createRevision, version, lease }
    RecordFormat.writeHeader(viewOf(bytes), 0, header)
    KvKey.place(bytes, RecordFormat.headerBytes, keyLength)
    bytes.set(value, valueStart)
    return bytes
  },
  decode: (bytes) => {
    if (bytes.byteLength === 0) return null
    const view = viewOf(bytes)
    if (bytes.byteLength < RecordFormat.headerBytes || bytes.byteLength !== RecordFormat.lengthOf(view, 0))
      return reject("the record has the wrong length")
    const stored = RecordFormat.valueOf(bytes, view, 0)
    const value = values.take(stored.byteLength)
    value.set(stored)
    const decoded = RecordFormat.entryOf(view, 0, RecordFormat.keyOf(bytes, view, 0), value)
    const { createRevision, revision, version } = decoded
    const isValid = isRevision(revision) && isRevision(createRevision) && isRevision(version)
    return isValid ? decoded : reject("the numbers of the record are invalid")
  }
}

const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
