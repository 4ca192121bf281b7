/**
 * Seeded simulations of a cluster that the autopilot manages, without an operator.
 *
 * The autopilot adds and removes members to match the _declared members_, which it reads from a _member
 * source_. Here the source declares the first few of seven nodes, like the replicas of a StatefulSet, and
 * this module plays Kubernetes: it changes their number, and stops and starts the nodes. In addition to the
 * simulator's usual faults, disks are replaced and come back, and the source fails or leaves out members.
 *
 * The simulator checks that no acknowledged write is lost, and that there is no second cluster. This module
 * checks that the members end up as declared, and that no _steady_ member is removed: one that was always
 * declared and was never asked to stop. A run does not throw if a check fails, but reports a `failure`.
 *
 * The seed also selects three special kinds of run; see `isCalm`, `hasDisaster` and `growsFromOne`.
 */
import { hash } from "node:crypto"
import * as ObjectStore from "@effect-raft/archive/ObjectStore"
import * as Archiver from "@effect-raft/archive/internal/archiver/Archiver"
import * as Guard from "@effect-raft/archive/internal/creation/Guard"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { CreationGuard, Membership, Quorum } from "@effect-raft/core/unstable"
import type { Nodes } from "@effect-raft/testing/internal/cluster/Nodes"
import { makeRng, type Rng } from "@effect-raft/testing/internal/Rng"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Plan, ScheduledFault } from "@effect-raft/testing/internal/simulation/Plan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as Digest from "effect/crypto/Digest"
import { append, Journal } from "../../../../tests/support/fixtures/Journal.ts"
import * as Autopilot from "../../src/Autopilot.ts"
import * as SoleMember from "../../src/internal/SoleMember.ts"

const nodeIds = ["n1", "n2", "n3", "n4", "n5", "n6", "n7"]
/** How long the clients and the faults run, in virtual time. */
const durationMillis = 12_000
/** The latest time at which one of this module's events begins, such as a change of the declared members. */
const lastEventMillis = durationMillis - 4_000

/**
 * A quarter of the runs are _calm_. They have no faults, but only orderly stops and changes of the declared
 * members, and these must never cost the cluster its majority.
 */
const isCalm = (seed: number): boolean => seed % 4 === 0

/**
 * In another quarter the nodes have an archive, and there is a _disaster_: all of them lose their disks at
 * once. They must not create a new cluster then, because the archive shows that one exists.
 */
const hasDisaster = (seed: number): boolean => seed % 4 === 2

/**
 * In an eighth of the runs the cluster grows from a single node, which later loses its disk. Its options
 * still name it as the only member, but it must not create a second cluster.
 */
const growsFromOne = (seed: number): boolean => seed % 8 === 5

/** Makes the counts of how often each situation has occurred in a run. */
const makeSeen = () => ({
  /** A new number of declared members was drawn. */
  counts: 0,
  /** The source failed for a while. */
  unreadable: 0,
  /** The source left out a steady member for a while. */
  shortAnswers: 0,
  /** A node was asked to stop, and its autopilot let it go. */
  stops: 0,
  /** The autopilot delayed such a stop by more than half a second. */
  delayedStops: 0,
  disasters: 0,
  /** The node that had created the cluster alone started with an empty disk after the cluster had grown. */
  emptiedSoleMembers: 0,
  /** A run ended with the declared members as its voters. */
  recovered: 0
})

/** The state of one run, which its member source, its nodes, its events and its checks share. */
interface RunState {
  readonly seed: number
  /** Everything draws from this generator, so changing the order of any draws changes what a seed does. */
  readonly rng: Rng
  /** The first so many of `nodeIds` are declared. */
  declaredCount: number
  isSourceReadable: boolean
  /** The nodes that the source wrongly leaves out at the moment. */
  omitted: ReadonlyArray<string>
  /** The members that the autopilot has never had a reason to remove. */
  readonly steady: Set<string>
  /** The nodes whose process is running. */
  readonly alive: Set<string>
  /** The nodes that have been asked to stop since their last start. */
  readonly stopping: Set<string>
  /** Called when a node's process has ended. In a calm run, it checks that a majority is left. */
  onExit: (nodeId: string) => void
  /** Whether any node other than n1 has joined the cluster. It is set once the simulated cluster exists. */
  hasGrown: () => boolean
  /** The first violation that this module's checks have found. */
  problem: string | undefined
  readonly seen: ReturnType<typeof makeSeen>
}

export const run = (seed: number, trace: boolean) => {
  const rng = makeRng(`${seed}/autopilot`)
  const plan = drawPlan(seed, rng)
  const state: RunState = {
    seed,
    rng,
    declaredCount: growsFromOne(seed) ? 3 : plan.size,
    isSourceReadable: true,
    omitted: [],
    steady: new Set(nodeIds.slice(0, plan.size)),
    alive: new Set(),
    stopping: new Set(),
    onExit: () => undefined,
    hasGrown: () => false,
    problem: undefined,
    seen: makeSeen()
  }
  const { counters, failure } = simulate(state, plan, trace)
  const { oldDisks, wipedNodesAdded } = counters
  return { failure, reached: { ...state.seen, oldDisks, wipedNodesAdded } }
}

/** Runs the plan on nodes that have the autopilot, and returns the simulator's report. */
const simulate = (state: RunState, plan: Plan, trace: boolean) => {
  const { seed } = state
  // A node stops after this delay even if the majority needs it, so in a calm run the delay must not expire.
  const maxStopDelay = isCalm(seed) ? "60 seconds" : "3 seconds"
  const autopilot = Autopilot.layer(RaftNode, { source: layerSource(state), maxStopDelay })
  const app = Layer.provide(layerProcess(state), autopilot)
  const workload = RaftTest.workload(Journal, { next: ({ client, count }) => append(`${client}.${count}`) })
  const application = { machines: [Journal], workloads: [workload], app }
  const archive = Effect.runSync(ObjectStore.makeMemory)
  const alongside = (cluster: Nodes) => startEventsAndChecks(state, cluster, archive)

  // An empty node creates a cluster only after its `CreationGuard` has completed.
  if (hasDisaster(seed)) {
    const context = Context.make(CreationGuard, Guard.make(archive))
    const archiver = Layer.effectDiscard(Archiver.start(archive, {}, { isNewCluster: () => false }))
    const archived = { ...application, app: Layer.provide(app, Layer.provide(archiver, layerDigest)) }
    return Simulation.runApplication(archived, plan, { context, trace }, alongside)
  }
  // Without an archive, an empty node that is its own only member first listens for members of an existing
  // cluster. A real node does so at its very first start too, but it listens for longer than a run lasts. So
  // here it listens only once the cluster has grown.
  const listenForMembers = SoleMember.makeGuard("memory:n1")
  const context = Context.make(CreationGuard, (owner, report) => {
    const hasGrownFromOne = plan.size === 1 && state.hasGrown()
    if (!hasGrownFromOne) return Effect.void
    state.seen.emptiedSoleMembers += 1
    return listenForMembers(owner, report)
  })
  return Simulation.runApplication(application, plan, { context, trace }, alongside)
}

/** Draws the simulator's plan: the size of the cluster, its network, and the faults. */
const drawPlan = (seed: number, rng: Rng): Plan => {
  const likelySizes = isCalm(seed) ? [3, 5] : [1, 3, 3, 3, 5]
  const size = growsFromOne(seed) ? 1 : rng.oneOf(likelySizes)
  // Spares are the nodes that are not members at first.
  const spares = nodeIds.length - size
  const drawn = DrawPlan.draw(String(seed), {
    size,
    spares,
    durationMillis,
    operationsPerSecond: 20,
    wrongClocks: false,
    replacesVoters: false,
    // "swarm" is a random subset of the kinds of faults.
    faults: isCalm(seed) ? "none" : "swarm"
  })
  const plan = { ...drawn, spares, hasOperator: false }
  if (isCalm(seed)) return { ...plan, network: { ...plan.network, delayMillis: [1, 20] } }

  // Only the autopilot may change the members.
  const faults = plan.faults.filter(({ fault }) => fault._tag !== "ChangeMembership")
  const diskFaults = Array.from({ length: rng.within([0, 6]) }, () => drawDiskFault(rng))
  const lossOfN1 = growsFromOne(seed) ? drawLossOfN1(rng) : []
  return { ...plan, faults: [...faults, ...diskFaults, ...lossOfN1] }
}

/** A node restarts with an empty disk, or with one that it had earlier. */
const drawDiskFault = (rng: Rng): ScheduledFault => {
  // Prefer the first three nodes, which are the most likely to be members.
  const candidates = rng.happens(0.7) ? nodeIds.slice(0, 3) : nodeIds
  const node = rng.oneOf(candidates)
  const fault = rng.happens(0.6)
    ? ({ _tag: "Wipe", nodes: [node] } as const)
    : ({ _tag: "OldDisk", node } as const)
  return { atMillis: rng.within([500, durationMillis]), forMillis: rng.within([1, 500]), fault }
}

/**
 * Late in the run, n1 restarts with an empty disk. It is also cut off for a while, so it has time to create a
 * second cluster before its peers can tell it about theirs.
 */
const drawLossOfN1 = (rng: Rng): Array<ScheduledFault> => {
  const atMillis = rng.within([9_000, 10_000])
  return [
    { atMillis, forMillis: 100, fault: { _tag: "Wipe", nodes: ["n1"] } },
    { atMillis, forMillis: rng.within([500, 2_000]), fault: { _tag: "Isolate", node: "n1" } }
  ]
}

const isDeclared = (state: RunState, nodeId: string): boolean => nodeIds.indexOf(nodeId) < state.declaredCount

/** The member source of every node, which answers according to the run's current state. */
const layerSource = (state: RunState) =>
  Layer.succeed(Autopilot.MemberSource, {
    read: Effect.suspend(() => {
      if (!state.isSourceReadable)
        return Effect.fail(new Autopilot.SourceUnavailable({ message: "the simulator has turned it off" }))
      const listed = nodeIds.filter((id) => isDeclared(state, id) && !state.omitted.includes(id))
      return Effect.succeed(Object.fromEntries(listed.map((id) => [id, `memory:${id}`])))
    })
  })

/**
 * Stands for a node's process, and records in `state` when it starts and stops. When the node is asked to
 * stop, the autopilot may delay that, as it does when `NodeRaft.launch` gets a signal.
 */
const layerProcess = (state: RunState) =>
  Layer.effectDiscard(
    Effect.gen(function* () {
      const { nodeId } = yield* RaftNode
      const autopilot = yield* Autopilot.Autopilot
      state.alive.add(nodeId)
      state.stopping.delete(nodeId)
      yield* Effect.addFinalizer(
        Effect.fnUntraced(function* () {
          const beganMillis = yield* Clock.currentTimeMillis
          state.stopping.add(nodeId)
          state.steady.delete(nodeId)
          yield* autopilot.prepareStop()
          state.seen.stops += 1
          const delayMillis = (yield* Clock.currentTimeMillis) - beganMillis
          if (delayMillis > 500) state.seen.delayedStops += 1
          state.alive.delete(nodeId)
          state.onExit(nodeId)
        })
      )
    })
  )

/**
 * Starts this module's events and continuous checks, which run alongside the simulator's clients and faults.
 * Returns the final check, whose result is the first violation, if any. The simulator runs it after the
 * faults have ended, unless a majority has lost its disks and the cluster cannot recover.
 */
const startEventsAndChecks = Effect.fnUntraced(function* (state: RunState, cluster: Nodes, archive: Archive) {
  state.hasGrown = () => nodeIds.slice(1).some((nodeId) => cluster.state(nodeId).hasCluster)
  if (isCalm(state.seed)) state.onExit = (nodeId) => checkMajorityIsLeft(state, cluster, nodeId)
  const checkSteady = Effect.sync(() => checkSteadyAreMembers(state, cluster))
  yield* Effect.forkScoped(Effect.forever(Effect.delay(checkSteady, 100)))

  // After the events, start all nodes, even those that are not declared. An earlier membership may still be
  // in effect, and need them for its majority.
  const events = yield* Effect.all(drawEvents(state, cluster, archive), { concurrency: "unbounded" }).pipe(
    Effect.andThen(startAll(cluster)),
    Effect.orDie,
    Effect.forkScoped
  )

  return Effect.gen(function* () {
    yield* Fiber.join(events)
    // The limit is long because the autopilot backs off from a node that it has had to rebuild several times.
    yield* Effect.orDie(
      cluster.until(
        `the first ${state.declaredCount} nodes are the voters`,
        () => isAsDeclared(state, cluster),
        {
          within: "90 seconds"
        }
      )
    )
    state.seen.recovered += 1
    // The simulator stops all nodes at the end of the run, which is no violation.
    state.onExit = () => undefined
    return state.problem
  })
})

// The checks

/**
 * Records a problem if the exit of `nodeId` has left no majority of the voters running. That is allowed if
 * all remaining voters are stopping too, because the whole cluster is then meant to stop.
 */
const checkMajorityIsLeft = (state: RunState, cluster: Nodes, nodeId: string): void => {
  // The node with the longest log knows the latest membership.
  const latest = nodeIds
    .map(cluster.state)
    .toSorted((one, other) => other.log.lastIndex - one.log.lastIndex)[0]!
  const voters = Membership.sortedVoterIds(latest.membership)
  const remaining = voters.filter((id) => state.alive.has(id))
  if (Quorum.isQuorum(latest, (id) => remaining.includes(id))) return
  if (remaining.every((id) => state.stopping.has(id))) return
  state.problem ??= `${nodeId} has stopped, and left only ${remaining.join(", ")} of ${voters.join(", ")}`
}

/** Records a problem if a leader's membership lacks a steady member. */
const checkSteadyAreMembers = (state: RunState, cluster: Nodes): void => {
  for (const leader of cluster.leaders())
    for (const id of state.steady)
      if (!Membership.isMember(cluster.state(leader).membership, id))
        state.problem ??= `${leader} has removed ${id}, which was always declared and never asked to stop`
}

/**
 * Whether a leader has exactly the declared nodes as its voters, and no learners. Each voter must be listed
 * with the id of the store that it has now. Otherwise its disk was replaced, and it still has to be rebuilt.
 */
const isAsDeclared = (state: RunState, cluster: Nodes): boolean => {
  const isDeclaredAndIntact = ({ id, storeId }: Membership.Voter) =>
    isDeclared(state, id) && cluster.state(id).storeId === storeId
  return cluster.leaders().some((leader) => {
    const { learners, voters } = cluster.state(leader).membership
    return learners.length === 0 && voters.length === state.declaredCount && voters.every(isDeclaredAndIntact)
  })
}

// The events

/** The object store in memory to which the nodes archive their log in a run with a disaster. */
type Archive = Effect.Success<typeof ObjectStore.makeMemory>

/** Draws the events of a run. Each first sleeps until its time, so they must be run concurrently. */
const drawEvents = (state: RunState, cluster: Nodes, archive: Archive) => {
  const { rng, seed } = state
  const after = (earliestMillis: number, event: Effect.Effect<unknown, unknown>) =>
    Effect.delay(event, rng.within([earliestMillis, lastEventMillis]))

  const ordinaryEvents: Array<Effect.Effect<unknown, unknown>> = [
    scale(state, cluster),
    evictSome(state, cluster),
    isCalm(seed) ? evictSome(state, cluster) : failSource(state)
  ]
  const events = Array.from({ length: rng.within([2, 8]) }, () => after(1_000, rng.oneOf(ordinaryEvents)))
  if (hasDisaster(seed)) events.push(after(2_000, loseAllDisks(state, cluster, archive)))
  // If the source leaves out a member that is stopping, that member is removed at once. This may cost the
  // majority, which a calm run must keep.
  if (!isCalm(seed)) events.push(after(500, omitMembers(state, cluster)))
  return events
}

/** Starts a node. If a fault makes the start fail, it tries again, as Kubernetes would. */
const startNode = (cluster: Nodes, nodeId: string) =>
  Effect.retry(
    Effect.tapError(cluster.start(nodeId), () => Effect.sleep(100)),
    { times: 200 }
  )

const startAll = (cluster: Nodes) => Effect.forEach(nodeIds, (nodeId) => startNode(cluster, nodeId))

/** Stops a node in an orderly way. After `downMillis` it is started again, if it is declared at that time. */
const evict = (state: RunState, cluster: Nodes, nodeId: string, downMillis: number) => {
  const startIfDeclared = Effect.suspend(() =>
    isDeclared(state, nodeId) ? startNode(cluster, nodeId) : Effect.void
  )
  return cluster.stop(nodeId).pipe(Effect.andThen(Effect.sleep(downMillis)), Effect.andThen(startIfDeclared))
}

/** Declares a random number of members, starts those nodes, and stops the others. */
const scale = (state: RunState, cluster: Nodes) =>
  Effect.suspend(() => {
    state.seen.counts += 1
    // With fewer than three voters, any stop would cost the majority.
    const minCount = isCalm(state.seed) ? 3 : 1
    state.declaredCount = state.rng.within([minCount, nodeIds.length])
    for (const id of nodeIds.slice(state.declaredCount)) state.steady.delete(id)
    cluster.testbed.trace.note("fault", `${state.declaredCount} members are declared`)
    return Effect.forEach(
      nodeIds,
      (id) => (isDeclared(state, id) ? startNode(cluster, id) : evict(state, cluster, id, 0)),
      { concurrency: "unbounded" }
    )
  })

/** Evicts some of the declared nodes at almost the same time. */
const evictSome = (state: RunState, cluster: Nodes) =>
  Effect.suspend(() => {
    const { declaredCount, rng, seed } = state
    // A calm run spares n1, because if all nodes were stopping, the autopilot would let the cluster stop.
    const candidates = nodeIds.slice(isCalm(seed) ? 1 : 0, declaredCount)
    const victims = candidates.filter(() => rng.happens(0.6))
    const evictSoon = (id: string) => {
      const downMillis = rng.within([1, 2_000])
      return Effect.delay(evict(state, cluster, id, downMillis), rng.within([0, 30]))
    }
    return Effect.forEach(victims, evictSoon, { concurrency: "unbounded" })
  })

/** Makes every read of the source fail for a while. */
const failSource = (state: RunState) =>
  Effect.suspend(() => {
    state.seen.unreadable += 1
    state.isSourceReadable = false
    return Effect.map(Effect.sleep(state.rng.within([100, 3_000])), () => {
      state.isSourceReadable = true
    })
  })

/**
 * Makes the source leave out most nodes, like an incomplete listing of a cloud's instances. This lasts for
 * less than the ten election timeouts after which the autopilot would believe it.
 *
 * It never leaves out n1. If n1 were stopping, it would be removed at once. Should n1 later be the only
 * declared node, no declared node would be a voter, and the autopilot would rightly refuse to follow.
 */
const omitMembers = (state: RunState, cluster: Nodes) =>
  Effect.suspend(() => {
    state.omitted = nodeIds.slice(1).filter(() => state.rng.happens(0.8))
    if (state.omitted.some((id) => state.steady.has(id))) state.seen.shortAnswers += 1
    cluster.testbed.trace.note("fault", `the source leaves out ${state.omitted.join(", ")}`)
    return Effect.map(Effect.sleep(state.rng.within([500, 4_000])), () => {
      state.omitted = []
    })
  })

/**
 * The disaster: all nodes restart with empty disks. Half of the time they get their disks back two seconds
 * later, as if those had only not been mounted.
 */
const loseAllDisks = (state: RunState, cluster: Nodes, archive: Archive) =>
  Effect.gen(function* () {
    // While the archive is empty, nothing could keep the nodes from creating a second cluster. The keys of
    // its objects begin with the cluster's name, which is "test".
    const archivedObjects = yield* Stream.runCount(archive.list("test_"))
    if (archivedObjects === 0) return

    // The simulator identifies a disk by its owner, so another cluster name selects a new, empty disk.
    const originalDisks = nodeIds.map(cluster.ownerOf)
    const emptyDisks = originalDisks.map((owner) => ({ ...owner, clusterName: "after-the-disaster" }))
    const restartWith = (disks: typeof originalDisks) =>
      Effect.forEach(disks, (disk) =>
        Effect.map(cluster.kill(disk.nodeId), () => {
          // Something else may have restarted the node by now, and a running node cannot change its disk.
          if (!cluster.isUp(disk.nodeId)) cluster.mount(disk)
        })
      ).pipe(Effect.andThen(startAll(cluster)))

    state.seen.disasters += 1
    yield* restartWith(emptyDisks)
    if (state.rng.happens(0.5)) yield* Effect.andThen(Effect.sleep(2_000), restartWith(originalDisks))
  })

/** Synchronous hashes for the archiver, because a simulation cannot wait for the promises of WebCrypto. */
const layerDigest = Layer.succeed(Digest.Digest, {
  digest: (_, data) => Effect.sync(() => hash("sha256", data, "buffer")),
  digestHex: (_, data) => Effect.sync(() => hash("sha256", data))
})
