/**
 * The commands and jobs that a state machine has scheduled. Like the sessions, the table depends only on the log, is the same
 * on every node, and is part of every snapshot.
 *
 * A state on disk stores the whole table with each commit, so every item keeps its encoding, little-endian:
 *
 * | bytes | what |
 * | --- | --- |
 * | 4 | the length of the record |
 * | 8 | when it is due (float64) |
 * | 1 | flags: 1 a job, 2 not cancellable, 4 has a key |
 * | 1 | the length of the id |
 * | 2 | the length of the key |
 * | … | the id and the key in UTF-8, and the encoded command or job |
 */
import * as Bytes from "effect/Bytes"

export interface ItemFields {
  /** Unique among all machines, also after a restore. */
  readonly id: string
  /** In the log's time, in milliseconds since the epoch. */
  readonly dueMillis: number
  readonly key: string | undefined
  readonly isJob: boolean
  /** Whether an operator may cancel it. */
  readonly isCancellable: boolean
}

export interface Item extends ItemFields {
  readonly record: Uint8Array
}

/** The size of all records of one machine. A constant, because every node must reject the same commands. */
export const maxTableBytes = 8 * 1024 * 1024

const headBytes = 16
const flags = { job: 1, notCancellable: 2, key: 4 }
const [encoder, decoder] = [new TextEncoder(), new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })]

export const makeItem = (fields: ItemFields, payload: Uint8Array): Item => {
  const { dueMillis, id, isCancellable, isJob, key } = fields
  const text = encoder.encode(id + (key ?? ""))
  const record = new Uint8Array(headBytes + text.byteLength + payload.byteLength)
  const view = new DataView(record.buffer)
  view.setUint32(0, record.byteLength, true)
  view.setFloat64(4, dueMillis, true)
  record[12] =
    (isJob ? flags.job : 0) | (isCancellable ? 0 : flags.notCancellable) | (key === undefined ? 0 : flags.key)
  // An id is ASCII.
  record[13] = id.length
  view.setUint16(14, text.byteLength - id.length, true)
  record.set(text, headBytes)
  record.set(payload, headBytes + text.byteLength)
  return { id, dueMillis, key, isJob, isCancellable, record }
}

/** The encoded command or job. */
export const payloadOf = ({ record }: Item): Uint8Array =>
  record.subarray(headBytes + record[13]! + record[14]! + 256 * record[15]!)

export const decodeItems = (section: Uint8Array): Iterable<Item> => {
  const view = new DataView(section.buffer, section.byteOffset, section.byteLength)
  const items = new Map<string, Item>()
  for (let at = 0; at < section.byteLength;) {
    const end = at + view.getUint32(at, true)
    const keyStart = at + headBytes + view.getUint8(at + 13)
    const keyEnd = keyStart + view.getUint16(at + 14, true)
    const dueMillis = view.getFloat64(at + 4, true)
    const id = decoder.decode(section.subarray(at + headBytes, keyStart))
    // An entry could not name an id that is not ASCII, so the item would never end.
    const isIdValid = id.length === keyStart - at - headBytes && !items.has(id)
    if (keyEnd > end || end > section.byteLength || !Number.isFinite(dueMillis) || !isIdValid)
      throw new RangeError(`the scheduled item at byte ${at} is invalid`)
    const bits = view.getUint8(at + 12)
    items.set(id, {
      id,
      dueMillis,
      key: bits & flags.key ? decoder.decode(section.subarray(keyStart, keyEnd)) : undefined,
      isJob: (bits & flags.job) !== 0,
      isCancellable: (bits & flags.notCancellable) === 0,
      record: section.subarray(at, end)
    })
    at = end
  }
  return items.values()
}

export class ScheduleTable {
  /** In the order in which they were scheduled. */
  private readonly byId = new Map<string, Item>()
  private readonly byKey = new Map<string, Item>()
  private readonly listeners = new Set<(item: Item) => void>()
  /** The size of all records. */
  bytes = 0

  get size(): number {
    return this.byId.size
  }

  get(id: string): Item | undefined {
    return this.byId.get(id)
  }

  withKey(key: string): Item | undefined {
    return this.byKey.get(key)
  }

  all(): Iterable<Item> {
    return this.byId.values()
  }

  /** Replaces the item that has the same key. */
  add(item: Item): void {
    if (item.key !== undefined) {
      this.remove(this.byKey.get(item.key))
      this.byKey.set(item.key, item)
    }
    this.byId.set(item.id, item)
    this.bytes += item.record.byteLength
    for (const listener of this.listeners) listener(item)
  }

  cancel(key: string): void {
    this.remove(this.byKey.get(key))
  }

  remove(item: Item | undefined): void {
    if (item === undefined || !this.byId.delete(item.id)) return
    if (item.key !== undefined) this.byKey.delete(item.key)
    this.bytes -= item.record.byteLength
  }

  /** Calls `listener` for each new item, while an entry is applied, until the returned function is called. */
  onAdded(listener: (item: Item) => void): () => void {
    this.listeners.add(listener)
    return () => void this.listeners.delete(listener)
  }

  toSection(): Uint8Array {
    return Bytes.concat(Array.from(this.byId.values(), ({ record }) => record))
  }

  /** Replaces the table with the result of {@link toSection}, which it keeps. Throws if the bytes are invalid. */
  restore(section: Uint8Array): void {
    const items = decodeItems(section)
    this.byId.clear()
    this.byKey.clear()
    this.bytes = 0
    for (const item of items) this.add(item)
  }
}
