/**
 * Log entries, and the blocks that contain them.
 *
 * The leader encodes an entry once. The same bytes are used in every log, in messages and in memory. An entry
 * is decoded when it is applied; a configuration entry is decoded as soon as it is appended. So the system
 * passes around {@link EntryBlock}s instead of single entries: consecutive encoded entries with their
 * offsets. A block can be split between any two entries without copying.
 *
 * The encoding of an entry, little-endian:
 *
 * | offset | bytes | what                                                                |
 * | ------ | ----- | ------------------------------------------------------------------- |
 * | 0      | 4     | length of the payload in bytes                                      |
 * | 4      | 1     | kind: 0 no-op, 1 command, 2 configuration, 3 to 8 the application's |
 * | 5      | 3     | the id of its state machine; 0 for none                             |
 * | 8      | 8     | term (float64)                                                      |
 * | 16     | 8     | the leader's timestamp, in milliseconds since the epoch (float64)   |
 * | 24     | …     | payload                                                             |
 */
import * as Schema from "effect/Schema"
import { ByteSlab } from "../../util/ByteSlab.ts"
import * as LogIndex from "./LogIndex.ts"
import type { MachineId } from "./MachineId.ts"
import type { Term } from "./Term.ts"

/** The codes that an application may use for its own entry kinds. Raft treats those entries like commands. */
const applicationKinds = [3, 4, 5, 6, 7, 8] as const

/**
 * The purpose of an entry. A no-op is the first entry of a term. The position of a kind in this list is its
 * code.
 */
export const EntryKind = Schema.Literals(["NoOp", "Command", "Configuration", ...applicationKinds])
export type EntryKind = typeof EntryKind.Type

/** The kinds of entries that can be forwarded. */
export const ProposalKind = Schema.Literals(["Command", ...applicationKinds])
export type ProposalKind = typeof ProposalKind.Type

/**
 * Index and term of an entry. Logs that contain the same id are identical up to that entry (Log Matching).
 *
 * @since 0.1.0
 * @category models
 */
export interface EntryId {
  readonly index: LogIndex.LogIndex
  readonly term: Term
}

/** An entry that is not in a log yet, and so has no {@link EntryId}. */
export interface NewEntry {
  readonly kind: EntryKind
  /** A 24-bit hash of the name of the state machine that applies the entry. Default: 0, for none. */
  readonly machine?: MachineId
  readonly payload: Uint8Array
}

/**
 * A decoded entry. `payload` is a view of the block. Copy it if you need to hold on to any part of it;
 * otherwise the whole block stays in memory.
 *
 * @since 0.1.0
 * @category models
 */
export interface LogEntry extends EntryId, NewEntry {
  readonly machine: MachineId
  /** The log's time when the leader appended the entry, in milliseconds since the epoch. */
  readonly timestampMillis: number
}

/**
 * Consecutive encoded entries. `bytes` must never be modified.
 *
 * @since 0.1.0
 * @category models
 */
export interface EntryBlock {
  /** Index of the first entry. */
  readonly firstIndex: LogIndex.LogIndex
  /** Term of the first entry. */
  readonly firstTerm: Term
  /** Term of the last entry; terms never decrease within a log. */
  readonly lastTerm: Term
  /** The encoded entries, back to back. */
  readonly bytes: Uint8Array
  /** The offset of each entry in `bytes`. Its length is the number of entries, never 0. */
  readonly offsets: ReadonlyArray<number>
}

/** The length of an entry without its payload. */
export const entryHeaderBytes = 24

const kindsByCode: ReadonlyArray<EntryKind> = EntryKind.literals
const configurationCode = kindsByCode.indexOf("Configuration")

/** The length of an encoded entry with this payload. */
export const encodedBytes = (payloadBytes: number): number => entryHeaderBytes + payloadBytes

/**
 * Encodes `entries` as consecutive entries of one term. `entries` must not be empty.
 *
 * @since 0.1.0
 * @category encoding
 */
export const encodeBlock = (
  entries: ReadonlyArray<NewEntry>,
  options: {
    readonly firstIndex: LogIndex.LogIndex
    readonly term: Term
    readonly timestampMillis: number
  }
): EntryBlock => {
  let total = 0
  for (const entry of entries) total += encodedBytes(entry.payload.byteLength)
  const bytes = slab.take(total)
  const view = viewOf(bytes)
  const offsets = new Array<number>(entries.length)
  let at = 0
  for (let position = 0; position < entries.length; position++) {
    const { kind, machine = 0, payload } = entries[position]!
    const start = bytes.byteOffset + at
    offsets[position] = at
    view.setUint32(start, payload.byteLength, true)
    view.setUint32(start + 4, kindsByCode.indexOf(kind) + 256 * machine, true)
    view.setFloat64(start + 8, options.term, true)
    view.setFloat64(start + 16, options.timestampMillis, true)
    bytes.set(payload, at + entryHeaderBytes)
    at += encodedBytes(payload.byteLength)
  }
  return { firstIndex: options.firstIndex, firstTerm: options.term, lastTerm: options.term, bytes, offsets }
}

/** Small blocks share buffers, because they are removed at about the same time. */
const slab = new ByteSlab()

/** The last buffer and its view. Consecutive blocks are usually in the same buffer. */
let viewed: ArrayBufferLike = new ArrayBuffer(0)
let view: DataView = new DataView(viewed)

/**
 * A view of the whole buffer that contains `bytes`. Creating a view takes longer than decoding a short entry.
 */
const viewOf = ({ buffer }: Uint8Array): DataView => {
  if (buffer === viewed) return view
  viewed = buffer
  return (view = new DataView(buffer))
}

/**
 * The bytes are not a valid block.
 *
 * @since 0.1.0
 * @category errors
 */
export class MalformedBlock extends Schema.TaggedError<MalformedBlock>()("MalformedBlock", {
  /** The offset of the first invalid entry. */
  offset: Schema.Natural,
  detail: Schema.String
}) {
  override get message() {
    return `Malformed entries at byte ${this.offset}: ${this.detail}`
  }
}

/**
 * Finds the entry boundaries in bytes read from disk or received from a peer. Payloads are not decoded, and
 * nothing is copied: the block is a view of `bytes`.
 *
 * @since 0.1.0
 * @category encoding
 */
export const decodeBlock = (
  bytes: Uint8Array,
  firstIndex: LogIndex.LogIndex
): EntryBlock | MalformedBlock => {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const end = bytes.byteLength
  const offsets: Array<number> = []
  let at = 0
  let lastTerm = 0
  while (at < end) {
    const next = end - at < entryHeaderBytes ? end + 1 : at + encodedBytes(view.getUint32(at, true))
    const problem = next > end ? cutOff(end - at) : headerProblem(view, at, lastTerm)
    if (problem !== undefined) return new MalformedBlock({ offset: at, detail: problem })
    offsets.push(at)
    lastTerm = view.getFloat64(at + 8, true)
    at = next
  }
  if (offsets.length === 0)
    return new MalformedBlock({ offset: 0, detail: "expected at least one entry, got none" })
  return {
    firstIndex,
    firstTerm: view.getFloat64(8, true) as Term,
    lastTerm: lastTerm as Term,
    bytes,
    offsets
  }
}

const cutOff = (bytesThere: number): string =>
  bytesThere < entryHeaderBytes ? "the entry header is incomplete" : "the payload is incomplete"

const headerProblem = (view: DataView, at: number, lastTerm: number): string | undefined => {
  const kind = view.getUint8(at + 4)
  if (kind >= kindsByCode.length) return `unknown kind of entry: ${kind}. A newer binary may support it`
  const term = view.getFloat64(at + 8, true)
  if (!Number.isSafeInteger(term) || term < 1) return `invalid term ${term}`
  if (term < lastTerm) return `term ${term} after term ${lastTerm}`
  if (!Number.isFinite(view.getFloat64(at + 16, true))) return "invalid timestamp"
  return undefined
}

/** The number of entries in a block. */
export const count = (block: EntryBlock): number => block.offsets.length

/**
 * Index of the last entry of a block.
 *
 * @since 0.1.0
 * @category functions
 */
export const lastIndex = (block: EntryBlock): LogIndex.LogIndex =>
  LogIndex.plus(block.firstIndex, block.offsets.length - 1)

const startOf = (block: EntryBlock, position: number): number =>
  position < block.offsets.length ? block.offsets[position]! : block.bytes.byteLength

/**
 * Term of the entry at `index`, which must be in the block.
 *
 * @since 0.1.0
 * @category functions
 */
export const termAt = (block: EntryBlock, index: LogIndex.LogIndex): Term => {
  if (block.firstTerm === block.lastTerm) return block.firstTerm
  const start = block.bytes.byteOffset + startOf(block, index - block.firstIndex)
  return viewOf(block.bytes).getFloat64(start + 8, true) as Term
}

/** Length of the entries from `from` to `to` inclusive, which must be in the block. */
export const bytesBetween = (block: EntryBlock, from: LogIndex.LogIndex, to: LogIndex.LogIndex): number =>
  startOf(block, to - block.firstIndex + 1) - startOf(block, from - block.firstIndex)

/**
 * Decodes the entry at `index`, which must be in the block.
 *
 * @since 0.1.0
 * @category functions
 */
export const entryAt = (block: EntryBlock, index: LogIndex.LogIndex): LogEntry =>
  readEntry(block, index - block.firstIndex)

const readEntry = (block: EntryBlock, position: number): LogEntry => {
  const view = viewOf(block.bytes)
  const payloadStart = startOf(block, position) + entryHeaderBytes
  const start = block.bytes.byteOffset + startOf(block, position)
  const kindAndMachine = view.getUint32(start + 4, true)
  return {
    index: LogIndex.plus(block.firstIndex, position),
    term: view.getFloat64(start + 8, true) as Term,
    kind: kindsByCode[kindAndMachine & 0xff]!,
    machine: kindAndMachine >>> 8,
    timestampMillis: view.getFloat64(start + 16, true),
    payload: block.bytes.subarray(payloadStart, payloadStart + view.getUint32(start, true))
  }
}

/** The part of a block from `from` to `to` inclusive, which must be in the block. Copies nothing. */
export const slice = (block: EntryBlock, from: LogIndex.LogIndex, to: LogIndex.LogIndex): EntryBlock => {
  if (from === block.firstIndex && to === lastIndex(block)) return block
  const first = from - block.firstIndex
  const last = to - block.firstIndex
  const start = startOf(block, first)
  return {
    firstIndex: from,
    firstTerm: termAt(block, from),
    lastTerm: termAt(block, to),
    bytes: block.bytes.subarray(start, startOf(block, last + 1)),
    offsets: block.offsets.slice(first, last + 1).map((offset) => offset - start)
  }
}

/**
 * The blocks without the entries before `first`. No entries are copied.
 *
 * @since 0.1.0
 * @category functions
 */
export const dropBefore = (blocks: ReadonlyArray<EntryBlock>, first: LogIndex.LogIndex): Array<EntryBlock> =>
  blocks
    .filter((block) => lastIndex(block) >= first)
    .map((block) => slice(block, LogIndex.max(block.firstIndex, first), lastIndex(block)))

/**
 * Whether a block contains configuration entries. This runs over the whole log at startup, so it avoids the
 * cost of an iterator.
 */
export const hasConfigurations = ({ bytes, offsets }: EntryBlock): boolean => {
  for (let position = 0; position < offsets.length; position++)
    if (bytes[offsets[position]! + 4] === configurationCode) return true
  return false
}

/**
 * The configuration entries of a block.
 *
 * @since 0.1.0
 * @category functions
 */
export const configurationsIn = (block: EntryBlock): ReadonlyArray<LogEntry> => {
  const found: Array<LogEntry> = []
  block.offsets.forEach((offset, position) => {
    if (block.bytes[offset + 4] === configurationCode)
      found.push(entryAt(block, LogIndex.plus(block.firstIndex, position)))
  })
  return found
}

/** Every entry of a block, in order. */
export const entries = (block: EntryBlock): Array<LogEntry> =>
  block.offsets.map((_, position) => readEntry(block, position))
