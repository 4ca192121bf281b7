/**
 * An _item_ of a state machine's schedule: a timer (a command that runs later), a job, or a cron.
 *
 * Its binary form is a _record_. Records are stored in snapshots, in the rows of a SQL machine, and in the
 * log entries of the SQL commands that have scheduled them. A record has four parts, and its lengths are
 * little-endian:
 *
 * | bytes | what                                 |
 * | ----- | ------------------------------------ |
 * | 4     | the length of the record             |
 * | 4     | the length of the fields             |
 * | …     | the fields, as a JSON array in UTF-8 |
 * | …     | the encoded command or job           |
 */
import * as Bytes from "effect/Bytes"
import * as Predicate from "effect/Predicate"
import { isLastError, type LastError } from "./LastError.ts"

/** The fields by which a `ScheduleTable` groups its items, so that it can count and find them. */
export interface Group {
  /**
   * A "Failed" item gets no more attempts. A "Cron" never runs itself: at each due time it adds a pending
   * item (see `ScheduleRules.ts`).
   */
  readonly state: "Pending" | "Failed" | "Cron"
  /** A pending item of the kind "Command" is a timer. */
  readonly kind: "Command" | "Job"
  /** The name of the command or job. */
  readonly name: string
}

/** A table may return a new object for the same item each time, so compare items by their ids. */
export interface Item extends Group {
  /**
   * Consists of ASCII characters. It is unique among all state machines, even after a restore from a backup.
   */
  readonly id: string
  /**
   * The key by which a handler can cancel or replace the item. A table has at most one item with each key.
   */
  readonly key: string | undefined
  /**
   * When the item is due, in milliseconds since the epoch by the clock of the log's timestamps. For a failed
   * item, this is when it failed.
   */
  readonly dueMillis: number
  /** Whether an operator may cancel it. */
  readonly isCancellable: boolean
  /** How many attempts have failed or crashed so far. */
  readonly attempts: number
  /**
   * How many of the latest attempts in a row have ended with the loss of their leader, and without a report
   * (see `Attempts.ts`).
   */
  readonly crashes: number
  /** The term of an attempt whose start is recorded in the log, and whose end is not. */
  readonly startedTerm: number | undefined
  readonly lastError: LastError | undefined
  /** The expression and the time zone of a cron. */
  readonly cron: string | undefined
  /** The encoded command or job. */
  readonly payload: Uint8Array
}

/** By default an item is pending, cancellable, and has had no attempt. */
export const makeItem = (
  fields: Pick<Item, "dueMillis" | "id" | "kind" | "name" | "payload"> & Partial<Item>
): Item => ({
  id: fields.id,
  name: fields.name,
  kind: fields.kind,
  state: fields.state ?? "Pending",
  key: fields.key,
  dueMillis: fields.dueMillis,
  isCancellable: fields.isCancellable ?? true,
  attempts: fields.attempts ?? 0,
  crashes: fields.crashes ?? 0,
  startedTerm: fields.startedTerm,
  lastError: fields.lastError,
  cron: fields.cron,
  payload: fields.payload
})

/** Roughly what a record takes for its lengths, its numbers and the punctuation of its JSON. */
const overheadBytes = 40

/** The size with which an item counts against limits. It is close to the size of its record. */
export const sizeOf = ({ cron = "", id, key = "", lastError = "", name, payload }: Item): number =>
  overheadBytes +
  id.length +
  name.length +
  key.length +
  (typeof lastError === "string" ? lastError : lastError.code).length +
  cron.length +
  payload.byteLength

/**
 * The JSON array in a record. Missing fields at the end are left out, and any other missing field is `null`.
 */
type Fields = readonly [
  id: string,
  name: string,
  flags: number,
  dueMillis: number,
  attempts: number,
  crashes: number,
  key?: string | null,
  startedTerm?: number | null,
  lastError?: LastError | null,
  cron?: string | null
]

/** The size of the two lengths with which a record begins. */
const headBytes = 8

/**
 * The bits of the field `flags`. No bit is needed for the state "Cron", because only a cron has the field
 * `cron`.
 */
const flagBits = { job: 1, notCancellable: 2, failed: 4 }

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { fatal: true })

/** Returns a record that fills a buffer of its own. `MemoryStore` relies on that. */
export const encodeItem = (item: Item): Uint8Array => {
  const { attempts, crashes, cron, dueMillis, id, key, lastError, name, payload, startedTerm } = item
  const flags =
    (item.kind === "Job" ? flagBits.job : 0) |
    (item.isCancellable ? 0 : flagBits.notCancellable) |
    (item.state === "Failed" ? flagBits.failed : 0)
  const fields = [id, name, flags, dueMillis, attempts, crashes, key, startedTerm, lastError, cron]
  while (fields.at(-1) === undefined) fields.pop()
  const json = encoder.encode(JSON.stringify(fields))
  const record = new Uint8Array(headBytes + json.byteLength + payload.byteLength)
  const view = new DataView(record.buffer)
  view.setUint32(0, record.byteLength, true)
  view.setUint32(4, json.byteLength, true)
  record.set(json, headBytes)
  record.set(payload, headBytes + json.byteLength)
  return record
}

/** The length of the record with which `bytes` begin, or `Infinity` if its head is incomplete. */
const recordLength = (bytes: Uint8Array): number =>
  bytes.byteLength < headBytes ? Infinity : readUint32(bytes, 0)

const readUint32 = (bytes: Uint8Array, at: number): number =>
  (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0

/**
 * From 1 to 255 printable ASCII characters. A `Fire` or `Done` entry stores the length of the id in one byte,
 * so it could not name any other id, and that item would never finish.
 */
const validId = /^[ -~]{1,255}$/

/** Throws if the record is invalid. The payload of the result is a view of `record`, and not a copy. */
export const decodeItem = (record: Uint8Array): Item => {
  const payloadStart = headBytes + readUint32(record, 4)
  if (recordLength(record) !== record.byteLength || payloadStart > record.byteLength)
    throw new RangeError("the length of a scheduled item is invalid")
  const [id, name, flags, dueMillis, attempts, crashes, key, startedTerm, lastError, cron] = JSON.parse(
    decoder.decode(record.subarray(headBytes, payloadStart))
  ) as Fields
  const isValid =
    [id, name, key ?? "", cron ?? ""].every(Predicate.isString) &&
    (Predicate.isNullish(lastError) || isLastError(lastError)) &&
    [flags, dueMillis, attempts, crashes, startedTerm ?? 0].every(Number.isFinite) &&
    validId.test(id)
  if (!isValid) throw new RangeError("a field of a scheduled item is invalid")
  return {
    id,
    name,
    kind: flags & flagBits.job ? "Job" : "Command",
    state: decodeState(flags, cron),
    key: key ?? undefined,
    dueMillis,
    isCancellable: (flags & flagBits.notCancellable) === 0,
    attempts,
    crashes,
    startedTerm: startedTerm ?? undefined,
    lastError: lastError ?? undefined,
    cron: cron ?? undefined,
    payload: record.subarray(payloadStart)
  }
}

const decodeState = (flags: number, cron: string | null | undefined): Item["state"] => {
  if (flags & flagBits.failed) return "Failed"
  return Predicate.isString(cron) ? "Cron" : "Pending"
}

/** How much a reader decodes in one step, so that a step blocks the event loop only briefly. */
const stepBytes = 64 * 1024

/**
 * Far more than any item takes. Without this limit, a corrupt length would make a reader buffer the whole
 * snapshot in search of the record's end.
 */
const maxRecordBytes = 16 * 1024 * 1024

/**
 * Reads the consecutive records of a snapshot, and calls `onItem` for each. `add` takes chunks of any size,
 * and only queues them. `step` decodes a small part, so that a large schedule doesn't block the event loop,
 * and `finish` decodes all that is left. Both throw if a record is invalid.
 */
export const makeReader = (onItem: (item: Item) => void) => {
  /** The bytes that have been added but not read yet, in pieces of at most `stepBytes`. */
  const pieces: Array<Uint8Array> = []
  /** Between steps, the beginning of a record whose end is in a later piece. */
  let undecoded: Uint8Array = new Uint8Array()

  /** Decodes the records that the next piece completes. Returns whether more pieces are queued. */
  const step = (): boolean => {
    const piece = pieces.shift()
    if (piece === undefined) return false
    undecoded = Bytes.concat([undecoded, piece])
    while (true) {
      const length = recordLength(undecoded)
      if (length > undecoded.byteLength) break
      onItem(decodeItem(undecoded.subarray(0, length)))
      undecoded = undecoded.subarray(length)
    }
    if (undecoded.byteLength > maxRecordBytes) throw new RangeError("a scheduled item is too large")
    return pieces.length > 0
  }

  return {
    add: (chunk: Uint8Array): void => {
      for (let at = 0; at < chunk.byteLength; at += stepBytes) pieces.push(chunk.subarray(at, at + stepBytes))
    },
    step,
    finish: (): void => {
      while (pieces.length > 0) step()
      if (undecoded.byteLength > 0) throw new RangeError("the last scheduled item is incomplete")
    }
  }
}
