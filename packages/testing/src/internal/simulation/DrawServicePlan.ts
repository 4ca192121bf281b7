/**
 * Derives the plan of a service's run from its seed.
 *
 * It has the kinds of faults that `DrawPlan` has, but fewer of them. Those plans look for bugs in Raft, and
 * many of them let hardly any call through. A bug in a service shows in its answers, so these plans leave it
 * time to answer.
 */
import * as Struct from "effect/Struct"
import { makeRng, type Rng } from "../Rng.ts"
import * as DrawPlan from "./DrawPlan.ts"
import type { Fault, Plan, ScheduledFault } from "./Plan.ts"

/** The name of a client on the network and in the trace. */
export const clientName = (client: number): string => `client ${client}`

/** `groupIds` is `[undefined]` for a service with one cluster. */
export const draw = (
  seed: string,
  bounds: DrawPlan.Bounds,
  groupIds: ReadonlyArray<string | undefined>
): Plan => {
  const rng = makeRng(`${seed}/service`)
  const drawn = {
    size: rng.oneOf([3, 3, 3, 5]),
    clients: rng.within([3, 6]),
    operationsPerSecond: rng.oneOf([20, 50])
  }
  const plan = DrawPlan.draw(seed, {
    ...bounds,
    size: bounds.size ?? drawn.size,
    clients: bounds.clients ?? drawn.clients,
    operationsPerSecond: bounds.operationsPerSecond ?? drawn.operationsPerSecond,
    // The clerks know only the first nodes, so the members change among those.
    spares: 0,
    replacesVoters: false,
    withDatabase: false
  })

  const clients = Array.from({ length: plan.clients }, (_, client) => clientName(client))
  const faultsPerCluster = plan.durationMillis / 1_500
  const share = (faultsPerCluster * groupIds.length) / plan.faults.length
  const faults = plan.faults
    .filter(({ fault }) => isDrawnForService(fault) && rng.happens(share))
    .map(({ fault, ...when }): ScheduledFault => {
      const groupId = rng.oneOf(groupIds)
      return { ...when, ...(groupId && { groupId }), fault: withClients(fault, clients, rng) }
    })
  const { delayMillis, heldReplies, heldRequests, loss } = plan.network
  return {
    ...plan,
    faults,
    sessions: null,
    network: {
      ...Struct.omit(plan.network, ["bytesPerSecond", "partBytes"]),
      delayMillis: [delayMillis[0], Math.min(delayMillis[1], 26)],
      loss: Math.min(loss, 0.1),
      heldRequests: Math.min(heldRequests, 0.02),
      heldReplies: Math.min(heldReplies, 0.02)
    },
    config: { ...plan.config, maxInflightEntries: Math.max(plan.config.maxInflightEntries, 10) }
  }
}

/**
 * A service has no backups. And a cluster that has lost several disks may never answer again, so its run
 * would test little.
 */
const isDrawnForService = (fault: Fault): boolean =>
  fault._tag !== "Backup" && (fault._tag !== "Wipe" || fault.nodes.length === 1)

/**
 * A stale read needs a client that still reaches a leader which its peers do not. So partitions cut off only
 * some clients.
 */
const withClients = (fault: Fault, clients: ReadonlyArray<string>, rng: Rng): Fault => {
  if (fault._tag === "Isolate") return { ...fault, onlyFromPeers: rng.happens(0.5) }
  if (fault._tag !== "Partition") return fault
  const sides = clients.map(() => rng.below(2 * fault.groups.length))
  const groups = fault.groups.map((nodes, side) => [
    ...nodes,
    ...clients.filter((_, at) => sides[at] === side)
  ])
  return { ...fault, groups }
}

/**
 * Adds what a storage engine needs to be tested: frequent compactions, followers that miss one, and crashes
 * in its calls. Exports and installs are rare and short, so a crash at a random time would almost never hit
 * one.
 */
export const withEngineFaults = (
  plan: Plan,
  { faults: kind }: DrawPlan.Bounds,
  groupIds: ReadonlyArray<string | undefined>
): Plan => {
  const rng = makeRng(`${plan.seed}/engine`)
  const config = {
    ...plan.config,
    snapshotEveryEntries: rng.oneOf([4, 8, 20]),
    snapshotTrailingEntries: rng.oneOf([0, 0, 3]),
    ...DrawPlan.drawRetention(plan.seed)
  }
  if (kind === "none") return { ...plan, config }
  const faults = [...plan.faults]
  for (let at = rng.within([1_000, 2_000]); at < plan.durationMillis; at += rng.within([1_500, 3_000])) {
    const groupId = rng.oneOf(groupIds)
    const add = (atMillis: number, forMillis: number, fault: Fault) =>
      faults.push({ atMillis, forMillis, ...(groupId && { groupId }), fault })
    const call = rng.oneOf(["apply", "flush", "export", "install"] as const)
    const needsCopy = call === "export" || call === "install"
    const downMillis = needsCopy ? rng.within([600, 1_200]) : 0
    if (needsCopy) add(at, downMillis, { _tag: "Crash", node: "follower", keepsUnsynced: rng.happens(0.5) })
    add(at + downMillis, rng.within([1, 300]), {
      _tag: "CrashInCall",
      call,
      afterMillis: rng.within([1, needsCopy ? 80 : call === "flush" ? 4 : 8]),
      keepsUnsynced: rng.happens(0.5)
    })
  }
  return { ...plan, config, faults: faults.sort((one, other) => one.atMillis - other.atMillis) }
}

/**
 * The parts of a plan that the author of a service can act on. The others concern state machines, or Raft's
 * insides.
 */
export const settingsOf = (plan: Plan): object =>
  Struct.pick(plan, [
    "size",
    "durationMillis",
    "clients",
    "operationsPerSecond",
    "network",
    "diskMillis",
    "driftPerMille"
  ])
