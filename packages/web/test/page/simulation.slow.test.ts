/**
 * Runs real page clients, web servers and nodes under random faults, on virtual time. A run fails if a page
 * shows answers that belong to no single state of the state machine, goes back to an older state, or lacks
 * the effect of a command that has resolved.
 *
 * `support/simulation/Model.ts` has these checks. `tests/planted/PageBugs.ts` lists deliberate bugs that they
 * must detect. A run depends only on its seed and on the kind of its state machine, so a failure can be
 * repeated.
 */
import { assert, describe, it } from "vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import { Coverage } from "../support/simulation/Coverage.ts"
import { run } from "../support/simulation/Run.ts"

const listSeeds = (count: number) => Array.from({ length: count }, (_, index) => index + 1)

/** Each seed runs with both kinds of state machine. `scaled` multiplies their number by `TEST_SCALE`. */
const runs = listSeeds(scaled(8)).flatMap((seed) =>
  (["in memory", "in SQL"] as const).map((kind) => ({ kind, seed }))
)

describe("simulated pages", () => {
  /**
   * Records which situations, such as a new leader or a dropped socket, have occurred in any of the `runs`.
   */
  const coverage = new Coverage()

  it.each(runs)(
    "show only states that have existed, in order, with their resolved commands: $kind, seed $seed",
    async ({ kind, seed }) => {
      await run(kind, seed, coverage)
    }
  )

  // A check that never meets its situation would pass without showing anything. This test needs the runs
  // above.
  it("have met every situation that Coverage lists", () => {
    assert.deepEqual(coverage.listMissing(), [])
  })

  // At a small scale, this test has no seed, and is left out.
  it.each(listSeeds(scaled(1, 0)))("show exactly the same when seed %i is run twice", async (seed) => {
    const first = await run("in SQL", seed, new Coverage())
    assert.deepEqual(await run("in SQL", seed, new Coverage()), first)
  })
})
