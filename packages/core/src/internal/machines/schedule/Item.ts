/**
 * A scheduled command or job, and its record in snapshots, rows and evaluated commands. Little-endian:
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

/** What items are counted and found by. */
export interface Group {
  /** A "Cron" never runs itself: at each due time it adds a pending item (see ScheduleRules). */
  readonly state: "Pending" | "Failed" | "Cron"
  readonly kind: "Command" | "Job"
  readonly name: string
}

/** Items are values: a table may return a new object each time, so compare ids. */
export interface Item extends Group {
  /** ASCII, and unique among all machines, also after a restore. */
  readonly id: string
  readonly key: string | undefined
  /** In the log's time, in milliseconds since the epoch. For a failed item, when it has failed. */
  readonly dueMillis: number
  /** Whether an operator may cancel it. */
  readonly isCancellable: boolean
  readonly attempts: number
  readonly crashes: number
  /** The term of an attempt that was recorded and has not finished. */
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

/** The size with which an item counts against limits. It is about that of its record. */
export const sizeOf = ({ cron = "", id, key = "", lastError = "", name, payload }: Item): number =>
  40 +
  id.length +
  name.length +
  key.length +
  (typeof lastError === "string" ? lastError : lastError.code).length +
  cron.length +
  payload.byteLength

/** JSON writes `null` for a missing field that others follow. */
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

const headBytes = 8
const flags = { job: 1, notCancellable: 2, failed: 4 }
const [encoder, decoder] = [new TextEncoder(), new TextDecoder("utf-8", { fatal: true })]

/** The record has a buffer of its own. */
export const encodeItem = (item: Item): Uint8Array => {
  const { attempts, crashes, cron, dueMillis, id, key, lastError, name, payload, startedTerm } = item
  const bits =
    (item.kind === "Job" ? flags.job : 0) |
    (item.isCancellable ? 0 : flags.notCancellable) |
    (item.state === "Failed" ? flags.failed : 0)
  const fields = [id, name, bits, dueMillis, attempts, crashes, key, startedTerm, lastError, cron]
  while (fields.at(-1) === undefined) fields.pop()
  const text = encoder.encode(JSON.stringify(fields))
  const record = new Uint8Array(headBytes + text.byteLength + payload.byteLength)
  const view = new DataView(record.buffer)
  view.setUint32(0, record.byteLength, true)
  view.setUint32(4, text.byteLength, true)
  record.set(text, headBytes)
  record.set(payload, headBytes + text.byteLength)
  return record
}

/** The length of the record that `bytes` begin with; infinite if they are too few to tell. */
const recordLength = (bytes: Uint8Array): number =>
  bytes.byteLength < headBytes ? Infinity : readLength(bytes, 0)

const readLength = (bytes: Uint8Array, at: number): number =>
  (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0

/** An entry could not name another id, so its item would never end. */
const validId = /^[ -~]{1,255}$/

/** The payload is a view of `record`. Throws if the record is invalid. */
export const decodeItem = (record: Uint8Array): Item => {
  const payloadStart = headBytes + readLength(record, 4)
  if (recordLength(record) !== record.byteLength || payloadStart > record.byteLength)
    throw new RangeError("the length of a scheduled item is invalid")
  const [id, name, bits, dueMillis, attempts, crashes, key, startedTerm, lastError, cron] = JSON.parse(
    decoder.decode(record.subarray(headBytes, payloadStart))
  ) as Fields
  const isValid =
    [id, name, key ?? "", cron ?? ""].every(Predicate.isString) &&
    (Predicate.isNullish(lastError) || isLastError(lastError)) &&
    [bits, dueMillis, attempts, crashes, startedTerm ?? 0].every(Number.isFinite) &&
    validId.test(id)
  if (!isValid) throw new RangeError("a field of a scheduled item is invalid")
  return {
    id,
    name,
    kind: bits & flags.job ? "Job" : "Command",
    state: bits & flags.failed ? "Failed" : Predicate.isString(cron) ? "Cron" : "Pending",
    key: key ?? undefined,
    dueMillis,
    isCancellable: (bits & flags.notCancellable) === 0,
    attempts,
    crashes,
    startedTerm: startedTerm ?? undefined,
    lastError: lastError ?? undefined,
    cron: cron ?? undefined,
    payload: record.subarray(payloadStart)
  }
}

/** About 2 ms of decoding. */
const stepBytes = 64 * 1024
/** Far above any item, so that a wrong length does not make a reader collect the whole snapshot. */
const maxRecordBytes = 16 * 1024 * 1024

/** Decodes consecutive records from chunks of any size, in steps. Throws if they are invalid. */
export const makeReader = (onItem: (item: Item) => void) => {
  const queued: Array<Uint8Array> = []
  let rest: Uint8Array = new Uint8Array()

  const step = (): boolean => {
    const chunk = queued.shift()
    if (chunk === undefined) return false
    rest = Bytes.concat([rest, chunk])
    for (let length = recordLength(rest); length <= rest.byteLength; length = recordLength(rest)) {
      onItem(decodeItem(rest.subarray(0, length)))
      rest = rest.subarray(length)
    }
    if (rest.byteLength > maxRecordBytes) throw new RangeError("a scheduled item is too large")
    return queued.length > 0
  }

  return {
    add: (chunk: Uint8Array): void => {
      for (let at = 0; at < chunk.byteLength; at += stepBytes) queued.push(chunk.subarray(at, at + stepBytes))
    },
    step,
    finish: (): void => {
      while (step());
      if (rest.byteLength > 0) throw new RangeError("the last scheduled item is incomplete")
    }
  }
}
