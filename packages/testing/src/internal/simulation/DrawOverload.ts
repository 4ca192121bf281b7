/**
 * Derives the plans in which a cluster is overloaded or slow. `DrawPlan` uses them for `faults: "overload"`.
 * There are two kinds:
 *
 * - A _mild_ plan (`withMildFaults`) combines conditions that a cluster meets on ordinary days. The cluster
 *   must stay useful, so the run is also judged on its progress (see `ProgressChecks`).
 * - `amongFaults` adds overload to a plan that already has arbitrary faults. No progress can be expected
 *   then, so the run checks only safety, and that the cluster recovers afterwards.
 *
 * `Callers` explains the three kinds of load: load spikes, workers and holders. An _import_ is a group of
 * workers that write large commands.
 */
import { NodeId } from "@effect-raft/core/Identity"
import type { MembershipChange } from "@effect-raft/core/Membership"
import { makeRng, type Rng } from "../Rng.ts"
import { type Callers, type Fault, type Plan, type ScheduledFault, withFaults } from "./Plan.ts"

// The timeline of a mild plan. The first leader is elected before the holders take their leases, and they
// have those before the load begins.
const holdersStartMillis = 2_000
const loadStartMillis = 5_000
const endMillis = 20_000

/** One megabit, in bytes. */
const megabit = 125_000

const during = (atMillis: number, untilMillis: number, fault: Fault): ScheduledFault => ({
  atMillis,
  forMillis: untilMillis - atMillis,
  fault
})

/** The id of a node, where `nodeIndex` counts from 0. */
const nameOf = (nodeIndex: number) => NodeId.make(`n${nodeIndex + 1}`)

/** Adds mild conditions to a plan without faults that has at least three nodes. */
export const withMildFaults = (healthy: Plan): Plan => {
  const rng = makeRng(`${healthy.seed}/mild`)
  const { size } = healthy
  const { bytesPerSecond, delayMillis } = drawLink(rng)
  const ownLinks = drawOwnLinks(rng, size)
  // With all conditions at once, the bounds on progress would be so loose that they would hide any bug. So
  // handlers and disks are mostly fast, which 0 stands for, and imports are less common if they are not.
  const handlerMillis = rng.oneOf([0, 0, 0, 0, 0, 20, 40])
  const slowDiskMillis = rng.oneOf([0, 0, 0, 0, 0, 0, 600, 1_800, 1_800])
  const isFast = handlerMillis === 0 && slowDiskMillis === 0
  const importCount = rng.oneOf(isFast ? [0, 1, 1, 1, 1, 2] : [0, 0, 1])
  return {
    ...healthy,
    checksProgress: true,
    // The node that `drawEvent` may add to the cluster.
    spares: 1,
    durationMillis: endMillis,
    clients: 2,
    operationsPerSecond: 5,
    requestTimeoutMillis: 10_000,
    interleave: rng.happens(0.5),
    network: { ...healthy.network, delayMillis: [delayMillis, delayMillis], bytesPerSecond },
    config: {
      ...healthy.config,
      leaseReads: rng.happens(0.3),
      ...(rng.happens(0.3) && { snapshotEveryEntries: 500, snapshotTrailingEntries: 500 })
    },
    diskMillis: Array.from({ length: size }, () => rng.oneOf([0, 2, 10, 50])),
    faults: [
      // A `SlowLink` is never undone, so it needs no duration.
      ...ownLinks.map((link) => during(0, 0, link)),
      ...drawSlowness(rng, handlerMillis, slowDiskMillis),
      ...drawCallers(rng, { isFast, handlerMillis, importCount, bytesPerSecond }),
      ...drawEvents(rng, size)
    ]
  }
}

const drawLink = (rng: Rng) => ({
  delayMillis: rng.oneOf([1, 1, 10, 35, 75]),
  bytesPerSecond: megabit * rng.oneOf([5, 5, 10, 10, 20])
})

/** Gives some pairs of nodes a delay and a bandwidth of their own, instead of those of the whole network. */
const drawOwnLinks = (rng: Rng, size: number): ReadonlyArray<Fault> => {
  const links: Array<Fault> = []
  const share = rng.oneOf([0, 0.3, 0.6])
  for (let other = 1; other < size; other++) {
    for (let one = 0; one < other; one++) {
      if (rng.happens(share))
        links.push({ _tag: "SlowLink", one: nameOf(one), other: nameOf(other), ...drawLink(rng) })
    }
  }
  return links
}

/**
 * Disks become slow in two steps, because a leader whose disk stalls all of a sudden may transfer its
 * leadership. This first latency is just below the election timeout of 500 ms, so it does not count as a
 * stall. A node then allows four times as long for a write (see `SlowDisk` in the core), which covers the
 * slowest disk of a mild plan.
 */
const firstSlowDiskMillis = 470

/** Schedules the slow handlers and the slow disks, which stay slow until the end. */
const drawSlowness = (
  rng: Rng,
  handlerMillis: number,
  slowDiskMillis: number
): ReadonlyArray<ScheduledFault> => {
  const faults: Array<ScheduledFault> = []
  const add = (atMillis: number, fault: Fault) => faults.push(during(atMillis, endMillis, fault))
  if (handlerMillis > 0) add(0, { _tag: "SlowHandler", node: "all", handlerMillis })
  else if (rng.happens(0.1))
    add(loadStartMillis, { _tag: "SlowHandler", node: "follower", handlerMillis: 60 })
  if (slowDiskMillis > 0) {
    add(loadStartMillis + 1_000, { _tag: "SlowDisk", node: "all", latencyMillis: firstSlowDiskMillis })
    add(loadStartMillis + 2_000, { _tag: "SlowDisk", node: "all", latencyMillis: slowDiskMillis })
  }
  return faults
}

/** The conditions of a mild plan that determine how much load it gets. */
interface Conditions {
  /** Whether the plan makes neither all handlers nor all disks slow. */
  readonly isFast: boolean
  /** How long a handler takes on every node. */
  readonly handlerMillis: number
  readonly importCount: number
  /** The bandwidth of the links that have none of their own. */
  readonly bytesPerSecond: number
}

/**
 * The load of a mild plan. It always has workers that make a small write every second. It may also have
 * workers that read, imports, a load spike, and holders of leases.
 */
const drawCallers = (
  rng: Rng,
  { bytesPerSecond, handlerMillis, importCount, isFast }: Conditions
): ReadonlyArray<ScheduledFault> => {
  const drawPlace = () => rng.oneOf<Callers["at"]>(["leader", "follower", "follower", "followers", "client"])
  // Callers get in each other's way mostly if they share a process, so most of them run in the same place.
  const usualPlace = drawPlace()
  const drawOrigin = () => ({
    at: rng.happens(0.75) ? usualPlace : drawPlace(),
    hasSessions: rng.happens(0.5)
  })
  const drawWorkers = (count: number, everyMillis: number, writeBytes: number): Fault => ({
    _tag: "Workers",
    ...drawOrigin(),
    count,
    everyMillis,
    writeBytes
  })
  const drawSmallCalls = (writeBytes: number) =>
    drawWorkers(rng.oneOf(isFast ? [4, 100] : [4, 32]), 1_000, writeBytes)
  const drawImport = (): Fault => {
    const count = rng.oneOf([1, 8, 8, 16])
    const writeBytes = 1_000 * rng.oneOf([10, 30, 100, 100, 300, 900])
    // Together, the workers offer half or twice as much as a link carries, but at most 100 commands a second.
    const offeredBytesPerSecond = bytesPerSecond * rng.oneOf([0.5, 2, 2, 2])
    const everyMillis = (1_000 * count * writeBytes) / offeredBytesPerSecond
    return drawWorkers(count, Math.max(Math.ceil(everyMillis), 10 * count), writeBytes)
  }

  const load = [drawSmallCalls(rng.oneOf([20, 1_000]))]
  // Workers that write 0 bytes read instead.
  if (rng.happens(0.3)) load.push(drawSmallCalls(0))
  for (let drawn = 0; drawn < importCount; drawn++) load.push(drawImport())
  if (handlerMillis > 0 && rng.happens(0.7)) {
    // Two or three times as many calls as the handlers can serve.
    const perSecond = (rng.oneOf([2, 3]) * 1_000) / handlerMillis
    load.push({ _tag: "LoadSpike", ...drawOrigin(), perSecond, timeoutMillis: rng.oneOf([1_000, 2_000]) })
  }
  const holderCount = rng.oneOf(isFast ? [30, 30, 200] : [20])
  const holders: Fault = { _tag: "Holders", at: drawOrigin().at, count: holderCount, ttlMillis: 10_000 }
  return [
    ...(rng.happens(0.6) ? [during(holdersStartMillis, endMillis, holders)] : []),
    ...load.map((fault) => during(loadStartMillis, endMillis, fault))
  ]
}

/**
 * What happens to the cluster while it is under load. In a third of the plans, a follower misses the first
 * seconds of the load and has to catch up. Then come up to three further events, one at a time.
 */
const drawEvents = (rng: Rng, size: number): ReadonlyArray<ScheduledFault> => {
  const events: Array<ScheduledFault> = []
  const missedMillis = rng.oneOf([0, 0, 4_000])
  if (missedMillis > 0)
    events.push(
      during(loadStartMillis, loadStartMillis + missedMillis, { _tag: "Isolate", node: "follower" })
    )
  let atMillis = loadStartMillis + missedMillis + rng.within([1_000, 4_000])
  for (let left = rng.within([0, 3]); left > 0 && atMillis < endMillis - 2_000; left--) {
    const fault = drawEvent(rng, size)
    const forMillis = rng.oneOf(fault._tag === "OneWay" ? [100, 500, 1_000] : [300, 1_500, 5_000])
    events.push({ atMillis, forMillis, fault })
    atMillis += forMillis + rng.within([1_500, 4_000])
  }
  return events
}

/** A brief loss of messages, the absence of a node, or a planned operation. */
const drawEvent = (rng: Rng, size: number): Fault => {
  const node = rng.oneOf(["leader", "follower", "follower"] as const)
  const spare = nameOf(size)
  const change = rng.oneOf<MembershipChange>([
    { _tag: "AddLearner", nodeId: spare, address: `memory:${spare}`, autoPromote: true },
    { _tag: rng.oneOf(["Demote", "Remove"] as const), nodeId: nameOf(rng.within([0, size - 1])) }
  ])
  const lossToFollower: Fault = { _tag: "OneWay", from: "leader", to: "follower" }
  return rng.oneOf<Fault>([
    lossToFollower,
    lossToFollower,
    lossToFollower,
    { _tag: "OneWay", from: "follower", to: "leader" },
    { _tag: "Isolate", node: "follower" },
    { _tag: "Crash", node, keepsUnsynced: false },
    { _tag: rng.oneOf(["Pause", "Restart", "Restart", "Backup"] as const), node },
    drawCommonPause(rng, size, 100),
    { _tag: "Transfer", to: null },
    { _tag: "ChangeMembership", change }
  ])
}

/** A pause of a host that all nodes share. They resume one after the other, within `spreadMillis`. */
const drawCommonPause = (rng: Rng, size: number, spreadMillis: number): Fault => ({
  _tag: "CommonPause",
  laterMillis: Array.from({ length: size }, () => rng.within([0, spreadMillis]))
})

/**
 * Adds overload to a plan with other faults. Every few seconds, handlers become slow and a load spike begins,
 * sometimes followed by a pause of all nodes or by slow disks.
 */
export const amongFaults = (plan: Plan): Plan => {
  const rng = makeRng(`${plan.seed}/overload`)
  const drawVictim = () =>
    rng.oneOf(["all", "all", "leader", NodeId.make(`n${rng.within([1, plan.size])}`)] as const)
  const added: Array<ScheduledFault> = []
  const add = (atMillis: number, longestMillis: number, fault: Fault) =>
    added.push({ atMillis, forMillis: rng.within([longestMillis / 4, longestMillis]), fault })
  for (let at = rng.within([500, 2_000]); at < plan.durationMillis; at += rng.within([2_000, 6_000])) {
    add(at, 6_000, { _tag: "SlowHandler", node: drawVictim(), handlerMillis: rng.oneOf([20, 50, 200]) })
    add(at, 3_000, {
      _tag: "LoadSpike",
      at: rng.oneOf(["leader", "followers", "client"] as const),
      hasSessions: rng.happens(0.5),
      perSecond: rng.oneOf([30, 100]),
      timeoutMillis: rng.oneOf([100, 500, 2_000, 5_000])
    })
    if (rng.happens(0.5)) add(at + rng.within([0, 2_000]), 2_000, drawCommonPause(rng, plan.size, 800))
    if (rng.happens(0.3))
      add(at + rng.within([0, 2_000]), 4_000, {
        _tag: "SlowDisk",
        node: drawVictim(),
        latencyMillis: rng.within([300, 1_500])
      })
  }
  // With a limit this low, even small commands fill the leader's log, so that it refuses further ones.
  const limit = rng.happens(0.5) ? { maxUncommittedBytes: rng.oneOf([500, 5_000]) } : {}
  return withFaults({ ...plan, config: { ...plan.config, ...limit } }, added)
}
