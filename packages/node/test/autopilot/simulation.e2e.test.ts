/**
 * Runs the simulator on clusters that have the autopilot and no operator. Disks are replaced, nodes are
 * stopped, and the declared members (those that the cluster is meant to have) change.
 *
 * `AutopilotRuns.run` makes the checks for one seed, and returns a `failure` if one of them does not hold.
 * Its file describes the faults and the checks.
 */
import { expect, it } from "vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as AutopilotRuns from "../support/AutopilotRuns.ts"

/** A scaled-down run still needs seven seeds to come across each situation that the test counts. */
const runs = scaled(40, 7)

it(`the members end up as declared, and nothing is lost, with seeds 1 to ${runs}`, () => {
  /** How often a node has joined again with an empty disk, and how often one got an earlier disk back. */
  const disks = { wiped: 0, old: 0 }
  for (let seed = 1; seed <= runs; seed++) {
    const { counters, failure } = AutopilotRuns.run(seed)
    expect(failure?.message, `seed ${seed}`).toBeUndefined()
    disks.wiped += counters.wipedNodesAdded
    disks.old += counters.oldDisks
  }

  // Each situation must have occurred at least once, or the runs would prove nothing about it.
  // `AutopilotRuns.seen` counts the situations of all runs so far.
  for (const [what, count] of Object.entries({ ...disks, ...AutopilotRuns.seen }))
    expect(count, what).toBeGreaterThan(0)
  // `recovered` counts the runs that got as far as having exactly the declared members. Not every run can,
  // for example after a majority has lost its disks.
  expect(AutopilotRuns.seen.recovered).toBeGreaterThan(runs / 2)
})
