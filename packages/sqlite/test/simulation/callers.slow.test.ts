/** Callers and idempotency keys in the simulator. */
import { assert, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as JournalRuns from "../support/simulation/JournalRuns.ts"

it.each(["in memory", "in SQL"] as const)(
  "%s, retries with keys and changes of access are linearizable under faults",
  (kind) => {
    for (const [name, count] of Object.entries(JournalRuns.runSeeds(kind, scaled(20))))
      assert.isAbove(count, 0, name)
  }
)
