/**
 * The header that keeps a client with one cluster, whatever runs behind an address later.
 *
 * Every response has the id of the node's cluster. A request with the id of another cluster is refused with 421 before it has any
 * effect.
 */
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { KvMachine } from "../../KvMachine.ts"
import type * as ApiError from "./ApiError.ts"

/** The name of the header. */
export const name = "raft-cluster-id"

/** The cluster of a client, shared by its endpoints. Without an id, the first response that has one sets it. */
export interface Pin {
  clusterId: string | undefined
}

/** A client whose requests only nodes of the pinned cluster accept. */
export const pinned = (client: HttpClient.HttpClient, pin: Pin): HttpClient.HttpClient =>
  client.pipe(
    HttpClient.mapRequest((request) =>
      pin.clusterId === undefined ? request : HttpClientRequest.setHeader(request, name, pin.clusterId)
    ),
    HttpClient.tap(({ headers }) => Effect.sync(() => void (pin.clusterId ??= headers[name])))
  )

/** Checks the header of every request, and sets that of every response. */
export const layer = HttpRouter.middleware(
  Effect.map(KvMachine.Node, (raft) => {
    // It never changes once the node has one.
    let known: string | null = null
    const ownId = Effect.suspend(() =>
      known === null ? Effect.map(raft.status, ({ clusterId }) => (known = clusterId)) : Effect.succeed(known)
    )
    const withId = (response: HttpServerResponse.HttpServerResponse) =>
      Effect.map(ownId, (id) => (id === null ? response : HttpServerResponse.setHeader(response, name, id)))
    return (handle) =>
      Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ headers: { [name]: expected } }) =>
        expected === undefined || expected === known
          ? handle
          : Effect.flatMap(ownId, (id) =>
              id === expected ? handle : Effect.succeed(refusal(raft.nodeId, id, expected))
            )
      ).pipe(Effect.flatMap(withId))
  }),
  { global: true }
)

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
