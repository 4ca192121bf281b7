/**
 * Collects the status of a cluster's nodes for `effect-raft status`. A node that does not answer is no
 * failure: its `Answer` says what went wrong.
 */
import * as Admin from "@effect-raft/node/Admin"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Operator from "./Operator.ts"
import * as UserFlag from "../flags/UserFlag.ts"

/** The result of asking one node for its status. --json prints an array of these. */
export interface Answer {
  /** The URL of the node; `null` if no node knows it. */
  readonly endpoint: string | null
  /** The member at this URL, if it was found through another node. */
  readonly member?: Admin.Member
  /** `null` if the node does not answer. */
  readonly status: Admin.Status | null
  /** Why the node does not answer. */
  readonly problem?: string
}

/** How many nodes are asked at the same time. */
const concurrency = 16

/** Asks the nodes at the given endpoints, and then the other members that those nodes know of. */
export const collect = Effect.fnUntraced(function* (
  endpoints: ReadonlyArray<string>,
  timeoutMillis: number,
  user: UserFlag.Credentials | undefined
) {
  const given = yield* Effect.forEach(endpoints, askEndpoint(timeoutMillis), { concurrency })
  const others = yield* Effect.forEach(otherMembers(given), askMember(timeoutMillis), { concurrency })
  return yield* Effect.forEach([...given, ...others], addRedactedDetails(timeoutMillis, user))
})

/**
 * Asks the node at an endpoint that the user has given. An invalid URL is wrong usage, and fails the command.
 */
const askEndpoint = (timeoutMillis: number) => (endpoint: string) =>
  askNode(endpoint, timeoutMillis).pipe(
    Effect.catchTag("EndpointsInvalid", (error) => Effect.fail(Operator.failureOf(error)))
  )

/**
 * Asks one node for its status, and fails only if the URL is invalid. The request needs no preflight, which
 * is a check that the node is up before a write is sent to it.
 */
const askNode = (endpoint: string, timeoutMillis: number) =>
  Effect.flatMap(Admin.makeNode(endpoint), ({ request, url }) =>
    Effect.matchEffect(
      request<Admin.Status, never>(({ node }) => node.status({}), timeoutMillis, { preflight: false }),
      {
        onSuccess: (status) => Effect.succeed<Answer>({ endpoint: url, status }),
        onFailure: ({ detail }) => Effect.succeed<Answer>({ endpoint: url, status: null, problem: detail })
      }
    )
  )

/** The members that were not asked yet, as known by the node with the highest commit index. */
const otherMembers = (answers: ReadonlyArray<Answer>) => {
  const statuses = answers.flatMap(({ status }) => (status === null ? [] : [status]))
  const [furthest] = statuses.toSorted((a, b) => b.commitIndex - a.commitIndex)
  return (furthest?.members ?? []).filter(
    ({ http, id }) =>
      !statuses.some(({ nodeId }) => nodeId === id) && !answers.some(({ endpoint }) => endpoint === http)
  )
}

/**
 * Asks a member that another node has listed. Its URL does not come from the user, so a missing or invalid
 * one is only reported as that member's problem.
 */
const askMember = (timeoutMillis: number) => (member: Admin.Member) =>
  member.http === null
    ? Effect.succeed<Answer>({
        endpoint: null,
        member,
        status: null,
        problem:
          member.refusal === null
            ? "no node knows the URL of its HTTP API. Check that it was started"
            : `the URL of its HTTP API is not known, because the nodes refuse to connect: ${member.refusal}`
      })
    : askNode(member.http, timeoutMillis).pipe(
        Effect.catch(({ message }) =>
          Effect.succeed<Answer>({ endpoint: member.http, status: null, problem: message })
        ),
        Effect.map((answer): Answer => ({ ...answer, member }))
      )

/**
 * Completes the leader's answer with the details that a status leaves out: the keys and errors of scheduled
 * timers and jobs, the keys of paused lanes, and the errors of upgrades and migrations. The leader tells them
 * only to operators, in a second request. If that request fails, this prints a warning and keeps the answer
 * as it is. The answers of other nodes are not changed.
 */
const addRedactedDetails =
  (timeoutMillis: number, user: UserFlag.Credentials | undefined) => (answer: Answer) => {
    const { endpoint, status } = answer
    if (endpoint === null || status?.role !== "Leader" || !status.machines.some(hasRedactedDetails))
      return Effect.succeed(answer)
    return Admin.make({ endpoints: [endpoint], timeout: timeoutMillis }).pipe(
      Effect.flatMap((admin) => admin.machines),
      Effect.map((machines): Answer => ({ ...answer, status: { ...status, machines } })),
      Effect.catch(({ message }) =>
        Effect.as(
          Console.error(`effect-raft: the keys and errors of scheduled items are not shown: ${message}`),
          answer
        )
      ),
      Effect.provide(UserFlag.layer(user))
    )
  }

/** Whether the status of this state machine mentions anything whose key or error was left out. */
const hasRedactedDetails = ({
  failedUpgrade,
  migrations,
  schedule
}: Admin.Status["machines"][number]): boolean =>
  (failedUpgrade ??
    migrations?.failed[0] ??
    schedule.pausedLanes ??
    schedule.oldestOverdue ??
    schedule.mostFailed) !== null
