/**
 * Draws the faults of a swarm plan for `DrawPlan`. The _main faults_ hit the network, the processes and the
 * disks, and each run gets only a random subset of their kinds. Some runs also get wrong clocks, a faulty
 * peer, or restarts with other data.
 *
 * The order of the draws from one generator is part of what a seed means. The main faults use the plan's
 * generator, and each addition has its own. A value that is listed several times in `rng.oneOf` is that much
 * more likely.
 */
import { NodeId } from "@effect-raft/core/Identity"
import { type Rng, makeRng } from "../Rng.ts"
import { type Fault, namesOf, type Plan, type ScheduledFault, type Victim, withFaults } from "./Plan.ts"

// --- the main faults -----------------------------------------------------------------------------------

export const drawFaults = (
  rng: Rng,
  nodes: ReadonlyArray<NodeId>,
  durationMillis: number
): Array<ScheduledFault> => {
  const { kinds, meanGapMillis, durations, victim } = drawFaultMix(rng, nodes)
  const faults: Array<ScheduledFault> = []
  if (kinds.length === 0) return faults
  // The first election usually needs the first second, so the first fault may come before or after it.
  for (let at = rng.within([0, 1_500]); at < durationMillis; at += rng.within([1, 2 * meanGapMillis])) {
    const forMillis = rng.within(rng.oneOf(durations))
    const drawFault = rng.oneOf(kinds)
    faults.push({ atMillis: at, forMillis, fault: drawFault(rng, nodes, victim) })
  }
  return faults
}

/** Which faults a run has, how often, for how long, and at which nodes. */
interface FaultMix {
  readonly kinds: ReadonlyArray<FaultKind>
  /** The mean time between the starts of two faults. Faults may overlap. */
  readonly meanGapMillis: number
  /** A fault's duration is drawn from one of these ranges, in milliseconds. */
  readonly durations: ReadonlyArray<readonly [least: number, most: number]>
  /** Draws the node that a fault affects. */
  readonly victim: () => Victim
}

const drawFaultMix = (rng: Rng, nodes: ReadonlyArray<NodeId>): FaultMix =>
  rng.happens(0.4) ? drawLeaderMix(rng, nodes) : drawSwarmMix(rng, nodes)

/** Mostly isolates, pauses or crashes the leader, often for long enough that another node replaces it. */
const drawLeaderMix = (rng: Rng, nodes: ReadonlyArray<NodeId>): FaultMix => ({
  kinds: [isolate, crash, rng.oneOf([isolate, crash, pause])],
  meanGapMillis: rng.oneOf([300, 600, 1_200]),
  durations: [[1, rng.oneOf([1_000, 2_000])]],
  victim: victimDrawer(rng, nodes, 0.75)
})

/** A random subset of `faultKinds`, which may be empty. */
const drawSwarmMix = (rng: Rng, nodes: ReadonlyArray<NodeId>): FaultMix => {
  const shareOfKinds = rng.oneOf([0.1, 0.35])
  return {
    kinds: faultKinds.filter(() => rng.happens(shareOfKinds)),
    meanGapMillis: rng.oneOf([200, 500, 1_000, 2_000]),
    durations: rng.oneOf([[short], [medium], [long], [short, medium, long]]),
    victim: victimDrawer(rng, nodes, rng.oneOf([0, 0.5, 0.9]))
  }
}

/** With the probability `leaderShare`, the victim is whichever node leads when the fault begins. */
const victimDrawer =
  (rng: Rng, nodes: ReadonlyArray<NodeId>, leaderShare: number): FaultMix["victim"] =>
  () =>
    rng.happens(leaderShare) ? "leader" : rng.oneOf(nodes)

// Ranges for the duration of a fault, in milliseconds: far below, around and above the default election
// timeout.
const short = [1, 50] as const
const medium = [50, 800] as const
const long = [600, 4_000] as const

/** Draws one fault of a particular kind. `Plan.Fault` describes the kinds. */
type FaultKind = (rng: Rng, nodes: ReadonlyArray<NodeId>, victim: () => Victim) => Fault

const isolate: FaultKind = (_rng, _nodes, victim) => ({ _tag: "Isolate", node: victim() })

const pause: FaultKind = (_rng, _nodes, victim) => ({ _tag: "Pause", node: victim() })

const crash: FaultKind = (rng, _nodes, victim) => ({
  _tag: "Crash",
  node: victim(),
  keepsUnsynced: rng.happens(0.5)
})

const faultKinds: ReadonlyArray<FaultKind> = [
  (rng, nodes) => ({ _tag: "Partition", groups: drawGroups(rng, nodes) }),
  (rng, nodes, victim) => ({ _tag: "OneWay", from: victim(), to: rng.oneOf(nodes) }),
  isolate,
  (rng, nodes) => ({
    _tag: "Flap",
    one: rng.oneOf(nodes),
    other: rng.oneOf(nodes),
    periodMillis: rng.within([5, 400])
  }),
  crash,
  () => ({ _tag: "Blackout" }),
  (_rng, _nodes, victim) => ({ _tag: "Restart", node: victim() }),
  pause,
  (rng, _nodes, victim) => ({
    _tag: "SlowDisk",
    node: victim(),
    latencyMillis: rng.within([1, 300])
  }),
  (_rng, _nodes, victim) => ({ _tag: "HangingDisk", node: victim() }),
  (rng, _nodes, victim) => ({
    _tag: "FailingWrite",
    node: victim(),
    keepsUnsynced: rng.happens(0.5)
  }),
  (rng, nodes) => ({
    _tag: "ClockJump",
    node: rng.oneOf(nodes),
    byMillis: rng.within([-100_000, 100_000])
  }),
  () => ({ _tag: "Storm" })
]

/** The sides of a partition. Each node is put on one of two or three sides, so all may end up on the same. */
const drawGroups = (rng: Rng, nodes: ReadonlyArray<NodeId>): ReadonlyArray<ReadonlyArray<NodeId>> => {
  const groups: [Array<NodeId>, Array<NodeId>, Array<NodeId>] = [[], [], []]
  const groupCount = rng.within([2, 3])
  for (const node of nodes) groups[rng.within([0, groupCount - 1])]!.push(node)
  return groups.filter((group) => group.length > 0)
}

// --- wrong clocks --------------------------------------------------------------------------------------

const hourMillis = 3_600_000

/**
 * Makes the wall clocks of one or more nodes so wrong that voters refuse candidates because of their clocks.
 * Half of the wrong clocks are never corrected, and the cluster must recover all the same. Unless
 * `wrongClocks` decides, a tenth of the runs have them.
 */
export const withWrongClocks = (plan: Plan, wrongClocks: boolean | undefined): Plan => {
  const rng = makeRng(`${plan.seed}/clocks`)
  // This is drawn even if `wrongClocks` decides, so that it doesn't affect the later draws.
  const isDrawn = rng.happens(0.1)
  if (!(wrongClocks ?? isDrawn)) return plan
  const jumps = drawSomeNodes(rng, plan.size, 0.25).flatMap((node) => {
    const jump = (atMillis: number, byMillis: number): ScheduledFault => ({
      atMillis,
      forMillis: 0,
      fault: { _tag: "ClockJump", node, byMillis }
    })
    // A day behind, an hour ahead, or a year ahead.
    const byMillis = rng.oneOf([-24, 1, 365 * 24, 365 * 24]) * hourMillis
    const atMillis = rng.happens(0.5) ? 0 : rng.within([0, plan.durationMillis])
    const correction = jump(rng.within([atMillis, plan.durationMillis]), -byMillis)
    return rng.happens(0.5) ? [jump(atMillis, byMillis), correction] : [jump(atMillis, byMillis)]
  })
  return withFaults(plan, jumps)
}

/** One random node, and each of the others with the probability `shareOfOthers`. */
const drawSomeNodes = (rng: Rng, size: number, shareOfOthers: number): ReadonlyArray<NodeId> => {
  const chosenIndex = rng.within([0, size - 1])
  return namesOf(size).filter((_, nodeIndex) => nodeIndex === chosenIndex || rng.happens(shareOfOthers))
}

// --- faulty peers --------------------------------------------------------------------------------------

/**
 * In a fifth of the runs, adds a faulty peer: a process that is not a member and repeatedly sends messages to
 * the leader or to one node.
 */
export const withFaultyPeers = (plan: Plan): Plan => {
  const rng = makeRng(`${plan.seed}/outsiders`)
  if (!rng.happens(0.2)) return plan
  const bursts: Array<ScheduledFault> = []
  for (let at = rng.within([0, 2_000]); at < plan.durationMillis; at += rng.within([100, 4_000])) {
    const to = rng.happens(0.4) ? "leader" : NodeId.make(`n${rng.within([1, plan.size])}`)
    const fault = { _tag: "Outsider", to, seed: rng.within([0, 1_000_000]) } as const
    bursts.push({ atMillis: at, forMillis: rng.within([10, 1_000]), fault })
  }
  return withFaults(plan, bursts)
}

// --- restarts with other data --------------------------------------------------------------------------

/**
 * Adds two kinds of restarts, each to a fifth of the runs: with options that name different members than the
 * node's log, and with an empty disk.
 */
export const withRestarts = (plan: Plan): Plan => {
  const nodes = namesOf(plan.size)
  const otherMemberRestarts = drawRestarts(plan, "members", (rng) => ({
    _tag: "OtherMembers",
    node: rng.happens(0.4) ? "leader" : NodeId.make(`n${rng.within([1, plan.size])}`),
    members: nodes.filter(() => rng.happens(0.5))
  }))
  const wipes = drawRestarts(plan, "wipes", (rng) => {
    // Usually one disk is wiped. Sometimes a majority is, after which there can be no leader.
    const shareOfOthers = rng.happens(0.1) ? 0.7 : 0
    return { _tag: "Wipe", nodes: drawSomeNodes(rng, plan.size, shareOfOthers) }
  })
  return withFaults(plan, [
    ...otherMemberRestarts,
    ...wipes.flatMap((wipe) => [wipe, ...drawOldDisks(plan, wipe)])
  ])
}

/** After half of the wipes, the nodes get their previous disks back, within two seconds of their restart. */
const drawOldDisks = (
  plan: Plan,
  { atMillis, fault, forMillis }: ScheduledFault
): ReadonlyArray<ScheduledFault> => {
  const rng = makeRng(`${plan.seed}/old disks/${atMillis}`)
  if (fault._tag !== "Wipe" || !rng.happens(0.5)) return []
  return fault.nodes.map((node) => ({
    atMillis: Math.min(atMillis + forMillis + rng.within([1, 2_000]), plan.durationMillis),
    forMillis: rng.within([1, 300]),
    fault: { _tag: "OldDisk", node }
  }))
}

/** In a fifth of the runs, schedules a fault from `drawFault` every few seconds. Otherwise returns none. */
const drawRestarts = (
  plan: Plan,
  seedSuffix: string,
  drawFault: (rng: Rng) => Fault
): ReadonlyArray<ScheduledFault> => {
  const rng = makeRng(`${plan.seed}/${seedSuffix}`)
  const faults: Array<ScheduledFault> = []
  if (!rng.happens(0.2)) return faults
  for (let at = rng.within([500, 3_000]); at < plan.durationMillis; at += rng.within([500, 5_000])) {
    faults.push({ atMillis: at, forMillis: rng.within([1, 1_000]), fault: drawFault(rng) })
  }
  return faults
}
