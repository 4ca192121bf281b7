/**
 * Finds the node to which `Admin` sends an operation. It starts from the _endpoints_, the URLs that the user
 * has given, and chooses the first of these that it can reach:
 *
 * 1. An endpoint that is the leader itself.
 * 2. The leader at its advertised URL, as a follower knows it. This comes second, because that URL may be
 *    reachable only from the other nodes.
 * 3. That follower, which can serve some operations.
 *
 * If no endpoint knows a leader, or the leader is changing, the search fails with `Unavailable`. It keeps
 * nothing from one search to the next, and does not retry.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { HttpClient } from "effect/http/HttpClient"
import { AdminError } from "./AdminError.ts"
import { api, type Status } from "./Api.ts"
import * as Endpoint from "./Endpoint.ts"
import { remainingUntil } from "./Retries.ts"
import { ask as askStatus, checkSameCluster, statusTimeoutMillis } from "./Statuses.ts"

type Node = Endpoint.Endpoint<typeof api>

export interface LeaderSearch {
  readonly findTarget: (deadlineMillis: number) => Effect.Effect<Target, AdminError>
  /**
   * Asks all endpoints for their status. Fails if they belong to different clusters, or not to the expected
   * one.
   */
  readonly surveyEndpoints: (deadlineMillis: number) => Effect.Effect<Survey, AdminError>
  /** A client of the node at `url`. With a `clusterId`, a node of another cluster refuses its requests. */
  readonly nodeAt: (url: string, clusterId: string | undefined) => Effect.Effect<Node, AdminError>
}

/** The node to which an operation is sent. */
interface Target {
  readonly node: Node
  readonly status: Status
  /** Set if the node is a follower: the error for an operation that needs the leader. */
  readonly notLeader?: AdminError
}

interface Survey {
  /** The reports of the endpoints that have answered. */
  readonly reports: ReadonlyArray<Report>
  /** The error messages of the other endpoints. */
  readonly problems: ReadonlyArray<string>
  readonly clusterId: string | undefined
}

/** The status that one of the given endpoints has reported. */
interface Report {
  /** The URL as the user gave it, which may contain credentials. */
  readonly endpoint: string
  /** The URL without credentials, for messages. */
  readonly url: string
  readonly status: Status
}

export const make = Effect.fnUntraced(function* (
  endpoints: ReadonlyArray<string>,
  expectedClusterId: string | undefined
): Effect.fn.Return<LeaderSearch, Endpoint.EndpointsInvalid, HttpClient> {
  if (endpoints.length === 0) return yield* new Endpoint.EndpointsInvalid({ detail: "the list is empty" })
  const context = yield* Effect.context<HttpClient>()
  const givenNodes = yield* Effect.forEach(endpoints, (endpoint) =>
    Effect.map(Endpoint.make(api, endpoint), (node) => ({ endpoint, node }))
  )

  const findTarget = Effect.fnUntraced(function* (
    deadlineMillis: number
  ): Effect.fn.Return<Target, AdminError> {
    const { clusterId, problems, reports } = yield* surveyEndpoints(deadlineMillis)

    const leader = reports.find(({ status }) => isLeader(status))
    if (leader !== undefined)
      return { node: yield* nodeAt(leader.endpoint, clusterId), status: leader.status }

    const follower =
      reports.find(({ status }) => leaderUrlOf(status) !== null) ??
      reports.find(({ status }) => status.leader !== null)
    if (follower === undefined) {
      const reasons = [...problems, ...reports.map(describeLeaderless)]
      return yield* new AdminError({
        kind: "Unavailable",
        message: `No leader found: ${reasons.join("; ")}`
      })
    }

    const leaderId = follower.status.leader
    const advertisedUrl = leaderUrlOf(follower.status)
    let leaderProblem = "advertises no URL"
    if (advertisedUrl !== null) {
      const node = yield* nodeAt(advertisedUrl, clusterId)
      const limitMillis = yield* statusLimitMillis(deadlineMillis)
      const answer = yield* Effect.result(askStatus(node, limitMillis))
      if (Result.isSuccess(answer)) {
        const status = answer.success
        if (isLeader(status)) return { node, status }
        // The URL leads to the right node, but that node is no longer the leader.
        if (status.nodeId === leaderId) return yield* leaderIsChanging(leaderId)
      }
      const detail = Result.isFailure(answer)
        ? answer.failure.message
        : `${node.url}: a follower answers there`
      leaderProblem = `can't be reached at its advertised URL, ${detail}`
    }

    const message =
      `This operation needs the leader, but ${follower.url} is ${follower.status.nodeId}, which is not the leader. ` +
      `The leader, ${leaderId}, ${leaderProblem}. If it is running, give an endpoint that leads to it`
    const notLeader = new AdminError({ kind: "Unavailable", message: [message, ...problems].join("; ") })
    return { node: yield* nodeAt(follower.endpoint, clusterId), status: follower.status, notLeader }
  })

  const nodeAt = (url: string, clusterId: string | undefined) =>
    Endpoint.make(api, url, { clusterId }).pipe(
      Effect.mapError(({ message }) => new AdminError({ kind: "Invalid", message })),
      Effect.provideContext(context)
    )

  const surveyEndpoints = Effect.fnUntraced(function* (deadlineMillis: number) {
    const limitMillis = yield* statusLimitMillis(deadlineMillis)
    const results = yield* Effect.forEach(
      givenNodes,
      ({ endpoint, node }) =>
        askStatus(node, limitMillis).pipe(
          Effect.map((status): Report => ({ endpoint, url: node.url, status })),
          Effect.result
        ),
      { concurrency: 16 }
    )
    const reports = results.filter(Result.isSuccess).map(({ success }) => success)
    const problems = results.filter(Result.isFailure).map(({ failure }) => failure.message)
    const clusters = reports.map(({ status, url }) => ({ url, clusterId: status.clusterId }))
    const clusterId = yield* checkSameCluster(clusters, expectedClusterId)
    return { reports, problems, clusterId }
  })

  return { findTarget, surveyEndpoints, nodeAt }
})

const isLeader = ({ leader, nodeId }: Status): boolean => leader === nodeId

const leaderUrlOf = ({ leader, members }: Status) => members.find(({ id }) => id === leader)?.http ?? null

export const leaderIsChanging = (previousLeader: string | null) =>
  new AdminError({ kind: "Unavailable", message: `No leader found: ${previousLeader} has no successor yet` })

const describeLeaderless = ({ status, url }: Report): string => {
  const isMember = status.members.some(({ id }) => id === status.nodeId)
  return `${url} knows no leader${isMember ? "" : ", because it is not a member of the cluster"}`
}

/**
 * How long to wait for a node's status. It is at most half of the remaining time, so that a node that doesn't
 * answer leaves time for the operation itself.
 */
const statusLimitMillis = (deadlineMillis: number) =>
  Effect.map(remainingUntil(deadlineMillis), (millis) => Math.min(statusTimeoutMillis, Math.ceil(millis / 2)))
