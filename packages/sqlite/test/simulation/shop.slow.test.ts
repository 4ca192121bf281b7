/** A database beside machines in memory, in the simulator. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as ShopRuns from "../support/ShopRuns.ts"

it.effect(
  "SQLite, machines in memory, timers and jobs pass power loss, snapshot transfers and restores",
  () =>
    Effect.gen(function* () {
      let missing: ReadonlyArray<string> = ShopRuns.situations
      yield* ShopRuns.simulate({
        runs: Math.max(100, scaled(20)),
        onRun: ({ counters, runs }) => {
          missing = ShopRuns.situations.filter((name) => counters[name] === 0)
          return missing.length > 0 || runs < scaled(20)
        }
      })
      assert.deepStrictEqual(missing, [])
    })
)
