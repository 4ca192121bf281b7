/**
 * Keeps track of when nodes can't be expected to serve calls, so that `ProgressChecks` can leave those times
 * out. It samples the cluster at regular _ticks_, and counts time by them. It uses these terms:
 *
 * - An _outage_ is a fault that takes nodes down, or that may cause an election.
 * - A node is _down_ while an outage hits it, or if it is not a member.
 * - A node _lags_ if it has not applied what another node had applied a second ago.
 * - A node is _behind_ while it is down, and for as long as it lags afterwards. So is a node that lags
 *   because it is slower than the others. Any other lag has no excuse.
 * - The cluster is _stalled_ while it has a reason to lack a leader or a majority.
 * - The leader may _throttle_, which is to work at half speed, for a member that is behind but neither down
 *   nor slower than the others (see `WriteThrottle`).
 *
 * The callers in the process of a node are _excused_ while that node is behind. All callers are excused while
 * the cluster is stalled.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import * as Membership from "@effect-raft/core/Membership"
import type * as Nemesis from "./Nemesis.ts"
import type { Fault } from "./Plan.ts"
import { aftermathMillis, type Bounds } from "./ProgressBounds.ts"

/** The id of the node in whose process a caller runs, or "client" for a remote client. */
export type Place = string

/** The time between two calls of `advance`. */
export const tickMillis = 100

/** The number of ticks in the second by which a node may trail the others without lagging. */
const lagTicks = 1_000 / tickMillis

/**
 * After the last cause for an election, the cluster gets `aftermathMillis` and this many times
 * `Bounds.roundMillis` to finish it.
 */
const electionRounds = 10

/**
 * A leader decides this often whether to throttle, so it may go on for as long after a member has caught up.
 */
const throttlePeriodMillis = 2_000

/** What the cluster looks like at a tick. It is valid until the next tick. */
export interface View {
  /** The current leader, or the last one if there is none. */
  readonly leader: NodeId
  /** The voters and learners in that leader's membership. */
  readonly members: ReadonlyArray<NodeId>
  /** The highest index that any node has applied so far. */
  readonly highestAppliedIndex: number
  readonly behind: ReadonlyArray<NodeId>
  /** The bytes per second at which the leader can replicate to a majority. */
  readonly quorumRate: number
  /** Whether an election is legitimate now, because there is a cause for one or there recently was. */
  readonly mayElect: boolean
  readonly isStalled: boolean
  readonly isDown: (id: NodeId) => boolean
  /**
   * Whether a node's handlers are slower than the leader's, or whether, during an import of large commands,
   * its link is slower than that of the best-connected other voter.
   */
  readonly isSlow: (id: NodeId) => boolean
  readonly lags: (id: NodeId) => boolean
  /** The bytes per second of the link from the leader to a node. It is infinite for the leader itself. */
  readonly rateTo: (id: NodeId) => number
}

/** What a fault does to the cluster's ability to serve. */
interface Impact {
  /** The nodes that it takes down. */
  readonly down: ReadonlyArray<NodeId>
  /** Whether it is a cause for an election. */
  readonly mayElect: boolean
}

interface Outage extends Impact {
  /** `Infinity` until the fault has ended. */
  endMillis: number
}

interface Tick {
  readonly highestAppliedIndex: number
  /** The places in which callers could not be served. */
  readonly excused: ReadonlyArray<Place>
  readonly mayThrottle: boolean
}

export interface Outages {
  /** The `onFault` of a `Nemesis.Target`. If the fault is an outage, returns the function that ends it. */
  readonly onFault: (fault: Fault, nodes: ReadonlyArray<NodeId>) => (() => void) | undefined
  /** Samples the cluster, and advances `nowMillis` by one tick. */
  readonly advance: (bounds: Bounds) => View
  readonly nowMillis: () => number
  /** For how long, in total, the callers in `place` were excused between `sinceMillis` and now. */
  readonly excusedMillis: (place: Place, sinceMillis: number) => number
  /** For how long, in total, the leader was allowed to throttle between `sinceMillis` and now. */
  readonly throttledMillis: (sinceMillis: number) => number
  /** The number of outages so far, including those that have ended. */
  readonly count: () => number
}

export const make = ({ cluster, processOf }: Nemesis.Target): Outages => {
  /** All outages so far, including those that have ended. */
  const outages: Array<Outage> = []
  const ticks: Array<Tick> = []
  const nowMillis = () => ticks.length * tickMillis
  /** The nodes that were behind at the latest tick. */
  let behind: ReadonlyArray<NodeId> = []
  /** The latest leader that a tick has seen, or the first node until there is one. */
  let leader = cluster.nodeIds[0]!
  /** Until when an election is legitimate. The initial value allows for the cluster's first election. */
  let mayElectUntilMillis = aftermathMillis
  /** Until when the leader may throttle. Each tick at which a member is catching up moves it forward. */
  let mayThrottleUntilMillis = Number.NEGATIVE_INFINITY

  const onFault = (fault: Fault, nodes: ReadonlyArray<NodeId>) => {
    const impact = impactOf(fault, nodes, leader)
    if (impact === undefined) return undefined
    const outage: Outage = { ...impact, endMillis: Infinity }
    outages.push(outage)
    return () => {
      outage.endMillis = nowMillis()
    }
  }

  const advance = ({ importBytes, roundMillis }: Bounds): View => {
    leader = cluster.leaders()[0] ?? leader
    const { membership } = cluster.state(leader)
    const members = Membership.allMembers(membership).map(({ id }) => id)
    const voters = membership.voters.map(({ id }) => id)
    const activeOutages = outages.filter(({ endMillis }) => endMillis >= nowMillis())
    const highestAppliedIndex = Math.max(
      ticks.at(-1)?.highestAppliedIndex ?? 0,
      ...cluster.nodeIds.map(cluster.appliedIndex)
    )

    const rateTo = (to: NodeId) => linkRate(cluster, leader, to)
    const { bestFollowerRate, quorumRate } = rankLinks(voters.map(rateTo))

    const lags = (id: NodeId) => cluster.appliedIndex(id) < (ticks.at(-lagTicks)?.highestAppliedIndex ?? 0)
    const isDown = (id: NodeId) =>
      !members.includes(id) || activeOutages.some(({ down }) => down.includes(id))
    const isSlow = (id: NodeId) =>
      processOf(id).handlerMillis > processOf(leader).handlerMillis ||
      (importBytes > 0 && rateTo(id) < bestFollowerRate)
    const previouslyBehind = behind
    behind = cluster.nodeIds.filter(
      (id) => isDown(id) || (lags(id) && (isSlow(id) || previouslyBehind.includes(id)))
    )

    const hasElectionCause =
      isLeaderCutOff(voters, isDown) ||
      !voters.includes(leader) ||
      activeOutages.some(({ mayElect }) => mayElect)
    if (hasElectionCause) mayElectUntilMillis = nowMillis() + aftermathMillis + electionRounds * roundMillis
    const mayElect = nowMillis() <= mayElectUntilMillis
    const isElecting = mayElect && cluster.leaders().length === 0
    const isStalled =
      hasElectionCause || isElecting || lacksMajorityWithout(voters, (id) => behind.includes(id))

    const isMemberCatchingUp = behind.some((id) => !isDown(id) && !isSlow(id))
    if (isMemberCatchingUp) mayThrottleUntilMillis = nowMillis() + throttlePeriodMillis

    ticks.push({
      highestAppliedIndex,
      excused: isStalled ? ["client", ...cluster.nodeIds] : behind,
      mayThrottle: nowMillis() <= mayThrottleUntilMillis
    })
    return {
      leader,
      members,
      highestAppliedIndex,
      behind,
      quorumRate,
      mayElect,
      isStalled,
      isDown,
      isSlow,
      lags,
      rateTo
    }
  }

  const ticksSince = (sinceMillis: number): ReadonlyArray<Tick> =>
    ticks.slice(Math.max(0, sinceMillis / tickMillis))

  const excusedMillis = (place: Place, sinceMillis: number): number =>
    tickMillis * ticksSince(sinceMillis).filter(({ excused }) => excused.includes(place)).length

  const throttledMillis = (sinceMillis: number): number =>
    tickMillis * ticksSince(sinceMillis).filter(({ mayThrottle }) => mayThrottle).length

  return { onFault, advance, nowMillis, excusedMillis, throttledMillis, count: () => outages.length }
}

/**
 * The bytes per second of a link. A link without a limit, and that of a node to itself, is infinitely fast.
 */
const linkRate = ({ network }: Nemesis.Target["cluster"], from: NodeId, to: NodeId): number =>
  from === to ? Infinity : (network.settingsOf({ from, to }).bytesPerSecond ?? Infinity)

/** Takes the rates of the links from the leader to all voters. */
const rankLinks = (voterRates: ReadonlyArray<number>) => {
  // The fastest link comes first, and that is the leader's to itself.
  const fastestFirst = voterRates.toSorted((one, other) => other - one)
  return {
    bestFollowerRate: fastestFirst[1] ?? 0,
    quorumRate: fastestFirst[Math.floor(fastestFirst.length / 2)] ?? Infinity
  }
}

const lacksMajorityWithout = (voters: ReadonlyArray<NodeId>, isOut: (id: NodeId) => boolean): boolean =>
  2 * voters.filter(isOut).length >= voters.length

/** If all nodes pause together, none of them misses another, so the leader does not count as cut off. */
const isLeaderCutOff = (voters: ReadonlyArray<NodeId>, isDown: (id: NodeId) => boolean): boolean =>
  lacksMajorityWithout(voters, isDown) && !voters.every(isDown)

/**
 * Returns `undefined` for a fault that excuses nothing. `ProgressBounds` allows for the faults that cause
 * slowness and load. Harsher faults, such as `Partition`, are not drawn for the plans that check progress.
 */
const impactOf = (fault: Fault, nodes: ReadonlyArray<NodeId>, leader: NodeId): Impact | undefined => {
  switch (fault._tag) {
    case "Crash":
    case "Isolate":
    case "Pause":
    case "Restart":
      return { down: nodes, mayElect: nodes.includes(leader) }
    case "OneWay":
      return { down: nodes.filter((nodeId) => nodeId !== leader), mayElect: false }
    case "CommonPause":
      return { down: nodes, mayElect: false }
    case "Transfer":
      return { down: [], mayElect: true }
    case "ChangeMembership":
      return { down: [], mayElect: "nodeId" in fault.change && fault.change.nodeId === leader }
    default:
      return undefined
  }
}
