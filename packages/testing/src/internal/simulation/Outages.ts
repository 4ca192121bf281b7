/**
 * Keeps track of the nodes that can't be expected to serve, so that the checks of progress leave that time
 * out. A node is _down_ while a fault hits it, and _behind_ while it catches up afterwards, or lags because
 * it is slower than the others. Without a leader or a majority, nobody can serve.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import * as Membership from "@effect-raft/core/Membership"
import type * as Nemesis from "./Nemesis.ts"
import type { Fault } from "./Plan.ts"
import { aftermathMillis, type Bounds } from "./ProgressBounds.ts"

/** The id of the node in whose process a caller runs, or "client" for a remote client. */
export type Place = string

/** The time between two calls of `update`. */
export const tickMillis = 100

/** A node lags if it has not applied what another had applied a second ago. */
const lagTicks = 1_000 / tickMillis

/** What the cluster looks like at a tick. */
export type View = ReturnType<ReturnType<typeof make>["update"]>

export const make = ({ cluster, processOf }: Nemesis.Target) => {
  const outages: Array<NonNullable<ReturnType<typeof effectOf>> & { endMillis: number }> = []
  /** For each tick, the highest applied index and the places in which callers could not be served. */
  const ticks: Array<{ readonly index: number; readonly excused: ReadonlyArray<Place> }> = []
  const nowMillis = () => ticks.length * tickMillis
  let behind: ReadonlyArray<NodeId> = []
  let leader = cluster.nodeIds[0]!
  let mayElectUntilMillis = aftermathMillis

  const onFault = (fault: Fault, nodes: ReadonlyArray<NodeId>) => {
    const effect = effectOf(fault, nodes, leader)
    if (effect === undefined) return undefined
    const outage = { ...effect, endMillis: Infinity }
    outages.push(outage)
    return () => (outage.endMillis = nowMillis())
  }

  const update = ({ importBytes, roundMillis }: Bounds) => {
    leader = cluster.leaders()[0] ?? leader
    const { membership } = cluster.state(leader)
    const members = Membership.allMembers(membership).map(({ id }) => id)
    const voters = membership.voters.map(({ id }) => id)
    const active = outages.filter(({ endMillis }) => endMillis >= nowMillis())
    const index = Math.max(ticks.at(-1)?.index ?? 0, ...cluster.nodeIds.map(cluster.appliedIndex))

    const rateTo = (to: NodeId) =>
      (to === leader ? undefined : cluster.network.settingsOf({ from: leader, to }).bytesPerSecond) ??
      Infinity
    const rates = voters.map(rateTo).toSorted((one, other) => other - one)
    const lags = (id: NodeId) => cluster.appliedIndex(id) < (ticks.at(-lagTicks)?.index ?? 0)
    const isDown = (id: NodeId) => !members.includes(id) || active.some(({ down }) => down.includes(id))
    const isSlow = (id: NodeId) =>
      processOf(id).handlerMillis > processOf(leader).handlerMillis ||
      (importBytes > 0 && rateTo(id) < (rates[1] ?? 0))
    behind = cluster.nodeIds.filter((id) => isDown(id) || (lags(id) && (isSlow(id) || behind.includes(id))))

    const lacksMajority = (isOut: (id: NodeId) => boolean) => 2 * voters.filter(isOut).length >= voters.length
    // If all nodes pause together, none of them misses another.
    const isCutOff = lacksMajority(isDown) && !voters.every(isDown)
    const hasCause = isCutOff || !voters.includes(leader) || active.some(({ mayElect }) => mayElect)
    if (hasCause) mayElectUntilMillis = nowMillis() + aftermathMillis + 10 * roundMillis
    const mayElect = nowMillis() <= mayElectUntilMillis
    const isStalled =
      hasCause || (mayElect && cluster.leaders().length === 0) || lacksMajority((id) => behind.includes(id))
    ticks.push({ index, excused: isStalled ? ["client", ...cluster.nodeIds] : behind })
    const quorumRate = rates[Math.floor(rates.length / 2)] ?? Infinity
    return { leader, members, index, behind, quorumRate, mayElect, isStalled, isDown, isSlow, lags, rateTo }
  }

  /** For how long the callers in a place could not be served since that time. */
  const excusedMillis = (place: Place, sinceMillis: number): number =>
    tickMillis *
    ticks.slice(Math.max(0, sinceMillis / tickMillis)).filter(({ excused }) => excused.includes(place)).length

  return { onFault, update, nowMillis, excusedMillis, count: () => outages.length }
}

/** The nodes that a fault takes down, and whether it is a reason for an election. */
const effectOf = (fault: Fault, nodes: ReadonlyArray<NodeId>, leader: NodeId) => {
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
