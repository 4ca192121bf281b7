/**
 * The format of a record, which contains one batch. The checksum covers the whole body, so a batch is
 * complete or missing. Entries have the same bytes as in memory.
 *
 * A record begins at a position (see `SectorFormat`) that is a multiple of 8. Little-endian:
 *
 * | offset | bytes | what                                                                               |
 * | ------ | ----- | ---------------------------------------------------------------------------------- |
 * | 0      | 4     | mark of the start                                                                  |
 * | 4      | 4     | checksum of bytes 8 to 63, salted with the segment's salt                          |
 * | 8      | 8     | sequence number: 1 for the first record of the store, then one more each (float64) |
 * | 16     | 8     | currentTerm (float64)                                                              |
 * | 24     | 8     | index to truncate from (float64)                                                   |
 * | 32     | 8     | index of the first entry (float64)                                                 |
 * | 40     | 4     | bytes of the body: the base, the name voted for, the entries                       |
 * | 44     | 4     | checksum of the body and the zeros after it                                        |
 * | 48     | 2     | flags: 1 hard state, 2 truncation, 4 entries, 8 vote, 16 seal, 32 base, 64 opening |
 * | 50     | 2     | bytes of the name voted for                                                        |
 * | 52     | 8     | commit index; 0 if unknown (float64)                                               |
 * | 60     | 4     | mark of the header's end                                                           |
 * | 64     | …     | body, zeros up to a multiple of 8 less 4, mark of the end                          |
 *
 * A base is its index and its term (float64 each). The first record of a segment is its opening: hard state,
 * base and commit index. In an opening, the field at 32 is the index of the last entry before this segment.
 *
 * The marks show which parts of a write are on disk (`TornWrite`). They depend on the segment's salt, because
 * a reused file has records of an earlier segment.
 */
import type { HardState, LogExtent, WriteBatch } from "@effect-raft/core/RaftStorage"
import { type EntryId, LogIndex, Term } from "@effect-raft/core/LogEntry"
import * as LogEntry from "@effect-raft/core/LogEntry"
import type { NodeId } from "@effect-raft/core/Identity"
import { checksum } from "../fs/Checksum.ts"

/** A complete record header. */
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
 * The values that all records of a segment share, and that differ from those of an earlier segment in the
 * same file.
 */
export interface SegmentMarks {
  /** Part of the checksum of every record header. */
  readonly salt: number
  readonly marks: { readonly start: number; readonly headerEnd: number; readonly end: number }
  /** The last bytes of every sector (`SectorFormat`). */
  readonly stamp: number
}

export const marksOf = ({ salt }: { readonly salt: number }): SegmentMarks => ({
  salt,
  stamp: ((salt << 8) | (salt >>> 24)) >>> 0,
  marks: { start: salt, headerEnd: ~salt >>> 0, end: ((salt << 16) | (salt >>> 16)) >>> 0 }
})

/** Bytes of a salt are 1 to 254, so that no byte of a mark is 0. */
const byteValues = 254

/** A salt from a random number in [0, 1), different from the previous one of the file. */
export const saltOf = (draw: number, previous: number | undefined): number => {
  let rest = Math.floor(draw * byteValues ** markBytes)
  let salt = 0
  for (let byte = 0; byte < markBytes; byte++) {
    salt = ((salt << 8) | ((rest % byteValues) + 1)) >>> 0
    rest = Math.floor(rest / byteValues)
  }
  return previous !== undefined && isNearMark(salt, previous) ? ~salt >>> 0 : salt
}

/** Whether two marks differ in at most one byte. */
export const isNearMark = (one: number, other: number): boolean => {
  let same = 0
  for (let bit = 0; bit < 32; bit += 8) {
    if (((one >>> bit) & 0xff) === ((other >>> bit) & 0xff)) same++
  }
  return same >= markBytes - 1
}

const recordHeaderBytes = 64
export const alignmentBytes = 8

/** The offset of the mark at the end of the header. */
export const headerEndAt = recordHeaderBytes - markBytes
const maxTailBytes = alignmentBytes - 1 + markBytes
const maxBodyBytes = 0xffffffff

const baseBytes = 16

const flag = { hardState: 1, truncation: 2, entries: 4, vote: 8, seal: 16, base: 32, opening: 64 } as const

/** The length of a record with a body of `bodyBytes`, without the stamps of sectors. */
export const totalBytes = (bodyBytes: number): number =>
  Math.ceil((recordHeaderBytes + bodyBytes + markBytes) / alignmentBytes) * alignmentBytes

/** The length of an empty record, such as a seal. */
export const emptyRecordBytes = totalBytes(0)

const emptyBatch: WriteBatch = { blocks: [] }

/** The state of the log at the beginning of a segment. Because of it, earlier segments can be removed. */
export interface Opening {
  readonly hardState: HardState
  readonly log: LogExtent
}

/** The sequence number of a record, and the values of its segment. */
export interface RecordPlace {
  readonly sequence: number
  readonly segmentMarks: SegmentMarks
}

/** An encoded record, to be written in this order. Valid until the encoder encodes the next one. */
export interface EncodedRecord {
  readonly parts: ReadonlyArray<Uint8Array>
  readonly totalBytes: number
}

/**
 * Encodes records. It reuses its buffers, so that a write allocates almost nothing.
 */
export interface RecordEncoder {
  readonly batch: (batch: WriteBatch, place: RecordPlace) => EncodedRecord
  /** The first record of a segment. */
  readonly opening: (opening: Opening, place: RecordPlace) => EncodedRecord
  /** The last record of a segment. It says that the log continues in the next one. */
  readonly seal: (place: RecordPlace) => EncodedRecord
}

export const makeEncoder = (): RecordEncoder => {
  const header = new Uint8Array(recordHeaderBytes)
  const view = new DataView(header.buffer)
  const tail = new Uint8Array(maxTailBytes)
  const tailView = new DataView(tail.buffer)

  const encode = (
    batch: WriteBatch,
    { extraFlags, index }: { readonly extraFlags: number; readonly index: number },
    { segmentMarks: { marks, salt }, sequence }: RecordPlace
  ): EncodedRecord => {
    const vote = voteOf(batch)
    const bodyBytes = bodyBytesOf(batch, vote.byteLength)
    const total = totalBytes(bodyBytes)
    const ending = tail.subarray(maxTailBytes - (total - recordHeaderBytes - bodyBytes))
    const body = bodyOf(batch, vote)
    tailView.setUint32(maxTailBytes - markBytes, marks.end, true)
    view.setUint32(0, marks.start, true)
    view.setUint32(headerEndAt, marks.headerEnd, true)
    view.setFloat64(8, sequence, true)
    view.setFloat64(16, batch.hardState?.currentTerm ?? 0, true)
    view.setFloat64(24, batch.truncateFrom ?? 0, true)
    view.setFloat64(32, index, true)
    view.setUint32(40, bodyBytes, true)
    view.setUint32(44, bodyChecksum(body, ending.subarray(0, -markBytes)), true)
    view.setUint16(48, flagsOf(batch) | extraFlags, true)
    view.setUint16(50, vote.byteLength, true)
    view.setFloat64(52, batch.committed ?? 0, true)
    view.setUint32(4, checksum(header.subarray(8), salt), true)
    return { parts: [header, ...body, ending], totalBytes: total }
  }

  return {
    batch: (batch, place) => encode(batch, { extraFlags: 0, index: batch.blocks[0]?.firstIndex ?? 0 }, place),
    opening: (opening, place) =>
      encode(toBatch(opening), { extraFlags: flag.opening, index: opening.log.lastIndex }, place),
    seal: (place) => encode(emptyBatch, { extraFlags: flag.seal, index: 0 }, place)
  }
}

const toBatch = ({ hardState, log }: Opening): WriteBatch => ({
  hardState,
  base: log.base,
  blocks: [],
  committed: log.committed
})

const noVote = new Uint8Array(0)

const voteOf = ({ hardState }: WriteBatch): Uint8Array =>
  hardState === undefined || hardState.votedFor === null
    ? noVote
    : new TextEncoder().encode(hardState.votedFor)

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
export const sizeOf = (batch: WriteBatch): number => totalBytes(bodyBytesOf(batch, voteOf(batch).byteLength))

/** The length of the first record of a segment. */
export const openingBytes = (opening: Opening): number => sizeOf(toBatch(opening))

const bodyBytesOf = (batch: WriteBatch, voteBytes: number): number => {
  let bodyBytes = voteBytes + (batch.base === undefined ? 0 : baseBytes)
  for (const block of batch.blocks) bodyBytes += block.bytes.byteLength
  if (bodyBytes > maxBodyBytes)
    throw new RangeError(`A batch of ${bodyBytes} bytes is too large to be one record`)
  return bodyBytes
}

const bodyChecksum = (body: ReadonlyArray<Uint8Array>, zeros: Uint8Array): number => {
  let sum = 0
  for (const part of body) sum = checksum(part, sum)
  return zeros.byteLength === 0 ? sum : checksum(zeros, sum)
}

const flagsOf = (batch: WriteBatch): number =>
  (batch.hardState === undefined ? 0 : flag.hardState) |
  (batch.hardState?.votedFor == null ? 0 : flag.vote) |
  (batch.truncateFrom === undefined ? 0 : flag.truncation) |
  (batch.base === undefined ? 0 : flag.base) |
  (batch.blocks.length === 0 ? 0 : flag.entries)

/** The record header at `at`; `undefined` if there is no complete one. */
export const readHeader = (
  file: DataView,
  at: number,
  { marks, salt }: SegmentMarks
): RecordHeader | undefined => {
  if (file.byteLength - at < emptyRecordBytes || file.getUint32(at, true) !== marks.start) return undefined
  if (file.getUint32(at + headerEndAt, true) !== marks.headerEnd) return undefined
  const covered = new Uint8Array(file.buffer, file.byteOffset + at + 8, recordHeaderBytes - 8)
  if (checksum(covered, salt) !== file.getUint32(at + 4, true)) return undefined
  return {
    sequence: file.getFloat64(at + 8, true),
    currentTerm: file.getFloat64(at + 16, true),
    truncateFrom: file.getFloat64(at + 24, true),
    firstIndex: file.getFloat64(at + 32, true),
    bodyBytes: file.getUint32(at + 40, true),
    bodyChecksum: file.getUint32(at + 44, true),
    flags: file.getUint16(at + 48, true),
    voteBytes: file.getUint16(at + 50, true),
    committed: file.getFloat64(at + 52, true)
  }
}

/** Whether the body after a complete header is complete too. */
export const isBodyWhole = (
  file: DataView,
  at: number,
  header: RecordHeader,
  { marks }: SegmentMarks
): boolean => {
  const end = at + totalBytes(header.bodyBytes)
  const markAt = end - markBytes
  if (end > file.byteLength || file.getUint32(markAt, true) !== marks.end) return false
  const start = at + recordHeaderBytes
  const covered = new Uint8Array(file.buffer, file.byteOffset + start, markAt - start)
  return checksum(covered) === header.bodyChecksum
}

export const isSeal = (header: RecordHeader): boolean => (header.flags & flag.seal) !== 0

export const isOpening = (header: RecordHeader): boolean => (header.flags & flag.opening) !== 0

const noHardState: HardState = { currentTerm: Term.make(0), votedFor: null }
const noBase: EntryId = { index: LogIndex.make(0), term: Term.make(0) }

/** The opening of a segment, from its complete first record. */
export const readOpening = (file: Uint8Array, at: number, header: RecordHeader): Opening => {
  const { base = noBase, hardState = noHardState } = fieldsOf(file, at, header)
  return {
    hardState,
    log: {
      base,
      lastIndex: header.firstIndex as LogIndex,
      committed: header.committed as LogIndex
    }
  }
}

/** The batch of a complete record. Its entries are one block, a view of `file`. */
export const readBatch = (
  file: Uint8Array,
  at: number,
  header: RecordHeader
): WriteBatch | LogEntry.MalformedBlock => {
  if ((header.flags & flag.entries) === 0) return { ...fieldsOf(file, at, header), blocks: [] }
  const bodyStart = at + recordHeaderBytes
  const entriesStart = bodyStart + bytesBeforeVote(header) + header.voteBytes
  const block = LogEntry.decodeBlock(
    file.subarray(entriesStart, bodyStart + header.bodyBytes),
    header.firstIndex as LogIndex
  )
  return block instanceof LogEntry.MalformedBlock ? block : { ...fieldsOf(file, at, header), blocks: [block] }
}

const bytesBeforeVote = (header: RecordHeader): number => ((header.flags & flag.base) === 0 ? 0 : baseBytes)

/** All fields of a batch except its entries. */
const fieldsOf = (file: Uint8Array, at: number, header: RecordHeader): Omit<WriteBatch, "blocks"> => {
  const has = (one: number) => (header.flags & one) !== 0
  return {
    ...(has(flag.hardState) && {
      hardState: {
        currentTerm: header.currentTerm as Term,
        votedFor: has(flag.vote) ? readVote(file, at, header) : null
      }
    }),
    ...(header.committed > 0 && { committed: header.committed as LogIndex }),
    ...(has(flag.truncation) && { truncateFrom: header.truncateFrom as LogIndex }),
    ...(has(flag.base) && { base: readBase(file, at + recordHeaderBytes) })
  }
}

const readVote = (file: Uint8Array, at: number, header: RecordHeader): NodeId => {
  const start = at + recordHeaderBytes + bytesBeforeVote(header)
  return new TextDecoder().decode(file.subarray(start, start + header.voteBytes))
}

const readBase = (file: Uint8Array, at: number): EntryId => {
  const view = new DataView(file.buffer, file.byteOffset + at, baseBytes)
  return {
    index: view.getFloat64(0, true) as LogIndex,
    term: view.getFloat64(8, true) as Term
  }
}
