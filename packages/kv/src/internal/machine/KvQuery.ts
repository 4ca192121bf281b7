/**
 * Queries of remote clients and their answers, as schemas and in binary form.
 *
 * The query for a key is the byte 0 and the key in UTF-8. Its answer is the byte 0 if the key does not exist, or 1 and the record
 * (`RecordFormat`). The other queries are a byte 1, their answers a byte 2, and the binary encoding of their Schemas.
 */
import { ByteSlab } from "@effect-raft/core/internal/model/ByteSlab"
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import * as Schema from "effect/Schema"
import { Entry, isRevision, Key } from "../store/Entry.ts"
import { reject } from "../store/Invalid.ts"
import * as KvKey from "../store/KvKey.ts"
import * as RecordFormat from "../store/RecordFormat.ts"
import { behind, lazily } from "./KvCommand.ts"
import { RangeRequest, RangeResult } from "./RangeRequest.ts"

/** Reads a value. */
export const Get = Schema.TaggedStruct("Get", { key: Key })

/** Reads the revision of the state. */
export const GetRevision = Schema.TaggedStruct("GetRevision", {})

/** Reads a range, at an older revision if one is given. */
export const Range = Schema.TaggedStruct("Range", {
  ...RangeRequest.fields,
  revision: Schema.optionalKey(Schema.Natural)
})

export type RangeQuery = typeof Range.Type

const OtherQuery = Schema.Union([GetRevision, Range])

/** Everything that reads the state. */
export const KvQuery = Schema.Union([Get, OtherQuery])
export type KvQuery = typeof KvQuery.Type

/** The revision of the last write or deletion; 0 if there was none. */
export const StateRevision = Schema.TaggedStruct("StateRevision", { revision: Schema.Natural })

/** The entries of a range. */
export const Entries = Schema.TaggedStruct("Entries", RangeResult.fields)

/** The node does not have the requested revision, but those from `oldest` to `revision`. */
export const NoHistory = Schema.TaggedStruct("NoHistory", {
  oldest: Schema.Natural,
  revision: Schema.Natural
})

/** The answer to a query for a range. */
export const RangeAnswer = Schema.Union([Entries, NoHistory])
export type RangeAnswer = typeof RangeAnswer.Type

const OtherAnswer = Schema.Union([StateRevision, RangeAnswer])

/** The entry of the key, or `null` if it does not exist; otherwise the answer to another query. */
export const KvAnswer = Schema.Union([Schema.NullOr(Entry), OtherAnswer])
export type KvAnswer = typeof KvAnswer.Type

const otherQueries = lazily(() => BinaryCodec.fromSchema(OtherQuery))
const otherAnswers = lazily(() => BinaryCodec.fromSchema(OtherAnswer))
const otherQuery = 1
const otherAnswer = 2

const getCode = 0
const slab = new ByteSlab()

export const queryCodec: BinaryCodec.BinaryCodec<KvQuery> = {
  encode: (query) => {
    if (query._tag !== "Get") return behind(otherQuery, otherQueries.encode(query))
    const { key } = query
    const problem = KvKey.problemWith(key)
    if (problem !== undefined) return reject(problem)
    const keyBytes = KvKey.encode(key)
    const bytes = slab.take(1 + keyBytes)
    bytes[0] = getCode
    KvKey.place(bytes, 1, keyBytes)
    return bytes
  },
  decode: (bytes) => {
    if (bytes[0] === otherQuery) return otherQueries.decode(bytes.subarray(1))
    if (bytes[0] !== getCode) return reject(`${bytes[0]} is no query`)
    return { _tag: "Get", key: KvKey.fromBytes(bytes, 1, bytes.byteLength) }
  }
}

const absent = new Uint8Array([0])

/** A small value keeps at most this much memory. */
const valueSlabBytes = 8 * 1024
const values = new ByteSlab(valueSlabBytes)

/** The caller may change a decoded value. Small values share buffers of a few kilobytes. */
export const answerCodec: BinaryCodec.BinaryCodec<KvAnswer> = {
  encode: (answer) => {
    if (answer === null) return absent
    if ("_tag" in answer) return behind(otherAnswer, otherAnswers.encode(answer))
    const { key, value } = answer
    const keyLength = KvKey.encode(key)
    const valueStart = 1 + RecordFormat.headerBytes + keyLength
    const bytes = slab.take(valueStart + value.byteLength)
    bytes[0] = 1
    RecordFormat.writeHeader(viewOf(bytes), 1, { ...answer, keyLength, valueLength: value.byteLength })
    KvKey.place(bytes, 1 + RecordFormat.headerBytes, keyLength)
    bytes.set(value, valueStart)
    return bytes
  },
  decode: (bytes) => {
    if (bytes.byteLength === 1 && bytes[0] === 0) return null
    if (bytes[0] === otherAnswer) return otherAnswers.decode(bytes.subarray(1))
    const view = viewOf(bytes)
    if (bytes[0] !== 1 || bytes.byteLength <= RecordFormat.headerBytes)
      return reject("this is no answer to a query")
    if (bytes.byteLength !== 1 + RecordFormat.lengthOf(view, 1))
      return reject("the answer has another length")
    const stored = RecordFormat.valueOf(bytes, view, 1)
    const value = values.take(stored.byteLength)
    value.set(stored)
    const entry = RecordFormat.entryOf(view, 1, RecordFormat.keyOf(bytes, view, 1), value)
    const { createRevision, lease, revision, version } = entry
    const isValid = isRevision(revision) && isRevision(createRevision) && isRevision(version)
    return isValid && (lease === null || isRevision(lease))
      ? entry
      : reject("the numbers of the record are invalid")
  }
}

const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
