/**
 * A cluster whose nodes run in this process, on the real clock, and keep their logs and databases in real
 * temporary directories. Only the transport is in memory. A test starts and stops each node itself, and can
 * make a node lose its incoming messages or make its writes to the log hang.
 */
import { type RaftConfig, RaftNode, RaftStorage, RaftTransport, StateMachine } from "@effect-raft/core"
import { FileStorage } from "@effect-raft/storage-file"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as NodePath from "node:path"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { temporaryDirectory } from "./Files.ts"

/** Repeats `read` every 10 milliseconds until its value satisfies `until`, and returns that value. */
export const waitUntil = <A, E, R>(read: Effect.Effect<A, E, R>, until: (value: A) => boolean) =>
  Effect.repeat(read, { until: (value) => until(value), schedule: Schedule.spaced(10) })

/**
 * Prepares a cluster whose bootstrap members are `nodeIds`, but starts no node. When the Scope closes, the
 * nodes stop and their directories are removed.
 */
export const make = Effect.fnUntraced(function* (
  nodeIds: ReadonlyArray<string>,
  config?: RaftConfig.RaftConfig
) {
  const root = yield* temporaryDirectory
  const network = Context.get(
    yield* Layer.build(Layer.fresh(RaftTransport.layerMemory)),
    RaftTransport.RaftTransport
  )

  /** While a node's id is in this set, all messages to it are lost. It can still send. */
  const deaf = new Set<string>()
  const transport = Layer.succeed(RaftTransport.RaftTransport, {
    ...network,
    open: ({ handler, ...options }) =>
      network.open({
        ...options,
        handler: {
          ...handler,
          onMessage: (from, message) => {
            if (!deaf.has(options.nodeId)) handler.onMessage(from, message)
          }
        }
      })
  })

  const clusterScope = yield* Effect.scope
  // With the transport in memory, a node's address is its id.
  const members = Object.fromEntries(nodeIds.map((id) => [id, id]))
  const running = new Map<
    string,
    { readonly scope: Scope.Closeable; readonly node: RaftNode.RaftNode["Service"] }
  >()
  const directoryOf = (nodeId: string) => NodePath.join(root, nodeId)

  /** A write to the log that begins while its node's id is in this set never returns. */
  const hanging = new Set<string>()
  const storageOf = (nodeId: string) =>
    Layer.effect(
      RaftStorage.RaftStorage,
      Effect.map(RaftStorage.RaftStorage, ({ open }) => ({
        open: (owner) =>
          Effect.map(open(owner), (store) => ({
            ...store,
            write: (batch) => Effect.suspend(() => (hanging.has(nodeId) ? Effect.never : store.write(batch)))
          }))
      }))
    ).pipe(Layer.provide(FileStorage.layer({ directory: directoryOf(nodeId) })))

  /** Stops a node if it is running. Its directory stays. */
  const stop = (nodeId: string) =>
    Effect.suspend(() => {
      const found = running.get(nodeId)
      running.delete(nodeId)
      return found === undefined ? Effect.void : Scope.close(found.scope, Exit.void)
    })

  /**
   * Starts or restarts a node with these state machines, and returns its services. A node that is not in
   * `nodeIds` starts with `join: true`. So must the only node of a cluster before it can add another.
   */
  const start = <const M extends StateMachine.Machines>(
    nodeId: string,
    machines: M,
    { join } = { join: !(nodeId in members) }
  ) =>
    Effect.gen(function* () {
      yield* stop(nodeId)
      const scope = yield* Scope.fork(clusterScope)
      const layer = StateMachine.layer(machines, {
        nodeId,
        ...(join ? { join, address: nodeId } : { members }),
        config: { ...LongTimeouts.configFor(nodeIds.length), ...config }
      }).pipe(Layer.provide([transport, storageOf(nodeId)]))
      // Each start gets a registry of its own, so that the metrics of the nodes don't mix.
      const registry = new Map()
      const context = yield* Layer.buildWithScope(Layer.fresh(layer), scope).pipe(
        Effect.provideService(Metric.MetricRegistry, registry),
        Effect.onError(() => Scope.close(scope, Exit.void))
      )
      running.set(nodeId, { scope, node: Context.getUnsafe(context, RaftNode.RaftNode) })
      return Context.add(context, Metric.MetricRegistry, registry)
    })

  const findLeaderId = Effect.map(
    Effect.suspend(() => Effect.forEach(running.values(), ({ node }) => node.status)),
    (statuses) => statuses.find(({ role }) => role === "Leader")?.nodeId
  )
  /** Waits until a running node says that it leads, and returns its `RaftNode`. */
  const leader = Effect.map(
    waitUntil(findLeaderId, (id) => id !== undefined),
    (id) => running.get(id!)!.node
  )

  return { deaf, directoryOf, hanging, start, stop, leader }
})
