/**
 * Starts, stops and kills the nodes of a test cluster, together with their applications. `TestNodes` uses it,
 * and so does a simulation that restores a backup.
 *
 * A _run_ of a node lasts from a start to the next stop or kill. Each run has its own Scope, and its own
 * random numbers, which are derived from the seed. The _application_ is the test's own layer, which runs on
 * top of the node (see `NodeApp`). A _handle_ is whatever the start of a node returns, such as its `Raft`
 * service.
 *
 * A start on a slow disk takes a while, and the test may ask for a stop meanwhile. So each node has a lock,
 * and its starts, stops and kills take turns. If a start fails, what it has acquired is released, and the
 * node stays down.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import type { StartError } from "@effect-raft/core/RaftNode"
import type { RaftStorage } from "@effect-raft/core/RaftStorage"
import type { RaftTransport } from "@effect-raft/core/RaftTransport"
import type { NodeId } from "@effect-raft/core/Identity"
import { IsRepeatable } from "@effect-raft/core/unstable"
import * as NodeApp from "./NodeApp.ts"

/** Starts a node, which runs until the Scope closes. */
export type Start<Handle> = Effect.Effect<Handle, StartError, RaftStorage | RaftTransport | Scope.Scope>

export interface Options<Handle> {
  readonly nodeIds: ReadonlyArray<NodeId>
  /** Called at each start, so it may return something different for each run. */
  readonly startNode: (nodeId: NodeId) => Start<Handle>
  /** The transport and the storage of a node. The layer is built anew for each run. */
  readonly environment: Layer.Layer<RaftTransport | RaftStorage>
  readonly seed: string
  readonly clockOf: (nodeId: NodeId) => Clock.Clock
  /** The scheduler of a node's fibers. Default: that of the fiber that starts the node. */
  readonly schedulerOf?: ((nodeId: NodeId) => Scheduler.Scheduler) | undefined
  /** The application of a node that has just started, if it has one. */
  readonly appOf: (nodeId: NodeId, node: Handle) => Omit<NodeApp.Options, "clock" | "seed"> | undefined
  /** Called when a node has started. Its application may not be built yet. */
  readonly onStarted?: (nodeId: NodeId) => void
  /** Called when a node has been stopped or killed, with the application of that run. */
  readonly onClosed?: (nodeId: NodeId, app: NodeApp.NodeApp | undefined) => void
}

export interface NodeLifecycle<Handle> {
  /** Starts a node, unless it is running. Does not wait until the application is built. */
  readonly start: (nodeId: NodeId) => Effect.Effect<void, StartError>
  /**
   * Ends the node's run, if it is running, and closes its Scope with `exit`. A successful exit is an orderly
   * stop. A failure is a kill, which does not wait for the application's finalizers.
   */
  readonly close: (nodeId: NodeId, exit: Exit.Exit<void>) => Effect.Effect<void>
  /**
   * Whether the node's start has finished, and `close` has not begun to end that run. A node that has stopped
   * by itself still counts as running.
   */
  readonly isRunning: (nodeId: NodeId) => boolean
  readonly isStarting: (nodeId: NodeId) => boolean
  /** The handle of the node's latest run, even if that has ended. `undefined` if it has never started. */
  readonly handleOf: (nodeId: NodeId) => Handle | undefined
  /** The application of a running node. */
  readonly runningApp: (nodeId: NodeId) => NodeApp.NodeApp | undefined
}

export const make = <Handle>(options: Options<Handle>): NodeLifecycle<Handle> => {
  const { appOf, clockOf, environment, nodeIds, seed, startNode } = options
  /** The Scope of each running node. A node leaves this map as soon as it begins to close. */
  const runningScopes = new Map<NodeId, Scope.Closeable>()
  const starting = new Set<NodeId>()
  /** How often each node has begun to start. The count gives each run a different seed. */
  const startCounts = new Map<NodeId, number>()
  const handles = new Map<NodeId, Handle>()
  /**
   * An application stays in this map until its node has closed, so that a kill can reach it during a stop.
   */
  const apps = new Map<NodeId, NodeApp.NodeApp>()
  /** The exit of each kill that is waiting for the node's lock, or is closing the node. */
  const killExits = new Map<NodeId, Exit.Exit<void>>()
  const locks = new Map(nodeIds.map((nodeId) => [nodeId, Semaphore.makeUnsafe(1)]))

  /** A node is built as a layer on top of `environment`. This key gets its handle out of that layer. */
  const NodeHandle = Context.Service<Handle>("@effect-raft/testing/NodeLifecycle/Handle")

  const withLock = <A, E>(nodeId: NodeId, change: Effect.Effect<A, E>) =>
    locks.get(nodeId)!.withPermit(change)

  const startIfDown = (nodeId: NodeId) =>
    Effect.gen(function* () {
      if (runningScopes.has(nodeId)) return
      starting.add(nodeId)
      const runNumber = (startCounts.get(nodeId) ?? 0) + 1
      startCounts.set(nodeId, runNumber)
      const runSeed = `${seed}/${nodeId}/${runNumber}`

      const nodeScope = yield* Scope.make()
      const nodeLayer = Layer.provide(Layer.effect(NodeHandle, startNode(nodeId)), environment)
      const context = yield* Layer.buildWithScope(Layer.fresh(nodeLayer), nodeScope).pipe(
        Random.withSeed(runSeed),
        // Makes the node draw values such as its store id from the seeded `Random`, and not from `crypto`.
        Effect.provideService(IsRepeatable, true),
        Effect.provideService(Clock.Clock, clockOf(nodeId)),
        Effect.updateService(Scheduler.Scheduler, (inherited) => options.schedulerOf?.(nodeId) ?? inherited),
        Effect.onError((cause) => Scope.close(nodeScope, Exit.failCause(cause)))
      )
      const handle = Context.get(context, NodeHandle)
      handles.set(nodeId, handle)

      const appOptions = appOf(nodeId, handle)
      if (appOptions !== undefined) {
        const app = yield* NodeApp.start({ ...appOptions, clock: clockOf(nodeId), seed: `${runSeed}/app` })
        apps.set(nodeId, app)
      }
      runningScopes.set(nodeId, nodeScope)
      options.onStarted?.(nodeId)
    }).pipe(Effect.ensuring(Effect.sync(() => starting.delete(nodeId))))

  /**
   * Closes a node and its application. In an orderly stop, the application closes first, because its
   * finalizers may still need the node. In a kill, the node closes first, so that those finalizers cannot
   * reach the cluster.
   */
  const closeIfRunning = (nodeId: NodeId, exit: Exit.Exit<void>) =>
    Effect.suspend(() => {
      const nodeScope = runningScopes.get(nodeId)
      if (nodeScope === undefined) return Effect.void
      runningScopes.delete(nodeId)
      const app = apps.get(nodeId)
      if (Exit.isFailure(exit)) app?.kill()
      // If a kill arrives while an orderly stop waits for the application, the node closes as a killed one.
      const closeNode = Effect.suspend(() => Scope.close(nodeScope, killExits.get(nodeId) ?? exit))
      const closeBoth = Exit.isSuccess(exit)
        ? Effect.ensuring(app?.stop ?? Effect.void, closeNode)
        : Effect.andThen(closeNode, app?.release ?? Effect.void)
      return Effect.ensuring(
        closeBoth,
        Effect.sync(() => {
          apps.delete(nodeId)
          options.onClosed?.(nodeId, app)
        })
      )
    })

  /**
   * Kills the application before it takes the node's lock. An orderly stop may hold that lock while it waits
   * for the application's finalizers, and killing the application ends that wait.
   */
  const kill = (nodeId: NodeId, exit: Exit.Exit<void>) =>
    Effect.suspend(() => {
      killExits.set(nodeId, exit)
      apps.get(nodeId)?.kill()
      return withLock(nodeId, closeIfRunning(nodeId, exit))
    }).pipe(Effect.ensuring(Effect.sync(() => killExits.delete(nodeId))))

  return {
    start: (nodeId) => withLock(nodeId, startIfDown(nodeId)),
    close: (nodeId, exit) =>
      Exit.isSuccess(exit) ? withLock(nodeId, closeIfRunning(nodeId, exit)) : kill(nodeId, exit),
    isRunning: (nodeId) => runningScopes.has(nodeId),
    isStarting: (nodeId) => starting.has(nodeId),
    handleOf: (nodeId) => handles.get(nodeId),
    runningApp: (nodeId) => (runningScopes.has(nodeId) ? apps.get(nodeId) : undefined)
  }
}
