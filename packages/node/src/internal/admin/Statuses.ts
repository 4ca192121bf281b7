/** Asks nodes for their status, and checks that they belong to one cluster. */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type { HttpClient } from "effect/http/HttpClient"
import { AdminError } from "./AdminError.ts"
import { api, type Status } from "./Api.ts"
import * as Endpoint from "./Endpoint.ts"

export const statusTimeoutMillis = 1_000

export const ask = ({ request }: Endpoint.Endpoint<typeof api>, timeout: Duration.Input) =>
  request<Status, never>(({ node }) => node.status({}), timeout, { preflight: false })

/**
 * The status of the node at a URL, whether or not it is the leader. `timeout` is 1 second by default.
 */
export const fetchStatus = (
  url: string,
  timeout: Duration.Input = statusTimeoutMillis
): Effect.Effect<Status, Endpoint.EndpointsInvalid | Endpoint.RequestFailed, HttpClient> =>
  Effect.flatMap(Endpoint.make(api, url), (node) => ask(node, timeout))

/**
 * The id of the cluster that these nodes belong to, if any of them has one. Fails if they belong to several,
 * or to a cluster other than `expected`.
 */
export const checkSameCluster = (
  nodes: ReadonlyArray<{ readonly url: string; readonly clusterId: string | null }>,
  expected?: string
): Effect.Effect<string | undefined, AdminError> => {
  const members = nodes.filter(({ clusterId }) => clusterId !== null)
  const wanted = expected ?? members[0]?.clusterId ?? undefined
  if (members.every(({ clusterId }) => clusterId === wanted)) return Effect.succeed(wanted)
  const found = members.map(({ clusterId, url }) => `${url} belongs to ${clusterId}`).join(", ")
  const problem =
    expected === undefined ? "belong to different clusters" : `do not all belong to cluster ${expected}`
  return Effect.fail(
    new AdminError({ kind: "Invalid", message: `The nodes ${problem}: ${found}. Check the endpoints` })
  )
}
