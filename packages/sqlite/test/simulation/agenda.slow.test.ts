/**
 * Runs timers, crons and jobs in the simulator, under random faults. Every fifth seed uses a SQL machine, and
 * the others an in-memory state machine. `AgendaRuns` has the workload and the checks, and `runSeeds` throws
 * at the first seed that fails one.
 */
import { assert, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as AgendaRuns from "../support/simulation/AgendaRuns.ts"
import { runSeeds } from "../support/simulation/Seeds.ts"

it("under faults no timer or cron fires twice or is lost, and every job succeeds or is kept as failed", () => {
  const reached = runSeeds(scaled(30), AgendaRuns.run)
  // The seeds must have reached each situation that matters, such as a job that has used up its attempts.
  for (const [situation, count] of Object.entries(reached)) assert.isAbove(count, 0, situation)
})
