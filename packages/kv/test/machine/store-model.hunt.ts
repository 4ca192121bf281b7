/** 10,000 random commands for each of some seeds; see `StoreRounds`. */
import { it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as StoreRounds from "../support/StoreRounds.ts"

it.each([101, 102, 103, 104, 105])("the machine equals the model, seed %i", (seed) => {
  StoreRounds.run(seed, scaled(10_000))
})
