/** A state on disk beside machines in memory, in the simulator. `TEST_SCALE=10` gives 2,000 runs. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as ShopRuns from "../support/ShopRuns.ts"

const runs = scaled(200, 50)

it.effect(
  "the shop passes all checks under faults",
  () =>
    Effect.gen(function* () {
      const { counters } = yield* ShopRuns.simulate({ runs })
      for (const name of ShopRuns.situations) assert.isAbove(counters[name], 0, name)
    }),
  // The default timeout does not grow with the scale.
  runs * 5_000
)
