/** Derives the plan of a run from its seed. */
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
   * "swarm", the default, selects random faults; "overload" load spikes, pauses and slowness; "none" a
   * cluster without faults.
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
  /** If false, no operator replaces the voters step by step. Default: one does in a quarter of the runs. */
  readonly replacesVoters?: false
}

/** The plan for a seed. The same seed and bounds give the same plan. */
export const draw = (seed: string, bounds: Bounds = {}): Plan => {
  const plan = { swarm: drawSwarmPlan, overload: drawOverloadPlan, none: faultFreePlan }[
    bounds.faults ?? "swarm"
  ](seed, bounds)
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

/**
 * Three quarters of the runs are mild. They need a majority without the slow node, and the default timeouts.
 */
const drawOverloadPlan = (seed: string, bounds: Bounds): Plan => {
  const rng = makeRng(`${seed}/kind`)
  const size = bounds.size ?? rng.oneOf([3, 3, 5])
  return rng.happens(0.75) && size >= 3 && bounds.heartbeatIntervalMillis === undefined
    ? DrawOverload.withMildFaults(faultFreePlan(seed, { ...bounds, size }))
    : DrawOverload.amongFaults(drawSwarmPlan(seed, bounds))
}

const drawSwarmPlan = (seed: string, bounds: Bounds): Plan => {
  const rng = makeRng(`${seed}/plan`)
  const size = bounds.size ?? rng.oneOf([1, 2, 3, 3, 3, 4, 5, 5, 7])
  const nodes = namesOf(size)
  const durationMillis = bounds.durationMillis ?? rng.within([5_000, 20_000])
  const isRough = rng.happens(0.6)
  const plan: Plan = {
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
      loss: isRough ? rng.oneOf([0, 0.01, 0.1, 0.2]) : 0,
      duplication: isRough ? rng.oneOf([0, 0.05, 0.3]) : 0,
      heldRequests: isRough ? rng.oneOf([0, 0, 0.05, 0.2]) : 0,
      heldReplies: isRough ? rng.oneOf([0, 0, 0.1, 0.5]) : 0,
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
  const operated = withOperators(plan, bounds.spares)
  const changed = bounds.replacesVoters === false ? operated : withNewVoters(operated)
  return withWrongClocks(withBackups(withRestarts(withFaultyPeers(changed))), bounds)
}

/**
 * Without pre-vote and check-quorum, elections are frequent; with small appends a log is repaired entry by
 * entry.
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
 * A low `snapshotTrailingEntries` forces snapshots. In the other runs only the window in memory is small, so
 * followers catch up from the leader's disk, unless a low cap has deleted their entries.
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

/** A fifth of the runs have slow links. Most workloads have small commands, so the parts are small too. */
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

const drawDatabase = (seed: string, { withDatabase }: Bounds): Plan["withDatabase"] => {
  const rng = makeRng(`${seed}/state`)
  const isDrawn = rng.happens(0.25)
  return (withDatabase ?? isDrawn) ? { flakiness: rng.oneOf([0, 0.05, 0.3]) } : undefined
}

/** In half of the runs the disks are slow, so that a crash can lose writes in progress. */
const drawDisks = (rng: Rng, nodes: ReadonlyArray<NodeId>): ReadonlyArray<number> => {
  const areSlow = rng.happens(0.5)
  return nodes.map(() => (areSlow ? rng.oneOf([0, 2, 10, 50, 150]) : 0))
}

/** The kinds of faults of a run, their frequency and duration, and the affected nodes. */
interface FaultMix {
  readonly kinds: ReadonlyArray<FaultKind>
  readonly everyMillis: number
  readonly lengths: ReadonlyArray<readonly [number, number]>
  /** Selects the node that a fault affects. */
  readonly victim: () => Victim
}

const drawFaultMix = (rng: Rng, nodes: ReadonlyArray<NodeId>): FaultMix =>
  rng.happens(0.4) ? drawLeaderFaults(rng, nodes) : drawSwarm(rng, nodes)

/** Repeatedly isolates, pauses or crashes the leader, which returns when another has replaced it. */
const drawLeaderFaults = (rng: Rng, nodes: ReadonlyArray<NodeId>): FaultMix => ({
  kinds: [isolate, crash, rng.oneOf([isolate, crash, pause])],
  everyMillis: rng.oneOf([300, 600, 1_200]),
  lengths: [[1, rng.oneOf([1_000, 2_000])]],
  victim: drawVictims(rng, nodes, 0.75)
})

const drawSwarm = (rng: Rng, nodes: ReadonlyArray<NodeId>): FaultMix => {
  const variety = rng.oneOf([0.1, 0.35])
  return {
    kinds: faultKinds.filter(() => rng.happens(variety)),
    everyMillis: rng.oneOf([200, 500, 1_000, 2_000]),
    lengths: rng.oneOf([[short], [middle], [long], [short, middle, long]]),
    victim: drawVictims(rng, nodes, rng.oneOf([0, 0.5, 0.9]))
  }
}

const drawVictims =
  (rng: Rng, nodes: ReadonlyArray<NodeId>, leaderShare: number): FaultMix["victim"] =>
  () =>
    rng.happens(leaderShare) ? "leader" : rng.oneOf(nodes)

const short = [1, 50] as const
const middle = [50, 800] as const
const long = [600, 4_000] as const

const drawFaults = (
  rng: Rng,
  nodes: ReadonlyArray<NodeId>,
  durationMillis: number
): Array<ScheduledFault> => {
  const { kinds, everyMillis, lengths, victim } = drawFaultMix(rng, nodes)
  const faults: Array<ScheduledFault> = []
  if (kinds.length === 0) return faults
  // The first second is usually needed for the first election.
  for (let at = rng.within([0, 1_500]); at < durationMillis; at += rng.within([1, 2 * everyMillis])) {
    faults.push({
      atMillis: at,
      forMillis: rng.within(rng.oneOf(lengths)),
      fault: rng.oneOf(kinds)(rng, nodes, victim)
    })
  }
  return faults
}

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

const drawGroups = (rng: Rng, nodes: ReadonlyArray<NodeId>): ReadonlyArray<ReadonlyArray<NodeId>> => {
  const groups: [Array<NodeId>, Array<NodeId>, Array<NodeId>] = [[], [], []]
  const count = rng.within([2, 3])
  for (const node of nodes) groups[rng.within([0, count - 1])]!.push(node)
  return groups.filter((group) => group.length > 0)
}

/**
 * A plan without faults: links take a millisecond, disks are fast, clocks agree. Only the clients' requests
 * depend on the seed. It shows how fast the simulation itself is.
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
 * Sets the clocks of one or more nodes so wrong that voters refuse candidates. Half of them are never
 * corrected, and the cluster must recover all the same.
 */
const withWrongClocks = (plan: Plan, { wrongClocks }: Bounds): Plan => {
  const rng = makeRng(`${plan.seed}/clocks`)
  const isDrawn = rng.happens(0.1)
  if (!(wrongClocks ?? isDrawn)) return plan
  const first = rng.within([0, plan.size - 1])
  const jumps = namesOf(plan.size)
    .filter((_, at) => at === first || rng.happens(0.25))
    .flatMap((node) => {
      const jump = (atMillis: number, byMillis: number): ScheduledFault => ({
        atMillis,
        forMillis: 0,
        fault: { _tag: "ClockJump", node, byMillis }
      })
      const byMillis = rng.oneOf([-24, 1, 365 * 24, 365 * 24]) * hourMillis
      const atMillis = rng.happens(0.5) ? 0 : rng.within([0, plan.durationMillis])
      const correction = jump(rng.within([atMillis, plan.durationMillis]), -byMillis)
      return rng.happens(0.5) ? [jump(atMillis, byMillis), correction] : [jump(atMillis, byMillis)]
    })
  return withFaults(plan, jumps)
}

// --- faulty peers --------------------------------------------------------------------------------------

/**
 * In a fifth of the runs, adds a faulty peer: a process that is not a member and repeatedly sends messages to
 * the leader or to one node.
 */
const withFaultyPeers = (plan: Plan): Plan => {
  const rng = makeRng(`${plan.seed}/outsiders`)
  if (!rng.happens(0.2)) return plan
  const messages: Array<ScheduledFault> = []
  for (let at = rng.within([0, 2_000]); at < plan.durationMillis; at += rng.within([100, 4_000])) {
    const to = rng.happens(0.4) ? "leader" : NodeId.make(`n${rng.within([1, plan.size])}`)
    const fault = { _tag: "Outsider", to, seed: rng.within([0, 1_000_000]) } as const
    messages.push({ atMillis: at, forMillis: rng.within([10, 1_000]), fault })
  }
  return withFaults(plan, messages)
}

// --- restarts with other data --------------------------------------------------------------------------

/**
 * In a fifth of the runs each, adds restarts of a node whose options name different members than its log, and
 * restarts with an empty disk. Half of the replaced disks come back.
 */
const withRestarts = (plan: Plan): Plan => {
  const nodes = namesOf(plan.size)
  const restarts = [
    ...drawRestarts(plan, "members", (rng) => ({
      _tag: "OtherMembers",
      node: rng.happens(0.4) ? "leader" : NodeId.make(`n${rng.within([1, plan.size])}`),
      members: nodes.filter(() => rng.happens(0.5))
    })),
    ...drawRestarts(plan, "wipes", (rng) => {
      // Usually one disk. Sometimes a majority, after which there can be no leader.
      const share = rng.happens(0.1) ? 0.7 : 0
      const first = rng.within([0, plan.size - 1])
      return { _tag: "Wipe", nodes: nodes.filter((_, at) => at === first || rng.happens(share)) }
    }).flatMap((wipe) => [wipe, ...drawOldDisks(plan, wipe)])
  ]
  return withFaults(plan, restarts)
}

const drawOldDisks = (
  plan: Plan,
  { atMillis, fault, forMillis }: ScheduledFault
): ReadonlyArray<ScheduledFault> => {
  const rng = makeRng(`${plan.seed}/old disks/${atMillis}`)
  return (fault._tag === "Wipe" && rng.happens(0.5) ? fault.nodes : []).map((node) => ({
    atMillis: Math.min(atMillis + forMillis + rng.within([1, 2_000]), plan.durationMillis),
    forMillis: rng.within([1, 300]),
    fault: { _tag: "OldDisk", node }
  }))
}

const drawRestarts = (
  plan: Plan,
  what: string,
  drawFault: (rng: Rng) => Fault
): ReadonlyArray<ScheduledFault> => {
  const rng = makeRng(`${plan.seed}/${what}`)
  const faults: Array<ScheduledFault> = []
  if (!rng.happens(0.2)) return faults
  for (let at = rng.within([500, 3_000]); at < plan.durationMillis; at += rng.within([500, 5_000])) {
    faults.push({ atMillis: at, forMillis: rng.within([1, 1_000]), fault: drawFault(rng) })
  }
  return faults
}
