/** Nodes in this process with real directories, which are connected by the transport in memory. */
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

export const waitUntil = <A, E, R>(read: Effect.Effect<A, E, R>, until: (value: A) => boolean) =>
  Effect.repeat(read, { until: (value) => until(value), schedule: Schedule.spaced(10) })

/** The nodes stop when the Scope closes. */
export const make = Effect.fnUntraced(function* (
  nodeIds: ReadonlyArray<string>,
  config?: RaftConfig.RaftConfig
) {
  const root = yield* temporaryDirectory
  const network = Context.get(
    yield* Layer.build(Layer.fresh(RaftTransport.layerMemory)),
    RaftTransport.RaftTransport
  )
  /** The nodes that lose all messages to them. */
  const deaf = new Set<string>()
  const transport = Layer.succeed(RaftTransport.RaftTransport, {
    ...network,
    open: ({ handler, ...options }) =>
      network.open({
        ...options,
        handler: {
          ...handler,
          onMessage: (from, message) => deaf.has(options.nodeId) || handler.onMessage(from, message)
        }
      })
  })
  const parent = yield* Effect.scope
  const members = Object.fromEntries(nodeIds.map((id) => [id, id]))
  const running = new Map<
    string,
    { readonly scope: Scope.Closeable; readonly node: RaftNode.RaftNode["Service"] }
  >()
  const directoryOf = (nodeId: string) => NodePath.join(root, nodeId)

  /** The nodes whose writes to the log do not return. */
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

  const stop = (nodeId: string) =>
    Effect.suspend(() => {
      const found = running.get(nodeId)
      running.delete(nodeId)
      return found === undefined ? Effect.void : Scope.close(found.scope, Exit.void)
    })

  /** Starts or restarts a node, and returns its services. One that is not in `nodeIds` joins. */
  const start = <const M extends StateMachine.Machines>(nodeId: string, machines: M) =>
    Effect.gen(function* () {
      yield* stop(nodeId)
      const scope = yield* Scope.fork(parent)
      const layer = StateMachine.layer(machines, {
        nodeId,
        ...(nodeId in members ? { members } : { join: true, address: nodeId }),
        config: { ...LongTimeouts.configFor(nodeIds.length), ...config }
      }).pipe(Layer.provide([transport, storageOf(nodeId)]))
      const registry = new Map()
      const context = yield* Layer.buildWithScope(Layer.fresh(layer), scope).pipe(
        Effect.provideService(Metric.MetricRegistry, registry),
        Effect.onError(() => Scope.close(scope, Exit.void))
      )
      running.set(nodeId, { scope, node: Context.getUnsafe(context, RaftNode.RaftNode) })
      return Context.add(context, Metric.MetricRegistry, registry)
    })

  const findLeader = Effect.map(
    Effect.suspend(() => Effect.forEach(running.values(), ({ node }) => node.status)),
    (all) => all.find(({ role }) => role === "Leader")?.nodeId
  )
  const leader = Effect.map(
    waitUntil(findLeader, (id) => id !== undefined),
    (id) => running.get(id!)!.node
  )

  return { deaf, directoryOf, hanging, start, stop, leader }
})
