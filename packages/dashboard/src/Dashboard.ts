/**
 * A node's web dashboard, for any state machine. It shows which node is the leader, how many nodes may fail,
 * the logs, the rate and latency of writes, and the size, commands and schedule of each machine. If the node
 * serves the key-value store, the page also shows the keys, and with `RaftWorkflowsHttp` the workflows.
 *
 * Until a page is opened, the dashboard costs only a few counters per command, and one fiber, which wakes up
 * on elections and membership changes. Everything else starts on the first request, and runs while a page is
 * open.
 *
 * @since 0.1.0
 */
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { RaftNode } from "@effect-raft/core/RaftNode"
import type * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as LastCommands from "./internal/LastCommands.ts"
import type { GatewayOptions } from "./internal/Gateway.ts"
import * as Notes from "./internal/Notes.ts"
import * as Routes from "./internal/Routes.ts"

export type { Fault, Link } from "./internal/Contract.ts"
export type { GatewayOptions } from "./internal/Gateway.ts"
export { SentMessages } from "./internal/SentMessages.ts"

/** The routes of `Routes.ts` that a node serves. The remaining ones belong to the gateway. */
const nodeRouteNames = [
  "page",
  "files",
  "events",
  "reports",
  "leader",
  "leaderSchedule",
  "leaderItems",
  "activity",
  "leaderActivity",
  "methods"
] as const

/**
 * Serves the page at `/` on the node's HTTP server.
 *
 * **Example**
 *
 * ```ts
 * import { Layer, Schema } from "effect"
 * import { StateMachine } from "@effect-raft/core"
 * import { Dashboard } from "@effect-raft/dashboard"
 * import { NodeRaft } from "@effect-raft/node"
 *
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
 * }) {}
 *
 * const members = { n1: "127.0.0.1:7001" }
 * const node = NodeRaft.layer(Counter, {
 *   nodeId: "n1",
 *   members,
 *   directory: "data",
 *   http: "127.0.0.1:7101"
 * })
 * const app = Layer.provideMerge(Dashboard.layer, node)
 * ```
 *
 * @since 0.1.0
 * @category layers
 */
export const layer: Layer.Layer<never, never, NodeHttp.Server | RaftNode> = Layer.effectDiscard(
  Effect.gen(function* () {
    const node = yield* RaftNode
    const scope = yield* Effect.scope
    const notes = yield* Notes.make

    // Record elections, membership changes and commands from the start, so that a page that is opened later
    // can show them. `Notes.follow` fails only if the node does, and `node.failure` already reports that.
    yield* Notes.follow(node, notes).pipe(
      Effect.ignore,
      Effect.annotateLogs({ fiber: "notes for the dashboard" }),
      Effect.forkScoped
    )
    const machines = yield* Effect.forEach(node["~machines"], (service) =>
      Effect.map(LastCommands.make(service), (lastCommands) => ({ service, lastCommands }))
    )

    // Import the module now, and not at the first request: by then, the deployment of a new release may have
    // replaced the application's files.
    const { make: makeHandlers } = yield* Effect.promise(() => import("./internal/NodeRoutes.ts"))
    // The first request creates the handlers. They outlive it, so they get this layer's scope and services.
    const createHandlers = makeHandlers(notes, machines).pipe(
      Scope.provide(scope),
      Effect.provideContext(yield* Effect.context<NodeHttp.Server | RaftNode>())
    )
    // Only a success is cached. A failure may be temporary, such as having too many open files, so the next
    // request tries again.
    const handlers = yield* Effect.cachedWithTTL(createHandlers, (exit) =>
      Exit.isSuccess(exit) ? Infinity : 0
    )

    for (const name of nodeRouteNames) {
      const handler = Effect.flatMap(handlers, (created) => created[name])
      yield* Routes.add(name, handler)
    }
  })
  // Effect builds a layer only once unless it is fresh. If a process runs several nodes, only the first would
  // then get the page.
).pipe(Layer.fresh)

/**
 * Serves the page from the process that started the nodes, as `effect-raft up` does. That page outlives any
 * node, and can have buttons that inject faults, such as killing a node. Requests that the gateway does not
 * handle itself are forwarded to the leader. Each node must run {@link layer}, and the gateway needs an HTTP
 * server of its own, from `NodeHttp.layerServer`.
 *
 * The gateway is for development: it reaches the nodes without TLS, even if its own server has a certificate.
 *
 * @since 0.1.0
 * @category layers
 */
export const layerGateway = (options: GatewayOptions): Layer.Layer<never, InvalidOptions, NodeHttp.Server> =>
  Layer.effectDiscard(
    Effect.flatMap(
      Effect.promise(() => import("./internal/Gateway.ts")),
      ({ start }) => start(options)
    )
  )
