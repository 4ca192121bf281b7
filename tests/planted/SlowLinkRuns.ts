/** Simulated runs in which large commands on slow links keep a replaced leader in office. */
import { makeRng } from "@effect-raft/testing/Faults"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Plan, ScheduledFault } from "@effect-raft/testing/internal/simulation/Plan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import { Shelf } from "./Shelf.ts"
import { workload } from "./ShelfWorkload.ts"

const durationMillis = 5_000

/**
 * The leader's messages are lost, and it hears only from one follower. If that follower is forwarding a large
 * command, its bytes keep the leader in office, while the news of a successor waits behind them.
 */
export const drawMutedLeader = (seed: number): Plan => {
  const rng = makeRng(`${seed}/muted leader`)
  const plan = DrawPlan.faultFreePlan(String(seed), { durationMillis, size: 3, clients: 6 })
  const atMillis = rng.within([1_000, 1_500])
  const cut = (from: string, to: string): ScheduledFault => ({
    atMillis,
    forMillis: 3_000,
    fault: { _tag: "OneWay", from, to }
  })
  return {
    ...plan,
    requestTimeoutMillis: 100,
    notifyLost: false,
    network: { ...plan.network, bytesPerSecond: 150_000 },
    config: { ...plan.config, leaseReads: rng.happens(0.5) },
    faults: [
      { atMillis: 800, forMillis: 0, fault: { _tag: "Transfer", to: "n1" } },
      cut("n1", "n2"),
      cut("n1", "n3"),
      cut("n3", "n1")
    ]
  }
}

/** A run has a few large commands. Their comparison fails, so that the state and the replies stay small. */
export const run = (plan: Plan) => {
  const next: typeof workload.next = (turn) =>
    turn.rng.happens(1 / plan.operationsPerSecond)
      ? { _tag: "Cas", key: "large", expected: "x".repeat(turn.rng.within([40_000, 400_000])), value: "" }
      : workload.next(turn)
  return Simulation.run(Shelf, { ...workload, next }, plan)
}
