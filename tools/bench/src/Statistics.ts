/**
 * Statistics for the benchmark's results. Each function takes values in any order, and returns NaN for none.
 */

/** The middle value, or the mean of the two middle values if their number is even. */
export const median = (values: ReadonlyArray<number>): number => {
  const sorted = values.toSorted((a, b) => a - b)
  const middle = Math.floor(sorted.length / 2)
  const upper = sorted[middle]
  if (upper === undefined) return Number.NaN
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? upper) + upper) / 2
}

/** The distance from the smallest to the largest value, as a fraction of the median: 0.1 means 10 %. */
export const spread = (values: ReadonlyArray<number>): number =>
  values.length === 0 ? Number.NaN : (Math.max(...values) - Math.min(...values)) / median(values)

/** The nearest-rank percentile: the smallest value that at least `percent` % of the values do not exceed. */
export const percentile = (values: ReadonlyArray<number>, percent: number): number => {
  const sorted = values.toSorted((a, b) => a - b)
  const rank = Math.ceil((values.length * percent) / 100)
  return sorted[rank - 1] ?? Number.NaN
}
