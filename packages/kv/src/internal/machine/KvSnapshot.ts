/**
 * Encodes and decodes snapshots of the key-value store, and computes the digest of its state. `KvState`
 * connects these to the core. A snapshot has four sections, and all numbers are little-endian:
 *
 * | section  | bytes | what                                                               |
 * | -------- | ----- | ------------------------------------------------------------------ |
 * | header   | 8     | the number of keys (float64)                                       |
 * |          | 8     | the revision of the state (float64)                                |
 * |          | 4     | the size of the preamble                                           |
 * |          | 4     | the version of the format                                          |
 * | preamble | 8     | the quota (float64)                                                |
 * |          | 8     | the compacted revision (float64)                                   |
 * |          | 4     | the size of the users and roles                                    |
 * |          | 4     | the size of the summary of deletions                               |
 * |          | …     | the users and roles (`AuthState`)                                  |
 * |          | …     | the summary of deletions (`Deletions.encode`)                      |
 * |          | …     | the leases (`Leases.encode`), up to the end of the preamble        |
 * | records  | …     | one record for each key (`RecordFormat`), sorted by the key's hash |
 * | keys     | …     | the keys again, sorted, each after its length (`KeyOrder.packed`)  |
 *
 * The store has two indexes: one by hash, and one by key. The last two sections are in the orders of these,
 * so a node that restores a snapshot only appends to its indexes, and need not sort anything.
 *
 * A snapshot travels in _chunks_. Storage and the network may divide it at any byte, so the decoder cannot
 * rely on the boundaries that the encoder has chosen.
 */
import { digestOf } from "@effect-raft/core/StateMachine"
import * as AuthState from "../auth/AuthState.ts"
import type { HashIndex } from "../store/HashIndex.ts"
import { reject } from "../store/Invalid.ts"
import { lengthAt, lengthBytes, textAt } from "../store/KeyLeaf.ts"
import { addToChecksum, KeyProbe } from "../store/KvKey.ts"
import { KvStore, maxQuotaBytes } from "../store/KvStore.ts"
import * as RecordFormat from "../store/RecordFormat.ts"
import type { Records } from "../store/Records.ts"

/** The largest chunk of a snapshot, in bytes. */
export const maxChunkBytes = 256 * 1024

/** The decoder refuses a snapshot with any other version. */
const formatVersion = 1

/** The offsets of the header's fields, from the start of the header. */
const inHeader = { keyCount: 0, revision: 8, preambleBytes: 16, formatVersion: 20 } as const
const headerBytes = 24

/** The offsets of the fixed-size fields with which the preamble begins, from the start of the preamble. */
const inPreamble = { quotaBytes: 0, compactedRevision: 8, authBytes: 16, deletionsBytes: 20 } as const
const preambleFieldsBytes = 24

/** Encodes the preamble, which has the replicated state other than the keys, records and revision. */
export const makePreamble = ({
  auth,
  compactedRevision,
  deletions,
  leases,
  quotaBytes
}: KvStore): Uint8Array => {
  const encodedDeletions = deletions.encode()
  const encodedLeases = leases.encode()
  const deletionsAt = preambleFieldsBytes + auth.bytes.byteLength
  const leasesAt = deletionsAt + encodedDeletions.byteLength
  const preamble = new Uint8Array(leasesAt + encodedLeases.byteLength)
  const view = viewOf(preamble)
  view.setFloat64(inPreamble.quotaBytes, quotaBytes, true)
  view.setFloat64(inPreamble.compactedRevision, compactedRevision, true)
  view.setUint32(inPreamble.authBytes, auth.bytes.byteLength, true)
  view.setUint32(inPreamble.deletionsBytes, encodedDeletions.byteLength, true)
  preamble.set(auth.bytes, preambleFieldsBytes)
  preamble.set(encodedDeletions, deletionsAt)
  preamble.set(encodedLeases, leasesAt)
  return preamble
}

// Limits on the work in one synchronous step, so that it does not block the event loop for long. Each key
// takes about a microsecond.
const maxKeysAtOnce = 2048
const maxBytesAtOnce = 1024 * 1024

/**
 * Encodes a small state at once, and returns its chunks. Returns `undefined` if the state is too large for
 * that.
 *
 * A large state is encoded gradually, from a fork (a view that later commands do not change). This function
 * avoids the cost of one: while a fork is in use, writes must copy the parts of the index that they change,
 * and the memory of old records cannot be reused.
 */
export const encodeSmall = (records: Records, preamble: Uint8Array): ReadonlyArray<Uint8Array> | undefined =>
  records.size <= maxKeysAtOnce && records.index.byteLength <= maxBytesAtOnce
    ? Array.from(encode(records, preamble))
    : undefined

/**
 * Encodes a state in chunks of `maxChunkBytes`, of which only the last may be smaller. Each chunk is made
 * when it is requested, so `records` must not change until the iteration ends.
 */
export function* encode(records: Records, preamble: Uint8Array): Generator<Uint8Array> {
  let chunk = new Uint8Array(maxChunkBytes)
  let filled = 0
  for (const part of partsOf(records, preamble)) {
    let rest = part
    while (filled + rest.byteLength >= maxChunkBytes) {
      const space = maxChunkBytes - filled
      chunk.set(rest.subarray(0, space), filled)
      yield chunk
      chunk = new Uint8Array(maxChunkBytes)
      filled = 0
      rest = rest.subarray(space)
    }
    chunk.set(rest, filled)
    filled += rest.byteLength
  }
  if (filled > 0) yield chunk.slice(0, filled)
}

/** Yields the bytes of a snapshot in order, in pieces of any size. */
function* partsOf({ index, keys, revision, size }: Records, preamble: Uint8Array): Generator<Uint8Array> {
  const header = new Uint8Array(headerBytes)
  const view = viewOf(header)
  view.setFloat64(inHeader.keyCount, size, true)
  view.setFloat64(inHeader.revision, revision, true)
  view.setUint32(inHeader.preambleBytes, preamble.byteLength, true)
  view.setUint32(inHeader.formatVersion, formatVersion, true)
  yield header
  yield preamble
  for (const bucket of index.buckets())
    for (let at = 0; at < bucket.size; at++) yield index.pageOf(bucket, at).record(bucket.startAt(at))
  yield* keys.packed()
}

/**
 * Starts computing the digest of a state, which nodes compare to detect that their states differ. It is the
 * sum of the number of keys and the digests of the preamble and of each record, so it does not depend on the
 * order of the records.
 *
 * Each call of the returned function adds about `maxBytesAtOnce` of records, and returns `undefined`. The
 * call that reaches the end calls `onEnd`, and returns the digest. Until then, `index` must not change.
 */
export const startDigest = (
  index: HashIndex,
  preamble: Uint8Array,
  onEnd: () => void
): (() => number | undefined) => {
  const buckets = index.buckets()[Symbol.iterator]()
  let sum = index.size + digestOf(preamble)
  return () => {
    for (let bytes = 0; bytes < maxBytesAtOnce;) {
      const next = buckets.next()
      if (next.done === true) {
        onEnd()
        return sum
      }
      const bucket = next.value
      for (let at = 0; at < bucket.size; at++) {
        const record = index.pageOf(bucket, at).record(bucket.startAt(at))
        sum = (sum + digestOf(record)) % Number.MAX_SAFE_INTEGER
        bytes += record.byteLength
      }
    }
    return undefined
  }
}

/**
 * Builds a new store from the chunks of a snapshot. `add` and `finish` throw a `SchemaError` if the snapshot
 * is invalid.
 *
 * The decoder reads one _item_ at a time: the header together with the preamble, a record, or a key. The
 * store uses records where they are, in the chunks, without copying them. Only an item that spans several
 * chunks is collected, and copied into one piece.
 */
export class Decoder {
  private readonly store = new KvStore()
  /** The parts so far of an item that continues in the next chunk; empty if there is no such item. */
  private pendingParts: ReadonlyArray<Uint8Array> = []
  /** The total size of `pendingParts`. */
  private pendingBytes = 0
  /** The number of keys that the header announces; `undefined` until the header is decoded. */
  private keyCount: number | undefined
  /** The previous key in the section of keys. At first it is empty, and so sorts before every key. */
  private readonly lastKey = new KeyProbe()
  /** The checksum of the keys so far in the section of keys. */
  private keysChecksum = 0

  /** The section that the next item belongs to. The preamble counts as part of the header. */
  private get section(): "header" | "records" | "keys" | "end" {
    const { current } = this.store
    if (this.keyCount === undefined) return "header"
    if (current.size < this.keyCount) return "records"
    return current.keys.size < this.keyCount ? "keys" : "end"
  }

  /** Adds the next chunk. The store keeps its memory, so the caller must not change it afterwards. */
  add(chunk: Uint8Array): void {
    if (chunk.byteLength === 0) return
    if (this.section === "end") return reject("the snapshot has trailing data")
    const start = this.continuePending(chunk)
    const end = this.decodeItems(chunk, start)
    if (end < chunk.byteLength) this.addPending(chunk.subarray(end))
  }

  /** Returns the store. Call it after the last chunk. */
  finish(): KvStore {
    const { pendingBytes, section, store } = this
    if (section !== "end") return reject("the snapshot is incomplete")
    if (pendingBytes > 0 || store.current.keys.size > store.current.size)
      return reject("the snapshot has trailing data")
    if (this.keysChecksum !== store.restoredKeysChecksum)
      return reject("one of the sorted keys has no record")
    return store
  }

  private addPending(part: Uint8Array): void {
    this.pendingParts = [...this.pendingParts, part]
    this.pendingBytes += part.byteLength
  }

  /**
   * Continues the pending item, if there is one, with the first bytes of `chunk`, and decodes it if that
   * completes it. Returns how many bytes of the chunk it has used.
   */
  private continuePending(chunk: Uint8Array): number {
    let usedBytes = 0
    while (this.pendingBytes > 0 && usedBytes < chunk.byteLength) {
      const itemLength = this.pendingItemLength()
      // Until the item's length is known, take one byte at a time, so as not to read into the next item.
      const wantedBytes = itemLength === undefined ? 1 : itemLength - this.pendingBytes
      const part = chunk.subarray(usedBytes, usedBytes + wantedBytes)
      this.addPending(part)
      usedBytes += part.byteLength
      if (this.pendingItemLength() === this.pendingBytes) this.decodePending()
    }
    return usedBytes
  }

  /** The length that the pending item will have, or `undefined` if too little of it has arrived to tell. */
  private pendingItemLength(): number | undefined {
    // A record's header is the longest beginning that any item needs for its length.
    const beginning = joinPrefix(this.pendingParts, RecordFormat.headerBytes)
    return this.itemLengthAt(viewOf(beginning), 0)
  }

  private decodePending(): void {
    const item = joinPrefix(this.pendingParts, this.pendingBytes)
    this.pendingParts = []
    this.pendingBytes = 0
    this.decodeItems(item, 0)
  }

  /** Adds all complete items from `start` on to the store, and returns the offset after the last one. */
  private decodeItems(bytes: Uint8Array, start: number): number {
    const { store } = this
    let end = start
    // Each step can complete its section, so one call may run all three. After the header, `keyCount` is set.
    if (this.section === "header") end = this.decodeHeader(bytes, end)
    if (this.section === "records") end = store.addRecords(bytes, end, this.keyCount! - store.current.size)
    if (this.section === "keys") end = this.decodeKeys(bytes, end)
    return end
  }

  /**
   * Adds the complete keys from `start` on to the ordered index, and returns the offset after the last one.
   *
   * It checks that the keys are strictly ascending. To see that both indexes contain the same keys, `finish`
   * compares their checksums. Looking up each key would take longer than all the rest of the decoding,
   * because the lookups jump around in memory.
   */
  private decodeKeys(bytes: Uint8Array, start: number): number {
    const end = this.store.current.keys.addPacked(bytes, start)
    let at = start
    while (at < end) {
      const keyStart = at + lengthBytes
      const keyLength = lengthAt(bytes, at)
      if (this.lastKey.compareTo(bytes, keyStart, keyLength) >= 0)
        return reject(`the key ${JSON.stringify(textAt(bytes, at))} is out of order`)
      // Load this key into the probe, both for its hash and for the comparison with the next key.
      this.lastKey.loadBytes(bytes, keyStart, keyLength)
      this.keysChecksum = addToChecksum(this.keysChecksum, this.lastKey)
      at = keyStart + keyLength
    }
    return end
  }

  /**
   * Decodes the header and the preamble, and returns the offset after them. Returns `start` if they are not
   * complete yet.
   */
  private decodeHeader(bytes: Uint8Array, start: number): number {
    const view = viewOf(bytes)
    const length = this.itemLengthAt(view, start)
    if (length === undefined || start + length > bytes.byteLength) return start
    const end = start + length
    this.keyCount = readNatural(view, start + inHeader.keyCount, "number of keys")
    this.store.current.revision = readNatural(view, start + inHeader.revision, "revision")
    this.decodePreamble(bytes.subarray(start + headerBytes, end))
    return end
  }

  private decodePreamble(preamble: Uint8Array): void {
    const { store } = this
    const view = viewOf(preamble)
    // A preamble that is too short for its fields is rejected as having a quota of 0.
    const hasFields = preamble.byteLength >= preambleFieldsBytes
    const quotaBytes = hasFields ? view.getFloat64(inPreamble.quotaBytes, true) : 0
    const isQuotaValid = quotaBytes >= 1 && quotaBytes <= maxQuotaBytes
    if (!isQuotaValid) return reject(`invalid quota ${quotaBytes} in the snapshot`)
    store.quotaBytes = quotaBytes
    store.compactedRevision = readNatural(view, inPreamble.compactedRevision, "compacted revision")
    const deletionsAt = preambleFieldsBytes + view.getUint32(inPreamble.authBytes, true)
    const leasesAt = deletionsAt + view.getUint32(inPreamble.deletionsBytes, true)
    if (leasesAt > preamble.byteLength) return reject("the users and roles, or the deletions, are truncated")
    store.auth = AuthState.decode(preamble.subarray(preambleFieldsBytes, deletionsAt))
    store.deletions.restore(preamble.subarray(deletionsAt, leasesAt))
    store.leases.restore(preamble.subarray(leasesAt))
  }

  /**
   * The length of the next item, which begins at `at`, or `undefined` if `view` has too little of it to tell.
   * For the header, it first checks the format's version, because another format may store the length
   * elsewhere.
   */
  private itemLengthAt(view: DataView, at: number): number | undefined {
    const availableBytes = view.byteLength - at
    const { section } = this
    if (section === "header") {
      if (availableBytes < headerBytes) return undefined
      const version = view.getUint32(at + inHeader.formatVersion, true)
      if (version !== formatVersion)
        return reject(`the snapshot has format ${version}, but this binary reads format ${formatVersion}`)
      return headerBytes + view.getUint32(at + inHeader.preambleBytes, true)
    }
    if (section === "records")
      return availableBytes < RecordFormat.headerBytes ? undefined : RecordFormat.lengthOf(view, at)
    // The item is a key, which follows its length.
    return availableBytes < lengthBytes ? undefined : lengthBytes + view.getUint16(at, true)
  }
}

const readNatural = (view: DataView, at: number, name: string): number => {
  const value = view.getFloat64(at, true)
  return Number.isSafeInteger(value) && value >= 0
    ? value
    : reject(`invalid ${name} ${value} in the header of the snapshot`)
}

/**
 * Returns the first `maxBytes` bytes of these parts as one array, or all if there are fewer. It copies them
 * only if they span several parts.
 */
const joinPrefix = (parts: ReadonlyArray<Uint8Array>, maxBytes: number): Uint8Array => {
  const [first] = parts
  if (first !== undefined && (parts.length === 1 || first.byteLength >= maxBytes))
    return first.subarray(0, maxBytes)
  const available = parts.reduce((total, part) => total + part.byteLength, 0)
  const whole = new Uint8Array(Math.min(maxBytes, available))
  let filled = 0
  for (const part of parts) {
    const taken = part.subarray(0, whole.byteLength - filled)
    whole.set(taken, filled)
    filled += taken.byteLength
  }
  return whole
}

const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
