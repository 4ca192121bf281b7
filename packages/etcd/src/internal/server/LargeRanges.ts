/**
 * Splits a large response of etcd's `Range` into chunks of entries.
 *
 * Encoding a response blocks the node for about a millisecond per megabyte, and a range can have more than a
 * hundred megabytes. So both protocols (`GrpcCall.ts` and `GatewayCall.ts`) encode such a response one chunk
 * at a time, and other work can run in between.
 *
 * The services also use the estimate of an entry's size from here, to count their results towards the memory
 * limit (see `Memory.ts`).
 */
import type { KeyValue, RangeResponse } from "../protocol/KvMessages.ts"

/** An estimate of the memory that an entry takes besides its key and value. */
export const entryBytes = 256
/** A chunk ends with the entry that makes it reach this size. */
const chunkBytes = 2 * 1024 * 1024

/** Estimates the memory that these entries take. */
export const countBytes = (kvs: ReadonlyArray<KeyValue>): number =>
  kvs.reduce((bytes, { key, value }) => bytes + entryBytes + key.byteLength + value.byteLength, 0)

/** A response of `Range` that has been split. */
export interface LargeRange {
  /** The response without its entries. */
  readonly rest: Omit<RangeResponse, "kvs">
  /** The entries, in their original order. There are at least two chunks. */
  readonly chunks: ReadonlyArray<ReadonlyArray<KeyValue>>
  /** The estimated memory of all entries. */
  readonly bytes: number
}

/**
 * Takes the response of any unary method, and splits it if it is a range that needs more than one chunk.
 * Otherwise it returns `undefined`, and the caller encodes the response in one piece.
 */
export const split = (response: object): LargeRange | undefined => {
  // Only the response of `Range` has a field `kvs`. A single entry cannot be split, however large it is.
  if (!("kvs" in response) || (response as RangeResponse).kvs.length < 2) return undefined
  const { kvs, ...rest } = response as RangeResponse
  const chunks: Array<Array<KeyValue>> = []
  let totalBytes = 0
  /** The value of `totalBytes` at which the next chunk begins. */
  let nextChunkAtBytes = 0
  for (const entry of kvs) {
    if (totalBytes >= nextChunkAtBytes) {
      chunks.push([])
      nextChunkAtBytes = totalBytes + chunkBytes
    }
    chunks.at(-1)!.push(entry)
    totalBytes += countBytes([entry])
  }
  return chunks.length > 1 ? { rest, chunks, bytes: totalBytes } : undefined
}
