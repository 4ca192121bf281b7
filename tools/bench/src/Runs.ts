/**
 * Combines the measurements of several runs, and formats them for the Markdown tables that compare
 * effect-raft with another system.
 *
 * A run starts new servers, and repeats each measurement in several rounds. The rounds of one run use the
 * same processes, with the same compiled code, so they agree with each other better than separate runs do.
 * Treating them as independent samples would hide how much the results vary. A run therefore counts as one
 * value, the median of its rounds, and a ratio is shown as its range over all runs.
 */
import { describe, type Measurement } from "./Measurement.ts"
import * as Statistics from "./Statistics.ts"
import * as Summary from "./Summary.ts"

type Measurements = ReadonlyArray<Measurement>

/**
 * A limit of the performance budget, usually for the ratio of our figure to that of the other system. `aim`
 * is the ratio that we hope for. Nothing is checked against it.
 */
export type Limit = ({ readonly atLeast: number } | { readonly atMost: number }) & { readonly aim?: number }

const groupByRun = (measurements: Measurements) => Map.groupBy(measurements, ({ run }) => run)

/** Returns one value for each run that has the figure: the median of that run's rounds. */
export const valuesOf = (measurements: Measurements, figure: string): ReadonlyArray<number> => {
  const runs = groupByRun(measurements).values()
  return Array.from(runs, (rounds) => Summary.medianOf(rounds, figure)).filter(Number.isFinite)
}

/** The median of the runs' values, or NaN if no run has the figure. */
export const medianOf = (measurements: Measurements, figure: string): number =>
  Statistics.median(valuesOf(measurements, figure))

/**
 * Returns our figure divided by theirs, for each run that has measured both. Figures of different runs are
 * never divided, because the speed of the host varies between runs.
 */
export const ratiosOf = (ours: Measurements, theirs: Measurements, figure: string): ReadonlyArray<number> => {
  const theirRuns = groupByRun(theirs)
  const ratios = Array.from(groupByRun(ours), ([run, ourRounds]) => {
    const theirRounds = theirRuns.get(run) ?? []
    return Summary.medianOf(ourRounds, figure) / Summary.medianOf(theirRounds, figure)
  })
  // The ratio is NaN if either side lacks the figure in that run.
  return ratios.filter(Number.isFinite)
}

/** Formats a number for a cell. The NaN of a figure that was not measured gives an empty cell. */
export const format = (value: number, decimals = 0): string =>
  Number.isFinite(value) ? Summary.formatNumber(value, decimals) : ""

/** Formats the range as "0.50–1.20", or as one number if both ends look the same. No values give "". */
export const formatRange = (values: ReadonlyArray<number>, decimals = 0): string => {
  const lowest = format(Math.min(...values), decimals)
  const highest = format(Math.max(...values), decimals)
  return lowest === highest ? lowest : `${lowest}–${highest}`
}

/** How many runs it takes to call a result a win or a loss. A single run can be off by a factor of two. */
export const minRuns = 3

/**
 * Says whether we beat the other system, given the ratio of each run and whether a lower or a higher figure
 * is better. The result is a win if we won every run, a loss if we won none, and otherwise mixed.
 */
export const formatResult = (ratios: ReadonlyArray<number>, better: "lower" | "higher"): string => {
  if (ratios.length === 0) return ""
  if (ratios.length < minRuns) return "too few runs"
  const wins = ratios.filter((ratio) => (better === "lower" ? ratio < 1 : ratio > 1)).length
  if (wins === ratios.length) return "win"
  return wins === 0 ? "**loss**" : "**mixed**"
}

/** Says whether every run kept within the limit: "≥2.6: met", or "≥2.6: **missed** in 1 of 3". */
export const formatBudget = (ratios: ReadonlyArray<number>, limit: Limit): string => {
  const bound = "atLeast" in limit ? `≥${limit.atLeast}` : `≤${limit.atMost}`
  if (ratios.length === 0) return `${bound}: not measured`
  const misses = ratios.filter((ratio) => ("atLeast" in limit ? ratio < limit.atLeast : ratio > limit.atMost))
  return misses.length === 0
    ? `${bound}: met`
    : `${bound}: **missed** in ${misses.length} of ${ratios.length}`
}

/** The same as `formatBudget`, followed by the aim if there is one: "≥0.8: met (aim 1.2)". */
export const formatBudgetAndAim = (ratios: ReadonlyArray<number>, limit: Limit): string =>
  `${formatBudget(ratios, limit)}${limit.aim === undefined ? "" : ` (aim ${limit.aim})`}`

/**
 * Formats a Markdown table. Below it comes a note for each of `measurements` in which operations failed,
 * because failures can make a throughput look better or worse than it is.
 */
export const markdown = (
  heading: ReadonlyArray<string>,
  body: ReadonlyArray<ReadonlyArray<string>>,
  measurements: Measurements = []
): string => {
  const separator = heading.map(() => "---")
  // The replacement leaves one space in an empty cell, instead of two.
  const lines = [heading, separator, ...body].map((cells) => `| ${cells.join(" | ")} |`.replaceAll("  ", " "))
  const failureNotes = measurements
    .filter(({ figures }) => (figures["failed"] ?? 0) > 0)
    .map(
      ({ case: measured, figures, round, run, subject }) =>
        `\n${figures["failed"]} operations failed: ${subject}, ${describe(measured)}, run ${run}, round ${round}.`
    )
  return [...lines, ...failureNotes].join("\n")
}
