/** The long form of rollout.test.ts. `TEST_SCALE=10` gives 2,000 runs. */
import { assert, it } from "@effect/vitest"
import * as Array from "effect/Array"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as RolloutRuns from "../../support/RolloutRuns.ts"

it.each(Array.chunksOf(Array.range(1, scaled(200, 100)), 100).map((seeds) => ({ first: seeds[0], seeds })))(
  "no false alarm in the runs from seed $first",
  ({ seeds }) => {
    const seen = RolloutRuns.run(seeds)
    for (const [name, count] of Object.entries(seen)) assert.isAbove(count, 0, name)
  }
)
