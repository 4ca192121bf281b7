/**
 * Runs jobs in lanes in the simulator, under random faults and at a full quota. `OutboxRuns` has the workload
 * and the checks, and `runSeeds` throws at the first seed that fails one.
 */
import { assert, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as OutboxRuns from "../support/simulation/OutboxRuns.ts"
import { runSeeds } from "../support/simulation/Seeds.ts"

it("in lanes no job is lost, none with one attempt starts twice, and no leader exceeds a limit or a rate", () => {
  const reached = runSeeds(scaled(5), OutboxRuns.run)
  // The seeds must have reached each situation that matters, such as a full quota and a lane at its limit.
  for (const [situation, count] of Object.entries(reached)) assert.isAbove(count, 0, situation)
})
