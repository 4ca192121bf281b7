/**
 * Derives the `Plan` of a simulated run from its seed: the size and the settings of the cluster, its network,
 * and which faults happen when. The faults come from `DrawFaults`, `DrawOperators` and `DrawOverload`.
 *
 * The default is _swarm testing_: each run gets only a random subset of the kinds of faults. A run with all
 * of them at once would rarely make progress, and so would miss bugs that need a few particular ones.
 *
 * The order of the draws from one generator is part of what a seed means, so an added or moved draw changes
 * the plans of all seeds. That is why many parts of a plan have a generator of their own, such as
 * `${seed}/sessions`. A value that is listed several times in `rng.oneOf` is that much more likely.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import { type Rng, makeRng } from "../Rng.ts"
import { drawFaults, withFaultyPeers, withRestarts, withWrongClocks } from "./DrawFaults.ts"
import { withBackups, withNewVoters, withOperators } from "./DrawOperators.ts"
import * as DrawOverload from "./DrawOverload.ts"
import { namesOf, type Plan } from "./Plan.ts"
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
  return withWrongClocks(plan, bounds.wrongClocks)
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
