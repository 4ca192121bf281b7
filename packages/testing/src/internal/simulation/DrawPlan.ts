/**
 * Derives the `Plan` of a simulated run from its seed: the size and the settings of the cluster, its network,
 * and which faults happen when.
 *
 * The default is _swarm testing_: each run gets only a random subset of the kinds of faults. A run with all
 * of them at once would rarely make progress, and so would miss bugs that need a few particular ones.
 *
 * The order of the draws from one generator is part of what a seed means, so an added or moved draw changes
 * the plans of all seeds. That is why many parts of a plan have a generator of their own, such as
 * `${seed}/sessions`. A value that is listed several times in `rng.oneOf` is that much more likely.
 */
import { NodeId } from "@effect-raft/core/Identity"
import { type Rng, makeRng } from "../Rng.ts"
import { withBackups, withNewVoters, withOperators } from "./DrawOperators.ts"
import * as DrawOverload from "./DrawOverload.ts"
import { type Fault, namesOf, type Plan, type ScheduledFault, type Victim, withFaults } from "./Plan.ts"
import { defaultPreemptAfterSteps } from "../time/VirtualRuntime.ts"

/** Values that the caller fixes. The others are derived from the seed. */
export interface Bounds {
  readonly durationMillis?: number | undefined
  readonly size?: number | undefined
  readonly clients?: number | undefined
  readonly operationsPerSecond?: number | undefined
  /** Interval of heartbeats. The election timeout becomes at least five times as long. */
  readonly heartbeatIntervalMillis?: number | undefined
  /**
   * Which faults the run has:
   *
   * - "swarm", the default: a random subset of the kinds of faults.
   * - "overload": load spikes, pauses and slowness (see `DrawOverload`).
   * - "none": no faults.
   */
  readonly faults?: "swarm" | "overload" | "none" | undefined
  /**
   * Whether the nodes keep their states in simulated files. Default: in a quarter of the runs with faults.
   */
  readonly withDatabase?: boolean | undefined
  /** Whether wall clocks are wrong by up to a year. Default: in a tenth of the runs with faults. */
  readonly wrongClocks?: boolean | undefined
  /** The number of nodes that are in no cluster until an operator adds them. */
  readonly spares?: number | undefined
  /**
   * If false, the plan has no rounds in which an operator replaces the voters (see `withNewVoters`). Default:
   * a quarter of the runs have them.
   */
  readonly replacesVoters?: false
}

/** The plan for a seed. The same seed and bounds give the same plan. */
export const draw = (seed: string, bounds: Bounds = {}): Plan => {
  const plan = drawWithDefaultTiming(seed, bounds)
  const { heartbeatIntervalMillis } = bounds
  if (heartbeatIntervalMillis === undefined) return plan
  // The election timeout keeps its default unless the heartbeats are too slow for it.
  const electionTimeoutMillis = Math.max(defaultElectionTimeoutMillis, 5 * heartbeatIntervalMillis)
  return { ...plan, config: { ...plan.config, heartbeatIntervalMillis, electionTimeoutMillis } }
}

const defaultElectionTimeoutMillis = 500

const drawWithDefaultTiming = (seed: string, bounds: Bounds): Plan => {
  switch (bounds.faults ?? "swarm") {
    case "swarm":
      return drawSwarmPlan(seed, bounds)
    case "overload":
      return drawOverloadPlan(seed, bounds)
    case "none":
      return faultFreePlan(seed, bounds)
  }
}

/**
 * Three quarters of these plans are _mild_: they have only everyday conditions, and the run is also judged on
 * its progress. That needs a majority that can do without one slow node, and the default timeouts. The other
 * plans add overload to the faults of a swarm plan.
 */
const drawOverloadPlan = (seed: string, bounds: Bounds): Plan => {
  const rng = makeRng(`${seed}/kind`)
  const size = bounds.size ?? rng.oneOf([3, 3, 5])
  const canBeMild = size >= 3 && bounds.heartbeatIntervalMillis === undefined
  return rng.happens(0.75) && canBeMild
    ? DrawOverload.withMildFaults(faultFreePlan(seed, { ...bounds, size }))
    : DrawOverload.amongFaults(drawSwarmPlan(seed, bounds))
}

const drawSwarmPlan = (seed: string, bounds: Bounds): Plan => {
  const rng = makeRng(`${seed}/plan`)
  const size = bounds.size ?? rng.oneOf([1, 2, 3, 3, 3, 4, 5, 5, 7])
  const nodes = namesOf(size)
  const durationMillis = bounds.durationMillis ?? rng.within([5_000, 20_000])
  const isUnreliable = rng.happens(0.6)
  let plan: Plan = {
    seed,
    size,
    durationMillis,
    clients: bounds.clients ?? rng.within([1, 6]),
    operationsPerSecond: bounds.operationsPerSecond ?? rng.oneOf([5, 20, 50, 100]),
    requestTimeoutMillis: rng.oneOf([100, 1_000, 60_000]),
    sessions: drawSessions(seed),
    interleave: rng.happens(0.5),
    preemptAfterSteps: drawPreemption(seed),
    network: {
      delayMillis: rng.oneOf([
        [0, 0],
        [1, 1],
        [0, 10],
        [1, 26],
        [0, 60],
        [0, 300]
      ] as const),
      loss: isUnreliable ? rng.oneOf([0, 0.01, 0.1, 0.2]) : 0,
      duplication: isUnreliable ? rng.oneOf([0, 0.05, 0.3]) : 0,
      heldRequests: isUnreliable ? rng.oneOf([0, 0, 0.05, 0.2]) : 0,
      heldReplies: isUnreliable ? rng.oneOf([0, 0, 0.1, 0.5]) : 0,
      inOrder: rng.happens(0.3),
      ...drawBandwidth(seed)
    },
    config: { ...drawConfig(rng), ...drawRetention(seed) },
    driftPerMille: nodes.map(() => rng.oneOf([0, 0, 0, -20, 20, 100])),
    diskMillis: drawDisks(rng, nodes),
    withDatabase: drawDatabase(seed, bounds),
    notifyLost: rng.happens(0.5),
    faults: drawFaults(rng, nodes, durationMillis)
  }
  plan = withOperators(plan, bounds.spares)
  // This step may drop the faults that the plan has so far. Those of the later steps are always kept.
  if (bounds.replacesVoters !== false) plan = withNewVoters(plan)
  plan = withFaultyPeers(plan)
  plan = withRestarts(plan)
  plan = withBackups(plan)
  return withWrongClocks(plan, bounds)
}

/**
 * The extreme values make rare situations common. Without pre-vote and CheckQuorum, elections are frequent.
 * With small appends, a log is repaired entry by entry. And with frequent snapshots and few trailing entries,
 * a follower that falls behind soon needs a snapshot.
 */
const drawConfig = (rng: Rng): Plan["config"] => ({
  preVote: rng.happens(0.6),
  checkQuorum: rng.happens(0.6),
  maxAppendBytes: rng.oneOf([1, 200, 500_000]),
  maxInflightEntries: rng.oneOf([1, 10, 10_000]),
  snapshotEveryEntries: rng.oneOf([4, 20, 100, 1_000_000]),
  snapshotTrailingEntries: rng.oneOf([0, 0, 3, 20]),
  snapshotChunkBytes: rng.oneOf([100, 1_000, 65_536])
})

/**
 * Overrides how many compacted entries the nodes keep, which decides how a follower catches up.
 *
 * Without an override, `snapshotTrailingEntries` is low, so the follower gets a snapshot. In 40 % of the
 * runs, the entries are kept, but hardly any of them in memory, so the leader has to read them from its disk.
 * Independently, a quarter of the runs have a low `maxRetainedBytes`, which may delete the entries that the
 * follower needs.
 */
export const drawRetention = (seed: string): Partial<Plan["config"]> => {
  const rng = makeRng(`${seed}/retention`)
  return {
    ...(rng.happens(0.4) && {
      snapshotTrailingEntries: 1_000_000,
      snapshotTrailingBytes: rng.oneOf([0, 0, 500])
    }),
    ...(rng.happens(0.25) && { maxRetainedBytes: rng.oneOf([1, 1_000, 10_000]) })
  }
}

/**
 * A fifth of the runs have links with little bandwidth. There, each part of a long message that arrives
 * counts as contact with its sender. Most workloads have small commands, so `partBytes` has to be small too,
 * or no message would have several parts.
 */
const drawBandwidth = (seed: string): Partial<Plan["network"]> => {
  const rng = makeRng(`${seed}/bandwidth`)
  return rng.happens(0.2) ? { bytesPerSecond: rng.oneOf([2_000, 5_000, 20_000]), partBytes: 50 } : {}
}

/**
 * In half of the runs fibers are preempted after a few steps, so that a switch can happen between any two
 * effects.
 */
const drawPreemption = (seed: string): number => {
  const rng = makeRng(`${seed}/preemption`)
  return rng.happens(0.5) ? defaultPreemptAfterSteps : rng.within([4, 100])
}

/**
 * Half of the runs use sessions. Short timeouts make sessions expire, and low limits make the cluster refuse
 * some.
 */
const drawSessions = (seed: string): Plan["sessions"] => {
  const rng = makeRng(`${seed}/sessions`)
  if (rng.happens(0.5)) return null
  return {
    sessionTimeoutMillis: rng.oneOf([200, 1_000, 5_000, 60_000]),
    maxSessions: rng.oneOf([3, 10, 1_000]),
    maxSessionReplies: rng.oneOf([1, 2, 100]),
    maxSessionReplyBytes: rng.oneOf([1, 100, 10_000])
  }
}

/** Whether the nodes keep their states in simulated files, and if so, how often those are slow or fail. */
const drawDatabase = (seed: string, { withDatabase }: Bounds): Plan["withDatabase"] => {
  const rng = makeRng(`${seed}/state`)
  // This is drawn even if the bounds decide, so that they don't affect the next draw.
  const isDrawn = rng.happens(0.25)
  return (withDatabase ?? isDrawn) ? { flakiness: rng.oneOf([0, 0.05, 0.3]) } : undefined
}

/** In half of the runs the disks are slow, so that a crash can lose writes in progress. */
const drawDisks = (rng: Rng, nodes: ReadonlyArray<NodeId>): ReadonlyArray<number> => {
  const areSlow = rng.happens(0.5)
  return nodes.map(() => (areSlow ? rng.oneOf([0, 2, 10, 50, 150]) : 0))
}

// --- the main faults -----------------------------------------------------------------------------------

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

const drawFaults = (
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

// --- no faults -----------------------------------------------------------------------------------------

/**
 * A plan without faults: links take a millisecond, disks are fast, and clocks agree. Only the clients'
 * requests depend on the seed. Its run shows how fast the simulation itself is, and mild plans and tests add
 * their own faults to it.
 */
export const faultFreePlan = (seed: string, bounds: Bounds): Plan => ({
  seed,
  size: bounds.size ?? 5,
  durationMillis: bounds.durationMillis ?? 20_000,
  clients: bounds.clients ?? 4,
  operationsPerSecond: bounds.operationsPerSecond ?? 100,
  requestTimeoutMillis: 60_000,
  sessions: null,
  interleave: false,
  preemptAfterSteps: defaultPreemptAfterSteps,
  network: {
    delayMillis: [1, 1],
    loss: 0,
    duplication: 0,
    heldRequests: 0,
    heldReplies: 0,
    inOrder: true
  },
  config: {
    preVote: true,
    checkQuorum: true,
    maxAppendBytes: 512 * 1024,
    maxInflightEntries: 16_384,
    snapshotEveryEntries: 1_000_000,
    snapshotTrailingEntries: 10_000,
    snapshotChunkBytes: 256 * 1024
  },
  driftPerMille: [],
  diskMillis: [],
  withDatabase: bounds.withDatabase === true ? { flakiness: 0 } : undefined,
  notifyLost: true,
  faults: []
})

// --- wrong clocks --------------------------------------------------------------------------------------

const hourMillis = 3_600_000

/**
 * Makes the wall clocks of one or more nodes so wrong that voters refuse candidates because of their clocks.
 * Half of the wrong clocks are never corrected, and the cluster must recover all the same.
 */
const withWrongClocks = (plan: Plan, { wrongClocks }: Bounds): Plan => {
  const rng = makeRng(`${plan.seed}/clocks`)
  // This is drawn even if the bounds decide, so that they don't affect the later draws.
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
  const chosenPosition = rng.within([0, size - 1])
  return namesOf(size).filter((_, position) => position === chosenPosition || rng.happens(shareOfOthers))
}

// --- faulty peers --------------------------------------------------------------------------------------

/**
 * In a fifth of the runs, adds a faulty peer: a process that is not a member and repeatedly sends messages to
 * the leader or to one node.
 */
const withFaultyPeers = (plan: Plan): Plan => {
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
const withRestarts = (plan: Plan): Plan => {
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
