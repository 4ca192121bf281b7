/**
 * The store over HTTP: its routes for a node's server, a client of them, and the JSON forms of entries and transactions.
 *
 * Every node answers every request: it forwards writes to the leader, and asks it to confirm reads.
 *
 * @since 0.1.0
 */
import type { InvalidOptions } from "@effect-raft/core/RaftConfig"
import type * as RaftNode from "@effect-raft/core/RaftNode"
import type { EndpointsInvalid } from "@effect-raft/node/Endpoint"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { HttpClient } from "effect/http/HttpClient"
import { Auth } from "./Auth.ts"
import type { Kv } from "./Kv.ts"
import { KvMachine } from "./KvMachine.ts"
import * as Authentication from "./internal/http/Authentication.ts"
import * as Client from "./internal/http/Client.ts"
import * as JsonTxn from "./internal/http/JsonTxn.ts"
import * as KeyHandlers from "./internal/http/KeyHandlers.ts"
import { KvApi } from "./internal/http/KvApi.ts"
import * as LeaseHandlers from "./internal/http/LeaseHandlers.ts"
import * as MachineHandlers from "./internal/http/MachineHandlers.ts"
import * as Metrics from "./internal/http/Metrics.ts"
import * as RangeHandlers from "./internal/http/RangeHandlers.ts"
import * as WatchHandlers from "./internal/http/WatchHandlers.ts"

export type { ClientOptions } from "./internal/http/Client.ts"
export {
  type JsonEntry,
  of as entryToJson,
  ofChange as changeToJson,
  textOf
} from "./internal/http/JsonEntry.ts"
export { ofOutcome as txnResultToJson } from "./internal/http/JsonTxn.ts"
export { KvApi as api } from "./internal/http/KvApi.ts"

/**
 * Adds the routes of {@link api} to the node's server, and the store's gauges to `/metrics`.
 *
 * @example
 * ```ts
 * import { Layer } from "effect"
 * import { KvHttp } from "@effect-raft/kv"
 * import { Kv } from "@effect-raft/kv/Kv"
 * import { KvMachine } from "@effect-raft/kv/KvMachine"
 * import { NodeRaft } from "@effect-raft/node"
 *
 * const members = { n1: "127.0.0.1:7001" }
 * const node = NodeRaft.layer(KvMachine, { nodeId: "n1", members, directory: "data", http: "127.0.0.1:7101" })
 * const store = KvHttp.layer.pipe(Layer.provideMerge(Kv.layer), Layer.provideMerge(node))
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layer: Layer.Layer<never, never, Kv | KvMachine | RaftNode.Of<KvMachine> | NodeHttp.NodeHttp> =
  Layer.provide(NodeHttp.layerApi(KvApi), [
    Authentication.layer,
    KeyHandlers.layer,
    RangeHandlers.layer,
    LeaseHandlers.layer,
    WatchHandlers.layer,
    MachineHandlers.layer,
    Metrics.layerGauges
    // Otherwise only the first of several nodes in a process would get the routes.
  ]).pipe(Layer.provide(Auth.layer), Layer.fresh)

/**
 * `KvMachine` through the HTTP API of the nodes at `endpoints`, for a network in which the native protocol does not get
 * through. Provide it to `Kv.layer`. A write whose answer is lost fails with `OutcomeUnknown`, and is not sent again.
 *
 * @example
 * ```ts
 * import { Layer } from "effect"
 * import { FetchHttpClient } from "effect/http"
 * import { KvHttp } from "@effect-raft/kv"
 * import { Kv } from "@effect-raft/kv/Kv"
 *
 * const remote = Kv.layer.pipe(
 *   Layer.provide(KvHttp.layerClient({ endpoints: ["http://127.0.0.1:7101", "http://127.0.0.1:7102"] })),
 *   Layer.provide(FetchHttpClient.layer)
 * )
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layerClient = (
  options: Client.ClientOptions
): Layer.Layer<KvMachine, EndpointsInvalid | InvalidOptions, HttpClient> =>
  Layer.effect(KvMachine, Effect.map(Client.make(options), KvMachine.fromChannel))

/**
 * Parses a transaction in the JSON form of `POST /txn`, with values as `text` or `base64`. Fails with a description of what
 * is wrong.
 *
 * @category json
 * @since 0.1.0
 */
export const txnFromJson = (text: string, values: "base64" | "text") =>
  Effect.map(JsonTxn.parse(text, values), JsonTxn.toTxn)
