/**
 * The ends of the logs as rows of squares. Under load a square has about as many entries as are written in a
 * second.
 */
import type { NodeFrame } from "@effect-raft/dashboard/internal/Contract"

export const squareCount = 24

/** The part of the log that is visible. */
export interface Extent {
  /** The index before the first visible entry. */
  readonly first: number
  /** The number of entries in a square: 1, 10, 100, … */
  readonly size: number
}

/** The size stays as it is until it is far off, so that it does not change back and forth. */
export const extentOf = (
  nodes: ReadonlyArray<NodeFrame>,
  writesPerSecond: number,
  previousSize: number
): Extent => {
  const ratio = writesPerSecond / previousSize
  const isFit = ratio < 5 && (ratio > 0.1 || previousSize === 1)
  const size = isFit ? previousSize : 10 ** Math.max(0, Math.round(Math.log10(Math.max(1, writesPerSecond))))
  const end = Math.ceil(Math.max(0, ...nodes.map(({ last }) => last)) / size) * size
  return { first: Math.max(0, end - squareCount * size), size }
}

export interface Square {
  /** The term of most of its entries; `undefined` if the server does not know it any more. */
  readonly term: number | undefined
  /** How much of it the log has, from 0 to 1, and how much of it is committed. */
  readonly part: number
  readonly committed: number
}

export const squaresOf = (node: NodeFrame, { first, size }: Extent): ReadonlyArray<Square> =>
  Array.from({ length: squareCount }, (_, at) => {
    const from = first + at * size
    const last = Math.min(node.last, from + size)
    const partUntil = (index: number) => Math.max(0, (index - from) / size)
    return {
      term: mainTermOf(node, from, last),
      part: partUntil(last),
      committed: partUntil(Math.min(node.commit, last))
    }
  })

/** The term of most entries after `from`, up to `last`. */
const mainTermOf = (node: NodeFrame, from: number, last: number): number | undefined => {
  const counts = new Map<number | undefined, number>()
  for (let index = from; index < last;) {
    const next = node.terms.find(([, first]) => first > index + 1)
    const end = Math.min(last, next === undefined ? last : next[1] - 1)
    const term = termOf(node, index + 1)
    counts.set(term, (counts.get(term) ?? 0) + end - index)
    index = end
  }
  return Array.from(counts).toSorted(([, one], [, other]) => other - one)[0]?.[0]
}

/** The term of an entry; `undefined` if it is older than the terms that the node tells. */
export const termOf = ({ terms }: Pick<NodeFrame, "terms">, index: number): number | undefined =>
  terms.findLast(([, from]) => from <= index)?.[0]

/** Where the mark of what is committed stands, in squares. */
export const committedSquares = ({ commit }: NodeFrame, { first, size }: Extent): number =>
  Math.min(squareCount, Math.max(0, (commit - first) / size))
