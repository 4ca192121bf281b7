/**
 * The HTTP API of the key-value store, for clients such as `curl` and the dashboard. This module adds its
 * routes to a node's HTTP server.
 *
 * A client can send any request to any node. A follower forwards writes to the leader, and asks the leader to
 * confirm that its reads are up to date.
 *
 * @since 0.1.0
 */
import type * as RaftNode from "@effect-raft/core/RaftNode"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Layer from "effect/Layer"
import { Auth } from "./Auth.ts"
import type { Kv } from "./Kv.ts"
import type { KvMachine } from "./KvMachine.ts"
import * as Authentication from "./internal/http/Authentication.ts"
import * as KeyHandlers from "./internal/http/KeyHandlers.ts"
import { KvApi } from "./internal/http/KvApi.ts"
import * as Metrics from "./internal/http/Metrics.ts"
import * as RangeHandlers from "./internal/http/RangeHandlers.ts"

export type { JsonEntry } from "./internal/http/JsonEntry.ts"
export { KvApi as api } from "./internal/http/KvApi.ts"

/**
 * Adds the routes of {@link api} to the node's server, and the store's gauges to `/metrics`.
 *
 * **Example**
 *
 * ```ts
 * import { Layer } from "effect"
 * import { Kv } from "@effect-raft/kv/Kv"
 * import * as KvHttp from "@effect-raft/kv/KvHttp"
 * import { KvMachine } from "@effect-raft/kv/KvMachine"
 * import { NodeRaft } from "@effect-raft/node"
 *
 * const members = { n1: "127.0.0.1:7001" }
 * const node = NodeRaft.layer(KvMachine, {
 *   nodeId: "n1",
 *   members,
 *   directory: "data",
 *   http: "127.0.0.1:7101"
 * })
 * const store = KvHttp.layer.pipe(Layer.provideMerge(Kv.layer), Layer.provideMerge(node))
 * ```
 *
 * @since 0.1.0
 * @category layers
 */
export const layer: Layer.Layer<
  never,
  never,
  Kv | KvMachine | RaftNode.Of<KvMachine> | RaftNode.RaftNode | NodeHttp.NodeHttp
> = Layer.provide(NodeHttp.layerApi(KvApi), [
  Authentication.layer,
  KeyHandlers.layer,
  RangeHandlers.layer,
  Metrics.layerGauges
]).pipe(
  Layer.provide(Auth.layer),
  // A memoized layer would be built only once, so only the first of several nodes in a process would get the
  // routes.
  Layer.fresh
)
