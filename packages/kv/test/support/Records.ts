/**
 * Helpers for tests that look inside the key-value store. The store keeps each entry as a _record_ of bytes,
 * in a large buffer called a _page_. A `HashIndex` knows the page and the offset of each key's record.
 */
import type { Entry } from "../../src/internal/store/Entry.ts"
import type { HashIndex } from "../../src/internal/store/HashIndex.ts"
import type { Page } from "../../src/internal/store/Page.ts"

/** The entry of a key after its first write. */
export const newEntry = (key: string, value: Uint8Array, revision: number): Entry => ({
  key,
  value,
  revision,
  createRevision: revision,
  version: 1,
  lease: null
})

/** The fields of a record that tests compare, and the page that holds it. */
export interface DecodedRecord {
  readonly key: string
  readonly value: Uint8Array
  readonly revision: number
  readonly page: Page
}

// The layout of a record's header, from the table in `RecordFormat`. It is repeated here, so that the tests
// do not read records with the code that they test.
const keyLengthOffset = 0
const valueLengthOffset = 2
const revisionOffset = 6
const headerBytes = 38

const decoder = new TextDecoder()

/** Decodes the record at the offset `start`. Its key must be UTF-8. Its value is copied. */
const decodeRecord = (page: Page, start: number): DecodedRecord => {
  const { bytes, view } = page
  const keyStart = start + headerBytes
  const valueStart = keyStart + view.getUint16(start + keyLengthOffset, true)
  const valueEnd = valueStart + view.getUint32(start + valueLengthOffset, true)
  return {
    key: decoder.decode(bytes.subarray(keyStart, valueStart)),
    value: bytes.slice(valueStart, valueEnd),
    revision: view.getFloat64(start + revisionOffset, true),
    page
  }
}

/**
 * All records of an index, in the order in which a snapshot would list them. Unlike a read of the store, this
 * does not keep their pages from being reused.
 */
export const recordsOf = (index: HashIndex): ReadonlyArray<DecodedRecord> =>
  Array.from(index.buckets()).flatMap((bucket) =>
    Array.from({ length: bucket.size }, (_, at) => decodeRecord(index.pageOf(bucket, at), bucket.startAt(at)))
  )

/** The size of the buffers that an index keeps in memory, including pages that hold no current record. */
export const heldBytes = (index: HashIndex): number => {
  const buffers = new Set(index.keptPages.map(({ bytes }) => bytes.buffer))
  return Array.from(buffers).reduce((total, { byteLength }) => total + byteLength, 0)
}
