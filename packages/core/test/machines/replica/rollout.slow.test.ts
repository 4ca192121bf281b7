import { assert, it } from "@effect/vitest"
import * as Array from "effect/Array"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import * as RolloutRuns from "../../support/RolloutRuns.ts"

it("no check of a state raises a false alarm during a rollout under faults", () => {
  const seen = RolloutRuns.run(Array.range(1, scaled(20, 5)))
  for (const [name, count] of Object.entries(seen)) assert.isAbove(count, 0, name)
})
