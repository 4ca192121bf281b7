/**
 * Simulates a SQL machine and two in-memory state machines in one log, with timers and jobs that connect them
 * (see `support/Shop.ts`). Each run has random calls and faults, and fails if it violates a safety property
 * or one of the invariants in `support/ShopRuns.ts`.
 *
 * A run in which nothing interesting happens passes too. So the test also requires that the runs together
 * reach each of `ShopRuns.situations`, such as a restored backup.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as ShopRuns from "../support/ShopRuns.ts"

const minRuns = scaled(20)
/** After `minRuns`, the simulation continues only while a situation has not been reached. */
const maxRuns = Math.max(100, minRuns)

it.effect(
  "SQL and in-memory state machines with timers and jobs keep their invariants through power loss, snapshot transfers and restores",
  () =>
    Effect.gen(function* () {
      let notReached: ReadonlyArray<string> = ShopRuns.situations
      yield* ShopRuns.simulate({
        runs: maxRuns,
        onRun: ({ counters, runs }) => {
          notReached = ShopRuns.situations.filter((name) => counters[name] === 0)
          const shouldContinue = notReached.length > 0 || runs < minRuns
          return shouldContinue
        }
      })
      assert.deepStrictEqual(notReached, [])
    })
)
