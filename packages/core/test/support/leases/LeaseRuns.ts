/**
 * Simulated runs that test `StateMachine.hasLeaseEnded`, for `leases.slow.test.ts`. A run combines the state
 * machine `Leases`, the faults of `LeasePlan`, and the clients and checks of `LeaseWorkload`.
 */
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as LeasePlan from "./LeasePlan.ts"
import * as LeaseWorkload from "./LeaseWorkload.ts"
import { Leases } from "./Leases.ts"

/**
 * Runs one simulation for each seed, and returns the leases that have expired in them. Throws if a lease has
 * expired too early or has lasted too long, or if one of the simulator's own properties does not hold.
 */
export const run = (seeds: {
  readonly first: number
  readonly last: number
}): ReadonlyArray<LeaseWorkload.ExpiredLease> => {
  const expired: Array<LeaseWorkload.ExpiredLease> = []
  for (let seed = seeds.first; seed <= seeds.last; seed++) {
    const { failure, history } = Simulation.run(Leases, LeaseWorkload.workload, LeasePlan.draw(String(seed)))
    if (failure !== undefined)
      throw new Error(`seed ${seed}: ${failure.property}: ${failure.message}`, { cause: failure })
    expired.push(...LeaseWorkload.findExpiredLeases(history))
  }
  return expired
}
