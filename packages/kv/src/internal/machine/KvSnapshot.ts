/**
 * Encodes and restores snapshots. The format, little-endian:
 *
 * | bytes | what                                                                   |
 * | ----- | ---------------------------------------------------------------------- |
 * | 8     | the number of keys (float64)                                           |
 * | 8     | the revision of the state (float64)                                    |
 * | 4     | the size of the preamble: from the quota to the leases                 |
 * | 4     | the number of the format                                               |
 * | 8     | the quota (float64)                                                    |
 * | 8     | the compacted revision (float64)                                       |
 * | 4     | the size of the users and roles                                        |
 * | 4     | the size of the deletions                                              |
 * | …     | the users and roles (`AuthState`)                                      |
 * | …     | the summary of deletions (`Deletions.encode`)                          |
 * | …     | the leases (`Leases.encode`)                                           |
 * | …     | the records (`RecordFormat`) in the order of their hashes              |
 * | …     | the keys in their own order, each after its length (`KeyOrder.packed`) |
 *
 * So a node that restores a snapshot appends everything to its indexes. The bytes can be divided anywhere,
 * and storage and network do so.
 */
import { digestOf } from "@effect-raft/core/StateMachine"
import { constTrue } from "effect/Function"
import * as AuthState from "../auth/AuthState.ts"
import type { HashIndex } from "../store/HashIndex.ts"
import { reject } from "../store/Invalid.ts"
import { lengthAt, lengthBytes, textAt } from "../store/KeyLeaf.ts"
import { KeyProbe } from "../store/KvKey.ts"
import { KvStore, maxQuotaBytes } from "../store/KvStore.ts"
import * as RecordFormat from "../store/RecordFormat.ts"
import type { Records } from "../store/Records.ts"

/** The largest chunk of a snapshot, in bytes. */
export const maxChunkBytes = 256 * 1024

/** The number of this format. Another one is refused. */
const format = 1

/** The size of what is before the preamble. */
const headerBytes = 24

/** The quota, the compacted revision and the sizes of the users and roles and of the deletions. */
const numbersBytes = 24

/** The state besides the records, encoded. */
export const makePreamble = ({
  auth,
  compactedRevision,
  deletions,
  leases,
  quotaBytes
}: KvStore): Uint8Array => {
  const deleted = deletions.encode()
  const leasesAt = numbersBytes + auth.bytes.byteLength + deleted.byteLength
  const encoded = leases.encode()
  const preamble = new Uint8Array(leasesAt + encoded.byteLength)
  viewOf(preamble).setFloat64(0, quotaBytes, true)
  viewOf(preamble).setFloat64(8, compactedRevision, true)
  viewOf(preamble).setUint32(16, auth.bytes.byteLength, true)
  viewOf(preamble).setUint32(20, deleted.byteLength, true)
  preamble.set(auth.bytes, numbersBytes)
  preamble.set(deleted, numbersBytes + auth.bytes.byteLength)
  preamble.set(encoded, leasesAt)
  return preamble
}

/** More would block the event loop: each key takes about a microsecond. */
const maxKeysAtOnce = 2048
const maxBytesAtOnce = 1024 * 1024

/**
 * The chunks of a small state, encoded at once; `undefined` for a larger one. This needs no fork, after which
 * writes would copy buckets and pages could not be reused.
 */
export const encodeSmall = (records: Records, preamble: Uint8Array): ReadonlyArray<Uint8Array> | undefined =>
  records.size <= maxKeysAtOnce && records.index.byteLength <= maxBytesAtOnce
    ? Array.from(encode(records, preamble))
    : undefined

/** Encodes a state in chunks of at most `maxChunkBytes`, each when it is requested. */
export function* encode(records: Records, preamble: Uint8Array): Generator<Uint8Array> {
  let chunk = new Uint8Array(maxChunkBytes)
  let filled = 0
  for (const part of partsOf(records, preamble)) {
    let left = part
    while (filled + left.byteLength >= maxChunkBytes) {
      const space = maxChunkBytes - filled
      chunk.set(left.subarray(0, space), filled)
      yield chunk
      chunk = new Uint8Array(maxChunkBytes)
      filled = 0
      left = left.subarray(space)
    }
    chunk.set(left, filled)
    filled += left.byteLength
  }
  if (filled > 0) yield chunk.slice(0, filled)
}

function* partsOf({ index, keys, revision, size }: Records, preamble: Uint8Array): Generator<Uint8Array> {
  const header = new Uint8Array(headerBytes)
  const view = viewOf(header)
  view.setFloat64(0, size, true)
  view.setFloat64(8, revision, true)
  view.setUint32(16, preamble.byteLength, true)
  view.setUint32(20, format, true)
  yield header
  yield preamble
  for (const bucket of index.buckets())
    for (let at = 0; at < bucket.size; at++) yield index.pageOf(bucket, at).record(bucket.startAt(at))
  yield* keys.packed()
}

/**
 * The digest of a state. It does not depend on the order of the records, which differs between nodes after a
 * restore.
 */
export const digest = (
  table: HashIndex,
  preamble: Uint8Array,
  onEnd: () => void
): (() => number | undefined) => {
  const buckets = table.buckets()[Symbol.iterator]()
  let sum = table.size + digestOf(preamble)
  return () => {
    for (let bytes = 0; bytes < maxBytesAtOnce;) {
      const next = buckets.next()
      if (next.done === true) {
        onEnd()
        return sum
      }
      const bucket = next.value
      for (let at = 0; at < bucket.size; at++) {
        const record = table.pageOf(bucket, at).record(bucket.startAt(at))
        sum = (sum + digestOf(record)) % Number.MAX_SAFE_INTEGER
        bytes += record.byteLength
      }
    }
    return undefined
  }
}

/**
 * Restores a state chunk by chunk. Records stay in the chunks, except those in two chunks. Throws a
 * `SchemaError` if the chunks are not a snapshot.
 */
export class Decoder {
  private readonly store = new KvStore()
  /** The beginning of an item (the header with the preamble, a record, or a key), in one or more parts. */
  private pending: ReadonlyArray<Uint8Array> = []
  private pendingBytes = 0
  /** The number of keys that the header announces; `undefined` before the header. */
  private size: number | undefined
  /** The last key of the ordered list so far; at first empty, which is before all keys. */
  private readonly lastKey = new KeyProbe()

  /** What comes next. */
  private get next(): "header" | "records" | "keys" | "end" {
    const { current } = this.store
    if (this.size === undefined) return "header"
    if (current.size < this.size) return "records"
    return current.keys.size < this.size ? "keys" : "end"
  }

  /** Adds the next chunk, which must not be changed after that. */
  add(chunk: Uint8Array): void {
    if (chunk.byteLength === 0) return
    if (this.next === "end") return reject("the snapshot has trailing data")
    const start = this.resume(chunk)
    const end = this.decode(chunk, start)
    if (end < chunk.byteLength) this.buffer(chunk.subarray(end))
  }

  /** Returns the state after the last chunk. */
  finish(): KvStore {
    const { pendingBytes, next, store } = this
    if (next !== "end") return reject("the snapshot is incomplete")
    if (pendingBytes > 0 || store.current.keys.size > store.current.size)
      return reject("the snapshot has trailing data")
    return store
  }

  private buffer(part: Uint8Array): void {
    this.pending = [...this.pending, part]
    this.pendingBytes += part.byteLength
  }

  /** Adds the rest of the item that has begun from `chunk`, and returns its length. */
  private resume(chunk: Uint8Array): number {
    let at = 0
    while (this.pendingBytes > 0 && at < chunk.byteLength) {
      // If the length is still unknown, take one more byte.
      const missing = (this.pendingLength() ?? this.pendingBytes + 1) - this.pendingBytes
      const part = chunk.subarray(at, at + missing)
      this.buffer(part)
      at += part.byteLength
      if (this.pendingLength() === this.pendingBytes) this.decodePending()
    }
    return at
  }

  private pendingLength(): number | undefined {
    return this.lengthAt(viewOf(joined(this.pending, RecordFormat.headerBytes)), 0)
  }

  private decodePending(): void {
    const whole = joined(this.pending, this.pendingBytes)
    this.pending = []
    this.pendingBytes = 0
    this.decode(whole, 0)
  }

  /** Adds the complete items in `bytes` from `start`, and returns their end. */
  private decode(bytes: Uint8Array, start: number): number {
    const { store } = this
    let end = start
    if (this.next === "header") end = this.decodeHeader(bytes, end)
    if (this.next === "records") end = store.addRecords(bytes, end, this.size! - store.current.size)
    if (this.next === "keys") end = this.decodeKeys(bytes, end)
    return end
  }

  /** As many ascending keys as there are records, each with a record, are exactly the keys of the records. */
  private decodeKeys(bytes: Uint8Array, start: number): number {
    const { index, keys } = this.store.current
    const end = keys.addPacked(bytes, start)
    for (let at = start; at < end; at += lengthBytes + this.lastKey.length) {
      const length = lengthAt(bytes, at)
      if (this.lastKey.compareTo(bytes, at + lengthBytes, length) >= 0)
        return reject(`the key ${JSON.stringify(textAt(bytes, at))} is out of order`)
      if (index.find(this.lastKey.in(bytes, at + lengthBytes, length), constTrue) === undefined)
        return reject(`the key ${JSON.stringify(textAt(bytes, at))} has no record`)
    }
    return end
  }

  private decodeHeader(bytes: Uint8Array, start: number): number {
    const view = viewOf(bytes)
    const length = this.lengthAt(view, start)
    if (length === undefined || start + length > bytes.byteLength) return start
    this.size = readNatural(view, start, "number of keys")
    this.store.current.revision = readNatural(view, start + 8, "revision")
    const quotaBytes = length < headerBytes + numbersBytes ? 0 : view.getFloat64(start + headerBytes, true)
    if (!(quotaBytes >= 1 && quotaBytes <= maxQuotaBytes))
      return reject(`invalid quota ${quotaBytes} in the snapshot`)
    this.store.quotaBytes = quotaBytes
    this.store.compactedRevision = readNatural(view, start + headerBytes + 8, "compacted revision")
    const rest = bytes.subarray(start + headerBytes + numbersBytes, start + length)
    const authBytes = view.getUint32(start + headerBytes + 16, true)
    const leasesAt = authBytes + view.getUint32(start + headerBytes + 20, true)
    if (leasesAt > rest.byteLength) return reject("the users and roles, or the deletions, are truncated")
    this.store.auth = AuthState.decode(rest.subarray(0, authBytes))
    this.store.deletions.restore(rest.subarray(authBytes, leasesAt))
    this.store.leases.restore(rest.subarray(leasesAt))
    return start + length
  }

  /** The length of the item at `at`; `undefined` if too few bytes are there. */
  private lengthAt(view: DataView, at: number): number | undefined {
    const left = view.byteLength - at
    const { next } = this
    if (next === "header") {
      if (left < headerBytes) return undefined
      const found = view.getUint32(at + 20, true)
      if (found !== format)
        return reject(`the snapshot has format ${found}, but this binary reads format ${format}`)
      return headerBytes + view.getUint32(at + 16, true)
    }
    if (next === "records")
      return left < RecordFormat.headerBytes ? undefined : RecordFormat.lengthOf(view, at)
    return left < lengthBytes ? undefined : lengthBytes + view.getUint16(at, true)
  }
}

const readNatural = (view: DataView, at: number, name: string): number => {
  const value = view.getFloat64(at, true)
  return Number.isSafeInteger(value) && value >= 0
    ? value
    : reject(`invalid ${name} ${value} in the header of the snapshot`)
}

/** The first `bytes` bytes of these parts, or all if there are fewer. */
const joined = (parts: ReadonlyArray<Uint8Array>, bytes: number): Uint8Array => {
  const [only, ...others] = parts
  if (only !== undefined && (others.length === 0 || only.byteLength >= bytes)) return only.subarray(0, bytes)
  const available = parts.reduce((total, part) => total + part.byteLength, 0)
  const whole = new Uint8Array(Math.min(bytes, available))
  let filled = 0
  for (const part of parts) {
    const taken = part.subarray(0, whole.byteLength - filled)
    whole.set(taken, filled)
    filled += taken.byteLength
  }
  return whole
}

const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
