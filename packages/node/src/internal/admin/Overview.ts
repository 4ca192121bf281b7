/**
 * The state of all groups of a node, for `effect-raft status --groups` and the dashboard.
 */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type { HttpClient } from "effect/http/HttpClient"
import * as Endpoint from "../../Endpoint.ts"
import { api, type Status } from "./Api.ts"

/**
 * The groups of a node.
 *
 * @category models
 * @since 0.1.0
 */
export interface Overview {
  /** If a group does not answer, `status` is `null` and `problem` says why. */
  readonly groups: ReadonlyArray<{
    readonly url: string
    readonly status: Status | null
    readonly problem?: string
    /** The other members that do not answer over HTTP. Empty if the nodes do not announce their URLs. */
    readonly down: ReadonlyArray<string>
  }>
  /** How many of these groups each member leads, sorted by id. */
  readonly leaders: ReadonlyArray<{ readonly nodeId: string; readonly groups: number }>
}

/**
 * Asks for the status at the URLs that `GET /groups` lists. `timeout` applies to each, and is 1 second by default.
 *
 * @category functions
 * @since 0.1.0
 */
export const overviewOf = Effect.fnUntraced(function* (
  urls: ReadonlyArray<string>,
  timeout: Duration.Input = "1 second"
): Effect.fn.Return<Overview, never, HttpClient> {
  const ask = (url: string) =>
    Endpoint.make(api, url).pipe(
      Effect.flatMap(({ request }) =>
        request<Status, never>(({ node }) => node.status({}), timeout, { preflight: false })
      ),
      Effect.match({
        onSuccess: (status) => ({ url, status }),
        onFailure: ({ detail }) => ({ url, status: null, problem: detail })
      })
    )
  const downIn = Effect.fnUntraced(function* ({ members, nodeId }: Status) {
    if (members.every(({ http }) => http === null)) return []
    const down = yield* Effect.filter(
      members.filter(({ id }) => id !== nodeId),
      ({ http }) =>
        http === null ? Effect.succeed(true) : Effect.map(ask(http), ({ status }) => status === null),
      { concurrency: 4 }
    )
    return down.map(({ id }) => id)
  })
  const groupAt = Effect.fnUntraced(function* (url: string) {
    const answer = yield* ask(url)
    return { ...answer, down: answer.status === null ? [] : yield* downIn(answer.status) }
  })
  const groups = yield* Effect.forEach(urls, groupAt, { concurrency: 16 })
  const members = new Set(groups.flatMap(({ status }) => status?.members.map(({ id }) => id) ?? []))
  const leaders = Array.from(members)
    .toSorted()
    .map((nodeId) => ({ nodeId, groups: groups.filter(({ status }) => status?.leader === nodeId).length }))
  return { groups, leaders }
})
