/** Injects the faults of a plan at their times, and ends each after its duration. */
import type * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Schedule from "effect/Schedule"
import type * as RaftNode from "@effect-raft/core/RaftNode"
import type { RaftError } from "@effect-raft/core/RaftError"
import type { NodeId } from "@effect-raft/core/Identity"
import type { Nodes } from "../cluster/Nodes.ts"
import { Rng } from "../network/LinkFaults.ts"
import type { LostData } from "./LostData.ts"
import * as Outsider from "./Outsider.ts"
import type { Fault, ScheduledFault, Victim } from "./Plan.ts"

type Operated = Pick<RaftNode.RaftNode["Service"], "changeMembership" | "transferLeadership">

/** What the faults can affect. */
export interface Target {
  readonly cluster: Pick<
    Nodes,
    | "nodeIds"
    | "network"
    | "disk"
    | "ownerOf"
    | "start"
    | "stop"
    | "kill"
    | "wipe"
    | "isUp"
    | "state"
    | "leaders"
  > & {
    /** The operations of an operator at a node. */
    readonly node: (nodeId: NodeId) => Operated
  }
  /** The first members of the cluster. */
  readonly bootstrapMembers: ReadonlyArray<NodeId>
  readonly clockOf: (nodeId: NodeId) => NodeClock
  /** Whether a node has stopped, by itself or by a fault. */
  readonly hasStopped: (nodeId: NodeId) => boolean
  /** The duration of a write without a fault. */
  readonly diskMillisOf: (nodeId: NodeId) => number
  readonly setStorm: (isOn: boolean) => void
  /** Sets the members in a node's options for its next start; `undefined` restores the original ones. */
  readonly setMembers: (nodeId: NodeId, members: ReadonlyArray<string> | undefined) => void
  readonly lostData: LostData
  /** Takes a backup at a node, as soon as that is possible. */
  readonly backUp: (nodeId: NodeId) => Effect.Effect<void>
}

/** Runs the schedule to its end. */
export const run = (
  target: Target,
  faults: ReadonlyArray<ScheduledFault>
): Effect.Effect<void, RaftNode.StartError> =>
  Effect.forEach(
    faults,
    ({ atMillis, forMillis, fault }) =>
      Effect.suspend(() => inject(target, fault, Effect.sleep(forMillis))).pipe(Effect.delay(atMillis)),
    { concurrency: "unbounded", discard: true }
  )

/** Ends all faults and starts all stopped nodes. */
export const healAll = (target: Target): Effect.Effect<void, RaftNode.StartError> =>
  Effect.gen(function* () {
    const { cluster, hasStopped, setStorm } = target
    cluster.network.heal()
    setStorm(false)
    yield* resumeAll(target)
    for (const nodeId of cluster.nodeIds) {
      if (hasStopped(nodeId)) yield* restart(cluster, nodeId, Effect.void)
    }
  })

/** Resumes paused nodes and repairs disks. A node that is paused or waits for its disk cannot be stopped. */
export const resumeAll = ({ cluster, clockOf }: Target): Effect.Effect<void> =>
  Effect.forEach(
    cluster.nodeIds,
    (nodeId) =>
      Effect.suspend(() => {
        cluster.network.resume(nodeId)
        clockOf(nodeId).resume()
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

const inject = (
  target: Target,
  fault: Fault,
  time: Effect.Effect<void>
): Effect.Effect<void, RaftNode.StartError> => {
  const { cluster, clockOf, diskMillisOf, setStorm } = target
  const { network, disk, ownerOf } = cluster
  const during = (begin: Effect.Effect<void>, end: Effect.Effect<void>) =>
    begin.pipe(Effect.andThen(time), Effect.andThen(end))
  const between = (begin: () => void, end: () => void) => during(Effect.sync(begin), Effect.sync(end))
  const node = "node" in fault ? find(cluster, fault.node) : cluster.nodeIds[0]!
  switch (fault._tag) {
    case "Partition":
      return between(
        () => network.partition(fault.groups),
        () => network.partition([cluster.nodeIds])
      )
    case "OneWay": {
      const direction = { from: find(cluster, fault.from), to: fault.to }
      return between(
        () => network.cut(direction),
        () => network.repair(direction)
      )
    }
    case "Isolate":
      return between(
        () => network.isolate(node),
        () => network.rejoin(node)
      )
    case "Flap":
      return flap(network, fault, time)
    case "Crash":
      return crash(cluster, node, fault.keepsUnsynced, time)
    case "Blackout":
      return Effect.forEach(cluster.nodeIds, (nodeId) => crash(cluster, nodeId, false, time), {
        concurrency: "unbounded",
        discard: true
      })
    case "Restart":
      return cluster.isUp(node) ? restart(cluster, node, time) : Effect.void
    case "OtherMembers":
      // Before its cluster is created a node needs the right options.
      if (!cluster.isUp(node) || !cluster.state(node).hasCluster) return Effect.void
      target.setMembers(node, [node, ...fault.members, "stranger"])
      return restart(cluster, node, time)
    case "Wipe":
      return mayWipe(target, fault.nodes)
        ? Effect.forEach(fault.nodes, (nodeId) => wipe(target, nodeId, time), {
            concurrency: "unbounded",
            discard: true
          })
        : Effect.void
    case "Pause":
      return between(
        () => {
          network.pause(node)
          clockOf(node).pause()
        },
        () => {
          clockOf(node).resume()
          network.resume(node)
        }
      )
    case "SlowDisk":
      return during(
        disk.setWriteLatency(ownerOf(node), fault.latencyMillis),
        disk.setWriteLatency(ownerOf(node), diskMillisOf(node))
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
      return Effect.sync(() => clockOf(node).jump(fault.byMillis))
    case "ChangeMembership":
      return atLeader(cluster, (node) => node.changeMembership(fault.change))
    case "Transfer":
      return atLeader(cluster, (node) =>
        node.transferLeadership(fault.to === null ? undefined : { to: fault.to })
      )
    case "Backup":
      return Effect.raceFirst(target.backUp(node), time)
    case "Storm":
      return between(
        () => setStorm(true),
        () => setStorm(false)
      )
    case "Outsider":
      return sendFromOutsider(cluster, fault, time)
  }
}

/**
 * Whether the cluster must survive the loss of these disks (docs/decisions/cluster-identity.md): all its first members
 * know that it was created, one of them keeps its data, and no node regards one of these voters as a learner.
 */
const mayWipe = ({ cluster, bootstrapMembers, lostData }: Target, nodes: ReadonlyArray<NodeId>): boolean =>
  bootstrapMembers.every(
    (bootstrapMember) => cluster.state(bootstrapMember).hasCluster && !lostData.has(bootstrapMember)
  ) &&
  bootstrapMembers.some((bootstrapMember) => !nodes.includes(bootstrapMember)) &&
  !cluster.nodeIds.some((nodeId) =>
    cluster.state(nodeId).membership.learners.some(({ id }) => nodes.includes(id))
  )

const wipe = (target: Target, nodeId: NodeId, whileDown: Effect.Effect<void>) =>
  Effect.gen(function* () {
    const { cluster, lostData, setMembers } = target
    lostData.onWipe(nodeId, cluster.disk.peek(cluster.ownerOf(nodeId)))
    yield* cluster.wipe(nodeId)
    setMembers(nodeId, undefined)
    yield* whileDown
    yield* startIfDown(cluster, nodeId)
    const address = `memory:${nodeId}`
    yield* atLeader(cluster, (node) => node.changeMembership({ _tag: "Remove", nodeId }))
    yield* atLeader(cluster, (node) =>
      node.changeMembership({ _tag: "AddLearner", nodeId, address, autoPromote: true })
    )
  })

/** The cluster may refuse an operator's request or leave its outcome unknown. */
const atLeader = (
  cluster: Target["cluster"],
  ask: (node: Operated) => Effect.Effect<unknown, RaftError>
): Effect.Effect<void> => {
  const [leader] = cluster.leaders()
  return leader === undefined ? Effect.void : Effect.ignore(ask(cluster.node(leader)))
}

/** Without a leader the fault affects the first node. */
const find = (cluster: Target["cluster"], victim: Victim): NodeId =>
  victim === "leader" ? (cluster.leaders()[0] ?? cluster.nodeIds[0]!) : victim

/** Interval between two messages of an outsider. */
const outsiderMillis = 5

const sendFromOutsider = (
  cluster: Target["cluster"],
  { seed, to }: Extract<Fault, { readonly _tag: "Outsider" }>,
  time: Effect.Effect<void>
): Effect.Effect<void> => {
  const rng = new Rng()
  rng.reset(seed, 0)
  const draw = (bound: number) => rng.within([0, bound - 1])
  const send = Effect.sync(() => {
    const node = find(cluster, to)
    // The outsider claims that the cluster is created, which must be true.
    if (cluster.isUp(node) && cluster.state(node).hasCluster)
      cluster.network.inject(Outsider.outsider, node, Outsider.message(draw, cluster.state(node)))
  })
  return Effect.gen(function* () {
    const sending = yield* Effect.forkChild(Effect.forever(Effect.delay(send, outsiderMillis)))
    yield* time
    yield* Fiber.interrupt(sending)
  })
}

const flap = (
  network: Target["cluster"]["network"],
  { one, other, periodMillis }: Extract<Fault, { readonly _tag: "Flap" }>,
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

/**
 * A node's clock, derived from the simulation's clock. It runs slightly fast or slow, its wall clock jumps, and it
 * stops while the node is paused. A timer that becomes due during a pause fires after it.
 */

export class NodeClock implements Clock.Clock {
  private readonly world: Clock.Clock
  /** Seconds of this clock per second of the simulation. */
  private readonly rate: number
  private wallOffsetMillis = 0
  private readonly running = Latch.makeUnsafe(true)

  constructor(world: Clock.Clock, driftPerMille: number) {
    this.world = world
    this.rate = 1 + driftPerMille / 1_000
  }

  /** Moves the wall clock. The monotonic clock does not change. */
  jump(byMillis: number): void {
    this.wallOffsetMillis += byMillis
  }

  pause(): void {
    this.running.closeUnsafe()
  }

  resume(): void {
    this.running.openUnsafe()
  }

  currentTimeMillisUnsafe(): number {
    // Starts far from 0, so that a jump back does not give a negative time.
    return Math.round(
      1_000_000_000 + this.world.currentTimeMillisUnsafe() * this.rate + this.wallOffsetMillis
    )
  }

  currentTimeNanosUnsafe(): bigint {
    return BigInt(this.currentTimeMillisUnsafe()) * 1_000_000n
  }

  monotonicTimeNanosUnsafe(): bigint {
    const nanos = this.world.monotonicTimeNanosUnsafe()
    return this.rate === 1 ? nanos : BigInt(Math.round(Number(nanos) * this.rate))
  }

  readonly currentTimeMillis = Effect.sync(() => this.currentTimeMillisUnsafe())
  readonly currentTimeNanos = Effect.sync(() => this.currentTimeNanosUnsafe())
  readonly monotonicTimeNanos = Effect.sync(() => this.monotonicTimeNanosUnsafe())

  sleep(duration: Duration.Duration): Effect.Effect<void> {
    const slept = this.world.sleep(
      this.rate === 1 ? duration : Duration.millis(Duration.toMillis(duration) / this.rate)
    )
    return Effect.andThen(slept, Latch.await(this.running))
  }
}
