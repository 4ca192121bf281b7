/** Evaluated commands and deploys in the simulator. `TEST_SCALE=10` gives 2,000 runs. */
import { assert, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as ChainRuns from "../support/simulation/ChainRuns.ts"

const runs = scaled(200, 50)

it(
  "nondeterministic handlers of mixed releases are linearizable under faults",
  () => {
    const totals = ChainRuns.runSeeds(runs)
    process.stdout.write(`${runs} runs: ${JSON.stringify(totals)}\n`)
    for (const [name, count] of Object.entries(totals)) assert.isAbove(count, 0, name)
  },
  // The default timeout does not grow with the scale.
  runs * 5_000
)
