/**
 * Encodes and decodes the records of the write-ahead log. There are three kinds:
 *
 * - An ordinary record holds one `WriteBatch`. A checksum covers its whole body, so a batch is recovered
 *   completely or not at all. Entries are stored with the same bytes as in memory.
 * - The _opening_ is the first record of a segment (one file of the log). It holds the hard state, base, last
 *   index and commit index that the log had before that segment.
 * - The _seal_ is the last record of a finished segment. It is empty, and says that the log continues in the
 *   next segment.
 *
 * A record begins at a logical offset (see `SectorFormat`) that is a multiple of 8. Numbers are
 * little-endian:
 *
 * | offset | bytes | what                                                                               |
 * | ------ | ----- | ---------------------------------------------------------------------------------- |
 * | 0      | 4     | start mark                                                                         |
 * | 4      | 4     | checksum of bytes 8 to 63, salted with the segment's salt                          |
 * | 8      | 8     | sequence number, which counts the records of the store from 1 (float64)            |
 * | 16     | 8     | currentTerm (float64)                                                              |
 * | 24     | 8     | index to truncate from (float64)                                                   |
 * | 32     | 8     | index of the first entry; in an opening, the log's last index (float64)            |
 * | 40     | 4     | length of the body                                                                 |
 * | 44     | 4     | checksum of the body and the padding                                               |
 * | 48     | 2     | flags: 1 hard state, 2 truncation, 4 entries, 8 vote, 16 seal, 32 base, 64 opening |
 * | 50     | 2     | length of votedFor                                                                 |
 * | 52     | 8     | commit index; 0 if unknown (float64)                                               |
 * | 60     | 4     | header-end mark                                                                    |
 * | 64     | …     | body: the base (index and term, float64 each), votedFor (UTF-8), and the entries   |
 * | …      | 0–7   | padding: zeros that make the record's length a multiple of 8                       |
 * | …      | 4     | end mark                                                                           |
 *
 * The flags say which fields and which parts of the body are present.
 *
 * A _mark_ is a value of four bytes that shows whether its part of the record has reached the disk
 * (`TornWrite`). The marks are derived from the _salt_, a random number in the segment's header. They differ
 * from segment to segment, because a reused file still contains the records of an earlier segment, which must
 * not be taken for new ones. A user's payload might look like a record too, but its header would lack the
 * salted checksum.
 */
import type { HardState, LogExtent, WriteBatch } from "@effect-raft/core/RaftStorage"
import { type EntryId, LogIndex, Term } from "@effect-raft/core/LogEntry"
import * as LogEntry from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"
import { checksum } from "../fs/Checksum.ts"

/** The fields of a record header whose marks and checksum are intact. */
export interface RecordHeader {
  readonly sequence: number
  readonly currentTerm: number
  readonly truncateFrom: number
  readonly firstIndex: number
  readonly bodyBytes: number
  readonly bodyChecksum: number
  readonly flags: number
  readonly voteBytes: number
  readonly committed: number
}

export const markBytes = 4

/**
 * The values that are derived from a segment's salt. All its records share them, and they differ from those
 * of the segment that used the same file before.
 */
export interface SegmentMarks {
  /** The initial value of the checksum of every record header. */
  readonly salt: number
  readonly marks: { readonly start: number; readonly headerEnd: number; readonly end: number }
  /** The last four bytes of every written sector (`SectorFormat`). */
  readonly stamp: number
}

/**
 * Derives the marks and the stamp by rotating or inverting the bytes of the salt. So none of them has a zero
 * byte (see `saltOf`).
 */
export const marksOf = ({ salt }: { readonly salt: number }): SegmentMarks => ({
  salt,
  stamp: ((salt << 8) | (salt >>> 24)) >>> 0,
  marks: { start: salt, headerEnd: ~salt >>> 0, end: ((salt << 16) | (salt >>> 16)) >>> 0 }
})

/**
 * Each byte of a salt is between 1 and 254, so that neither it nor its inverse is 0. Unwritten space, which
 * reads as zeros, then cannot pass for a mark.
 */
const valuesPerSaltByte = 254

/**
 * Turns a random number in [0, 1) into a salt. `previous` is the salt of the segment that used the file
 * before, if any. A salt that is too close to it is inverted, because the old segment's marks would otherwise
 * pass for new ones.
 */
export const saltOf = (random: number, previous: number | undefined): number => {
  // The digits of this number in base 254 become the bytes of the salt.
  let digits = Math.floor(random * valuesPerSaltByte ** markBytes)
  let salt = 0
  for (let byte = 0; byte < markBytes; byte++) {
    const byteValue = (digits % valuesPerSaltByte) + 1
    salt = ((salt << 8) | byteValue) >>> 0
    digits = Math.floor(digits / valuesPerSaltByte)
  }
  return previous !== undefined && isNearMark(salt, previous) ? ~salt >>> 0 : salt
}

/**
 * Whether two marks differ in at most one byte. `TornWrite` takes such a mark for one that was written and
 * then damaged.
 */
export const isNearMark = (one: number, other: number): boolean => {
  let equalBytes = 0
  for (let bit = 0; bit < 32; bit += 8) {
    if (((one >>> bit) & 0xff) === ((other >>> bit) & 0xff)) equalBytes++
  }
  return equalBytes >= markBytes - 1
}

const recordHeaderBytes = 64
export const alignmentBytes = 8

/** The offset of the mark at the end of the header. */
export const headerEndAt = recordHeaderBytes - markBytes

/** The offsets of the header's fields, as in the table above. */
const fieldAt = {
  headerChecksum: 4,
  sequence: 8,
  currentTerm: 16,
  truncateFrom: 24,
  firstIndex: 32,
  bodyBytes: 40,
  bodyChecksum: 44,
  flags: 48,
  voteBytes: 50,
  committed: 52
} as const

/** The header's checksum covers the header from this offset on. */
const checksummedFrom = fieldAt.sequence

/** The _trailer_ is what follows the body: the padding and the end mark. */
const maxTrailerBytes = alignmentBytes - 1 + markBytes
/** The largest length that the header's field of four bytes can hold. */
const maxBodyBytes = 0xffffffff

/** A base, the entry just before the log's first one, is stored as its index and its term. */
const baseBytes = 16

const flag = { hardState: 1, truncation: 2, entries: 4, vote: 8, seal: 16, base: 32, opening: 64 } as const

/** The length of a record with a body of `bodyBytes`, without the stamps of sectors. */
export const totalBytes = (bodyBytes: number): number =>
  Math.ceil((recordHeaderBytes + bodyBytes + markBytes) / alignmentBytes) * alignmentBytes

/** The length of an empty record, such as a seal. */
export const emptyRecordBytes = totalBytes(0)

const emptyBatch: WriteBatch = { blocks: [] }

/**
 * The state of the log at the beginning of a segment. Recovery can start from it, so earlier segments can be
 * removed.
 */
export interface Opening {
  readonly hardState: HardState
  readonly log: LogExtent
}

/** What the bytes of a record depend on, apart from its contents. */
export interface RecordContext {
  readonly sequence: number
  readonly segmentMarks: SegmentMarks
}

/**
 * A record, as parts that are to be written one after the other. It is valid only until the same encoder
 * encodes the next record.
 */
export interface EncodedRecord {
  readonly parts: ReadonlyArray<Uint8Array>
  readonly totalBytes: number
}

/**
 * Encodes records. It reuses its buffers, so that a write allocates almost nothing.
 */
export interface RecordEncoder {
  readonly batch: (batch: WriteBatch, context: RecordContext) => EncodedRecord
  /** The first record of a segment. */
  readonly opening: (opening: Opening, context: RecordContext) => EncodedRecord
  /** The last record of a segment. It says that the log continues in the next one. */
  readonly seal: (context: RecordContext) => EncodedRecord
}

export const makeEncoder = (): RecordEncoder => {
  const header = new Uint8Array(recordHeaderBytes)
  const view = new DataView(header.buffer)
  const trailer = new Uint8Array(maxTrailerBytes)
  const trailerView = new DataView(trailer.buffer)

  const encode = (
    batch: WriteBatch,
    { extraFlags, index }: { readonly extraFlags: number; readonly index: number },
    { segmentMarks: { marks, salt }, sequence }: RecordContext
  ): EncodedRecord => {
    const vote = encodeVote(batch)
    const bodyBytes = bodyBytesOf(batch, vote.byteLength)
    const total = totalBytes(bodyBytes)
    // `trailer` is all zeros but for the mark at its end, so its last bytes serve for any amount of padding.
    const trailerBytes = total - recordHeaderBytes - bodyBytes
    const paddingAndMark = trailer.subarray(maxTrailerBytes - trailerBytes)
    const body = bodyOf(batch, vote)
    trailerView.setUint32(maxTrailerBytes - markBytes, marks.end, true)
    view.setUint32(0, marks.start, true)
    view.setUint32(headerEndAt, marks.headerEnd, true)
    view.setFloat64(fieldAt.sequence, sequence, true)
    view.setFloat64(fieldAt.currentTerm, batch.hardState?.currentTerm ?? 0, true)
    view.setFloat64(fieldAt.truncateFrom, batch.truncateFrom ?? 0, true)
    view.setFloat64(fieldAt.firstIndex, index, true)
    view.setUint32(fieldAt.bodyBytes, bodyBytes, true)
    view.setUint32(fieldAt.bodyChecksum, bodyChecksum(body, paddingAndMark.subarray(0, -markBytes)), true)
    view.setUint16(fieldAt.flags, flagsOf(batch) | extraFlags, true)
    view.setUint16(fieldAt.voteBytes, vote.byteLength, true)
    view.setFloat64(fieldAt.committed, batch.committed ?? 0, true)
    view.setUint32(fieldAt.headerChecksum, checksum(header.subarray(checksummedFrom), salt), true)
    return { parts: [header, ...body, paddingAndMark], totalBytes: total }
  }

  return {
    batch: (batch, context) =>
      encode(batch, { extraFlags: 0, index: batch.blocks[0]?.firstIndex ?? 0 }, context),
    opening: (opening, context) =>
      encode(toBatch(opening), { extraFlags: flag.opening, index: opening.log.lastIndex }, context),
    seal: (context) => encode(emptyBatch, { extraFlags: flag.seal, index: 0 }, context)
  }
}

/** An opening is stored like a batch without entries, apart from its flag and its last index. */
const toBatch = ({ hardState, log }: Opening): WriteBatch => ({
  hardState,
  base: log.base,
  blocks: [],
  committed: log.committed
})

const noVote = new Uint8Array(0)

const encodeVote = ({ hardState }: WriteBatch): Uint8Array =>
  hardState === undefined || hardState.votedFor === null
    ? noVote
    : new TextEncoder().encode(hardState.votedFor)

/** The parts of the body in their stored order: base, vote, entries. */
const bodyOf = (batch: WriteBatch, vote: Uint8Array): ReadonlyArray<Uint8Array> => {
  const body = batch.blocks.map(bytesOf)
  if (vote.byteLength > 0) body.unshift(vote)
  if (batch.base !== undefined) body.unshift(encodeBase(batch.base))
  return body
}

const encodeBase = ({ index, term }: EntryId): Uint8Array => {
  const bytes = new Uint8Array(baseBytes)
  const view = new DataView(bytes.buffer)
  view.setFloat64(0, index, true)
  view.setFloat64(8, term, true)
  return bytes
}

const bytesOf = (block: LogEntry.EntryBlock): Uint8Array => block.bytes

/** The length of the record of `batch`. */
export const sizeOf = (batch: WriteBatch): number =>
  totalBytes(bodyBytesOf(batch, encodeVote(batch).byteLength))

/** The length of the record of an opening. */
export const openingBytes = (opening: Opening): number => sizeOf(toBatch(opening))

const bodyBytesOf = (batch: WriteBatch, voteBytes: number): number => {
  let bodyBytes = voteBytes + (batch.base === undefined ? 0 : baseBytes)
  for (const block of batch.blocks) bodyBytes += block.bytes.byteLength
  if (bodyBytes > maxBodyBytes)
    throw new RangeError(`A batch of ${bodyBytes} bytes is too large to be one record`)
  return bodyBytes
}

const bodyChecksum = (body: ReadonlyArray<Uint8Array>, padding: Uint8Array): number => {
  let sum = 0
  for (const part of body) sum = checksum(part, sum)
  return padding.byteLength === 0 ? sum : checksum(padding, sum)
}

const flagsOf = (batch: WriteBatch): number =>
  (batch.hardState === undefined ? 0 : flag.hardState) |
  (batch.hardState?.votedFor == null ? 0 : flag.vote) |
  (batch.truncateFrom === undefined ? 0 : flag.truncation) |
  (batch.base === undefined ? 0 : flag.base) |
  (batch.blocks.length === 0 ? 0 : flag.entries)

/** Decodes the record header at index `at` of `records`. Returns `undefined` if no intact one is there. */
export const readHeader = (
  records: DataView,
  at: number,
  { marks, salt }: SegmentMarks
): RecordHeader | undefined => {
  if (records.byteLength - at < emptyRecordBytes) return undefined
  if (records.getUint32(at, true) !== marks.start) return undefined
  if (records.getUint32(at + headerEndAt, true) !== marks.headerEnd) return undefined
  const covered = new Uint8Array(
    records.buffer,
    records.byteOffset + at + checksummedFrom,
    recordHeaderBytes - checksummedFrom
  )
  if (checksum(covered, salt) !== records.getUint32(at + fieldAt.headerChecksum, true)) return undefined
  return {
    sequence: records.getFloat64(at + fieldAt.sequence, true),
    currentTerm: records.getFloat64(at + fieldAt.currentTerm, true),
    truncateFrom: records.getFloat64(at + fieldAt.truncateFrom, true),
    firstIndex: records.getFloat64(at + fieldAt.firstIndex, true),
    bodyBytes: records.getUint32(at + fieldAt.bodyBytes, true),
    bodyChecksum: records.getUint32(at + fieldAt.bodyChecksum, true),
    flags: records.getUint16(at + fieldAt.flags, true),
    voteBytes: records.getUint16(at + fieldAt.voteBytes, true),
    committed: records.getFloat64(at + fieldAt.committed, true)
  }
}

/**
 * Whether the record at `at`, whose header is intact, has its end mark and a body that matches its checksum.
 */
export const isBodyIntact = (
  records: DataView,
  at: number,
  header: RecordHeader,
  { marks }: SegmentMarks
): boolean => {
  const end = at + totalBytes(header.bodyBytes)
  const markAt = end - markBytes
  if (end > records.byteLength || records.getUint32(markAt, true) !== marks.end) return false
  const start = at + recordHeaderBytes
  const covered = new Uint8Array(records.buffer, records.byteOffset + start, markAt - start)
  return checksum(covered) === header.bodyChecksum
}

export const isSeal = (header: RecordHeader): boolean => (header.flags & flag.seal) !== 0

export const isOpening = (header: RecordHeader): boolean => (header.flags & flag.opening) !== 0

const noHardState: HardState = { currentTerm: Term.make(0), votedFor: null }
const noBase: EntryId = { index: LogIndex.make(0), term: Term.make(0) }

/** Decodes the opening at `at`. The caller must have checked that the record is intact. */
export const readOpening = (records: Uint8Array, at: number, header: RecordHeader): Opening => {
  const { base = noBase, hardState = noHardState } = fieldsOf(records, at, header)
  return {
    hardState,
    log: {
      base,
      lastIndex: header.firstIndex as LogIndex,
      committed: header.committed as LogIndex
    }
  }
}

/**
 * Decodes the batch at `at`. The caller must have checked that the record is intact. The entries are returned
 * as a single block, which is a view of `records` and not a copy.
 */
export const readBatch = (
  records: Uint8Array,
  at: number,
  header: RecordHeader
): WriteBatch | LogEntry.MalformedBlock => {
  if ((header.flags & flag.entries) === 0) return { ...fieldsOf(records, at, header), blocks: [] }
  const bodyStart = at + recordHeaderBytes
  const entriesStart = bodyStart + bytesBeforeVote(header) + header.voteBytes
  const block = LogEntry.decodeBlock(
    records.subarray(entriesStart, bodyStart + header.bodyBytes),
    header.firstIndex as LogIndex
  )
  return block instanceof LogEntry.MalformedBlock
    ? block
    : { ...fieldsOf(records, at, header), blocks: [block] }
}

const bytesBeforeVote = (header: RecordHeader): number => ((header.flags & flag.base) === 0 ? 0 : baseBytes)

/** Decodes all fields of a batch except its entries. */
const fieldsOf = (records: Uint8Array, at: number, header: RecordHeader): Omit<WriteBatch, "blocks"> => {
  const has = (bit: number) => (header.flags & bit) !== 0
  return {
    ...(has(flag.hardState) && {
      hardState: {
        currentTerm: header.currentTerm as Term,
        votedFor: has(flag.vote) ? readVote(records, at, header) : null
      }
    }),
    ...(header.committed > 0 && { committed: header.committed as LogIndex }),
    ...(has(flag.truncation) && { truncateFrom: header.truncateFrom as LogIndex }),
    ...(has(flag.base) && { base: readBase(records, at + recordHeaderBytes) })
  }
}

const readVote = (records: Uint8Array, at: number, header: RecordHeader): NodeId => {
  const start = at + recordHeaderBytes + bytesBeforeVote(header)
  return new TextDecoder().decode(records.subarray(start, start + header.voteBytes))
}

const readBase = (records: Uint8Array, at: number): EntryId => {
  const view = new DataView(records.buffer, records.byteOffset + at, baseBytes)
  return {
    index: view.getFloat64(0, true) as LogIndex,
    term: view.getFloat64(8, true) as Term
  }
}
