/**
 * Keeps a client from talking to a different cluster unawares, for example after a restored cluster has taken
 * over the old addresses.
 *
 * Once the node belongs to a cluster, each response of its site (see `Serve.ts`) has that cluster's id in the
 * header `raft-cluster-id`. A client can send the id back in the same header. If it does not match the
 * node's, the request is rejected before it has any effect.
 */
import type { Administration } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { clusterHeader } from "../admin/Endpoint.ts"
import type * as ApiError from "./ApiError.ts"

/**
 * Wraps the handler of all requests, so that it checks the header of a request, and sets that of the
 * response.
 */
export const withClusterHeader = <E, R>(
  node: Administration,
  handle: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>
) => {
  /** The id of the node's cluster, or `null` until we have seen one. After that it never changes. */
  let cachedId: string | null = null
  const getClusterId = Effect.suspend(() => {
    if (cachedId !== null) return Effect.succeed(cachedId)
    return Effect.map(node.status, ({ clusterId }): string | null => {
      cachedId = clusterId
      return clusterId
    })
  })
  const handleIfSameCluster = Effect.flatMap(HttpServerRequest.HttpServerRequest, (request) => {
    const expectedId = request.headers[clusterHeader]
    if (expectedId === undefined || expectedId === cachedId) return handle
    return Effect.flatMap(getClusterId, (id) =>
      id === expectedId ? handle : Effect.succeed(rejectCluster(node.nodeId, id, expectedId))
    )
  })
  const addClusterHeader = (response: HttpServerResponse.HttpServerResponse) =>
    Effect.map(getClusterId, (id) =>
      id === null ? response : HttpServerResponse.setHeader(response, clusterHeader, id)
    )
  return Effect.flatMap(handleIfSameCluster, addClusterHeader)
}

/**
 * The response to a client that expects another cluster than the node's `own`, which is `null` if it has
 * none.
 */
const rejectCluster = (nodeId: string, own: string | null, expected: string) => {
  if (own === null) {
    // The node may be about to join the client's cluster, or to create another one. So ask the client to
    // retry.
    const message = `node ${nodeId} does not belong to a cluster yet`
    const body = { error: "Unavailable", message, outcome: "none", reason: "NoLeader" } as const
    return HttpServerResponse.jsonUnsafe(body satisfies typeof ApiError.Unavailable.Type, {
      status: 503,
      headers: { "retry-after": "1" }
    })
  }
  // `expected` is whatever the client has sent, so we limit how much of it we repeat.
  const message =
    `node ${nodeId} belongs to cluster ${own}, but the client expects cluster ${expected.slice(0, 64)}. ` +
    "Check the endpoints. If the cluster was restored, recovered or replaced, restart the client"
  return HttpServerResponse.jsonUnsafe({ error: "WrongCluster", message, outcome: "none" }, { status: 421 })
}
