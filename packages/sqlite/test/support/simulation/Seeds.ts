/**
 * Runs a simulation with one seed after another.
 *
 * A run that passes proves little if it never got into the _situations_ that its test is about, such as a
 * retry or an installed snapshot. So each run counts them, and the test asserts that no total is 0.
 */
import type { Report } from "@effect-raft/testing/internal/simulation/Simulation"

interface Run extends Pick<Report<never, never>, "failure" | "trace"> {
  /** How often the run has reached each situation that matters to its test. */
  readonly reached: Readonly<Record<string, number>>
}

/** The search for a situation that no run has reached ends with this seed. */
const lastExtraSeed = 100

/** How many events from the end of a failed run's trace are shown. */
const shownEvents = 60

/**
 * Runs the seeds from 1 to `runs`, and then further ones, up to `lastExtraSeed`, while some situation has not
 * been reached. Returns the total for each situation. Throws at the first run that fails.
 */
export const runSeeds = (
  runs: number,
  run: (seed: number, trace?: boolean) => Run
): Readonly<Record<string, number>> => {
  const totals: Record<string, number> = {}
  for (let seed = 1; seed <= Math.max(runs, lastExtraSeed); seed++) {
    const { failure, reached } = run(seed)
    if (failure !== undefined) {
      // A trace costs time, so only a seed that has failed is run again with one.
      const events = run(seed, true).trace.slice(-shownEvents).join("\n")
      throw new Error(`seed ${seed}: ${failure.property}: ${failure.message}\n${events}`, { cause: failure })
    }
    for (const [name, count] of Object.entries(reached)) totals[name] = (totals[name] ?? 0) + count
    const hasReachedAll = !Object.values(totals).includes(0)
    if (seed >= runs && hasReachedAll) break
  }
  return totals
}
