/** Timers, crons and jobs in the simulator. `TEST_SCALE=10` gives 2,000 runs. */
import { assert, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as AgendaRuns from "../support/simulation/AgendaRuns.ts"
import { runSeeds } from "../support/simulation/Seeds.ts"

const runs = scaled(200, 50)

it(
  "under faults no timer or cron fires twice or is lost, and every job succeeds or is failed",
  () => {
    const totals = runSeeds(runs, AgendaRuns.run)
    process.stdout.write(`${runs} runs: ${JSON.stringify(totals)}\n`)
    for (const [name, count] of Object.entries(totals)) assert.isAbove(count, 0, name)
  },
  // The default timeout does not grow with the scale.
  runs * 5_000
)
