/** Clusters with the autopilot and without an operator, under simulated faults. */
import { expect, it } from "vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as AutopilotRuns from "../support/AutopilotRuns.ts"

const runs = scaled(40, 7)

it(`the members end up as declared, and nothing is lost, with seeds 1 to ${runs}`, () => {
  const disks = { wiped: 0, old: 0 }
  for (let seed = 1; seed <= runs; seed++) {
    const { counters, failure } = AutopilotRuns.run(seed)
    expect(failure?.message, `seed ${seed}`).toBeUndefined()
    disks.wiped += counters.wipedNodesAdded
    disks.old += counters.oldDisks
  }
  // Otherwise the runs would show nothing.
  for (const [what, count] of Object.entries({ ...disks, ...AutopilotRuns.seen }))
    expect(count, what).toBeGreaterThan(0)
  expect(AutopilotRuns.seen.recovered).toBeGreaterThan(runs / 2)
})
