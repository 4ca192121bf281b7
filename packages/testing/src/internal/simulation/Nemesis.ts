/**
 * The _nemesis_, as Jepsen calls it, is the part of a simulation that injects faults. {@link run} begins each
 * fault of a plan at its time, and ends it after its duration. `Plan.ts` describes what each fault does.
 * Faults may overlap, even on one node. A fault that is not possible at its time, such as the restart of a
 * node that is down, is skipped. Afterwards, {@link healAll} lets the cluster recover.
 *
 * If a node fails to start after a fault, the start is retried if the disk was the cause. Any other error
 * fails the run.
 */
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

/** What an operator can ask of a node. */
export type Operated = Pick<RaftNode.RaftNode["Service"], "changeMembership" | "transferLeadership">

/** A simulated cluster, with everything that the faults can affect. `SimulatedCluster.start` makes one. */
export interface Target {
  readonly cluster: AnyNodes<unknown>
  /** The node's API for an operator. */
  readonly operate: (nodeId: NodeId) => Operated
  /** The first members of the cluster. */
  readonly bootstrapMembers: ReadonlyArray<NodeId>
  readonly processOf: (nodeId: NodeId) => NodeProcess
  /** The duration of a write to the node's disk when no fault slows it down. */
  readonly diskMillisOf: (nodeId: NodeId) => number
  /** Sets whether the clients skip the pauses between their operations. */
  readonly setStorm: (isOn: boolean) => void
  /** Sets the members in a node's options for its next start; `undefined` restores the original ones. */
  readonly setMembers: (nodeId: NodeId, members: ReadonlyArray<string> | undefined) => void
  /** Knows which disks each node has had. */
  readonly stores: Stores
  /**
   * Whether an operator makes a node a voter again after its disk was replaced. If not, the nodes run the
   * autopilot, which does that.
   */
  readonly hasOperator: boolean
  /**
   * Takes a backup at a node, as soon as that is possible. A simulation of a service lacks this and `call`,
   * and skips the faults that need them.
   */
  readonly backUp?: (nodeId: NodeId) => Effect.Effect<void>
  /** Runs the extra callers of a fault for `millis`, and then waits for their last calls. */
  readonly call?: (callers: Callers, millis: number) => Effect.Effect<void>
  /**
   * Called when a fault begins, with the nodes that it affects. If it returns a function, that is called when
   * the fault has ended.
   */
  readonly onFault?: ((fault: Fault, nodes: ReadonlyArray<NodeId>) => (() => unknown) | undefined) | undefined
  /** Waits until a node begins this call of its storage engine, if the nodes have one. */
  readonly awaitCall?: (call: EngineCall) => Effect.Effect<NodeId>
  readonly counters: Counters
}

/** Injects the faults, each in a fiber of its own, and returns when the last one has ended. */
export const run = (
  target: Target,
  faults: ReadonlyArray<ScheduledFault>
): Effect.Effect<void, RaftNode.StartError> =>
  Effect.forEach(
    faults,
    (scheduled) =>
      Effect.delay(
        Effect.suspend(() => injectAndReport(target, scheduled)),
        scheduled.atMillis
      ),
    { concurrency: "unbounded", discard: true }
  )

/**
 * Injects a fault if that is possible now, and reports it to the trace, the counters and `onFault`.
 */
const injectAndReport = (target: Target, scheduled: ScheduledFault) => {
  const { cluster } = target
  const { fault, forMillis } = scheduled
  const victim = "node" in fault && fault.node !== "all" ? resolveVictim(cluster, fault.node) : undefined
  const injection = beginIfPossible(target, fault, forMillis)
  if (injection === undefined) return Effect.void
  const { trace } = cluster.testbed
  const describe = () => describeFault(cluster, scheduled, victim)
  trace.note("fault", describe)
  const nodes = affectedNodes(cluster, fault, victim)
  countFault(target.counters, fault, nodes)
  const onEnd = target.onFault?.(fault, nodes)
  return Effect.map(injection, () => {
    onEnd?.()
    if (forMillis > 0) trace.note("fault", () => `end of ${describe()}`)
  })
}

/**
 * `victim` is the node that the fault's field `node` meant when the fault began, if it meant a single one.
 */
const describeFault = (
  { addressOf }: Target["cluster"],
  { fault, groupId }: ScheduledFault,
  victim: NodeId | undefined
): string => {
  const { _tag, ...fields } = victim === undefined ? fault : { ...fault, node: addressOf(victim) }
  // The address of a victim includes its group already.
  const group = victim === undefined && groupId !== undefined ? [`group=${groupId}`] : []
  const details = Object.entries(fields).map(
    ([name, value]) => `${name}=${JSON.stringify(value).replaceAll('"', "")}`
  )
  return [_tag, ...group, ...details].join(" ")
}

const countFault = (counters: Counters, fault: Fault, affected: ReadonlyArray<NodeId>): void => {
  if (fault._tag === "Wipe") counters.wipedDisks += fault.nodes.length
  if (fault._tag === "OldDisk") counters.oldDisks += 1
  if (fault._tag === "Pause") counters.pauses += 1
  if (fault._tag === "CommonPause") counters.commonPauses += 1
  if (fault._tag === "SlowDisk") counters.slowDisks += affected.length
}

/** The nodes to report: both ends of a `OneWay`, or else the victim, or else all nodes. */
const affectedNodes = (
  cluster: Target["cluster"],
  fault: Fault,
  victim: NodeId | undefined
): ReadonlyArray<NodeId> => {
  if (fault._tag === "OneWay") return [resolveVictim(cluster, fault.from), resolveVictim(cluster, fault.to)]
  return victim === undefined ? cluster.nodeIds : [victim]
}

/** Ends all faults, restarts the nodes that have stopped, and makes the network reliable. */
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
 * Resumes paused nodes, makes their handlers fast again, and repairs their disks. A run that fails must call
 * this too, because a node that is paused or waits for its disk cannot be stopped.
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

/**
 * Begins a fault, and returns the Effect that runs the rest of it, or `undefined` if the fault is not
 * possible now. Run the Effect at once, because it relies on the cluster's present state, such as which node
 * leads.
 */
const beginIfPossible = (
  target: Target,
  fault: Fault,
  forMillis: number
): Effect.Effect<void, RaftNode.StartError> | undefined => {
  const { cluster, diskMillisOf, processOf, setStorm } = target
  const awaitEnd = Effect.sleep(forMillis)
  const { network, disk, ownerOf } = cluster
  const during = (begin: Effect.Effect<void>, end: Effect.Effect<void>) =>
    begin.pipe(Effect.andThen(awaitEnd), Effect.andThen(end))
  const duringSync = (begin: () => void, end: () => void) => during(Effect.sync(begin), Effect.sync(end))
  const nodeOf = (victim: Victim) => resolveVictim(cluster, victim)
  const nodesOf = (victim: FaultOf<"SlowDisk" | "SlowHandler">["node"]) =>
    victim === "all" ? cluster.nodeIds : [nodeOf(victim)]
  switch (fault._tag) {
    case "Partition":
      return duringSync(
        () => network.partition(fault.groups),
        () => network.partition([cluster.nodeIds])
      )
    case "OneWay": {
      const direction = { from: nodeOf(fault.from), to: nodeOf(fault.to) }
      return duringSync(
        () => network.cut(direction),
        () => network.repair(direction)
      )
    }
    case "Isolate": {
      const node = nodeOf(fault.node)
      if (!fault.onlyFromPeers)
        return duringSync(
          () => network.isolate(node),
          () => network.rejoin(node)
        )
      const links = cluster.nodeIds.flatMap((peer) => bothDirections(node, peer))
      return duringSync(
        () => links.forEach(network.cut),
        () => links.forEach(network.repair)
      )
    }
    case "Flap":
      return flap(network, fault, awaitEnd)
    case "SlowLink": {
      const { bytesPerSecond, delayMillis, one, other } = fault
      const delay = [delayMillis, delayMillis] as const
      const settings = { bytesPerSecond, requestDelayMillis: delay, replyDelayMillis: delay }
      return Effect.sync(() =>
        bothDirections(one, other).forEach((direction) => network.configureLink(direction, settings))
      )
    }
    case "Crash":
      return crash(cluster, nodeOf(fault.node), fateOfUnsynced(fault), awaitEnd)
    case "CrashInCall":
      return crashInCall(target, fault, awaitEnd)
    case "Blackout":
      return Effect.forEach(cluster.nodeIds, (nodeId) => crash(cluster, nodeId, "Lost", awaitEnd), {
        concurrency: "unbounded",
        discard: true
      })
    case "Restart": {
      const node = nodeOf(fault.node)
      return cluster.isUp(node) ? restart(cluster, node, awaitEnd) : undefined
    }
    case "OtherMembers": {
      const node = nodeOf(fault.node)
      // Until its cluster is created, a node takes the members from its options, so those must be right.
      if (!cluster.isUp(node) || !cluster.state(node).hasCluster) return undefined
      target.setMembers(node, [node, ...fault.members, "stranger"])
      return restart(cluster, node, awaitEnd)
    }
    case "Wipe":
      if (!mayWipe(target, fault.nodes)) return undefined
      return Effect.forEach(
        fault.nodes,
        (nodeId) => replaceDisk(target, target.stores.makeEmptyDisk(nodeId), awaitEnd),
        { concurrency: "unbounded", discard: true }
      )
    case "OldDisk": {
      const node = nodeOf(fault.node)
      const oldDisk = target.stores.disksOf(node).findLast((owner) => owner !== ownerOf(node))
      if (oldDisk === undefined || !isRunningFreely(target, node)) return undefined
      return replaceDisk(target, oldDisk, awaitEnd)
    }
    case "Pause":
      return pause(processOf(nodeOf(fault.node)), forMillis)
    case "Stall": {
      const node = nodeOf(fault.node)
      return duringSync(
        () => processOf(node).stall(),
        () => processOf(node).resume()
      )
    }
    case "CommonPause":
      return Effect.forEach(
        cluster.nodeIds,
        (nodeId, index) => pause(processOf(nodeId), forMillis + (fault.laterMillis[index] ?? 0)),
        { concurrency: "unbounded", discard: true }
      )
    case "SlowHandler": {
      const nodes = nodesOf(fault.node)
      const setHandlerMillis = (millis: number) => {
        for (const nodeId of nodes) processOf(nodeId).handlerMillis = millis
      }
      return duringSync(
        () => setHandlerMillis(fault.handlerMillis),
        () => setHandlerMillis(0)
      )
    }
    case "LoadSpike":
    case "Workers":
    case "Holders":
      return target.call?.(fault, forMillis)
    case "SlowDisk": {
      const nodes = nodesOf(fault.node)
      const forEachNode = (change: (nodeId: NodeId) => Effect.Effect<void>) =>
        Effect.forEach(nodes, change, { discard: true })
      return during(
        forEachNode((nodeId) => disk.setWriteLatency(ownerOf(nodeId), fault.latencyMillis)),
        forEachNode((nodeId) => disk.setWriteLatency(ownerOf(nodeId), diskMillisOf(nodeId)))
      )
    }
    case "HangingDisk": {
      const node = nodeOf(fault.node)
      return during(disk.hang(ownerOf(node)), disk.release(ownerOf(node)))
    }
    case "FailingWrite": {
      const node = nodeOf(fault.node)
      return Effect.gen(function* () {
        yield* disk.failNextWrite(ownerOf(node), fateOfUnsynced(fault))
        yield* awaitEnd
        // A node that has stopped itself still counts as up. If it is down, another fault has stopped it, and
        // will start it.
        if (cluster.isUp(node)) yield* restart(cluster, node, Effect.void)
      })
    }
    case "ClockJump": {
      const node = nodeOf(fault.node)
      return Effect.sync(() => processOf(node).clock.jump(fault.byMillis))
    }
    case "ChangeMembership":
      return askLeader(target, (leader) => leader.changeMembership(fault.change))
    case "Transfer":
      return askLeader(target, (leader) =>
        leader.transferLeadership(fault.to === null ? undefined : { to: fault.to })
      )
    case "Backup":
      return target.backUp && Effect.raceFirst(target.backUp(nodeOf(fault.node)), awaitEnd)
    case "Storm":
      return duringSync(
        () => setStorm(true),
        () => setStorm(false)
      )
    case "Outsider":
      return sendFromFaultyPeer(cluster, fault, awaitEnd)
  }
}

/** Stops a node in an orderly way, runs `whileDown`, and starts the node again. */
const restart = (cluster: Target["cluster"], nodeId: NodeId, whileDown: Effect.Effect<void>) =>
  Effect.gen(function* () {
    yield* cluster.stop(nodeId)
    yield* whileDown
    yield* startIfDown(cluster, nodeId)
  })

/**
 * Starts a node, unless an overlapping fault has already done so. Like a process supervisor, it repeats a
 * start that has failed because of the disk or a power failure.
 */
const startIfDown = (cluster: Target["cluster"], nodeId: NodeId) =>
  Effect.suspend(() => (cluster.isUp(nodeId) ? Effect.void : cluster.start(nodeId))).pipe(
    Effect.retry({ while: isDiskError, schedule: Schedule.spaced(retryStartMillis) })
  )

const retryStartMillis = 10

const isDiskError = (error: RaftNode.StartError): boolean =>
  error._tag === "StorageError" && error.reason._tag === "IoFailed"

/** What becomes of the writes that were not fsynced. */
type UnsyncedWrites = "Kept" | "Lost"

const fateOfUnsynced = (fault: { readonly keepsUnsynced: boolean }): UnsyncedWrites =>
  fault.keepsUnsynced ? "Kept" : "Lost"

/**
 * Cuts a node's power, runs `whileDown`, and starts the node again. Does nothing if the node is down already.
 */
const crash = (
  cluster: Target["cluster"],
  nodeId: NodeId,
  unsynced: UnsyncedWrites,
  whileDown: Effect.Effect<void>
) =>
  Effect.gen(function* () {
    if (!cluster.isUp(nodeId)) return
    yield* cluster.kill(nodeId, unsynced)
    yield* whileDown
    yield* startIfDown(cluster, nodeId)
  })

/** How long a `CrashInCall` waits for its call. */
const awaitCallMillis = 2_000

const crashInCall = Effect.fnUntraced(function* (
  { awaitCall, cluster }: Target,
  fault: FaultOf<"CrashInCall">,
  whileDown: Effect.Effect<void>
) {
  const caller = yield* Effect.timeoutOption(awaitCall?.(fault.call) ?? Effect.never, awaitCallMillis)
  if (caller._tag === "None") return
  yield* Effect.sleep(fault.afterMillis)
  yield* crash(cluster, caller.value, fateOfUnsynced(fault), whileDown)
})

const bothDirections = (one: NodeId, other: NodeId) => [
  { from: one, to: other },
  { from: other, to: one }
]

const pause = (process: NodeProcess, millis: number) =>
  Effect.gen(function* () {
    process.pause()
    yield* Effect.sleep(millis)
    process.resume()
  })

/**
 * Whether a node can be killed at once, as it must be before its disk is replaced. A process that is held up
 * or still starting would stop only later, and could use its old disk when that already counts as gone.
 */
const isRunningFreely = ({ cluster, processOf }: Target, nodeId: NodeId): boolean =>
  cluster.isRunning(nodeId) && !processOf(nodeId).isHeldUp

/**
 * Whether these disks can be wiped without the risk of a second cluster. Bootstrap members that have all lost
 * their data may create a new cluster, which is a known limit and not a bug
 * (docs/decisions/cluster-identity.md). So all bootstrap members must have known that the cluster was
 * created, and one of them must keep its data and be running.
 *
 * With the autopilot, a sole bootstrap member listens for peers before it creates a cluster. Then it is
 * enough that any running node keeps its data, because that node dials it.
 */
const mayWipe = (target: Target, nodes: ReadonlyArray<NodeId>): boolean => {
  const { bootstrapMembers, cluster, hasOperator, stores } = target
  const keepsData = (nodeId: NodeId) =>
    !nodes.includes(nodeId) && stores.hasData(nodeId) && cluster.isRunning(nodeId)
  const listensFirst = !hasOperator && bootstrapMembers.length === 1
  const witnesses = listensFirst ? cluster.nodeIds : bootstrapMembers
  return (
    nodes.every((nodeId) => isRunningFreely(target, nodeId)) &&
    bootstrapMembers.every((nodeId) => stores.disksOf(nodeId).length > 0) &&
    witnesses.some(keepsData)
  )
}

/**
 * Kills the node that owns `disk`, and starts it with that disk after `whileDown`. A voter with a different
 * disk is not counted until it has been demoted and promoted again, so an operator, if there is one, asks for
 * that.
 */
const replaceDisk = (target: Target, disk: StoreOwner, whileDown: Effect.Effect<void>) =>
  Effect.gen(function* () {
    const { cluster, diskMillisOf, hasOperator, setMembers } = target
    const { nodeId } = disk
    yield* cluster.kill(nodeId)
    // Another fault may have started the node as soon as it was down.
    if (cluster.isUp(nodeId)) return
    cluster.mount(disk)
    // Undo `OtherMembers`, because a node with an empty disk takes the members from its options.
    setMembers(nodeId, undefined)
    yield* cluster.disk.repair(disk)
    yield* cluster.disk.setWriteLatency(disk, diskMillisOf(nodeId))
    yield* whileDown
    yield* startIfDown(cluster, nodeId)
    if (hasOperator)
      yield* askLeader(target, (leader) =>
        leader.changeMembership({ _tag: "Demote", nodeId, autoPromote: true })
      )
  })

/**
 * Makes an operator's request at the current leader, if there is one. Errors are ignored, because the cluster
 * may refuse the request or leave its outcome unknown.
 */
const askLeader = (
  { cluster, operate }: Target,
  ask: (leader: Operated) => Effect.Effect<unknown, AnyRaftError>
): Effect.Effect<void> => {
  const [leader] = cluster.leaders()
  return leader === undefined ? Effect.void : Effect.ignore(ask(operate(leader)))
}

/** The node that a `Victim` means at this moment. If no node has the role, it is the first node. */
const resolveVictim = ({ leaders, nodeIds }: Target["cluster"], victim: Victim): NodeId => {
  if (victim === "leader") return leaders()[0] ?? nodeIds[0]!
  if (victim === "follower") return nodeIds.find((nodeId) => !leaders().includes(nodeId)) ?? nodeIds[0]!
  return victim
}

/** Interval between two messages of a faulty peer. */
const faultyPeerIntervalMillis = 5

const sendFromFaultyPeer = (
  cluster: Target["cluster"],
  { seed, to }: FaultOf<"Outsider">,
  awaitEnd: Effect.Effect<void>
): Effect.Effect<void> => {
  const rng = new Rng()
  rng.reset(seed, 0)
  const draw = (bound: number) => rng.within([0, bound - 1])
  const send = Effect.sync(() => {
    const node = resolveVictim(cluster, to)
    // The faulty peer introduces itself as a member of the receiver's cluster, so that cluster must exist.
    if (cluster.isUp(node) && cluster.state(node).hasCluster)
      cluster.network.inject(FaultyPeer.id, node, FaultyPeer.message(draw, cluster.state(node)))
  })
  return Effect.gen(function* () {
    const sending = yield* Effect.forkChild(Effect.forever(Effect.delay(send, faultyPeerIntervalMillis)))
    yield* awaitEnd
    yield* Fiber.interrupt(sending)
  })
}

const flap = (
  network: Target["cluster"]["network"],
  { one, other, periodMillis }: FaultOf<"Flap">,
  awaitEnd: Effect.Effect<void>
): Effect.Effect<void> => {
  const directions = bothDirections(one, other)
  const cycle = Effect.gen(function* () {
    directions.forEach(network.cut)
    yield* Effect.sleep(periodMillis)
    directions.forEach(network.repair)
    yield* Effect.sleep(periodMillis)
  })
  return Effect.gen(function* () {
    const flapping = yield* Effect.forkChild(Effect.forever(cycle))
    yield* awaitEnd
    yield* Fiber.interrupt(flapping)
    directions.forEach(network.repair)
  })
}
