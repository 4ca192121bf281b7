/**
 * Exposes workflows on a node's HTTP server: routes to find, retry, interrupt and delete them, and their
 * metrics. The dashboard of a node with these routes has a "Workflows" page.
 *
 * Every node answers every request: it forwards changes to the leader, and asks it to confirm reads.
 *
 * @since 0.1.0
 */
import type { RaftNode } from "@effect-raft/core/RaftNode"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Layer from "effect/Layer"
import type { ClusterMachine } from "./ClusterMachine.ts"
import * as RaftWorkflows from "./RaftWorkflows.ts"
import { WorkflowsApi } from "./internal/http/Api.ts"
import * as Handlers from "./internal/http/Handlers.ts"
import * as Metrics from "./internal/http/Metrics.ts"

export { WorkflowsApi as api } from "./internal/http/Api.ts"

/**
 * Adds the routes of {@link api} to the node's server, and the `cluster_…` gauges to `/metrics`.
 * `RaftRunner.layer` on a node with `http` includes it; on a storage-only node, add it yourself.
 *
 * **Example**
 *
 * ```ts
 * import { Layer } from "effect"
 * import { ClusterMachine, RaftWorkflowsHttp } from "@effect-raft/workflows"
 * import { NodeRaft } from "@effect-raft/node"
 *
 * const members = { n1: "127.0.0.1:7001" }
 * const options = { nodeId: "n1", members, directory: "data", http: "127.0.0.1:7101" }
 * const node = Layer.provideMerge(RaftWorkflowsHttp.layer, NodeRaft.layer(ClusterMachine, options))
 * ```
 *
 * @since 0.1.0
 * @category layers
 */
export const layer: Layer.Layer<never, never, ClusterMachine | RaftNode | NodeHttp.NodeHttp> =
  NodeHttp.layerApi(WorkflowsApi).pipe(
    Layer.provide([Handlers.layer, Metrics.layer]),
    Layer.provide(RaftWorkflows.layer),
    // Effect memoizes layers. Without `fresh`, this one would be built only once, and only the first of
    // several nodes in a process would get the routes.
    Layer.fresh
  )
