/**
 * Splits the response to a large range into chunks, because encoding blocks the node for about a millisecond
 * per megabyte.
 */
import type { KeyValue, RangeResponse } from "../protocol/KvMessages.ts"

/** What an entry takes in memory besides its key and value. */
export const entryBytes = 256
const chunkBytes = 2 * 1024 * 1024

export const countBytes = (kvs: ReadonlyArray<KeyValue>): number =>
  kvs.reduce((bytes, { key, value }) => bytes + entryBytes + key.byteLength + value.byteLength, 0)

export interface LargeRange {
  /** The response without its entries. */
  readonly rest: Omit<RangeResponse, "kvs">
  readonly chunks: ReadonlyArray<ReadonlyArray<KeyValue>>
  /** The memory of all entries. */
  readonly bytes: number
}

/** `undefined` for any other response, which is encoded at once. */
export const split = (response: object): LargeRange | undefined => {
  if (!("kvs" in response) || (response as RangeResponse).kvs.length < 2) return undefined
  const { kvs, ...rest } = response as RangeResponse
  const chunks: Array<Array<KeyValue>> = []
  let [bytes, chunkEnd] = [0, 0]
  for (const entry of kvs) {
    if (bytes >= chunkEnd) {
      chunks.push([])
      chunkEnd = bytes + chunkBytes
    }
    chunks.at(-1)!.push(entry)
    bytes += countBytes([entry])
  }
  return chunks.length > 1 ? { rest, chunks, bytes } : undefined
}
