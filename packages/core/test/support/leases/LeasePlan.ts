/**
 * Draws the _plans_ for simulated runs with leases: the cluster's size and settings, and the schedule of its
 * faults. `LeaseRuns` uses them.
 *
 * The faults are those that could make a lease too short or too long: wall clocks are wrong and jump,
 * monotonic clocks run up to 1 % fast or slow, leaders change, and nodes restart, often from a snapshot. The
 * faults end before the clients stop, so that there is a calm period in which abandoned leases must expire.
 */
import type { NodeId } from "../../../src/internal/raft/model/NodeId.ts"
import { Rng, hashText } from "@effect-raft/testing/internal/Rng"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Fault, Plan, ScheduledFault } from "@effect-raft/testing/internal/simulation/Plan"

const electionTimeoutMillis = 200

// Except for the wrong clocks at the start, all faults begin and end between these two times.
const faultsBeginMillis = 300
const faultsEndMillis = 2_500

const maxFaultDurationMillis = 800

/** The start of the calm period. By then, the cluster has had time to elect a leader that stays in office. */
export const calmFromMillis = faultsEndMillis + 4 * electionTimeoutMillis

/** The calm period is longer than the 900 ms or so for which `LeaseWorkload` lets an abandoned lease last. */
const durationMillis = calmFromMillis + 1_200

/** The plan for a seed. Changing the order of the random draws would change the run of every seed. */
export const draw = (seed: string): Plan => {
  const rng = new Rng()
  rng.reset(hashText(`${seed}/leases`), 0)
  const size = rng.oneOf([1, 3, 3, 3, 5])
  const nodes = Array.from({ length: size }, (_, index) => `n${index + 1}`)
  const plan = DrawPlan.faultFreePlan(seed, { size, durationMillis, clients: 3, operationsPerSecond: 60 })
  return {
    ...plan,
    requestTimeoutMillis: 300,
    interleave: rng.happens(0.5),
    network: {
      ...plan.network,
      // Each pair is the shortest and the longest delay of a message.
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
      // The last value is more entries than a run has.
      snapshotEveryEntries: rng.oneOf([10, 40, 1_000_000]),
      snapshotTrailingEntries: rng.oneOf([0, 3]),
      heartbeatIntervalMillis: 40,
      electionTimeoutMillis
    },
    driftPerMille: nodes.map(() => rng.within([-10, 10])),
    faults: [...nodes.map((node) => wrongClockAtStart(rng, node)), ...drawFaults(rng, nodes)]
  }
}

const wrongClockAtStart = (rng: Rng, node: NodeId): ScheduledFault => ({
  atMillis: 0,
  forMillis: 0,
  fault: clockJump(rng, node)
})

/** Moves the node's wall clock forwards or backwards, by up to 0.1, 1 or 100 seconds. */
const clockJump = (rng: Rng, node: NodeId): Fault => {
  const maxJumpMillis = rng.oneOf([100, 1_000, 100_000])
  return { _tag: "ClockJump", node, byMillis: rng.within([-maxJumpMillis, maxJumpMillis]) }
}

/** Faults at random intervals. They may overlap. */
const drawFaults = (rng: Rng, nodes: ReadonlyArray<NodeId>): ReadonlyArray<ScheduledFault> => {
  const meanIntervalMillis = rng.oneOf([100, 300, 1_000])
  const faults: Array<ScheduledFault> = []
  let atMillis = faultsBeginMillis
  while (atMillis < faultsEndMillis) {
    const forMillis = Math.min(rng.within([1, maxFaultDurationMillis]), faultsEndMillis - atMillis)
    faults.push({ atMillis, forMillis, fault: drawFault(rng, nodes) })
    atMillis += rng.within([1, 2 * meanIntervalMillis])
  }
  return faults
}

const drawFault = (rng: Rng, nodes: ReadonlyArray<NodeId>): Fault => {
  // "leader" stands for whichever node leads when the fault begins.
  const node = rng.happens(0.6) ? "leader" : rng.oneOf(nodes)
  return rng.oneOf<Fault>([
    // A clock jump is three times as likely as each of the other faults.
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
