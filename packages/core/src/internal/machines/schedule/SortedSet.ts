/**
 * A sorted set for large numbers of values, such as the items of a schedule in the order of their due times.
 *
 * The values are kept in a list of short sorted arrays, the _chunks_, so that a change moves only the values
 * of one chunk. In a single array of 200,000 values, each change would take a quarter of a millisecond.
 *
 * Searches take a predicate `isPast`, which divides the set in two: it must be false for all values before
 * some point, and true for all values from there on.
 */

/** A chunk that grows beyond this length is split in half. */
const maxChunkLength = 512

export class SortedSet<A> {
  private readonly compare: (a: A, b: A) => number
  /** All values in ascending order. No chunk is empty. */
  private readonly chunks: Array<Array<A>> = []
  size = 0

  constructor(compare: (a: A, b: A) => number) {
    this.compare = compare
  }

  first(): A | undefined {
    return this.chunks[0]?.[0]
  }

  last(): A | undefined {
    return this.chunks.at(-1)?.at(-1)
  }

  /** Returns the first `limit` values, in ascending order. */
  take(limit: number): Array<A> {
    return this.from(() => true, limit)
  }

  /** Adds a value, which must not be in the set yet. */
  add(value: A): void {
    const wasEmpty = this.size === 0
    this.size += 1
    if (wasEmpty) {
      this.chunks.push([value])
      return
    }
    const [chunkIndex, offset] = this.find((other) => this.compare(other, value) >= 0)
    const chunk = this.chunks[chunkIndex]!
    chunk.splice(offset, 0, value)
    if (chunk.length > maxChunkLength) {
      const upperHalf = chunk.splice(maxChunkLength / 2)
      this.chunks.splice(chunkIndex + 1, 0, upperHalf)
    }
  }

  /** Removes a value, which must be in the set. */
  delete(value: A): void {
    this.size -= 1
    const [chunkIndex, offset] = this.find((other) => this.compare(other, value) >= 0)
    const chunk = this.chunks[chunkIndex]!
    chunk.splice(offset, 1)
    if (chunk.length === 0) this.chunks.splice(chunkIndex, 1)
  }

  /** Yields the values for which `isPast` is false, in descending order. */
  *before(isPast: (value: A) => boolean): Generator<A> {
    if (this.size === 0) return
    const [lastChunkIndex, endOffset] = this.find(isPast)
    for (let chunkIndex = lastChunkIndex; chunkIndex >= 0; chunkIndex--) {
      const chunk = this.chunks[chunkIndex]!
      const end = chunkIndex === lastChunkIndex ? endOffset : chunk.length
      for (let offset = end - 1; offset >= 0; offset--) yield chunk[offset]!
    }
  }

  /** Returns the first `limit` values for which `isPast` is true, in ascending order. */
  from(isPast: (value: A) => boolean, limit: number): Array<A> {
    if (this.size === 0) return []
    const [firstChunkIndex, offset] = this.find(isPast)
    const values = this.chunks[firstChunkIndex]!.slice(offset, offset + limit)
    for (let next = firstChunkIndex + 1; next < this.chunks.length && values.length < limit; next++)
      values.push(...this.chunks[next]!.slice(0, limit - values.length))
    return values
  }

  /**
   * Locates the first value for which `isPast` is true, or the end of the last chunk if there is none. The
   * set must not be empty.
   */
  private find(isPast: (value: A) => boolean): readonly [chunkIndex: number, offset: number] {
    const { chunks } = this
    // The search leaves out the last chunk, so that it is the result if no earlier chunk has such a value.
    const chunkIndex = firstWhere(chunks.length - 1, (i) => isPast(chunks[i]!.at(-1)!))
    const chunk = chunks[chunkIndex]!
    return [chunkIndex, firstWhere(chunk.length, (i) => isPast(chunk[i]!))]
  }
}

/**
 * A binary search for the first index below `end` for which `holds` is true. Returns `end` if there is none.
 */
const firstWhere = (end: number, holds: (index: number) => boolean): number => {
  let low = 0
  let high = end
  while (low < high) {
    const middle = (low + high) >>> 1
    if (holds(middle)) high = middle
    else low = middle + 1
  }
  return low
}
