/**
 * Plans for leases: wall clocks are wrong and jump, monotonic clocks run up to 1 % fast or slow, leaders
 * change, nodes restart, and snapshots are frequent. The faults end before the clients do, so that there is
 * time for leases to end.
 */
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { Rng, hashText } from "@effect-raft/testing/internal/Rng"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Fault, Plan, ScheduledFault } from "@effect-raft/testing/internal/simulation/Plan"

const faultsEndMillis = 2_500

/** From then on, one leader is in office. */
export const calmFromMillis = faultsEndMillis + 800

const durationMillis = calmFromMillis + 1_200

export const draw = (seed: string): Plan => {
  const rng = new Rng()
  rng.reset(hashText(`${seed}/leases`), 0)
  const size = rng.oneOf([1, 3, 3, 3, 5])
  const nodes = Array.from({ length: size }, (_, at) => `n${at + 1}`)
  const plan = DrawPlan.faultFreePlan(seed, { size, durationMillis, clients: 3, operationsPerSecond: 60 })
  return {
    ...plan,
    requestTimeoutMillis: 300,
    interleave: rng.happens(0.5),
    network: {
      ...plan.network,
      delayMillis: rng.oneOf([
        [0, 0],
        [1, 1],
        [0, 10]
      ] as const)
    },
    config: {
      ...plan.config,
      preVote: rng.happens(0.7),
      checkQuorum: rng.happens(0.7),
      snapshotEveryEntries: rng.oneOf([10, 40, 1_000_000]),
      snapshotTrailingEntries: rng.oneOf([0, 3]),
      heartbeatIntervalMillis: 40,
      electionTimeoutMillis: 200
    },
    driftPerMille: nodes.map(() => rng.within([-10, 10])),
    faults: [...nodes.map((node) => wrongClock(rng, node)), ...drawFaults(rng, nodes)]
  }
}

const wrongClock = (rng: Rng, node: NodeId): ScheduledFault => ({
  atMillis: 0,
  forMillis: 0,
  fault: clockJump(rng, node)
})

const clockJump = (rng: Rng, node: NodeId): Fault => {
  const mostMillis = rng.oneOf([100, 1_000, 100_000])
  return { _tag: "ClockJump", node, byMillis: rng.within([-mostMillis, mostMillis]) }
}

const drawFaults = (rng: Rng, nodes: ReadonlyArray<NodeId>): ReadonlyArray<ScheduledFault> => {
  const everyMillis = rng.oneOf([100, 300, 1_000])
  const faults: Array<ScheduledFault> = []
  for (let at = 300; at < faultsEndMillis; at += rng.within([1, 2 * everyMillis])) {
    const forMillis = Math.min(rng.within([1, 800]), faultsEndMillis - at)
    faults.push({ atMillis: at, forMillis, fault: drawFault(rng, nodes) })
  }
  return faults
}

const drawFault = (rng: Rng, nodes: ReadonlyArray<NodeId>): Fault => {
  const node = rng.happens(0.6) ? "leader" : rng.oneOf(nodes)
  return rng.oneOf<Fault>([
    clockJump(rng, rng.oneOf(nodes)),
    clockJump(rng, rng.oneOf(nodes)),
    clockJump(rng, rng.oneOf(nodes)),
    { _tag: "Transfer", to: null },
    { _tag: "Restart", node },
    { _tag: "Crash", node, keepsUnsynced: rng.happens(0.5) },
    { _tag: "Isolate", node },
    { _tag: "Pause", node }
  ])
}
