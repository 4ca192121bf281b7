/**
 * Plans for leases: wall clocks are wrong and jump, monotonic clocks run up to 1 % fast or slow, leaders change, nodes
 * restart, and snapshots are frequent. The faults end before the clients do, so that there is time for leases to end.
 */
import type { NodeId } from "../../src/internal/model/NodeId.ts"
import { Dice, hashText } from "@effect-raft/testing/internal/network/LinkFaults"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Fault, Plan, ScheduledFault } from "@effect-raft/testing/internal/simulation/Plan"

const faultsEndMillis = 2_500

/** From then on, one leader is in office. */
export const calmFromMillis = faultsEndMillis + 800

const durationMillis = calmFromMillis + 1_200

export const draw = (seed: string): Plan => {
  const dice = new Dice()
  dice.reset(hashText(`${seed}/leases`), 0)
  const size = dice.oneOf([1, 3, 3, 3, 5])
  const nodes = Array.from({ length: size }, (_, at) => `n${at + 1}`)
  const plan = DrawPlan.faultFreePlan(seed, { size, durationMillis, clients: 3, operationsPerSecond: 60 })
  return {
    ...plan,
    requestTimeoutMillis: 300,
    interleave: dice.happens(0.5),
    network: {
      ...plan.network,
      delayMillis: dice.oneOf([
        [0, 0],
        [1, 1],
        [0, 10]
      ] as const)
    },
    config: {
      ...plan.config,
      preVote: dice.happens(0.7),
      checkQuorum: dice.happens(0.7),
      snapshotEveryEntries: dice.oneOf([10, 40, 1_000_000]),
      snapshotTrailingEntries: dice.oneOf([0, 3]),
      heartbeatIntervalMillis: 40,
      electionTimeoutMillis: 200
    },
    driftPerMille: nodes.map(() => dice.within([-10, 10])),
    faults: [...nodes.map((node) => wrongClock(dice, node)), ...drawFaults(dice, nodes)]
  }
}

const wrongClock = (dice: Dice, node: NodeId): ScheduledFault => ({
  atMillis: 0,
  forMillis: 0,
  fault: clockJump(dice, node)
})

const clockJump = (dice: Dice, node: NodeId): Fault => {
  const mostMillis = dice.oneOf([100, 1_000, 100_000])
  return { _tag: "ClockJump", node, byMillis: dice.within([-mostMillis, mostMillis]) }
}

const drawFaults = (dice: Dice, nodes: ReadonlyArray<NodeId>): ReadonlyArray<ScheduledFault> => {
  const everyMillis = dice.oneOf([100, 300, 1_000])
  const faults: Array<ScheduledFault> = []
  for (let at = 300; at < faultsEndMillis; at += dice.within([1, 2 * everyMillis])) {
    const forMillis = Math.min(dice.within([1, 800]), faultsEndMillis - at)
    faults.push({ atMillis: at, forMillis, fault: drawFault(dice, nodes) })
  }
  return faults
}

const drawFault = (dice: Dice, nodes: ReadonlyArray<NodeId>): Fault => {
  const node = dice.happens(0.6) ? "leader" : dice.oneOf(nodes)
  return dice.oneOf<Fault>([
    clockJump(dice, dice.oneOf(nodes)),
    clockJump(dice, dice.oneOf(nodes)),
    clockJump(dice, dice.oneOf(nodes)),
    { _tag: "Transfer", to: null },
    { _tag: "Restart", node },
    { _tag: "Crash", node, keepsUnsynced: dice.happens(0.5) },
    { _tag: "Isolate", node },
    { _tag: "Pause", node }
  ])
}
