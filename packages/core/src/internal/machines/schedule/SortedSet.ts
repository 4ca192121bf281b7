/**
 * Values in an order, in chunks. In one array of 200,000 values, each change would take a quarter of a
 * millisecond.
 */
const maxChunk = 512

export class SortedSet<A> {
  private readonly compare: (a: A, b: A) => number
  /** None is empty. */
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

  /** Adds a value that is not in the set. */
  add(value: A): void {
    if (this.size++ === 0) return void this.chunks.push([value])
    const [at, index] = this.find((other) => this.compare(other, value) >= 0)
    const chunk = this.chunks[at]!
    chunk.splice(index, 0, value)
    if (chunk.length > maxChunk) this.chunks.splice(at + 1, 0, chunk.splice(maxChunk / 2))
  }

  /** Removes a value that is in the set. */
  delete(value: A): void {
    this.size -= 1
    const [at, index] = this.find((other) => this.compare(other, value) >= 0)
    const chunk = this.chunks[at]!
    chunk.splice(index, 1)
    if (chunk.length === 0) this.chunks.splice(at, 1)
  }

  /** The values before the first one that `isPast`, in descending order. All later ones must be past too. */
  *before(isPast: (value: A) => boolean): Generator<A> {
    if (this.size === 0) return
    const [last, end] = this.find(isPast)
    for (let at = last; at >= 0; at--) {
      const chunk = this.chunks[at]!
      for (let index = (at === last ? end : chunk.length) - 1; index >= 0; index--) yield chunk[index]!
    }
  }

  /** At most `limit` values in ascending order, from the first one that `isPast`. */
  from(isPast: (value: A) => boolean, limit: number): Array<A> {
    if (this.size === 0) return []
    const [first, start] = this.find(isPast)
    const values = this.chunks[first]!.slice(start, start + limit)
    for (let at = first + 1; at < this.chunks.length && values.length < limit; at++)
      values.push(...this.chunks[at]!.slice(0, limit - values.length))
    return values
  }

  /** The chunk and the index of the first value that `isPast`; the end of the last chunk if none is. */
  private find(isPast: (value: A) => boolean): readonly [number, number] {
    const { chunks } = this
    const at = firstWhere(chunks.length - 1, (i) => isPast(chunks[i]!.at(-1)!))
    const chunk = chunks[at]!
    return [at, firstWhere(chunk.length, (i) => isPast(chunk[i]!))]
  }
}

/** Binary search for the first index below `end` that `holds`; `end` if there is none. */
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
