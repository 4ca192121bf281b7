/** Derives the plan of a run from its seed. */
import type { MembershipChange } from "@effect-raft/core/Membership"
import { NodeId } from "@effect-raft/core/Identity"
import { type Dice, makeDice } from "../network/LinkFaults.ts"
import type { Fault, Plan, ScheduledFault, Victim } from "./Plan.ts"
import { defaultPreemptAfterSteps } from "./VirtualRuntime.ts"

/** Values that the caller fixes. The others are derived from the seed. */
export interface Bounds {
  readonly durationMillis?: number | undefined
  readonly size?: number | undefined
  readonly clients?: number | undefined
  readonly operationsPerSecond?: number | undefined
  /** Interval of heartbeats. The election timeout becomes at least five times as long. */
  readonly heartbeatIntervalMillis?: number | undefined
  /** "swarm", the default, selects random faults; "none" selects a cluster without faults. */
  readonly faults?: "swarm" | "none" | undefined
  /** Whether the nodes keep their states in simulated files. Default: in a quarter of the runs with faults. */
  readonly stateOnDisk?: boolean | undefined
}

/** The plan for a seed. The same seed and bounds give the same plan. */
export const draw = (seed: string, bounds: Bounds = {}): Plan => {
  const plan = bounds.faults === "none" ? faultFreePlan(seed, bounds) : drawSwarmPlan(seed, bounds)
  const { heartbeatIntervalMillis } = bounds
  return heartbeatIntervalMillis === undefined
    ? plan
    : { ...plan, config: { ...plan.config, ...timing(heartbeatIntervalMillis) } }
}

/** Election timeouts keep their default unless heartbeats are too slow for it. */
const timing = (heartbeatIntervalMillis: number) => ({
  heartbeatIntervalMillis,
  electionTimeoutMillis: Math.max(500, 5 * heartbeatIntervalMillis)
})

const drawSwarmPlan = (seed: string, bounds: Bounds): Plan => {
  const dice = makeDice(`${seed}/plan`)
  const size = bounds.size ?? dice.oneOf([1, 2, 3, 3, 3, 4, 5, 5, 7])
  const nodes = Array.from({ length: size }, (_, i) => NodeId.make(`n${i + 1}`))
  const durationMillis = bounds.durationMillis ?? dice.within([5_000, 20_000])
  const isRough = dice.happens(0.6)
  const plan: Plan = {
    seed,
    size,
    durationMillis,
    clients: bounds.clients ?? dice.within([1, 6]),
    operationsPerSecond: bounds.operationsPerSecond ?? dice.oneOf([5, 20, 50, 100]),
    requestTimeoutMillis: dice.oneOf([100, 1_000, 60_000]),
    sessions: drawSessions(seed),
    interleave: dice.happens(0.5),
    preemptAfterSteps: drawPreemption(seed),
    network: {
      delayMillis: dice.oneOf([
        [0, 0],
        [1, 1],
        [0, 10],
        [1, 26],
        [0, 60],
        [0, 300]
      ] as const),
      loss: isRough ? dice.oneOf([0, 0.01, 0.1, 0.2]) : 0,
      duplication: isRough ? dice.oneOf([0, 0.05, 0.3]) : 0,
      heldRequests: isRough ? dice.oneOf([0, 0, 0.05, 0.2]) : 0,
      heldReplies: isRough ? dice.oneOf([0, 0, 0.1, 0.5]) : 0,
      inOrder: dice.happens(0.3)
    },
    config: drawConfig(dice),
    driftPerMille: nodes.map(() => dice.oneOf([0, 0, 0, -20, 20, 100])),
    diskMillis: drawDisks(dice, nodes),
    stateOnDisk: drawStateOnDisk(seed, bounds),
    notifyLost: dice.happens(0.5),
    faults: drawFaults(dice, nodes, durationMillis)
  }
  return withRestarts(withOutsiders(withOperators(plan)))
}

/** Without pre-vote and check-quorum, elections are frequent; with small appends a log is repaired entry by entry. */
const drawConfig = (dice: Dice): Plan["config"] => ({
  preVote: dice.happens(0.6),
  checkQuorum: dice.happens(0.6),
  maxAppendBytes: dice.oneOf([1, 200, 500_000]),
  maxInflightEntries: dice.oneOf([1, 10, 10_000]),
  snapshotEveryEntries: dice.oneOf([4, 20, 100, 1_000_000]),
  snapshotTrailingEntries: dice.oneOf([0, 0, 3, 20]),
  snapshotPieceBytes: dice.oneOf([100, 1_000, 65_536])
})

/** In half of the runs fibers are preempted after a few steps, so that a switch can happen between any two effects. */
const drawPreemption = (seed: string): number => {
  const dice = makeDice(`${seed}/preemption`)
  return dice.happens(0.5) ? defaultPreemptAfterSteps : dice.within([4, 100])
}

/** Half of the runs use sessions. Short timeouts make sessions expire, and low limits make the cluster refuse some. */
const drawSessions = (seed: string): Plan["sessions"] => {
  const dice = makeDice(`${seed}/sessions`)
  if (dice.happens(0.5)) return null
  return {
    sessionTimeoutMillis: dice.oneOf([200, 1_000, 5_000, 60_000]),
    maxSessions: dice.oneOf([3, 10, 1_000]),
    maxSessionReplies: dice.oneOf([1, 2, 100]),
    maxSessionReplyBytes: dice.oneOf([1, 100, 10_000])
  }
}

const drawStateOnDisk = (seed: string, { stateOnDisk }: Bounds): Plan["stateOnDisk"] => {
  const dice = makeDice(`${seed}/state`)
  const isDrawn = dice.happens(0.25)
  return (stateOnDisk ?? isDrawn) ? { flakiness: dice.oneOf([0, 0.05, 0.3]) } : undefined
}

/** In half of the runs the disks are slow, so that a crash can lose writes in progress. */
const drawDisks = (dice: Dice, nodes: ReadonlyArray<NodeId>): ReadonlyArray<number> => {
  const areSlow = dice.happens(0.5)
  return nodes.map(() => (areSlow ? dice.oneOf([0, 2, 10, 50, 150]) : 0))
}

/** The kinds of faults of a run, their frequency and duration, and the affected nodes. */
interface FaultMix {
  readonly kinds: ReadonlyArray<FaultKind>
  readonly everyMillis: number
  readonly lengths: ReadonlyArray<readonly [number, number]>
  /** Selects the node that a fault affects. */
  readonly victim: () => Victim
}

const drawFaultMix = (dice: Dice, nodes: ReadonlyArray<NodeId>): FaultMix =>
  dice.happens(0.4) ? drawLeaderFaults(dice, nodes) : drawSwarm(dice, nodes)

/** Repeatedly isolates, pauses or crashes the leader, which returns when another has replaced it. */
const drawLeaderFaults = (dice: Dice, nodes: ReadonlyArray<NodeId>): FaultMix => ({
  kinds: [isolate, crash, dice.oneOf([isolate, crash, pause])],
  everyMillis: dice.oneOf([300, 600, 1_200]),
  lengths: [[1, dice.oneOf([1_000, 2_000])]],
  victim: drawVictims(dice, nodes, 0.75)
})

const drawSwarm = (dice: Dice, nodes: ReadonlyArray<NodeId>): FaultMix => {
  const variety = dice.oneOf([0.1, 0.35])
  return {
    kinds: faultKinds.filter(() => dice.happens(variety)),
    everyMillis: dice.oneOf([200, 500, 1_000, 2_000]),
    lengths: dice.oneOf([[short], [middle], [long], [short, middle, long]]),
    victim: drawVictims(dice, nodes, dice.oneOf([0, 0.5, 0.9]))
  }
}

const drawVictims =
  (dice: Dice, nodes: ReadonlyArray<NodeId>, leaderShare: number): FaultMix["victim"] =>
  () =>
    dice.happens(leaderShare) ? "leader" : dice.oneOf(nodes)

const short = [1, 50] as const
const middle = [50, 800] as const
const long = [600, 4_000] as const

const drawFaults = (
  dice: Dice,
  nodes: ReadonlyArray<NodeId>,
  durationMillis: number
): Array<ScheduledFault> => {
  const { kinds, everyMillis, lengths, victim } = drawFaultMix(dice, nodes)
  const faults: Array<ScheduledFault> = []
  if (kinds.length === 0) return faults
  // The first second is usually needed for the first election.
  for (let at = dice.within([0, 1_500]); at < durationMillis; at += dice.within([1, 2 * everyMillis])) {
    faults.push({
      atMillis: at,
      forMillis: dice.within(dice.oneOf(lengths)),
      fault: dice.oneOf(kinds)(dice, nodes, victim)
    })
  }
  return faults
}

type FaultKind = (dice: Dice, nodes: ReadonlyArray<NodeId>, victim: () => Victim) => Fault

const isolate: FaultKind = (_dice, _nodes, victim) => ({ _tag: "Isolate", node: victim() })

const pause: FaultKind = (_dice, _nodes, victim) => ({ _tag: "Pause", node: victim() })

const crash: FaultKind = (dice, _nodes, victim) => ({
  _tag: "Crash",
  node: victim(),
  keepsUnsynced: dice.happens(0.5)
})

const faultKinds: ReadonlyArray<FaultKind> = [
  (dice, nodes) => ({ _tag: "Partition", groups: drawGroups(dice, nodes) }),
  (dice, nodes, victim) => ({ _tag: "OneWay", from: victim(), to: dice.oneOf(nodes) }),
  isolate,
  (dice, nodes) => ({
    _tag: "Flap",
    one: dice.oneOf(nodes),
    other: dice.oneOf(nodes),
    periodMillis: dice.within([5, 400])
  }),
  crash,
  () => ({ _tag: "Blackout" }),
  (_dice, _nodes, victim) => ({ _tag: "Restart", node: victim() }),
  pause,
  (dice, _nodes, victim) => ({
    _tag: "SlowDisk",
    node: victim(),
    latencyMillis: dice.within([1, 300])
  }),
  (_dice, _nodes, victim) => ({ _tag: "HangingDisk", node: victim() }),
  (dice, _nodes, victim) => ({
    _tag: "FailingWrite",
    node: victim(),
    keepsUnsynced: dice.happens(0.5)
  }),
  (dice, nodes) => ({
    _tag: "ClockJump",
    node: dice.oneOf(nodes),
    byMillis: dice.within([-100_000, 100_000])
  }),
  () => ({ _tag: "Storm" })
]

const drawGroups = (dice: Dice, nodes: ReadonlyArray<NodeId>): ReadonlyArray<ReadonlyArray<NodeId>> => {
  const groups: [Array<NodeId>, Array<NodeId>, Array<NodeId>] = [[], [], []]
  const count = dice.within([2, 3])
  for (const node of nodes) groups[dice.within([0, count - 1])]!.push(node)
  return groups.filter((group) => group.length > 0)
}

/**
 * A plan without faults: links take a millisecond, disks are fast, clocks agree. Only the clients' requests depend on
 * the seed. It shows how fast the simulation itself is.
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
    snapshotPieceBytes: 256 * 1024
  },
  driftPerMille: [],
  diskMillis: [],
  stateOnDisk: bounds.stateOnDisk === true ? { flakiness: 0 } : undefined,
  notifyLost: true,
  faults: []
})

// --- operators -----------------------------------------------------------------------------------------

/**
 * Adds an operator's actions to the plan: in some runs membership changes and leadership transfers, in some reads by
 * lease. They are drawn separately, so that the rest of the plan does not change.
 */
const withOperators = (plan: Plan): Plan => {
  const dice = makeDice(`${plan.seed}/operators`)
  const leases =
    plan.config.checkQuorum && dice.happens(0.5) ? { leaseReads: true, maxClockDriftPercent: drift } : {}
  const isBusy = dice.happens(0.4)
  const spares = isBusy ? dice.within([0, 3]) : 0
  const lag = isBusy ? { maxPromotionLagBytes: pick(dice, [0, 100, 1_000_000]) } : {}
  const actions = isBusy ? drawActions(dice, namesOf(plan.size + spares), plan.durationMillis) : []
  const faults = [...plan.faults, ...actions].sort((one, other) => one.atMillis - other.atMillis)
  return { ...plan, spares, config: { ...plan.config, ...leases, ...lag }, faults }
}

/** The clocks of a plan run from 2 % slow to 10 % fast, so two of them differ by up to 10.9 %. */
const drift = 12

const namesOf = (count: number): ReadonlyArray<NodeId> =>
  Array.from({ length: count }, (_, position) => NodeId.make(`n${position + 1}`))

const drawActions = (
  dice: Dice,
  nodes: ReadonlyArray<NodeId>,
  durationMillis: number
): Array<ScheduledFault> => {
  const everyMillis = pick(dice, [100, 400, 1_500])
  const actions: Array<ScheduledFault> = []
  for (let at = dice.within([200, 1_500]); at < durationMillis; at += dice.within([1, 2 * everyMillis])) {
    actions.push({ atMillis: at, forMillis: 0, fault: drawAction(dice, nodes) })
  }
  return actions
}

const drawAction = (dice: Dice, nodes: ReadonlyArray<NodeId>): Fault =>
  dice.happens(0.2)
    ? { _tag: "Transfer", to: dice.happens(0.5) ? pick(dice, nodes) : null }
    : { _tag: "ChangeMembership", change: drawChange(dice, nodes) }

const drawChange = (dice: Dice, nodes: ReadonlyArray<NodeId>): MembershipChange => {
  const nodeId = pick(dice, nodes)
  const address = `memory:${nodeId}`
  return pick<MembershipChange>(dice, [
    { _tag: "AddLearner", nodeId, address },
    { _tag: "AddLearner", nodeId, address, autoPromote: true },
    { _tag: "Promote", nodeId },
    { _tag: "Demote", nodeId },
    { _tag: "Remove", nodeId },
    { _tag: "ReplaceVoters", voters: nodes.filter(() => dice.happens(0.6)) },
    { _tag: "Move", nodeId, address: `${address}/elsewhere` }
  ])
}

const pick = <A>(dice: Dice, list: ReadonlyArray<A>): A => list[dice.within([0, list.length - 1])]!

// --- outsiders -----------------------------------------------------------------------------------------

/**
 * In a fifth of the runs, adds an outsider: a process that is not a member and repeatedly sends messages to the leader
 * or to one node.
 */
const withOutsiders = (plan: Plan): Plan => {
  const dice = makeDice(`${plan.seed}/outsiders`)
  if (!dice.happens(0.2)) return plan
  const messages: Array<ScheduledFault> = []
  for (let at = dice.within([0, 2_000]); at < plan.durationMillis; at += dice.within([100, 4_000])) {
    const to = dice.happens(0.4) ? "leader" : NodeId.make(`n${dice.within([1, plan.size])}`)
    const fault = { _tag: "Outsider", to, seed: dice.within([0, 1_000_000]) } as const
    messages.push({ atMillis: at, forMillis: dice.within([10, 1_000]), fault })
  }
  const faults = [...plan.faults, ...messages].sort((one, other) => one.atMillis - other.atMillis)
  return { ...plan, faults }
}

// --- restarts with other data --------------------------------------------------------------------------

/**
 * In a fifth of the runs each, adds restarts of a node whose options name other members than its log, and restarts with
 * an empty disk.
 */
const withRestarts = (plan: Plan): Plan => {
  const nodes = Array.from({ length: plan.size }, (_, i) => NodeId.make(`n${i + 1}`))
  const restarts = [
    ...drawRestarts(plan, "members", (dice) => ({
      _tag: "OtherMembers",
      node: dice.happens(0.4) ? "leader" : NodeId.make(`n${dice.within([1, plan.size])}`),
      members: nodes.filter(() => dice.happens(0.5))
    })),
    ...drawRestarts(plan, "wipes", (dice) => {
      // Usually one disk. Sometimes a majority, after which there can be no leader.
      const share = dice.happens(0.1) ? 0.7 : 0
      const first = dice.within([0, plan.size - 1])
      return { _tag: "Wipe", nodes: nodes.filter((_, at) => at === first || dice.happens(share)) }
    })
  ]
  if (restarts.length === 0) return plan
  const faults = [...plan.faults, ...restarts].sort((one, other) => one.atMillis - other.atMillis)
  return { ...plan, faults }
}

const drawRestarts = (
  plan: Plan,
  what: string,
  drawFault: (dice: Dice) => Fault
): ReadonlyArray<ScheduledFault> => {
  const dice = makeDice(`${plan.seed}/${what}`)
  const faults: Array<ScheduledFault> = []
  if (!dice.happens(0.2)) return faults
  for (let at = dice.within([500, 3_000]); at < plan.durationMillis; at += dice.within([500, 5_000])) {
    faults.push({ atMillis: at, forMillis: dice.within([1, 1_000]), fault: drawFault(dice) })
  }
  return faults
}
