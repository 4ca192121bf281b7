/** Entries and records for tests. */
import type { Entry } from "../../src/internal/store/Entry.ts"
import type { HashIndex } from "../../src/internal/store/HashIndex.ts"
import type { Page } from "../../src/internal/store/Page.ts"

/** The entry of a key after its first write. */
export const created = (key: string, value: Uint8Array, revision: number): Entry => ({
  key,
  value,
  revision,
  createRevision: revision,
  version: 1,
  lease: null
})

/** A record of a table, decoded. */
export interface Seen {
  readonly key: string
  readonly value: Uint8Array
  readonly revision: number
  readonly page: Page
}

const decoder = new TextDecoder()

/** The record that begins at `start`, read by the format's description alone. */
const seen = (page: Page, start: number): Seen => {
  const { bytes, view } = page
  const valueStart = start + 38 + view.getUint16(start, true)
  return {
    key: decoder.decode(bytes.subarray(start + 38, valueStart)),
    value: bytes.slice(valueStart, valueStart + view.getUint32(start + 2, true)),
    revision: view.getFloat64(start + 6, true),
    page
  }
}

/** In the order in which a snapshot would have them. */
export const recordsOf = (table: HashIndex): ReadonlyArray<Seen> =>
  Array.from(table.buckets()).flatMap((leaf) =>
    Array.from({ length: leaf.size }, (_, at) => seen(table.pageOf(leaf, at), leaf.startAt(at)))
  )

/** The memory that a table keeps, including pages without any of its records. */
export const heldBytes = (table: HashIndex): number =>
  Array.from(new Set(table.keptPages.map(({ bytes }) => bytes.buffer))).reduce(
    (total, { byteLength }) => total + byteLength,
    0
  )
