/** The holders of this workload take the store's own leases, unlike those in the simulator's tests. */
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import { expect, it } from "vitest"
import * as MildPlans from "../../../../tests/support/MildPlans.ts"
import { machine, workload } from "../../src/sim/KvWorkload.ts"

it.each(["leases on slow disks", "leases beside an import through a follower"] as const)(
  "the store keeps %s",
  (name) => {
    const plan = MildPlans.planOf(name)
    const { counters, failure } = Simulation.runApplication(
      { machines: [machine], workloads: [workload] },
      plan
    )
    expect(failure?.message).toBeUndefined()
    expect(counters.renewals).toBeGreaterThan(60)
  }
)
