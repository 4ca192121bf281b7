/**
 * The model test of workflows' lifetimes, which `support/lifetimes/LifetimeRuns.ts` describes. This file
 * chooses the seeds, and checks that the runs have done enough. `tests/planted/LifetimeBugs.ts` shows that
 * the test fails without each of the rules.
 *
 * A failure prints the history of its run. `TEST_SCALE=20` runs 200 seeds, of which `-t "seed 7$"` picks one.
 */
import { assert, describe, it } from "vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as LifetimeRuns from "../support/lifetimes/LifetimeRuns.ts"

/** `TEST_SCALE` can raise the number of seeds, but not lower it. */
const seeds = Array.from({ length: scaled(10, 10) }, (_, index) => index + 1)

/** The rules would also hold if nothing had happened. So each of these must occur in some run. */
const situations = [
  ...["own child", "shared child", "detached child", "approval", "job"],
  ...["retry", "retry from the start", "interrupt", "delete", "delete with force"],
  ...["expiry", "start of a deleted key", "deleted key used again"],
  ...["kill", "stop", "step repeated after a fault"],
  ...["restart right after an interrupt", "restart while an interrupt is handled"]
]

/** Most runs lack these, so a change of the code could remove them from a few seeds by chance. */
const rareSituations = ["nested child", "child restarted in place", "result for a deleted workflow"]

describe("with random workflows, operations and crashes on three nodes", () => {
  const reports = new Map<number, Promise<LifetimeRuns.Report>>()
  const reportOf = (seed: number) => {
    if (!reports.has(seed)) reports.set(seed, LifetimeRuns.run(seed))
    return reports.get(seed)!
  }

  it.each(seeds)("the rules for lifetimes hold with seed %i", async (seed) => {
    const { failure } = await reportOf(seed)
    if (failure !== undefined) assert.fail(failure.message)
  })

  it("the seeds draw each situation, such as a node's restart after an interrupt", async () => {
    const seen: Array<string> = []
    for (const seed of seeds) seen.push(...(await reportOf(seed)).seen)
    const expected = seeds.length < 100 ? situations : [...situations, ...rareSituations]
    assert.deepEqual(
      expected.filter((situation) => !seen.includes(situation)),
      []
    )
  })
})
