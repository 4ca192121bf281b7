/**
 * Starts the cluster of a simulated run, and checks that it recovers after the faults. `Simulation` uses it
 * for state machines, and `ServiceSimulation` for services on `Raft`.
 *
 * It adds two things to an ordinary test cluster. Each node runs in a `NodeProcess`, which has its own clock
 * and can be paused. And tracers check that whatever a node acknowledges, commits or votes for is on disk. A
 * violation fails the run.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import * as Membership from "@effect-raft/core/Membership"
import type { SpecificReason } from "@effect-raft/core/RaftError"
import type { RaftTrace } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scheduler from "effect/Scheduler"
import type { Incident } from "../cluster/Failures.ts"
import { properties } from "../cluster/NodeFailures.ts"
import type { AnyNodes } from "../cluster/Nodes.ts"
import type * as TestNodes from "../cluster/TestNodes.ts"
import { combineTracers } from "../cluster/Tracers.ts"
import * as MemoryDisk from "../disk/MemoryDisk.ts"
import * as LinkFaults from "../network/LinkFaults.ts"
import * as Timers from "../time/Timers.ts"
import * as Coverage from "./Coverage.ts"
import * as DiskChecks from "./DiskChecks.ts"
import type * as Nemesis from "./Nemesis.ts"
import { NodeProcess, type World } from "./NodeProcess.ts"
import type { Plan } from "./Plan.ts"
import { failIf, recoveryMillis, type Run } from "./Run.ts"
import { Stores } from "./Stores.ts"

export interface Options<Cluster, R> {
  /** The cluster's Raft group, if the run has several. */
  readonly groupId?: string | undefined
  /** Makes the cluster from `settings`, to which it may add its own. It must not start the nodes. */
  readonly make: (
    settings: TestNodes.Options,
    processOf: Nemesis.Target["processOf"]
  ) => Effect.Effect<Cluster, unknown, R>
  /** Returns the methods with which an operator changes the members or the leader at a node. */
  readonly operate: (cluster: Cluster, nodeId: NodeId) => Nemesis.Operated
  /** Further checks for each node. */
  readonly tracers?: ReadonlyArray<(nodeId: NodeId) => RaftTrace.RaftTracer>
}

/**
 * Makes the cluster that the run's plan describes, and starts its nodes. Returns the target into which
 * `Nemesis` injects the faults.
 */
export const start = Effect.fnUntraced(function* <Cluster extends AnyNodes<unknown>, R>(
  run: Run<unknown>,
  { groupId, make, operate, tracers = [] }: Options<Cluster, R>
) {
  const { counters, plan, testbed } = run
  // `cluster` is made further down, from settings that need the following objects. So they get it through
  // functions.
  const world: World = {
    clock: yield* Clock.Clock,
    scheduler: yield* Scheduler.Scheduler,
    setTimer: yield* Timers.make,
    network: () => cluster.network
  }
  const processes = new Map<NodeId, NodeProcess>()
  const processOf = (nodeId: NodeId): NodeProcess => {
    return processes.getOrInsertComputed(
      nodeId,
      () => new NodeProcess(nodeId, world, valueOfNode(plan.driftPerMille, nodeId))
    )
  }

  const groupPrefix = groupId === undefined ? "" : `in group ${groupId}, `
  const failWith = (property: string) => (detail: string) => {
    testbed.failures.fail({ property, detail: groupPrefix + detail })
  }
  testbed.failures.expect(followsFromFault)
  const stores = new Stores(() => cluster, counters)
  const disks = DiskChecks.makeDisks(() => cluster, stores)
  const tracerFactories = [
    (nodeId: NodeId) => stores.makeTracer(nodeId, failWith("One Cluster")),
    Coverage.makeTracer(counters),
    ...tracers,
    DiskChecks.durabilityTracer(disks, failWith("Promises")),
    DiskChecks.commitmentTracer(disks, failWith("Commitment")),
    DiskChecks.votesTracer(disks, failWith("Votes")),
    (nodeId: NodeId) => processOf(nodeId).makeTracer(counters)
  ]
  /** For the fault `OtherMembers`: the option `members` that a node gets at its next start, if it differs. */
  const memberOverrides = new Map<NodeId, Readonly<Record<string, string>>>()

  // A run that checks progress ignores `run.disks`. Its bounds assume that a write takes one fsync, and on
  // simulated files a write often takes five.
  const makeDisk = plan.checksProgress ? MemoryDisk.make : (run.disks ?? MemoryDisk.make)
  const settings: TestNodes.Options = {
    groupId,
    testbed,
    size: plan.size,
    spares: plan.spares ?? 0,
    seed: plan.seed,
    network: linkSettings(plan),
    notifyLost: plan.notifyLost,
    // The nodes start only once `cluster` is assigned, because the checks read the disks through it. On slow
    // disks, the first nodes vote before the last one has started.
    startDown: true,
    isCreated: false,
    config: { ...plan.config, ...plan.sessions },
    disk: makeDisk({
      seed: groupId === undefined ? plan.seed : `${groupId}/${plan.seed}`,
      onEvent: (event) => {
        counters[event] += 1
      }
    }),
    ...(run.rules && { rules: run.rules }),
    clockOf: (nodeId) => processOf(nodeId).clock,
    schedulerOf: (nodeId) => processOf(nodeId).scheduler,
    optionsOf: (nodeId) => {
      const members = memberOverrides.get(nodeId)
      return members === undefined ? {} : { members, join: false }
    },
    observe: (nodeId) => combineTracers(tracerFactories.map((makeTracer) => makeTracer(nodeId)))
  }
  const cluster: Cluster = yield* make(settings, processOf)
  yield* Effect.forEach(cluster.nodeIds, cluster.start, { discard: true })

  const target: Nemesis.Target & { readonly cluster: Cluster } = {
    cluster,
    operate: (nodeId) => operate(cluster, nodeId),
    bootstrapMembers: cluster.nodeIds.slice(0, plan.size),
    stores,
    hasOperator: plan.hasOperator ?? true,
    processOf,
    counters,
    diskMillisOf: (nodeId) => valueOfNode(plan.diskMillis, nodeId),
    setStorm: (isOn) => {
      run.isStorm = isOn
    },
    setMembers: (nodeId, names) => {
      if (names === undefined) memberOverrides.delete(nodeId)
      else memberOverrides.set(nodeId, Object.fromEntries(names.map((name) => [name, `memory:${name}`])))
    }
  }
  for (const nodeId of cluster.nodeIds)
    yield* cluster.disk.setWriteLatency(cluster.ownerOf(nodeId), target.diskMillisOf(nodeId))
  return target
})

/**
 * Whether an incident on a node is an expected result of a fault or a deploy, and so must not fail the run.
 * Both can fail the start of an application, and both can make a node stop itself, which is a _breakdown_.
 */
const followsFromFault = ({ cause, property }: Incident): boolean => {
  if (property === properties.appStart) return true
  if (property !== properties.breakdown) return false
  const { _tag, outcome } = cause as SpecificReason
  // The reasons for a stop whose outcome is "unknown" are `MachineFailure` and `InvariantBroken`.
  const indicatesBug = outcome === "unknown" || _tag === "StateDiverged" || _tag === "HistoryChanged"
  return !indicatesBug
}

const linkSettings = ({ network }: Plan): LinkFaults.LinkSettings => ({
  ...LinkFaults.reliable,
  requestDelayMillis: network.delayMillis,
  replyDelayMillis: network.delayMillis,
  requestLoss: network.loss,
  replyLoss: network.loss,
  duplication: network.duplication,
  heldRequests: network.heldRequests,
  heldReplies: network.heldReplies,
  inOrder: network.inOrder,
  partBytes: network.partBytes,
  ...(network.bytesPerSecond !== undefined && { bytesPerSecond: network.bytesPerSecond })
})

/** Looks up a node in one of the plan's lists, which have the values for n1, n2 and so on. Default: 0. */
const valueOfNode = (list: ReadonlyArray<number>, nodeId: NodeId): number =>
  list[Number(nodeId.slice(1)) - 1] ?? 0

/**
 * Checks liveness once the faults have ended: the cluster must elect a leader and leave any joint
 * configuration, and all members must apply the whole log. The run fails if one of these waits exceeds
 * `recoveryMillis`.
 */
export const recover = Effect.fnUntraced(function* (target: Nemesis.Target) {
  const { cluster } = target
  yield* cluster.awaitLeader({ within: recoveryMillis })
  yield* moveEmptyMembersBack(target)
  const haveAllApplied = () => {
    const [leader] = cluster.leaders()
    if (leader === undefined) return false
    const { log, membership } = cluster.state(leader)
    return (
      membership._tag === "Simple" &&
      Membership.allMembers(membership).every(({ id }) => cluster.appliedIndex(id) === log.lastIndex)
    )
  }
  yield* cluster.until("every member has applied the whole log", haveAllApplied, { within: recoveryMillis })
})

/**
 * The most moves to request in one recovery, a second apart. The leader refuses a move during another
 * membership change, so one member may need several attempts.
 */
const maxMoveAttempts = 10

/**
 * Acts as the operator who corrects the addresses of members that cannot do so themselves.
 *
 * A plan may move a member to an address at which its node doesn't listen. A node that has its data corrects
 * the address when it next connects. But if it loses its disk first, its peers take it for a node of another
 * cluster. They refuse it until an operator moves the member back to the node's real address.
 */
const moveEmptyMembersBack = Effect.fnUntraced(function* ({ cluster, operate, stores }: Nemesis.Target) {
  const addressOf = (nodeId: NodeId) => `memory:${nodeId}`
  for (let attempt = 1; attempt <= maxMoveAttempts; attempt++) {
    const leader = yield* cluster.awaitLeader({ within: recoveryMillis })
    const refused = Membership.allMembers(cluster.state(leader).membership).find(
      ({ address, id }) => address !== addressOf(id) && !stores.hasData(id)
    )
    if (refused === undefined) return
    const move = { _tag: "Move", nodeId: refused.id, address: addressOf(refused.id) } as const
    // If the move has failed, the next attempt finds the member again.
    yield* Effect.ignore(operate(leader).changeMembership(move))
    yield* Effect.sleep("1 second")
  }
})

/**
 * Checks that the application of each member is built after the faults. A fault may have failed its start, so
 * this restarts such a node once, as a process supervisor would. The run fails if the application fails
 * again.
 */
export const recoverApp = Effect.fnUntraced(function* (run: Run<unknown>, { cluster }: Nemesis.Target) {
  const within = { within: recoveryMillis }
  const { membership } = cluster.state(yield* cluster.awaitLeader(within))
  for (const { id } of Membership.allMembers(membership)) {
    const address = cluster.addressOf(id)
    const awaitBuild = cluster.until(
      `the app of ${address} is built`,
      () => cluster.app(id) !== undefined,
      within
    )
    yield* awaitBuild
    if (cluster.app(id)?._tag === "Failure") yield* Effect.andThen(cluster.restart(id), awaitBuild)
    const built = cluster.app(id)!
    if (Exit.isFailure(built))
      yield* failIf(
        run,
        `the app of ${address} cannot be built: ${Cause.pretty(built.cause)}`,
        properties.app
      )
  }
})
