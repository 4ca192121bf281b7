/**
 * Starts and stops the nodes of a test cluster, one change at a time for each node, because a start on a slow
 * disk takes a while. Each run of a node has its own random numbers.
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

/** A node that runs until the Scope closes. */
export type Start<Handle> = Effect.Effect<Handle, StartError, RaftStorage | RaftTransport | Scope.Scope>

export interface Options<Handle> {
  readonly nodeIds: ReadonlyArray<NodeId>
  /** Called at each start. */
  readonly startNode: (nodeId: NodeId) => Start<Handle>
  readonly environment: Layer.Layer<RaftTransport | RaftStorage>
  readonly seed: string
  readonly clockOf: (nodeId: NodeId) => Clock.Clock
  readonly schedulerOf?: ((nodeId: NodeId) => Scheduler.Scheduler) | undefined
  /** The application of a node that has just started, if it has one. */
  readonly appOf: (nodeId: NodeId, node: Handle) => Omit<NodeApp.Options, "clock" | "seed"> | undefined
  /** Called when a run of a node has started, and when it has closed. */
  readonly onStarted?: (nodeId: NodeId) => void
  readonly onClosed?: (nodeId: NodeId, app: NodeApp.NodeApp | undefined) => void
}

export interface NodeLifecycle<Handle> {
  /** Does nothing if the node is running. Does not wait until the application is built. */
  readonly start: (nodeId: NodeId) => Effect.Effect<void, StartError>
  /** Does nothing if the node is not running. A failure as `exit` kills the application. */
  readonly close: (nodeId: NodeId, exit: Exit.Exit<void>) => Effect.Effect<void>
  readonly isRunning: (nodeId: NodeId) => boolean
  readonly isStarting: (nodeId: NodeId) => boolean
  /** The handle of the node's latest run, if there was one. */
  readonly handleOf: (nodeId: NodeId) => Handle | undefined
  /** The application of a running node. */
  readonly runningApp: (nodeId: NodeId) => NodeApp.NodeApp | undefined
}

export const make = <Handle>(options: Options<Handle>): NodeLifecycle<Handle> => {
  const { appOf, clockOf, environment, nodeIds, seed, startNode } = options
  const running = new Map<NodeId, Scope.Closeable>()
  const starting = new Set<NodeId>()
  const starts = new Map<NodeId, number>()
  const handles = new Map<NodeId, Handle>()
  const apps = new Map<NodeId, NodeApp.NodeApp>()
  /** The exits of the kills in progress. */
  const kills = new Map<NodeId, Exit.Exit<void>>()
  const locks = new Map(nodeIds.map((nodeId) => [nodeId, Semaphore.makeUnsafe(1)]))

  const Started = Context.Service<Handle>("@effect-raft/testing/NodeLifecycle/Handle")

  const withLock = <A, E>(nodeId: NodeId, change: Effect.Effect<A, E>) =>
    locks.get(nodeId)!.withPermit(change)

  const startIfDown = (nodeId: NodeId) =>
    Effect.gen(function* () {
      if (running.has(nodeId)) return
      starting.add(nodeId)
      const count = (starts.get(nodeId) ?? 0) + 1
      starts.set(nodeId, count)
      const nodeScope = yield* Scope.make()
      const node = Layer.effect(Started, startNode(nodeId))
      const context = yield* Layer.buildWithScope(
        Layer.fresh(Layer.provide(node, environment)),
        nodeScope
      ).pipe(
        Random.withSeed(`${seed}/${nodeId}/${count}`),
        Effect.provideService(IsRepeatable, true),
        Effect.provideService(Clock.Clock, clockOf(nodeId)),
        Effect.updateService(Scheduler.Scheduler, (inherited) => options.schedulerOf?.(nodeId) ?? inherited),
        Effect.onError((cause) => Scope.close(nodeScope, Exit.failCause(cause)))
      )
      const handle = Context.get(context, Started)
      handles.set(nodeId, handle)
      const app = appOf(nodeId, handle)
      if (app !== undefined) {
        const run = { clock: clockOf(nodeId), seed: `${seed}/${nodeId}/${count}/app` }
        apps.set(nodeId, yield* NodeApp.start({ ...app, ...run }))
      }
      running.set(nodeId, nodeScope)
      options.onStarted?.(nodeId)
    }).pipe(Effect.ensuring(Effect.sync(() => starting.delete(nodeId))))

  const closeIfUp = (nodeId: NodeId, exit: Exit.Exit<void>) =>
    Effect.suspend(() => {
      const nodeScope = running.get(nodeId)
      if (nodeScope === undefined) return Effect.void
      running.delete(nodeId)
      const app = apps.get(nodeId)
      if (Exit.isFailure(exit)) app?.kill()
      const closeNode = Effect.suspend(() => Scope.close(nodeScope, kills.get(nodeId) ?? exit))
      const closeAll = Exit.isSuccess(exit)
        ? Effect.ensuring(app?.stop ?? Effect.void, closeNode)
        : Effect.andThen(closeNode, app?.release ?? Effect.void)
      return Effect.ensuring(
        closeAll,
        Effect.sync(() => {
          apps.delete(nodeId)
          options.onClosed?.(nodeId, app)
        })
      )
    })

  /** A kill does not queue up behind the application's finalizers. */
  const kill = (nodeId: NodeId, exit: Exit.Exit<void>) =>
    Effect.suspend(() => {
      kills.set(nodeId, exit)
      apps.get(nodeId)?.kill()
      return withLock(nodeId, closeIfUp(nodeId, exit))
    }).pipe(Effect.ensuring(Effect.sync(() => kills.delete(nodeId))))

  return {
    start: (nodeId) => withLock(nodeId, startIfDown(nodeId)),
    close: (nodeId, exit) =>
      Exit.isSuccess(exit) ? withLock(nodeId, closeIfUp(nodeId, exit)) : kill(nodeId, exit),
    isRunning: (nodeId) => running.has(nodeId),
    isStarting: (nodeId) => starting.has(nodeId),
    handleOf: (nodeId) => handles.get(nodeId),
    runningApp: (nodeId) => (running.has(nodeId) ? apps.get(nodeId) : undefined)
  }
}
