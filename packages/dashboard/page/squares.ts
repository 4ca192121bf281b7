/**
 * Computes the rows of squares with which `Logs.tsx` draws the end of each node's log.
 *
 * A _square_ stands for a fixed number of consecutive entries. Under load, that number is about as many as
 * are written in a second, so that the rows move slowly enough to watch. All rows show the same range of log
 * indexes, the _extent_, so the row of a node that is behind is visibly shorter.
 */
import type { NodeFrame } from "@effect-raft/dashboard/internal/Contract"

/** The number of squares in a row. */
export const squareCount = 24

/** The range of log indexes that the rows show. */
export interface Extent {
  /** The index _before_ the first visible entry. It is a multiple of `size`. */
  readonly first: number
  /** The number of entries in a square: 1, 10, 100, … */
  readonly size: number
}

/** Chooses the extent so that it includes the end of the longest log. */
export const extentOf = (
  nodes: ReadonlyArray<NodeFrame>,
  writesPerSecond: number,
  previousSize: number
): Extent => {
  const size = chooseSquareSize(writesPerSecond, previousSize)
  const highestIndex = Math.max(0, ...nodes.map(({ last }) => last))
  const endIndex = Math.ceil(highestIndex / size) * size
  return { first: Math.max(0, endIndex - squareCount * size), size }
}

/**
 * Returns the power of ten that is nearest to the write rate, but keeps the previous size until the rate is
 * far from it. Otherwise a rate between two powers of ten would make the rows rescale back and forth.
 */
const chooseSquareSize = (writesPerSecond: number, previousSize: number): number => {
  const squaresPerSecond = writesPerSecond / previousSize
  const isPreviousSuitable = squaresPerSecond < 5 && (squaresPerSecond > 0.1 || previousSize === 1)
  if (isPreviousSuitable) return previousSize
  return 10 ** Math.max(0, Math.round(Math.log10(Math.max(1, writesPerSecond))))
}

export interface Square {
  /**
   * The term of most of its entries. It is `undefined` if the node has none of them, or if their term is too
   * old to be reported.
   */
  readonly term: number | undefined
  /** The fraction of its entries that the node has in its log, from 0 to 1. */
  readonly part: number
  /** The fraction of its entries that the node has and knows to be committed, from 0 to `part`. */
  readonly committed: number
}

/** The row of one node, from the oldest square to the newest. */
export const squaresOf = (node: NodeFrame, { first, size }: Extent): ReadonlyArray<Square> =>
  Array.from({ length: squareCount }, (_, column) => {
    // Of this square's entries, the node has those after `afterIndex`, up to and including `lastIndex`.
    const afterIndex = first + column * size
    const lastIndex = Math.min(node.last, afterIndex + size)
    const fractionUpTo = (index: number) => Math.max(0, (index - afterIndex) / size)
    return {
      term: mostCommonTerm(node, afterIndex, lastIndex),
      part: fractionUpTo(lastIndex),
      committed: fractionUpTo(Math.min(node.commit, lastIndex))
    }
  })

/** The term of most of the entries after `afterIndex`, up to and including `lastIndex`. */
const mostCommonTerm = (node: NodeFrame, afterIndex: number, lastIndex: number): number | undefined => {
  const entriesByTerm = new Map<number | undefined, number>()
  // A square can have thousands of entries, so each iteration counts all entries of one term.
  let index = afterIndex + 1
  while (index <= lastIndex) {
    const nextTermStart = node.terms.find(([, firstIndex]) => firstIndex > index)?.[1] ?? Infinity
    const nextIndex = Math.min(lastIndex + 1, nextTermStart)
    const term = termOf(node, index)
    entriesByTerm.set(term, (entriesByTerm.get(term) ?? 0) + nextIndex - index)
    index = nextIndex
  }
  const [mostCommon] = Array.from(entriesByTerm).toSorted(([, one], [, other]) => other - one)
  return mostCommon?.[0]
}

/**
 * The term of the entry at `index`. A node reports only its newest terms, each with the index of its first
 * entry, so the result is `undefined` for an entry before those.
 */
export const termOf = ({ terms }: Pick<NodeFrame, "terms">, index: number): number | undefined =>
  terms.findLast(([, firstIndex]) => firstIndex <= index)?.[0]

/** Where to draw the bar for a node's commit index, in squares from the left end of its row. */
export const committedSquares = ({ commit }: NodeFrame, { first, size }: Extent): number =>
  Math.min(squareCount, Math.max(0, (commit - first) / size))
