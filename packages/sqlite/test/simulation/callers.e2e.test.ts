/**
 * Runs callers with idempotency keys in the simulator, under random faults. A caller repeats an unanswered
 * command with the same key at another node, while its access is revoked and granted. `JournalRuns` has the
 * workload and the checks, and its `runSeeds` throws at the first seed that fails one.
 */
import { assert, it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as JournalRuns from "../support/simulation/JournalRuns.ts"

it.each(["in memory", "in SQL"] as const)(
  "with the state %s, retries with idempotency keys and changes of access are linearizable under faults",
  (kind) => {
    const reached = JournalRuns.runSeeds(kind, scaled(20))
    // The seeds must have reached each situation that matters, such as the installation of a snapshot.
    for (const [situation, count] of Object.entries(reached)) assert.isAbove(count, 0, situation)
  }
)
