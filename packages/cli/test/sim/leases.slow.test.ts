/**
 * Tests that the leases of the key-value store survive an overload, in a simulated cluster on virtual time.
 *
 * Each test runs a fixed plan from MildPlans.ts, in which _holders_ take leases and keep renewing them, while
 * the disks are slow or an _import_ keeps writing large values. The simulator fails the run if a holder loses
 * its lease although there was time to renew it. In the simulator's own tests of these plans, the holders
 * renew sessions. With the workload of `effect-raft sim`, they take the store's real leases.
 */
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import { expect, it } from "vitest"
import * as MildPlans from "../../../../tests/support/MildPlans.ts"
import { machine, workload } from "../../src/sim/KvWorkload.ts"

/**
 * A loose lower bound on the commands that the holders send, so that a run in which they do nothing cannot
 * pass. The smaller plan has 20 holders, for which this is three commands each.
 */
const minRenewals = 60

it.each(["leases on slow disks", "leases beside an import through a follower"] as const)(
  'no lease of the key-value store is lost in the plan "%s"',
  (planName) => {
    const plan = MildPlans.planOf(planName)
    const { counters, failure } = Simulation.runApplication(
      { machines: [machine], workloads: [workload] },
      plan
    )
    expect(failure?.message).toBeUndefined()
    expect(counters.renewals).toBeGreaterThan(minRenewals)
  }
)
