/**
 * What several runs amount to. Rounds of one run share their processes, with their compiled code and their
 * luck, so they agree better than runs do. A run therefore counts as one value, the median of its rounds, and
 * a ratio is given as the range of all runs.
 */
import { describe, type Measurement } from "./Measurement.ts"
import * as Statistics from "./Statistics.ts"
import * as Summary from "./Summary.ts"

type Measurements = ReadonlyArray<Measurement>

/** Bounds the ratio of our figure to that of the baseline. */
export type Limit = { readonly atLeast: number } | { readonly atMost: number }

const groupByRun = (measurements: Measurements) => Map.groupBy(measurements, ({ run }) => run)

/** One value for each run that has the figure. */
export const valuesOf = (measurements: Measurements, figure: string): ReadonlyArray<number> =>
  Array.from(groupByRun(measurements).values(), (rounds) => Summary.medianOf(rounds, figure)).filter(
    Number.isFinite
  )

export const medianOf = (measurements: Measurements, figure: string): number =>
  Statistics.median(valuesOf(measurements, figure))

/** One ratio for each run that has measured both. Figures of different runs are never divided. */
export const ratiosOf = (ours: Measurements, theirs: Measurements, figure: string): ReadonlyArray<number> => {
  const baselines = groupByRun(theirs)
  return Array.from(
    groupByRun(ours),
    ([run, rounds]) => Summary.medianOf(rounds, figure) / Summary.medianOf(baselines.get(run) ?? [], figure)
  ).filter(Number.isFinite)
}

export const format = (value: number, decimals = 0): string =>
  Number.isFinite(value) ? Summary.grouped(value, decimals) : ""

export const formatRange = (values: ReadonlyArray<number>, decimals = 0): string => {
  const ends = [Math.min(...values), Math.max(...values)].map((end) => format(end, decimals))
  return Array.from(new Set(ends)).join("–")
}

/** One run can be off by a factor of two. */
export const minRuns = 3

/** A win only if every run is one. */
export const formatResult = (ratios: ReadonlyArray<number>, better: "lower" | "higher"): string => {
  const wins = ratios.filter((ratio) => (better === "lower" ? ratio < 1 : ratio > 1)).length
  if (ratios.length < minRuns) return ratios.length === 0 ? "" : "too few runs"
  return wins === ratios.length ? "win" : wins === 0 ? "**loss**" : "**mixed**"
}

export const formatVerdict = (ratios: ReadonlyArray<number>, limit: Limit): string => {
  const bound = "atLeast" in limit ? `≥${limit.atLeast}` : `≤${limit.atMost}`
  const misses = ratios.filter((ratio) => ("atLeast" in limit ? ratio < limit.atLeast : ratio > limit.atMost))
  if (ratios.length === 0) return `${bound}: not measured`
  return misses.length === 0
    ? `${bound}: met`
    : `${bound}: **missed** in ${misses.length} of ${ratios.length}`
}

/**
 * A table, and below it the failed operations, which would make a throughput look better or worse than it is.
 */
export const markdown = (
  heading: ReadonlyArray<string>,
  body: ReadonlyArray<ReadonlyArray<string>>,
  measurements: Measurements = []
): string => {
  const lines = [heading, heading.map(() => "---"), ...body].map((cells) =>
    `| ${cells.join(" | ")} |`.replaceAll("  ", " ")
  )
  const failures = measurements
    .filter((one) => (one.figures["failed"] ?? 0) > 0)
    .map(
      (one) =>
        `\n${one.figures["failed"]} operations failed: ${one.subject}, ${describe(one.case)}, run ${one.run}, round ${one.round}.`
    )
  return [...lines, ...failures].join("\n")
}
