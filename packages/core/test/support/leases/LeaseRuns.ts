/** Simulates clusters with leases, one run for each seed. */
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as LeasePlan from "./LeasePlan.ts"
import * as LeaseWorkload from "./LeaseWorkload.ts"
import { Leases } from "./Leases.ts"

/**
 * Returns the leases that ended. Throws if one ended early or never, or if another property does not hold.
 */
export const run = (seeds: {
  readonly first: number
  readonly last: number
}): ReadonlyArray<LeaseWorkload.Ended> => {
  const ended: Array<LeaseWorkload.Ended> = []
  for (let seed = seeds.first; seed <= seeds.last; seed++) {
    const { failure, history } = Simulation.run(Leases, LeaseWorkload.workload, LeasePlan.draw(String(seed)))
    if (failure !== undefined)
      throw new Error(`seed ${seed}: ${failure.property}: ${failure.message}`, { cause: failure })
    ended.push(...LeaseWorkload.endedIn(history))
  }
  return ended
}
