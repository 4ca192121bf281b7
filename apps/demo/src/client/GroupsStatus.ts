/** `effect-raft status --groups`: shows all groups of a node. */
import * as Admin from "@effect-raft/node/Admin"
import * as Endpoint from "@effect-raft/node/Endpoint"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Colours from "./Colours.ts"
import { CommandFailed, misuse, unavailable } from "./ExitCode.ts"
import * as Table from "./Table.ts"

const groupsAt = (url: string, timeoutMillis: number) =>
  Effect.flatMap(Endpoint.make(Admin.api, url), ({ request }) =>
    request<{ readonly groups: ReadonlyArray<string> }, never>(({ node }) => node.groups({}), timeoutMillis, {
      preflight: false
    })
  )

/** For a URL that has no status of its own: fails with advice if that is because it has groups. */
export const refuseNodeOfGroups = (url: string, timeoutMillis: number) =>
  Effect.matchEffect(groupsAt(url, timeoutMillis), {
    // The caller reports what the URL answered.
    onFailure: () => Effect.void,
    onSuccess: ({ groups }) =>
      Effect.fail(
        misuse(
          `this node runs ${groups.length} groups. Add --groups to show all, or name one: --endpoint ${groups[0]}`
        )
      )
  })

/** Shows the groups of the first node that answers. */
export const print = Effect.fnUntraced(function* (
  endpoints: ReadonlyArray<string>,
  timeoutMillis: number,
  json: boolean
) {
  const { groups } = yield* Effect.mapError(
    Effect.firstSuccessOf(endpoints.map((url) => groupsAt(url, timeoutMillis))),
    ({ message }) =>
      new CommandFailed({ message: `no node answers at these endpoints: ${message}`, exitCode: unavailable })
  )
  const overview = yield* Admin.overviewOf(groups, timeoutMillis)
  yield* Console.log(
    json ? JSON.stringify(overview, undefined, 2) : textOf(overview, yield* Colours.forOutput)
  )
  for (const { problem, url } of overview.groups)
    if (problem !== undefined) yield* Console.error(`effect-raft: ${url} does not answer: ${problem}`)
})

const textOf = ({ groups, leaders }: Admin.Overview, colours: Colours.Colours): string => {
  const rows = groups.map(({ down, status, url }) => {
    if (status === null) return [url, colours.down("no answer")]
    const { groupId, health, leader, term } = status
    return [
      url,
      groupId,
      leader ?? colours.down("none"),
      colours.ofTerm(term, String(term)),
      health.state === "Healthy" ? health.state : colours.down(health.state),
      health.lagMillis === null ? "unknown" : `${health.lagMillis}ms`,
      down.length === 0 ? "none" : colours.down(down.join(","))
    ]
  })
  const table = Table.format([["ENDPOINT", "GROUP", "LEADER", "TERM", "HEALTH", "LAG", "DOWN"], ...rows])
  return `${table}\n\nLeaders: ${leaders.map((node) => `${node.nodeId} leads ${node.groups}`).join(", ")}`
}
