/**
 * Simulated runs that test `StateMachine.hasLeaseEnded`: a lease must not end early, and must end when its
 * holder stops renewing it, even though the nodes' clocks are wrong. A run combines the state machine
 * `Leases`, the faults of `LeasePlan`, and the clients and checks of `LeaseWorkload`.
 */
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as LeasePlan from "./LeasePlan.ts"
import * as LeaseWorkload from "./LeaseWorkload.ts"
import { Leases } from "./Leases.ts"

export const run = (seed: number, trace: boolean) => {
  const plan = LeasePlan.draw(String(seed))
  const { failure, history } = Simulation.run(Leases, LeaseWorkload.workload, plan, { trace })
  return { failure, reached: { expiredLeases: LeaseWorkload.findExpiredLeases(history).length } }
}
