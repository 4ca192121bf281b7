/** Callers and idempotency keys in the simulator. `TEST_SCALE=10` gives 1,000 runs for each kind of machine. */
import { assert, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as JournalRuns from "../support/simulation/JournalRuns.ts"

const runs = scaled(100, 25)

it.each(["in memory", "in SQL"] as const)(
  "%s, retries with keys and changes of access are linearizable under faults",
  (kind) => {
    const totals = JournalRuns.runSeeds(kind, runs)
    process.stdout.write(`${runs} runs ${kind}: ${JSON.stringify(totals)}\n`)
    for (const [name, count] of Object.entries(totals)) assert.isAbove(count, 0, name)
  },
  // The default timeout does not grow with the scale.
  runs * 5_000
)
