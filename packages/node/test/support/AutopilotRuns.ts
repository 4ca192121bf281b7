/**
 * Simulated runs of a cluster with the autopilot, and without an operator. Beside the simulator's faults,
 * disks are replaced and come back, the declared count moves or cannot be read, the source leaves out members
 * for a moment, and nodes are stopped as Kubernetes does it. The simulator checks that nothing acknowledged
 * is lost, and that there is no second cluster. This module checks that the members end up as declared, and
 * that no member is removed that was always declared and never asked to stop.
 *
 * A quarter of the runs are calm: they have only stops and changes of the count, which must never cost the
 * majority. In another quarter the nodes have an archive, and lose all their disks at once. They must then
 * create no cluster.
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
const durationMillis = 12_000

const hasDisaster = (seed: number): boolean => seed % 4 === 2
const isCalm = (seed: number): boolean => seed % 4 === 0
/** The cluster grows from one node, which then loses its disk. */
const growsFromOne = (seed: number): boolean => seed % 8 === 5

/** What the runs have come across, beside the simulator's counters. */
export const seen = {
  counts: 0,
  unreadable: 0,
  shortAnswers: 0,
  stops: 0,
  delayedStops: 0,
  disasters: 0,
  emptiedSoleMembers: 0,
  recovered: 0
}

const drawPlan = (seed: number, rng: Rng): Plan => {
  const size = growsFromOne(seed) ? 1 : rng.oneOf(isCalm(seed) ? [3, 5] : [1, 3, 3, 3, 5])
  const bounds = {
    size,
    spares: nodeIds.length - size,
    durationMillis,
    operationsPerSecond: 20,
    wrongClocks: false
  }
  const drawn = DrawPlan.draw(String(seed), {
    ...bounds,
    replacesVoters: false,
    faults: isCalm(seed) ? "none" : "swarm"
  })
  const plan = { ...drawn, spares: bounds.spares, hasOperator: false }
  if (isCalm(seed)) return { ...plan, network: { ...plan.network, delayMillis: [1, 20] } }
  const disks = Array.from({ length: rng.within([0, 6]) }, (): ScheduledFault => {
    const node = rng.oneOf(nodeIds.slice(0, rng.happens(0.7) ? 3 : 7))
    const fault = rng.happens(0.6)
      ? ({ _tag: "Wipe", nodes: [node] } as const)
      : ({ _tag: "OldDisk", node } as const)
    return { atMillis: rng.within([500, durationMillis]), forMillis: rng.within([1, 500]), fault }
  })
  if (growsFromOne(seed)) {
    // Its peers reach it only after a while.
    const atMillis = rng.within([9_000, 10_000])
    disks.push(
      { atMillis, forMillis: 100, fault: { _tag: "Wipe", nodes: ["n1"] } },
      { atMillis, forMillis: rng.within([500, 2_000]), fault: { _tag: "Isolate", node: "n1" } }
    )
  }
  return {
    ...plan,
    faults: [...plan.faults.filter(({ fault }) => fault._tag !== "ChangeMembership"), ...disks]
  }
}

export const run = (seed: number, options: Simulation.RunOptions = {}) => {
  const rng = makeRng(`${seed}/autopilot`)
  const plan = drawPlan(seed, rng)
  let count = growsFromOne(seed) ? 3 : plan.size
  let isReadable = true
  /** The nodes that the source wrongly leaves out at the moment. */
  let omitted: ReadonlyArray<string> = []
  /** The members that the autopilot has never had a reason to remove. */
  const steady = new Set(nodeIds.slice(0, plan.size))
  /** The nodes whose process runs, and those of them that were asked to stop. */
  const [alive, stopping] = [new Set<string>(), new Set<string>()]
  let onExit = (_nodeId: string): void => undefined
  let hasGrown = () => false
  let problem: string | undefined

  const source = Layer.succeed(Autopilot.MemberSource, {
    read: Effect.suspend(() =>
      isReadable
        ? Effect.succeed(
            Object.fromEntries(
              nodeIds
                .slice(0, count)
                .filter((id) => !omitted.includes(id))
                .map((id) => [id, `memory:${id}`])
            )
          )
        : Effect.fail(new Autopilot.SourceUnavailable({ message: "the simulator has turned it off" }))
    )
  })

  /** As `NodeRaft.launch` does at a signal. */
  const process = Effect.gen(function* () {
    const [{ nodeId }, autopilot] = [yield* RaftNode, yield* Autopilot.Autopilot]
    alive.add(nodeId)
    stopping.delete(nodeId)
    yield* Effect.addFinalizer(
      Effect.fnUntraced(function* () {
        const beganMillis = yield* Clock.currentTimeMillis
        stopping.add(nodeId)
        steady.delete(nodeId)
        yield* autopilot.prepareStop()
        seen.stops += 1
        if ((yield* Clock.currentTimeMillis) - beganMillis > 500) seen.delayedStops += 1
        alive.delete(nodeId)
        onExit(nodeId)
      })
    )
  })
  const maxStopDelay = isCalm(seed) ? "60 seconds" : "3 seconds"
  const app = Layer.provide(Layer.effectDiscard(process), Autopilot.layer(RaftNode, { source, maxStopDelay }))

  const archive = Effect.runSync(ObjectStore.makeMemory)
  const archiver = Layer.effectDiscard(Archiver.start(archive, {}, { isNewCluster: () => false }))

  const alongside = Effect.fnUntraced(function* (cluster: Nodes) {
    hasGrown = () => nodeIds.slice(1).some((nodeId) => cluster.state(nodeId).hasCluster)
    /** A start that a fault has failed is repeated by the kubelet. */
    const start = (nodeId: string) =>
      Effect.retry(
        Effect.tapError(cluster.start(nodeId), () => Effect.sleep(100)),
        { times: 200 }
      )
    const isDeclared = (nodeId: string) => nodeIds.indexOf(nodeId) < count
    const replace = (nodeId: string, downMillis: number) =>
      cluster
        .stop(nodeId)
        .pipe(
          Effect.andThen(Effect.sleep(downMillis)),
          Effect.andThen(Effect.suspend(() => (isDeclared(nodeId) ? start(nodeId) : Effect.void)))
        )

    if (isCalm(seed))
      onExit = (nodeId) => {
        const states = nodeIds
          .map(cluster.state)
          .toSorted((one, other) => other.log.lastIndex - one.log.lastIndex)
        const { membership } = states[0]!
        const staying = Membership.sortedVoterIds(membership).filter((id) => alive.has(id))
        const hasMajority = Quorum.isQuorum(states[0]!, (id) => staying.includes(id))
        if (!hasMajority && !staying.every((id) => stopping.has(id)))
          problem ??= `${nodeId} has stopped, and left only ${staying.join(", ")} of ${Membership.sortedVoterIds(membership).join(", ")}`
      }

    const scale = Effect.suspend(() => {
      seen.counts += 1
      count = rng.within([isCalm(seed) ? 3 : 1, nodeIds.length])
      for (const id of nodeIds.slice(count)) steady.delete(id)
      cluster.testbed.trace.note("fault", `${count} members are declared`)
      return Effect.forEach(nodeIds, (id) => (isDeclared(id) ? start(id) : replace(id, 0)), {
        concurrency: "unbounded"
      })
    })
    const hideSource = Effect.suspend(() => {
      seen.unreadable += 1
      isReadable = false
      return Effect.map(Effect.sleep(rng.within([100, 3_000])), () => void (isReadable = true))
    })
    /**
     * Like a partial listing of instances, for less than ten election timeouts. It always names n1: if n1
     * were removed while it stops, a later count of 1 would name no voter, and would rightly not be
     * followed.
     */
    const shortenAnswer = Effect.suspend(() => {
      omitted = nodeIds.slice(1).filter(() => rng.happens(0.8))
      if (omitted.some((id) => steady.has(id))) seen.shortAnswers += 1
      cluster.testbed.trace.note("fault", `the source leaves out ${omitted.join(", ")}`)
      return Effect.map(Effect.sleep(rng.within([500, 4_000])), () => void (omitted = []))
    })
    const checkSteady = Effect.sync(() => {
      for (const leader of cluster.leaders())
        for (const id of steady)
          if (!Membership.isMember(cluster.state(leader).membership, id))
            problem ??= `${leader} has removed ${id}, which was always declared and never asked to stop`
    })
    yield* Effect.forkScoped(Effect.forever(Effect.delay(checkSteady, 100)))
    /** In a calm run n1 stays, because a cluster whose nodes are all stopping is meant to stop. */
    const evict = Effect.suspend(() =>
      Effect.forEach(
        nodeIds.slice(isCalm(seed) ? 1 : 0, count).filter(() => rng.happens(0.6)),
        (id) => Effect.delay(replace(id, rng.within([1, 2_000])), rng.within([0, 30])),
        { concurrency: "unbounded" }
      )
    )
    const events = Array.from({ length: rng.within([2, 8]) }, () =>
      Effect.delay(
        rng.oneOf<Effect.Effect<unknown, unknown>>([scale, evict, isCalm(seed) ? evict : hideSource]),
        rng.within([1_000, durationMillis - 4_000])
      )
    )
    /** Half of the time the disks come back, as if they had not been mounted. */
    const disaster = Effect.gen(function* () {
      if ((yield* Stream.runCount(archive.list("test_"))) === 0) return
      const disks = nodeIds.map(cluster.ownerOf)
      const mountAll = (owners: typeof disks) =>
        Effect.forEach(owners, (owner) =>
          Effect.map(cluster.kill(owner.nodeId), () => cluster.isUp(owner.nodeId) || cluster.mount(owner))
        ).pipe(Effect.andThen(Effect.forEach(nodeIds, start)))
      seen.disasters += 1
      yield* mountAll(disks.map((owner) => ({ ...owner, clusterName: "after-the-disaster" })))
      if (rng.happens(0.5)) yield* Effect.andThen(Effect.sleep(2_000), mountAll(disks))
    })
    if (hasDisaster(seed)) events.push(Effect.delay(disaster, rng.within([2_000, durationMillis - 4_000])))
    // A stopping member that is left out is removed at once, which may cost the majority that a calm run must
    // keep.
    if (!isCalm(seed)) events.push(Effect.delay(shortenAnswer, rng.within([500, durationMillis - 4_000])))
    // In the end all nodes run, so that each configuration that may be in effect has its stores.
    const kubernetes = yield* Effect.all(events, { concurrency: "unbounded" }).pipe(
      Effect.andThen(Effect.forEach(nodeIds, start)),
      Effect.orDie,
      Effect.forkScoped
    )

    const isAsDeclared = () =>
      cluster.leaders().some((leader) => {
        const { learners, voters } = cluster.state(leader).membership
        const hasItsStore = ({ id, storeId }: Membership.Voter) =>
          isDeclared(id) && cluster.state(id).storeId === storeId
        return learners.length === 0 && voters.length === count && voters.every(hasItsStore)
      })
    return Effect.gen(function* () {
      yield* Fiber.join(kubernetes)
      // A node that was rebuilt several times waits for its backoff.
      yield* Effect.orDie(
        cluster.until(`the first ${count} nodes are the voters`, isAsDeclared, { within: "90 seconds" })
      )
      seen.recovered += 1
      onExit = () => undefined
      return problem
    })
  })

  const workload = RaftTest.workload(Journal, { next: ({ client, count }) => append(`${client}.${count}`) })
  const application = { machines: [Journal], workloads: [workload], app }
  if (!hasDisaster(seed)) {
    // A real node also listens on its first day, for longer than a run lasts.
    const listen = SoleMember.makeGuard("memory:n1")
    const context = Context.make(CreationGuard, (owner, report) =>
      plan.size === 1 && hasGrown() ? ((seen.emptiedSoleMembers += 1), listen(owner, report)) : Effect.void
    )
    return Simulation.runApplication(application, plan, { ...options, context }, alongside)
  }
  const context = Context.make(CreationGuard, Guard.make(archive))
  const archived = { ...application, app: Layer.provide(app, Layer.provide(archiver, layerDigest)) }
  return Simulation.runApplication(archived, plan, { ...options, context }, alongside)
}

/** A simulation cannot wait for the promises of WebCrypto. */
const layerDigest = Layer.succeed(Digest.Digest, {
  digest: (_, data) => Effect.sync(() => hash("sha256", data, "buffer")),
  digestHex: (_, data) => Effect.sync(() => hash("sha256", data))
})
