/** Asks nodes for their status, and checks that they belong to one cluster. `Admin` and the CLI use this. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type { HttpClient } from "effect/http/HttpClient"
import { AdminError } from "./AdminError.ts"
import { api, type Status } from "./Api.ts"
import * as Endpoint from "./Endpoint.ts"

export const statusTimeoutMillis = 1_000

/**
 * Asks a node for its status. The request changes nothing, so it needs no preflight (see
 * `Endpoint.preflight`).
 */
export const ask = ({ request }: Endpoint.Endpoint<typeof api>, timeout: Duration.Input) =>
  request<Status, never>(({ node }) => node.status({}), timeout, { preflight: false })

/** During a long request, a node that doesn't answer a status request within this time counts as silent. */
const silenceTimeout = "5 seconds"

/**
 * Keeps asking the node for its status, and fails when it stops responding. This runs during long requests,
 * because an open connection alone does not reveal that the node is gone.
 */
export const failWhenSilent = (node: Endpoint.Endpoint<typeof api>) =>
  Effect.forever(Effect.delay(ask(node, silenceTimeout), "1 second"))

/**
 * The status of the node at a URL, whether or not it is the leader. `timeout` is 1 second by default.
 */
export const fetchStatus = (
  url: string,
  timeout: Duration.Input = statusTimeoutMillis
): Effect.Effect<Status, Endpoint.EndpointsInvalid | Endpoint.RequestFailed, HttpClient> =>
  Effect.flatMap(Endpoint.make(api, url), (node) => ask(node, timeout))

/**
 * Checks that the nodes belong to one cluster, and to `expectedId` if that is given. Nodes that have no
 * cluster yet are ignored. Returns the cluster's id, which is `undefined` if no node has one and none is
 * expected.
 */
export const checkSameCluster = (
  nodes: ReadonlyArray<{ readonly url: string; readonly clusterId: string | null }>,
  expectedId?: string
): Effect.Effect<string | undefined, AdminError> => {
  const nodesWithCluster = nodes.filter(({ clusterId }) => clusterId !== null)
  const commonId = expectedId ?? nodesWithCluster[0]?.clusterId ?? undefined
  if (nodesWithCluster.every(({ clusterId }) => clusterId === commonId)) return Effect.succeed(commonId)
  const found = nodesWithCluster.map(({ clusterId, url }) => `${url} belongs to ${clusterId}`).join(", ")
  const problem =
    expectedId === undefined ? "belong to different clusters" : `do not all belong to cluster ${expectedId}`
  return Effect.fail(
    new AdminError({ kind: "Invalid", message: `The nodes ${problem}: ${found}. Check the endpoints` })
  )
}
