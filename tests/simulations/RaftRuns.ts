/**
 * The runs of `pnpm sim`, which test Raft itself with the key-value store on top. They check Raft's
 * invariants, that the clients' calls are linearizable, and that the cluster recovers. A seed gives the same
 * run here as there, so after a failure, `pnpm sim --seed S --runs 1` finds the fewest faults that cause it.
 * For a run under overload, add `--faults overload`.
 */
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as Struct from "effect/Struct"
import { machine, workload } from "../../packages/cli/src/sim/KvWorkload.ts"
import { makeDiskFor } from "../../packages/cli/src/sim/SimSettings.ts"
import type { Run } from "./Catalogue.ts"

const simulate = (faults: "swarm" | "overload", seed: number, trace: boolean) =>
  Simulation.runApplication(
    { machines: [machine], workloads: [workload] },
    DrawPlan.draw(String(seed), { faults }),
    { disks: makeDiskFor("mixed"), checksHandlers: true, trace }
  )

export const runWithFaults: Run = (seed, trace) => {
  const { counters, failure } = simulate("swarm", seed, trace)
  const reached = {
    ...Struct.pick(counters, [
      "truncations",
      "snapshotsInstalled",
      "jointChanges",
      "transfers",
      "leaseReads"
    ]),
    ...Struct.pick(counters, ["repeatsSuppressed", "wipedDisks", "segmentsRolled", "statesRecovered"])
  }
  return { failure, reached }
}

export const runWithOverload: Run = (seed, trace) => {
  const { counters, failure } = simulate("overload", seed, trace)
  return {
    failure,
    reached: Struct.pick(counters, ["rushCallsAnswered", "slowHandlers", "slowDisks", "pauses"])
  }
}
