/**
 * The three nodes of the model test, and what can happen to them: outages, slow links, a follower that lags,
 * and upgrades.
 *
 * A cluster runs the newest version of `ClusterMachine` that all its nodes have. So to begin at an earlier
 * version, two nodes get today's release, while the third has only that version, and no runner.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as Cause from "effect/Cause"
import { PersistenceError } from "effect/cluster/ClusterError"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { ClusterMachine } from "../../../src/ClusterMachine.ts"
import * as Application from "./Application.ts"
import { Violation } from "./oracle/Oracle.ts"
import { newestVersion, type Outage } from "./Scenario.ts"
import type { World } from "./World.ts"

/** How long a call, or the stop or start of a node, may take. It may have to wait for an election. */
export const within = "45 seconds"

type App = ReturnType<typeof Application.layer>

/** The node that is upgraded last. */
const lastNodeId = "n3"

/** What a node runs while it has an earlier version. Nothing asks it for the services of an `App`. */
const noApp = Layer.empty as unknown as App

/** Only the newest class is exported, but the definition of each version has the class before it. */
const classOf = (version: number): typeof ClusterMachine => {
  let machineClass = ClusterMachine
  while (machineClass.internals.machine.version > version)
    machineClass = machineClass.internals.machine.definition.previous as typeof ClusterMachine
  return machineClass
}

export type Nodes = Effect.Success<ReturnType<typeof make>>

export const make = Effect.fnUntraced(function* (world: World, seed: number) {
  const { firstVersion, lagMillis, latencyMillis } = world.scenario
  const app = Application.layer(world)
  const appOf = (version: number): App => (version === newestVersion ? app : noApp)
  const delay = [0, latencyMillis] as const
  const network = { requestDelay: delay, replyDelay: delay, inOrder: true }
  const cluster = yield* RaftTest.make(ClusterMachine, {
    app: appOf(firstVersion),
    startWith: classOf(firstVersion),
    seed: String(seed),
    network,
    // Heartbeats would take most of the CPU time. With `timeoutScale`, the election timeout is 24 seconds.
    // Frequent snapshots make a restart rebuild the indexes.
    config: {
      heartbeatInterval: "2 seconds",
      electionTimeout: "6 seconds",
      consistencyCheckInterval: "1 minute",
      snapshotEveryEntries: 200
    },
    timeoutScale: 4,
    trace: false
  })
  /** The nodes that are down, or have no runner. */
  const unavailable = new Set<string>()

  /** Makes a user's call on any node. Like a user, it tries again if an election makes the call time out. */
  const onAnyNode = <A, E>(effect: Effect.Effect<A, E, Layer.Success<App>>): Effect.Effect<A, E> =>
    Effect.suspend(() => {
      const nodeId = world.rng.oneOf(cluster.nodeIds.filter((each) => !unavailable.has(each)))
      return Effect.provide(effect, cluster.app(nodeId))
    }).pipe(
      Effect.sandbox,
      Effect.retry({ times: 5, while: (cause) => Cause.squash(cause) instanceof PersistenceError }),
      Effect.catch(Effect.failCause)
    )

  const appliedIndexOf = (nodeId: string): number => Effect.runSync(cluster.node(nodeId).status).appliedIndex

  /**
   * Makes one follower lag, in place of the one that has lagged so far. Only requests to it are delayed, such
   * as those with the log's entries. So it learns the result of its own command before it has applied that.
   */
  const chooseLaggingFollower = Effect.gen(function* () {
    const leader = yield* cluster.awaitLeader({ within })
    if (lagMillis === 0) return
    const followers = cluster.nodeIds.filter((nodeId) => nodeId !== leader)
    const lagging = world.rng.oneOf(followers)
    const slow = { requestDelay: [lagMillis, lagMillis], replyDelay: delay } as const
    for (const from of cluster.nodeIds)
      for (const to of cluster.nodeIds.filter((nodeId) => nodeId !== from))
        yield* cluster.setLinks(from === leader && to === lagging ? slow : network, { from, to })
    world.isBehind = (nodeId) => nodeId === lagging && appliedIndexOf(lagging) < appliedIndexOf(leader)
  })

  const changeNode = Effect.fnUntraced(function* (how: "kill" | "stop" | "start", nodeId: string) {
    const what = `${how} ${nodeId}`
    yield* world.record({ _tag: "Fault", what })
    const fiber = yield* Effect.forkDetach(cluster[how](nodeId), { startImmediately: true })
    yield* cluster
      .until(what, () => fiber.pollUnsafe() !== undefined, { within })
      .pipe(
        // The node is killed, because closing the cluster would wait for it too.
        Effect.tapError(() => cluster.kill(nodeId)),
        Effect.mapError(({ message }) => new Violation("RestartEnds", message))
      )
    yield* fiber.pollUnsafe()!
  })

  const changeNodes = (how: "kill" | "stop" | "start", nodeIds: ReadonlyArray<string>) =>
    Effect.forEach(nodeIds, (nodeId) => changeNode(how, nodeId), { concurrency: "unbounded" })

  /** Takes these nodes away, runs `meanwhile`, and starts them again. */
  const outage = Effect.fnUntraced(function* <E>(
    how: Outage,
    nodeIds: ReadonlyArray<string>,
    meanwhile: Effect.Effect<void, E>
  ) {
    for (const nodeId of nodeIds) unavailable.add(nodeId)
    if (how === "isolate") {
      yield* world.record({ _tag: "Fault", what: `isolate ${nodeIds.join(" ")}` })
      yield* Effect.forEach(nodeIds, cluster.isolate)
      yield* meanwhile
      yield* changeNodes("kill", nodeIds)
      yield* cluster.heal
    } else {
      yield* changeNodes(how, nodeIds)
      yield* meanwhile
    }
    yield* changeNodes("start", nodeIds)
    for (const nodeId of nodeIds) unavailable.delete(nodeId)
    yield* chooseLaggingFollower
    // If the election has taken long, the runners have given up their shards, and only now divide them again.
    yield* world.record({ _tag: "Fault", what: "the cluster has a leader again" })
    world.count(how)
    if (lagMillis > 0) world.count("takeover while a follower lags")
  })

  const upgrade = Effect.fnUntraced(function* (version: number) {
    yield* world.record({ _tag: "Fault", what: `deploy version ${version} to ${lastNodeId}` })
    yield* cluster.deploy(lastNodeId, classOf(version), appOf(version))
    if (version === newestVersion) unavailable.delete(lastNodeId)
    const { status } = cluster.machineNode(ClusterMachine, "n1")
    const hasSwitched = () => Effect.runSync(status).version === version
    yield* cluster.until(`the switch to version ${version}`, hasSwitched, { within })
    yield* world.record({ _tag: "Switched", version })
    yield* chooseLaggingFollower
    world.count("upgrade")
  })

  if (firstVersion < newestVersion) {
    unavailable.add(lastNodeId)
    for (const nodeId of cluster.nodeIds)
      if (nodeId !== lastNodeId) yield* cluster.deploy(nodeId, ClusterMachine, app)
  }
  yield* world.record({ _tag: "Switched", version: firstVersion })
  yield* chooseLaggingFollower
  if (latencyMillis >= 100) world.count("slow links")
  return { cluster, onAnyNode, outage, upgrade }
})
