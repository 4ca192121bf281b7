/**
 * The header that keeps a client with one cluster, whatever runs behind an address later.
 *
 * Every response has the id of the node's cluster. A request with the id of another cluster is refused with 421 before it has any
 * effect.
 */
import type * as RaftNode from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { clusterHeader as name } from "../../Endpoint.ts"
import type * as ApiError from "./ApiError.ts"

/** Checks the header of every request, and sets that of every response. */
export const check = <E, R>(
  node: RaftNode.Any,
  handle: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>
) => {
  // It never changes once the node has one.
  let known: string | null = null
  const ownId = Effect.suspend(() =>
    known === null ? Effect.map(node.status, ({ clusterId }) => (known = clusterId)) : Effect.succeed(known)
  )
  const withId = (response: HttpServerResponse.HttpServerResponse) =>
    Effect.map(ownId, (id) => (id === null ? response : HttpServerResponse.setHeader(response, name, id)))
  return Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ headers: { [name]: expected } }) =>
    expected === undefined || expected === known
      ? handle
      : Effect.flatMap(ownId, (id) =>
          id === expected ? handle : Effect.succeed(refusal(node.nodeId, id, expected))
        )
  ).pipe(Effect.flatMap(withId))
}

const refusal = (nodeId: string, own: string | null, expected: string) => {
  if (own === null) {
    // It may be about to join the client's cluster, or to create another one.
    const message = `node ${nodeId} belongs to no cluster yet`
    const body = { error: "Unavailable", message, outcome: "none", reason: "NoLeader" } as const
    return HttpServerResponse.jsonUnsafe(body satisfies typeof ApiError.Unavailable.Type, { status: 503 })
  }
  const message =
    `node ${nodeId} belongs to cluster ${own}, but the client expects cluster ${expected.slice(0, 64)}. ` +
    "Check the endpoints. If the cluster was restored, recovered or replaced, restart the client"
  return HttpServerResponse.jsonUnsafe({ error: "WrongCluster", message, outcome: "none" }, { status: 421 })
}
