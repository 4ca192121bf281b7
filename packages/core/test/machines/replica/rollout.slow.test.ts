/**
 * Nodes check their states against digests: those of their peers, and those that they recorded before a
 * restart. A _rollout_, in which every node restarts with a new version of the state machine, changes the
 * state on purpose, and must not make such a check fail.
 *
 * Each seed is one simulated rollout under random faults (see `RolloutRuns.ts`).
 */
import { assert, it } from "@effect/vitest"
import * as Array from "effect/Array"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as RolloutRuns from "../../support/RolloutRuns.ts"

it("no check of a state raises a false alarm during a rollout under faults", () => {
  // 20 seeds at full scale, and at least 5 in a quick run.
  const seeds = Array.range(1, scaled(20, 5))
  // This throws if a check has stopped a node.
  const situationCounts = RolloutRuns.run(seeds)
  // The runs prove something only if they have reached each risky situation, such as an installed snapshot.
  for (const [situation, count] of Object.entries(situationCounts)) assert.isAbove(count, 0, situation)
})
