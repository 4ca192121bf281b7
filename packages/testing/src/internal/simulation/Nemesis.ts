/** Injects the faults of a plan at their times, and ends each after its duration. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import type * as RaftNode from "@effect-raft/core/RaftNode"
import type { AnyRaftError } from "@effect-raft/core/RaftError"
import type { NodeId } from "@effect-raft/core/Identity"
import type { StoreOwner } from "@effect-raft/core/RaftStorage"
import type { AnyNodes } from "../cluster/Nodes.ts"
import type { EngineCall } from "../cluster/OnDiskCluster.ts"
import { reliable } from "../network/LinkFaults.ts"
import { Rng } from "../Rng.ts"
import type { Counters } from "./Coverage.ts"
import type { NodeProcess } from "./NodeProcess.ts"
import * as FaultyPeer from "./FaultyPeer.ts"
import type { Callers, Fault, FaultOf, ScheduledFault, Victim } from "./Plan.ts"
import type { Stores } from "./Stores.ts"

export type Operated = Pick<RaftNode.RaftNode["Service"], "changeMembership" | "transferLeadership">

/** What the faults can affect. */
export interface Target {
  readonly cluster: AnyNodes<unknown>
  /** The operations of an operator at a node. */
  readonly operate: (nodeId: NodeId) => Operated
  /** The first members of the cluster. */
  readonly bootstrapMembers: ReadonlyArray<NodeId>
  readonly processOf: (nodeId: NodeId) => NodeProcess
  /** The duration of a write without a fault. */
  readonly diskMillisOf: (nodeId: NodeId) => number
  readonly setStorm: (isOn: boolean) => void
  /** Sets the members in a node's options for its next start; `undefined` restores the original ones. */
  readonly setMembers: (nodeId: NodeId, members: ReadonlyArray<string> | undefined) => void
  readonly stores: Stores
  /**
   * Whether somebody makes a node a voter again when it has a different disk. Otherwise the nodes have the
   * autopilot.
   */
  readonly hasOperator: boolean
  /**
   * Takes a backup at a node, as soon as that is possible. Only state machines have backups and load spikes.
   */
  readonly backUp?: (nodeId: NodeId) => Effect.Effect<void>
  readonly call?: (callers: Callers, millis: number) => Effect.Effect<void>
  /**
   * Is told of a fault and its nodes when it begins. The result is called when it has ended.
   */
  readonly onFault?: ((fault: Fault, nodes: ReadonlyArray<NodeId>) => (() => unknown) | undefined) | undefined
  /** Waits until a node begins this call of its storage engine, if the nodes have one. */
  readonly awaitCall?: (call: EngineCall) => Effect.Effect<NodeId>
  readonly counters: Counters
}

/** Runs the schedule to its end. */
export const run = (
  target: Target,
  faults: ReadonlyArray<ScheduledFault>
): Effect.Effect<void, RaftNode.StartError> =>
  Effect.forEach(
    faults,
    (scheduled) =>
      Effect.delay(
        Effect.suspend(() => injectWithNotes(target, scheduled)),
        scheduled.atMillis
      ),
    { concurrency: "unbounded", discard: true }
  )

const injectWithNotes = (target: Target, { fault, forMillis, groupId }: ScheduledFault) => {
  const { addressOf, testbed } = target.cluster
  const node = "node" in fault && fault.node !== "all" ? find(target.cluster, fault.node) : undefined
  const injected = inject(target, fault, node, forMillis)
  if (injected === undefined) return Effect.void
  const describe = () => {
    const { _tag, ...fields } = node === undefined ? fault : { ...fault, node: addressOf(node) }
    const group = node === undefined && groupId !== undefined ? [`group=${groupId}`] : []
    const details = Object.entries(fields).map(
      ([name, value]) => `${name}=${JSON.stringify(value).replaceAll('"', "")}`
    )
    return [_tag, ...group, ...details].join(" ")
  }
  testbed.trace.note("fault", describe)
  const ends = fault._tag === "OneWay" && [fault.from, fault.to].map((end) => find(target.cluster, end))
  const onEnd = target.onFault?.(fault, ends || (node === undefined ? target.cluster.nodeIds : [node]))
  return Effect.map(injected, () => {
    onEnd?.()
    if (forMillis > 0) testbed.trace.note("fault", () => `end of ${describe()}`)
  })
}

/** Ends all faults and starts all stopped nodes. */
export const healAll = (target: Target): Effect.Effect<void, RaftNode.StartError> =>
  Effect.gen(function* () {
    const { cluster, setStorm } = target
    cluster.testbed.trace.note("fault", "all faults end")
    cluster.network.heal()
    setStorm(false)
    yield* resumeAll(target)
    for (const nodeId of cluster.nodeIds) {
      if (cluster.stopReason(nodeId) !== undefined) yield* restart(cluster, nodeId, Effect.void)
    }
    cluster.network.configure({ ...reliable, bytesPerSecond: undefined })
  })

/**
 * Resumes paused nodes, and repairs handlers and disks. A node that is paused or waits for its disk cannot be
 * stopped.
 */
export const resumeAll = ({ cluster, processOf }: Target): Effect.Effect<void> =>
  Effect.forEach(
    cluster.nodeIds,
    (nodeId) =>
      Effect.suspend(() => {
        processOf(nodeId).handlerMillis = 0
        processOf(nodeId).resume()
        return cluster.disk.repair(cluster.ownerOf(nodeId))
      }),
    { discard: true }
  )

const restart = (cluster: Target["cluster"], nodeId: NodeId, whileDown: Effect.Effect<void>) =>
  Effect.gen(function* () {
    yield* cluster.stop(nodeId)
    yield* whileDown
    yield* startIfDown(cluster, nodeId)
  })

/** Like a process supervisor: repeats a start that failed because of the disk or a power failure. */
const startIfDown = (cluster: Target["cluster"], nodeId: NodeId) =>
  Effect.suspend(() => (cluster.isUp(nodeId) ? Effect.void : cluster.start(nodeId))).pipe(
    Effect.retry({ while: isDiskError, schedule: Schedule.spaced(retryStartMillis) })
  )

const retryStartMillis = 10

const isDiskError = (error: RaftNode.StartError): boolean =>
  error._tag === "StorageError" && error.reason._tag === "IoFailed"

const crash = (
  cluster: Target["cluster"],
  nodeId: NodeId,
  keepsUnsynced: boolean,
  whileDown: Effect.Effect<void>
) =>
  Effect.gen(function* () {
    if (!cluster.isUp(nodeId)) return
    yield* cluster.kill(nodeId, keepsUnsynced ? "Kept" : "Lost")
    yield* whileDown
    yield* startIfDown(cluster, nodeId)
  })

/** How long a `CrashInCall` waits for its call. */
const awaitCallMillis = 2_000

const crashInCall = Effect.fnUntraced(function* (
  { awaitCall, cluster }: Target,
  { afterMillis, call, keepsUnsynced }: FaultOf<"CrashInCall">,
  whileDown: Effect.Effect<void>
) {
  const caller = yield* Effect.timeoutOption(awaitCall?.(call) ?? Effect.never, awaitCallMillis)
  if (caller._tag === "None") return
  yield* Effect.sleep(afterMillis)
  yield* crash(cluster, caller.value, keepsUnsynced, whileDown)
})

/** Returns `undefined` if the fault is not possible now. `victim` is the node that the fault names. */
const inject = (
  target: Target,
  fault: Fault,
  victim: NodeId | undefined,
  forMillis: number
): Effect.Effect<void, RaftNode.StartError> | undefined => {
  const { cluster, counters, diskMillisOf, processOf, setStorm } = target
  const time = Effect.sleep(forMillis)
  const { network, disk, ownerOf } = cluster
  const during = (begin: Effect.Effect<void>, end: Effect.Effect<void>) =>
    begin.pipe(Effect.andThen(time), Effect.andThen(end))
  const between = (begin: () => void, end: () => void) => during(Effect.sync(begin), Effect.sync(end))
  const node = victim ?? cluster.nodeIds[0]!
  const nodes = victim === undefined ? cluster.nodeIds : [victim]
  const forEachNode = (change: (nodeId: NodeId) => Effect.Effect<void>) =>
    Effect.forEach(nodes, change, { discard: true })
  switch (fault._tag) {
    case "Partition":
      return between(
        () => network.partition(fault.groups),
        () => network.partition([cluster.nodeIds])
      )
    case "OneWay": {
      const direction = { from: find(cluster, fault.from), to: find(cluster, fault.to) }
      return between(
        () => network.cut(direction),
        () => network.repair(direction)
      )
    }
    case "Isolate": {
      const links = cluster.nodeIds.flatMap((peer) => [
        { from: node, to: peer },
        { from: peer, to: node }
      ])
      return between(
        () => (fault.onlyFromPeers ? links.forEach(network.cut) : network.isolate(node)),
        () => (fault.onlyFromPeers ? links.forEach(network.repair) : network.rejoin(node))
      )
    }
    case "Flap":
      return flap(network, fault, time)
    case "SlowLink": {
      const { bytesPerSecond, delayMillis, one, other } = fault
      const delay = [delayMillis, delayMillis] as const
      const settings = { bytesPerSecond, requestDelayMillis: delay, replyDelayMillis: delay }
      const both = [
        { from: one, to: other },
        { from: other, to: one }
      ]
      return Effect.sync(() => both.forEach((direction) => network.configureLink(direction, settings)))
    }
    case "Crash":
      return crash(cluster, node, fault.keepsUnsynced, time)
    case "CrashInCall":
      return crashInCall(target, fault, time)
    case "Blackout":
      return Effect.forEach(cluster.nodeIds, (nodeId) => crash(cluster, nodeId, false, time), {
        concurrency: "unbounded",
        discard: true
      })
    case "Restart":
      return cluster.isUp(node) ? restart(cluster, node, time) : undefined
    case "OtherMembers":
      // Before its cluster is created a node needs the right options.
      if (!cluster.isUp(node) || !cluster.state(node).hasCluster) return undefined
      target.setMembers(node, [node, ...fault.members, "stranger"])
      return restart(cluster, node, time)
    case "Wipe":
      if (!mayWipe(target, fault.nodes)) return undefined
      counters.wipedDisks += fault.nodes.length
      return Effect.forEach(
        fault.nodes,
        (nodeId) => replaceDisk(target, target.stores.makeEmptyDisk(nodeId), time),
        { concurrency: "unbounded", discard: true }
      )
    case "OldDisk": {
      const old = target.stores.disksOf(node).findLast((owner) => owner !== ownerOf(node))
      if (old === undefined || !isRunningFreely(target, node)) return undefined
      counters.oldDisks += 1
      return replaceDisk(target, old, time)
    }
    case "Pause":
      counters.pauses += 1
      return pause(processOf(node), forMillis)
    case "Stall":
      return between(
        () => processOf(node).stall(),
        () => processOf(node).resume()
      )
    case "CommonPause":
      counters.commonPauses += 1
      return Effect.forEach(
        cluster.nodeIds,
        (nodeId, at) => pause(processOf(nodeId), forMillis + (fault.laterMillis[at] ?? 0)),
        { concurrency: "unbounded", discard: true }
      )
    case "SlowHandler":
      return between(
        () => nodes.forEach((nodeId) => (processOf(nodeId).handlerMillis = fault.handlerMillis)),
        () => nodes.forEach((nodeId) => (processOf(nodeId).handlerMillis = 0))
      )
    case "LoadSpike":
    case "Workers":
    case "Holders":
      return target.call?.(fault, forMillis)
    case "SlowDisk":
      counters.slowDisks += nodes.length
      return during(
        forEachNode((nodeId) => disk.setWriteLatency(ownerOf(nodeId), fault.latencyMillis)),
        forEachNode((nodeId) => disk.setWriteLatency(ownerOf(nodeId), diskMillisOf(nodeId)))
      )
    case "HangingDisk":
      return during(disk.hang(ownerOf(node)), disk.release(ownerOf(node)))
    case "FailingWrite":
      return Effect.gen(function* () {
        yield* disk.failNextWrite(ownerOf(node), fault.keepsUnsynced ? "Kept" : "Lost")
        yield* time
        if (cluster.isUp(node)) yield* restart(cluster, node, Effect.void)
      })
    case "ClockJump":
      return Effect.sync(() => processOf(node).clock.jump(fault.byMillis))
    case "ChangeMembership":
      return atLeader(target, (node) => node.changeMembership(fault.change))
    case "Transfer":
      return atLeader(target, (node) =>
        node.transferLeadership(fault.to === null ? undefined : { to: fault.to })
      )
    case "Backup":
      return target.backUp && Effect.raceFirst(target.backUp(node), time)
    case "Storm":
      return between(
        () => setStorm(true),
        () => setStorm(false)
      )
    case "Outsider":
      return sendFromFaultyPeer(cluster, fault, time)
  }
}

const pause = (process: NodeProcess, millis: number) =>
  Effect.gen(function* () {
    process.pause()
    yield* Effect.sleep(millis)
    process.resume()
  })

/**
 * A process that is held up, or is starting, would stop only later, and could use its disk after that counts
 * as gone.
 */
const isRunningFreely = ({ cluster, processOf }: Target, nodeId: NodeId): boolean =>
  cluster.isRunning(nodeId) && !processOf(nodeId).isHeldUp

/**
 * Whether the cluster must stay the only one after the loss of these disks
 * (docs/decisions/cluster-identity.md): all its bootstrap members have known that it was created, and one of
 * them keeps its data. With the autopilot, a sole bootstrap member listens before it creates a cluster, so it
 * is enough that a peer keeps its data, and dials it.
 */
const mayWipe = (target: Target, nodes: ReadonlyArray<NodeId>): boolean => {
  const { bootstrapMembers, cluster, hasOperator, stores } = target
  const keepsData = (nodeId: NodeId) =>
    !nodes.includes(nodeId) && stores.hasData(nodeId) && cluster.isRunning(nodeId)
  const listens = !hasOperator && bootstrapMembers.length === 1
  return (
    nodes.every((nodeId) => isRunningFreely(target, nodeId)) &&
    bootstrapMembers.every((nodeId) => stores.disksOf(nodeId).length > 0) &&
    (listens ? cluster.nodeIds : bootstrapMembers).some(keepsData)
  )
}

const replaceDisk = (target: Target, disk: StoreOwner, whileDown: Effect.Effect<void>) =>
  Effect.gen(function* () {
    const { cluster, diskMillisOf, hasOperator, setMembers } = target
    const { nodeId } = disk
    yield* cluster.kill(nodeId)
    // Another fault may have started the node as soon as it was down.
    if (cluster.isUp(nodeId)) return
    cluster.mount(disk)
    setMembers(nodeId, undefined)
    yield* cluster.disk.repair(disk)
    yield* cluster.disk.setWriteLatency(disk, diskMillisOf(nodeId))
    yield* whileDown
    yield* startIfDown(cluster, nodeId)
    if (hasOperator)
      yield* atLeader(target, (node) => node.changeMembership({ _tag: "Demote", nodeId, autoPromote: true }))
  })

/** The cluster may refuse an operator's request or leave its outcome unknown. */
const atLeader = (
  { cluster, operate }: Target,
  ask: (node: Operated) => Effect.Effect<unknown, AnyRaftError>
): Effect.Effect<void> => {
  const [leader] = cluster.leaders()
  return leader === undefined ? Effect.void : Effect.ignore(ask(operate(leader)))
}

/** If no node has the role, the fault affects the first node. */
const find = ({ leaders, nodeIds }: Target["cluster"], victim: Victim): NodeId => {
  if (victim === "leader") return leaders()[0] ?? nodeIds[0]!
  return victim === "follower"
    ? (nodeIds.find((nodeId) => !leaders().includes(nodeId)) ?? nodeIds[0]!)
    : victim
}

/** Interval between two messages of a faulty peer. */
const faultyPeerMillis = 5

const sendFromFaultyPeer = (
  cluster: Target["cluster"],
  { seed, to }: FaultOf<"Outsider">,
  time: Effect.Effect<void>
): Effect.Effect<void> => {
  const rng = new Rng()
  rng.reset(seed, 0)
  const draw = (bound: number) => rng.within([0, bound - 1])
  const send = Effect.sync(() => {
    const node = find(cluster, to)
    // The faulty peer claims that the cluster is created, which must be true.
    if (cluster.isUp(node) && cluster.state(node).hasCluster)
      cluster.network.inject(FaultyPeer.id, node, FaultyPeer.message(draw, cluster.state(node)))
  })
  return Effect.gen(function* () {
    const sending = yield* Effect.forkChild(Effect.forever(Effect.delay(send, faultyPeerMillis)))
    yield* time
    yield* Fiber.interrupt(sending)
  })
}

const flap = (
  network: Target["cluster"]["network"],
  { one, other, periodMillis }: FaultOf<"Flap">,
  time: Effect.Effect<void>
): Effect.Effect<void> => {
  const both = [
    { from: one, to: other },
    { from: other, to: one }
  ]
  const cycle = Effect.gen(function* () {
    both.forEach(network.cut)
    yield* Effect.sleep(periodMillis)
    both.forEach(network.repair)
    yield* Effect.sleep(periodMillis)
  })
  return Effect.gen(function* () {
    const flapping = yield* Effect.forkChild(Effect.forever(cycle))
    yield* time
    yield* Fiber.interrupt(flapping)
    both.forEach(network.repair)
  })
}
