/** The format of records, and float64 numbers at any offset. */
import type { Entry } from "./Entry.ts"
import * as KvKey from "./KvKey.ts"

// These eight bytes are reused, because creating a `DataView` for a small message takes longer than reading
// it.
const scratch = new Uint8Array(8)
const scratchView = new DataView(scratch.buffer)

export const read = (bytes: Uint8Array, at: number): number => {
  for (let i = 0; i < 8; i++) scratch[i] = bytes[at + i]!
  return scratchView.getFloat64(0, true)
}

export const write = (bytes: Uint8Array, at: number, value: number): void => {
  scratchView.setFloat64(0, value, true)
  for (let i = 0; i < 8; i++) bytes[at + i] = scratch[i]!
}

// A record is an `Entry` as bytes, which are the same in memory and in a snapshot. Little-endian; numbers of
// 8 bytes are float64:
//
// | offset | bytes | what |
// | --- | --- | --- |
// | 0 | 2 | length of the key |
// | 2 | 4 | length of the value |
// | 6 | 8 | revision |
// | 14 | 8 | createRevision |
// | 22 | 8 | version |
// | 30 | 8 | lease (int64); 0 if there is none |
// | 38 | … | the key, then the value |

export const headerBytes = 38

const valueLengthAt = 2
const revisionAt = 6
const createRevisionAt = 14
const versionAt = 22
const leaseAt = 30

export const keyLengthOf = (view: DataView, start: number): number => view.getUint16(start, true)

const valueLengthOf = (view: DataView, start: number): number => view.getUint32(start + valueLengthAt, true)

export const revisionOf = (view: DataView, start: number): number => view.getFloat64(start + revisionAt, true)

const numbersAt = { revision: revisionAt, createRevision: createRevisionAt, version: versionAt }

/** A number of a record that begins `bytes`. */
export const numberIn = (bytes: Uint8Array, name: keyof typeof numbersAt): number =>
  read(bytes, numbersAt[name])

/** The lease of the record at `start`; `null` if it has none. */
export const leaseOf = (view: DataView, start: number): bigint | null =>
  // Most records have no lease, and a bigint is allocated.
  (view.getInt32(start + leaseAt, true) | view.getInt32(start + leaseAt + 4, true)) === 0
    ? null
    : view.getBigInt64(start + leaseAt, true)

/** The key of the record at `start`; `view` is of the same bytes. Throws a `SchemaError` if it is invalid. */
export const keyOf = (bytes: Uint8Array, view: DataView, start: number): string => {
  const keyStart = start + headerBytes
  return KvKey.fromBytes(bytes, keyStart, keyStart + keyLengthOf(view, start))
}

/** A view of the value of the record at `start`. */
export const valueOf = (bytes: Uint8Array, view: DataView, start: number): Uint8Array => {
  const valueStart = start + headerBytes + keyLengthOf(view, start)
  return bytes.subarray(valueStart, valueStart + valueLengthOf(view, start))
}

/** The length of the record at `start`. */
export const lengthOf = (view: DataView, start: number): number =>
  headerBytes + keyLengthOf(view, start) + valueLengthOf(view, start)

/** Whether all of the record at `start` is in `view`. */
export const isComplete = (view: DataView, start: number): boolean =>
  start + headerBytes <= view.byteLength && start + lengthOf(view, start) <= view.byteLength

/** The numbers of a record. */
export interface Header {
  readonly keyLength: number
  readonly valueLength: number
  readonly revision: number
  readonly createRevision: number
  readonly version: number
  readonly lease: bigint | null
}

export const writeHeader = (view: DataView, start: number, header: Header): void => {
  view.setUint16(start, header.keyLength, true)
  view.setUint32(start + valueLengthAt, header.valueLength, true)
  view.setFloat64(start + revisionAt, header.revision, true)
  view.setFloat64(start + createRevisionAt, header.createRevision, true)
  view.setFloat64(start + versionAt, header.version, true)
  view.setBigInt64(start + leaseAt, header.lease ?? 0n, true)
}

/** Makes the record at `start` the next version of a previous record of the same key. */
export const succeed = (view: DataView, start: number, previous: DataView, previousStart: number): void => {
  view.setFloat64(start + createRevisionAt, previous.getFloat64(previousStart + createRevisionAt, true), true)
  view.setFloat64(start + versionAt, previous.getFloat64(previousStart + versionAt, true) + 1, true)
}

/** The entry of the record at `start`, whose key and value are given. */
export const entryOf = (view: DataView, start: number, key: string, value: Uint8Array): Entry => ({
  key,
  value,
  revision: revisionOf(view, start),
  createRevision: view.getFloat64(start + createRevisionAt, true),
  version: view.getFloat64(start + versionAt, true),
  lease: leaseOf(view, start)
})

/** The record of a deletion: it has version 0 and no value. `previous` is the deleted record. */
export const deletionOf = (previous: Uint8Array, revision: number): Uint8Array => {
  const keyLength = previous[0]! + 256 * previous[1]!
  const record = previous.slice(0, headerBytes + keyLength)
  const header = { keyLength, valueLength: 0, revision, createRevision: 0, version: 0, lease: null }
  writeHeader(new DataView(record.buffer), 0, header)
  return record
}

/** A copy of a record with an empty value. */
export const withoutValue = (record: Uint8Array): Uint8Array => {
  const copy = headOf(record).slice()
  new DataView(copy.buffer).setUint32(valueLengthAt, 0, true)
  return copy
}

/** The entry of a record that takes all of `bytes`. Its value is a view. */
export const entryIn = (bytes: Uint8Array): Entry => {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  return entryOf(view, 0, keyOf(bytes, view, 0), valueOf(bytes, view, 0))
}

/** A view of a record's header and key. */
export const headOf = (record: Uint8Array): Uint8Array =>
  record.subarray(0, headerBytes + record[0]! + 256 * record[1]!)
