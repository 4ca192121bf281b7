import type { Report } from "@effect-raft/testing/internal/simulation/Simulation"

interface Run extends Pick<Report<never, never>, "failure" | "trace"> {
  /** How often the run has reached each situation that matters to its test. */
  readonly reached: Readonly<Record<string, number>>
}

/** Runs at least `runs` seeds, and goes on until each situation was reached. Throws at the first failure. */
export const runSeeds = (
  runs: number,
  run: (seed: number, trace?: boolean) => Run
): Readonly<Record<string, number>> => {
  const totals: Record<string, number> = {}
  for (let seed = 1; seed <= Math.max(runs, 100); seed++) {
    const { failure, reached } = run(seed)
    if (failure !== undefined) {
      const events = run(seed, true).trace.slice(-60).join("\n")
      throw new Error(`seed ${seed}: ${failure.property}: ${failure.message}\n${events}`, { cause: failure })
    }
    for (const [name, count] of Object.entries(reached)) totals[name] = (totals[name] ?? 0) + count
    if (seed >= runs && !Object.values(totals).includes(0)) break
  }
  return totals
}
