/**
 * A test cluster in a simulated run, whatever it replicates: its nodes are processes that can pause, its
 * disks are checked against what the nodes promise, and after the faults it has to recover.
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
  readonly groupId?: string | undefined
  /** Makes the cluster with these settings and its own. It must not start the nodes. */
  readonly make: (
    settings: TestNodes.Options,
    processOf: Nemesis.Target["processOf"]
  ) => Effect.Effect<Cluster, unknown, R>
  readonly operate: (cluster: Cluster, nodeId: NodeId) => Nemesis.Operated
  /** Further checks for each node. */
  readonly tracers?: ReadonlyArray<(nodeId: NodeId) => RaftTrace.RaftTracer>
}

/** Starts the nodes, and returns what the faults can affect. */
export const start = Effect.fnUntraced(function* <Cluster extends AnyNodes<unknown>, R>(
  run: Run<unknown>,
  { groupId, make, operate, tracers = [] }: Options<Cluster, R>
) {
  const { counters, plan, testbed } = run
  const world: World = {
    clock: yield* Clock.Clock,
    scheduler: yield* Scheduler.Scheduler,
    setTimer: yield* Timers.make,
    network: () => cluster.network
  }
  const processes = new Map<NodeId, NodeProcess>()
  const processOf = (nodeId: NodeId): NodeProcess => {
    if (!processes.has(nodeId))
      processes.set(nodeId, new NodeProcess(nodeId, world, ofNode(plan.driftPerMille, nodeId)))
    return processes.get(nodeId)!
  }

  const where = groupId === undefined ? "" : `in group ${groupId}, `
  const failWith = (property: string) => (what: string) =>
    void testbed.failures.fail({ property, detail: where + what })
  testbed.failures.expect(followsFromFault)
  const stores = new Stores(() => cluster, counters)
  const disks = DiskChecks.of(() => cluster, stores)
  const watch = [
    (nodeId: NodeId) => stores.makeTracer(nodeId, failWith("One Cluster")),
    Coverage.makeTracer(counters),
    ...tracers,
    DiskChecks.durabilityTracer(disks, failWith("Promises")),
    DiskChecks.commitmentTracer(disks, failWith("Commitment")),
    DiskChecks.votesTracer(disks, failWith("Votes")),
    (nodeId: NodeId) => processOf(nodeId).makeTracer(counters)
  ]
  const members = new Map<NodeId, Readonly<Record<string, string>>>()

  const settings: TestNodes.Options = {
    groupId,
    testbed,
    size: plan.size,
    spares: plan.spares ?? 0,
    seed: plan.seed,
    network: linkSettings(plan),
    notifyLost: plan.notifyLost,
    // The checks read the disks through the cluster, and on slow disks the first nodes vote before the last
    // has started.
    startDown: true,
    isCreated: false,
    config: { ...plan.config, ...plan.sessions },
    // The bounds on progress assume that a write takes one fsync. On simulated files it often takes five.
    disk: ((plan.checksProgress ? undefined : run.disks) ?? MemoryDisk.make)({
      seed: groupId === undefined ? plan.seed : `${groupId}/${plan.seed}`,
      onEvent: (event) => void (counters[event] += 1)
    }),
    ...(run.rules && { rules: run.rules }),
    clockOf: (nodeId) => processOf(nodeId).clock,
    schedulerOf: (nodeId) => processOf(nodeId).scheduler,
    optionsOf: (nodeId) => {
      const named = members.get(nodeId)
      return named === undefined ? {} : { members: named, join: false }
    },
    observe: (nodeId) => combineTracers(watch.map((makeTracer) => makeTracer(nodeId)))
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
    diskMillisOf: (nodeId) => ofNode(plan.diskMillis, nodeId),
    setStorm: (isOn) => {
      run.isStorm = isOn
    },
    setMembers: (nodeId, names) => {
      if (names === undefined) members.delete(nodeId)
      else members.set(nodeId, Object.fromEntries(names.map((name) => [name, `memory:${name}`])))
    }
  }
  for (const nodeId of cluster.nodeIds)
    yield* cluster.disk.setWriteLatency(cluster.ownerOf(nodeId), target.diskMillisOf(nodeId))
  return target
})

/** Faults and deploys stop nodes, and fail the start of applications. These reasons for a stop mean a bug. */
const followsFromFault = ({ cause, property }: Incident): boolean => {
  if (property !== properties.breakdown) return property === properties.appStart
  const { _tag, outcome } = cause as SpecificReason
  return outcome !== "unknown" && _tag !== "StateDiverged" && _tag !== "HistoryChanged"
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

/** The value for a node in a list that begins with n1's. */
const ofNode = (list: ReadonlyArray<number>, nodeId: NodeId): number => list[Number(nodeId.slice(1)) - 1] ?? 0

/** Liveness: without faults the cluster elects a leader, and all members apply the whole log. */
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

/** How often the operator asks for a move, a second apart. The leader refuses it during another change. */
const maxMoveAttempts = 10

/**
 * The operator of a plan moves members to addresses at which their nodes don't listen. A node that has its
 * data corrects that when it next connects. But if it loses its disk first, its peers take it for a node of
 * another cluster, and refuse it until an operator moves the member to the node's address. This function does
 * that.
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
 * A fault may have failed the start of an application. Like a process supervisor, this starts those nodes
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
