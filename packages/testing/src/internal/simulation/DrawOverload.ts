/**
 * Derives plans in which a cluster is overloaded or slow, and not broken.
 *
 * A _mild_ plan combines conditions that a cluster meets on ordinary days, so its run can also be judged on
 * its progress. Among other faults nothing like that is certain, and a run checks only safety and liveness.
 */
import { NodeId } from "@effect-raft/core/Identity"
import type { MembershipChange } from "@effect-raft/core/Membership"
import { makeRng, type Rng } from "../Rng.ts"
import { type Callers, type Fault, type Plan, type ScheduledFault, withFaults } from "./Plan.ts"

/** The first leader is elected before the holders take their leases, and those are taken before the load. */
const [holdMillis, loadMillis, endMillis] = [2_000, 5_000, 20_000]

const during = (atMillis: number, untilMillis: number, fault: Fault): ScheduledFault => ({
  atMillis,
  forMillis: untilMillis - atMillis,
  fault
})

const nameOf = (position: number) => NodeId.make(`n${position + 1}`)

/** Adds mild conditions to a plan without faults that has at least three nodes. */
export const withMildFaults = (healthy: Plan): Plan => {
  const rng = makeRng(`${healthy.seed}/mild`)
  const { size } = healthy
  const { bytesPerSecond, delayMillis } = drawLink(rng)
  const links: Array<Fault> = []
  const ownShare = rng.oneOf([0, 0.3, 0.6])
  for (let other = 1; other < size; other++)
    for (let one = 0; one < other; one++)
      if (rng.happens(ownShare))
        links.push({ _tag: "SlowLink", one: nameOf(one), other: nameOf(other), ...drawLink(rng) })
  // With all conditions at once, the bounds would be so loose that they hide any fault.
  const [handlerMillis, diskMillis] = [
    rng.oneOf([0, 0, 0, 0, 0, 20, 40]),
    rng.oneOf([0, 0, 0, 0, 0, 0, 600, 1_800, 1_800])
  ]
  const isFast = handlerMillis + diskMillis === 0
  const imports = rng.oneOf(isFast ? [0, 1, 1, 1, 1, 2] : [0, 0, 1])
  return {
    ...healthy,
    checksProgress: true,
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
      ...links.map((link) => during(0, 0, link)),
      ...drawSlowness(rng, handlerMillis, diskMillis),
      ...drawCallers(rng, isFast, { handlerMillis, imports, bytesPerSecond }),
      ...drawEvents(rng, size)
    ]
  }
}

const drawLink = (rng: Rng) => ({
  delayMillis: rng.oneOf([1, 1, 10, 35, 75]),
  bytesPerSecond: 125_000 * rng.oneOf([5, 5, 10, 10, 20])
})

const drawSlowness = (rng: Rng, handlerMillis: number, diskMillis: number): ReadonlyArray<ScheduledFault> => {
  const faults: Array<ScheduledFault> = []
  const add = (atMillis: number, fault: Fault) => faults.push(during(atMillis, endMillis, fault))
  if (handlerMillis > 0) add(0, { _tag: "SlowHandler", node: "all", handlerMillis })
  else if (rng.happens(0.1)) add(loadMillis, { _tag: "SlowHandler", node: "follower", handlerMillis: 60 })
  // Disks get slow in two steps, because a leader whose disk stalls all of a sudden may transfer leadership.
  for (const [step, latencyMillis] of (diskMillis > 0 ? [470, diskMillis] : []).entries())
    add(loadMillis + 1_000 * (step + 1), { _tag: "SlowDisk", node: "all", latencyMillis })
  return faults
}

const drawCallers = (
  rng: Rng,
  isFast: boolean,
  { bytesPerSecond, handlerMillis, imports }: Record<"bytesPerSecond" | "handlerMillis" | "imports", number>
): ReadonlyArray<ScheduledFault> => {
  const drawPlace = () => rng.oneOf<Callers["at"]>(["leader", "follower", "follower", "followers", "client"])
  // Callers get in each other's way mostly if they share a process.
  const home = drawPlace()
  const from = () => ({ at: rng.happens(0.75) ? home : drawPlace(), hasSessions: rng.happens(0.5) })
  const workers = (count: number, everyMillis: number, writeBytes: number): Fault => ({
    _tag: "Workers",
    ...from(),
    count,
    everyMillis,
    writeBytes
  })
  const small = (writeBytes: number) => workers(rng.oneOf(isFast ? [4, 100] : [4, 32]), 1_000, writeBytes)
  const load = [small(rng.oneOf([20, 1_000])), ...(rng.happens(0.3) ? [small(0)] : [])]
  for (let left = imports; left > 0; left--) {
    const [count, bytes] = [rng.oneOf([1, 8, 8, 16]), 1_000 * rng.oneOf([10, 30, 100, 100, 300, 900])]
    const everyMillis = (1_000 * count * bytes) / (bytesPerSecond * rng.oneOf([0.5, 2, 2, 2]))
    load.push(workers(count, Math.max(Math.ceil(everyMillis), 10 * count), bytes))
  }
  if (handlerMillis > 0 && rng.happens(0.7)) {
    const perSecond = (rng.oneOf([2, 3]) * 1_000) / handlerMillis
    load.push({ _tag: "LoadSpike", ...from(), perSecond, timeoutMillis: rng.oneOf([1_000, 2_000]) })
  }
  const count = rng.oneOf(isFast ? [30, 30, 200] : [20])
  const holders = during(holdMillis, endMillis, { _tag: "Holders", at: from().at, count, ttlMillis: 10_000 })
  return [
    ...(rng.happens(0.6) ? [holders] : []),
    ...load.map((fault) => during(loadMillis, endMillis, fault))
  ]
}

/** A follower that falls behind, and then brief losses, absences and planned operations, one at a time. */
const drawEvents = (rng: Rng, size: number): ReadonlyArray<ScheduledFault> => {
  const events: Array<ScheduledFault> = []
  const missedMillis = rng.oneOf([0, 0, 4_000])
  if (missedMillis > 0)
    events.push(during(loadMillis, loadMillis + missedMillis, { _tag: "Isolate", node: "follower" }))
  let atMillis = loadMillis + missedMillis + rng.within([1_000, 4_000])
  for (let left = rng.within([0, 3]); left > 0 && atMillis < endMillis - 2_000; left--) {
    const node = rng.oneOf(["leader", "follower", "follower"] as const)
    const change = rng.oneOf<MembershipChange>([
      { _tag: "AddLearner", nodeId: nameOf(size), address: `memory:${nameOf(size)}`, autoPromote: true },
      { _tag: rng.oneOf(["Demote", "Remove"] as const), nodeId: nameOf(rng.within([0, size - 1])) }
    ])
    const fault = rng.oneOf<Fault>([
      ...Array.from({ length: 3 }, (): Fault => ({ _tag: "OneWay", from: "leader", to: "follower" })),
      { _tag: "OneWay", from: "follower", to: "leader" },
      { _tag: "Isolate", node: "follower" },
      { _tag: "Crash", node, keepsUnsynced: false },
      { _tag: rng.oneOf(["Pause", "Restart", "Restart", "Backup"] as const), node },
      commonPause(rng, size, 100),
      { _tag: "Transfer", to: null },
      { _tag: "ChangeMembership", change }
    ])
    const forMillis = rng.oneOf(fault._tag === "OneWay" ? [100, 500, 1_000] : [300, 1_500, 5_000])
    events.push({ atMillis, forMillis, fault })
    atMillis += forMillis + rng.within([1_500, 4_000])
  }
  return events
}

/** A pause of the host, from which the nodes return one after the other. */
const commonPause = (rng: Rng, size: number, spreadMillis: number): Fault => ({
  _tag: "CommonPause",
  laterMillis: Array.from({ length: size }, () => rng.within([0, spreadMillis]))
})

/** Adds load spikes, slow handlers, slow disks and common pauses to a plan with other faults. */
export const amongFaults = (plan: Plan): Plan => {
  const rng = makeRng(`${plan.seed}/overload`)
  const node = () =>
    rng.oneOf(["all", "all", "leader", NodeId.make(`n${rng.within([1, plan.size])}`)] as const)
  const added: Array<ScheduledFault> = []
  const add = (atMillis: number, longestMillis: number, fault: Fault) =>
    added.push({ atMillis, forMillis: rng.within([longestMillis / 4, longestMillis]), fault })
  for (let at = rng.within([500, 2_000]); at < plan.durationMillis; at += rng.within([2_000, 6_000])) {
    add(at, 6_000, { _tag: "SlowHandler", node: node(), handlerMillis: rng.oneOf([20, 50, 200]) })
    add(at, 3_000, {
      _tag: "LoadSpike",
      at: rng.oneOf(["leader", "followers", "client"] as const),
      hasSessions: rng.happens(0.5),
      perSecond: rng.oneOf([30, 100]),
      timeoutMillis: rng.oneOf([100, 500, 2_000, 5_000])
    })
    if (rng.happens(0.5)) add(at + rng.within([0, 2_000]), 2_000, commonPause(rng, plan.size, 800))
    if (rng.happens(0.3))
      add(at + rng.within([0, 2_000]), 4_000, {
        _tag: "SlowDisk",
        node: node(),
        latencyMillis: rng.within([300, 1_500])
      })
  }
  const limit = rng.happens(0.5) && { maxUncommittedBytes: rng.oneOf([500, 5_000]) }
  return withFaults({ ...plan, config: { ...plan.config, ...limit } }, added)
}
