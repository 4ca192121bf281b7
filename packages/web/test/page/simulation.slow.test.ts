/**
 * Real pages, web servers and nodes under faults, on virtual time. `support/simulation/Model.ts` has the
 * checks, and `tests/planted/PageBugs.ts` the bugs that they must detect. A run depends only on its machine
 * and its seed.
 */
import { assert, describe, it } from "vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import { Coverage } from "../support/simulation/Coverage.ts"
import { run } from "../support/simulation/Run.ts"

const listSeeds = (count: number) => Array.from({ length: count }, (_, at) => at + 1)

const runs = listSeeds(scaled(8)).flatMap((seed) =>
  (["in memory", "in SQL"] as const).map((kind) => ({ kind, seed }))
)

describe("simulated pages", () => {
  const coverage = new Coverage()

  it.each(runs)(
    "show only states that have existed, in order, with their resolved commands: $kind, seed $seed",
    async ({ kind, seed }) => {
      await run(kind, seed, coverage)
    }
  )

  it("have met every situation in the runs above", () => {
    assert.deepEqual(coverage.listMissing(), [])
  })

  it.each(listSeeds(scaled(1, 0)))("show the same in a second run of seed %i", async (seed) => {
    const first = await run("in SQL", seed, new Coverage())
    assert.deepEqual(await run("in SQL", seed, new Coverage()), first)
  })
})
