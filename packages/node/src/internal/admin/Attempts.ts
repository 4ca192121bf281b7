/**
 * Single attempts at the operations of `Admin`. Each one finds the node to ask, sends its request once, and
 * converts a failure to an `AdminError`. `Retries.ts` decides by that error whether another attempt follows.
 */
import * as Effect from "effect/Effect"
import { AdminError } from "./AdminError.ts"
import type { api, Call } from "./Api.ts"
import type * as Endpoint from "./Endpoint.ts"
import { leaderIsChanging, type LeaderSearch } from "./LeaderSearch.ts"
import {
  asReadError,
  isDeclared,
  type Operator,
  type OperatorFailure,
  remainingUntil,
  toAdminError,
  toNoEffectError
} from "./Retries.ts"
import { failWhenSilent } from "./Statuses.ts"

export type OperatorRequest<A> = (
  operator: Operator,
  node: Endpoint.Endpoint<typeof api>
) => Effect.Effect<A, OperatorFailure>

/**
 * The limit for a request of `attemptAtLeader`, however long the operation's timeout is. A working node
 * answers sooner.
 */
const maxRequestMillis = 30_000

/**
 * The limit for a query or a snapshot. A slow SQL query may wait in a queue for its `queryTimeout`, which is
 * at most an hour, and then run for as long again.
 */
const maxLongRequestDuration = "121 minutes"

/** Sends the request to the leader, or to a follower if the leader can't be reached. */
export const attemptAtLeader = Effect.fnUntraced(function* <A>(
  search: LeaderSearch,
  send: OperatorRequest<A>,
  deadlineMillis: number
) {
  const { node, notLeader } = yield* search.findTarget(deadlineMillis)
  const limitMillis = Math.min(maxRequestMillis, yield* remainingUntil(deadlineMillis))
  const answer = node.request(({ operator }) => send(operator, node), limitMillis)
  return yield* Effect.mapError(answer, (error) => {
    const needsLeader = isDeclared(error) && error.error === "NotLeader"
    // Unlike the follower's own error, `notLeader` explains why the leader could not be reached.
    return needsLeader && notLeader !== undefined ? notLeader : toAdminError(error)
  })
})

export const attemptStatus = Effect.fnUntraced(function* (search: LeaderSearch, deadlineMillis: number) {
  const { notLeader, status } = yield* search.findTarget(deadlineMillis)
  if (notLeader !== undefined) return yield* notLeader
  return status
})

export const attemptMembers = Effect.fnUntraced(function* (search: LeaderSearch, deadlineMillis: number) {
  const { status } = yield* search.findTarget(deadlineMillis)
  const { leader, members, nodeId } = status
  // A leader that has removed itself is about to transfer leadership.
  if (!members.some(({ id }) => id === leader)) return yield* leaderIsChanging(leader)
  return { leader, members, nodeId }
})

/**
 * Only the member itself can say whether it may stop, so this gets its URL from the leader, and asks it.
 */
export const attemptOkToStop = Effect.fnUntraced(function* (
  search: LeaderSearch,
  nodeId: string,
  deadlineMillis: number
) {
  const { clusterId, members } = yield* attemptStatus(search, deadlineMillis)
  const member = members.find(({ id }) => id === nodeId)
  if (member === undefined) {
    const message = `${nodeId} is not a member; expected one of: ${members.map(({ id }) => id).join(", ")}`
    return yield* new AdminError({ kind: "Invalid", message })
  }
  if (member.http === null)
    return yield* new AdminError({
      kind: "Unavailable",
      message: `The leader does not know the URL of ${nodeId}`
    })
  const { request } = yield* search.nodeAt(member.http, clusterId ?? undefined)
  const limitMillis = yield* remainingUntil(deadlineMillis)
  // A preflight request serves to avoid unknown outcomes, which don't matter for a read.
  const answer = request(({ node }) => node.okToStop({}), limitMillis, { preflight: false })
  return yield* Effect.mapError(answer, (error) => {
    if (isDeclared(error)) return asReadError(toAdminError(error))
    const message = `Only ${nodeId} itself can answer this, at its advertised URL, ${error.message}`
    return toNoEffectError({ kind: error.kind, message })
  })
})

/** The deadline limits only the search for the leader. The query may go on while its node responds. */
export const attemptQuery = Effect.fnUntraced(function* (
  search: LeaderSearch,
  payload: Call,
  {
    expectedClusterId,
    url
  }: { readonly url: string | undefined; readonly expectedClusterId: string | undefined },
  deadlineMillis: number
) {
  const node =
    url === undefined
      ? (yield* search.findTarget(deadlineMillis)).node
      : yield* search.nodeAt(url, expectedClusterId)
  return yield* sendLongRequest(node, (operator) => operator.call({ payload }))
})

/**
 * Has the node `nodeId` take a snapshot, or the only endpoint if no node is named. It does not look for the
 * leader, because any endpoint knows the members' URLs. The deadline limits only the search for the node.
 */
export const attemptSnapshot = Effect.fnUntraced(function* (
  search: LeaderSearch,
  nodeId: string | undefined,
  deadlineMillis: number
) {
  const { clusterId, problems, reports } = yield* search.surveyEndpoints(deadlineMillis)
  const unavailable = (reason: string) =>
    new AdminError({ kind: "Unavailable", message: [reason, ...problems].join("; ") })
  if (reports.length === 0) return yield* unavailable("No node answers")

  const targetId = nodeId ?? reports[0]!.status.nodeId
  const members = reports.flatMap(({ status }) => status.members)
  // An endpoint comes first, because an advertised URL may be reachable only from the other nodes.
  const url =
    reports.find(({ status }) => status.nodeId === targetId)?.endpoint ??
    members.find(({ http, id }) => id === targetId && http !== null)?.http
  if (typeof url !== "string") {
    const ids = new Set([...members.map(({ id }) => id), ...reports.map(({ status }) => status.nodeId)])
    if (ids.has(targetId))
      return yield* unavailable(`No endpoint knows the URL of ${targetId}. Give it as an endpoint`)
    const message = `${targetId} is not a member; expected one of: ${[...ids].join(", ")}`
    return yield* new AdminError({ kind: "Invalid", message })
  }

  const node = yield* search.nodeAt(url, clusterId)
  const answer = sendLongRequest(node, (operator) => operator.takeSnapshot({ payload: { nodeId: targetId } }))
  // A second snapshot does no harm, so the request may be repeated like a read.
  return yield* Effect.mapError(answer, asReadError)
})

/** Sends a request that may outlast the operation's timeout, and waits for as long as the node responds. */
const sendLongRequest = <A>(node: Endpoint.Endpoint<typeof api>, send: OperatorRequest<A>) => {
  const answer = node.request(({ operator }) => send(operator, node), maxLongRequestDuration)
  const silence = Effect.mapError(
    failWhenSilent(node),
    ({ message }) => new AdminError({ kind: "OutcomeUnknown", message })
  )
  return Effect.raceFirst(Effect.mapError(answer, toAdminError), silence)
}
