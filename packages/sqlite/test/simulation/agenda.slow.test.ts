/** Timers, crons and jobs in the simulator. */
import { assert, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as AgendaRuns from "../support/simulation/AgendaRuns.ts"
import { runSeeds } from "../support/simulation/Seeds.ts"

it("under faults no timer or cron fires twice or is lost, and every job succeeds or is failed", () => {
  for (const [name, count] of Object.entries(runSeeds(scaled(30), AgendaRuns.run)))
    assert.isAbove(count, 0, name)
})
