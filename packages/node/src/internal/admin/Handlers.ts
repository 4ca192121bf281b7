/**
 * The handlers for the node's status, metrics and backups, and for operators.
 */
import { NotLeader, RaftError } from "@effect-raft/core/RaftError"
import { JsonCall, Membership } from "@effect-raft/core/unstable"
import * as RaftNode from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Pull from "effect/Pull"
import * as Stream from "effect/Stream"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as PrometheusMetrics from "effect/observability/PrometheusMetrics"
import * as ApiError from "../http/ApiError.ts"
import * as Api from "./Api.ts"
import * as Backups from "./Backups.ts"
import { redactMachine } from "./Machines.ts"
import { toMembers, urlOf } from "./Members.ts"

export interface Options {
  readonly node: RaftNode.RaftNode["Service"]
  /** This node's URL. */
  readonly url: () => string
  /** Samples the application's gauges. */
  readonly scrape: Effect.Effect<void>
}

export const layer = (options: Options) => Layer.merge(layerNode(options), layerOperator(options))

const layerNode = ({ node, scrape, url }: Options) =>
  HttpApiBuilder.group(
    Api.api,
    "node",
    Effect.fnUntraced(function* (handlers) {
      let failure: RaftError | undefined
      yield* node.failure.pipe(
        Effect.catch((error) => Effect.sync(() => void (failure = error))),
        Effect.annotateLogs({ fiber: "health" }),
        Effect.forkScoped
      )
      const backups = Backups.make(node)
      const running = Effect.suspend(() => (failure === undefined ? Effect.void : Effect.fail(failure)))
      const healthy = Effect.filterOrFail(node.status, ({ health }) => RaftNode.isServing(health))

      return handlers.handleAll({
        backup: () => backups.take,
        // The schema drops the other fields of the node's status.
        status: () =>
          Effect.map(node.status, (status) => ({
            ...status,
            machines: status.machines.map(redactMachine),
            members: toMembers(node, url(), status)
          })),
        health: () =>
          Effect.flatMap(node.status, (status) =>
            failure === undefined ? serving(status) : unhealthy(status.leader, failure.message)
          ),
        livez: () => probe(running),
        readyz: () => probe(Effect.all([running, node.ready, healthy])),
        metrics: () => Effect.andThen(scrape, PrometheusMetrics.format())
      })
    })
  )

const probe = Effect.mapBoth({
  onSuccess: (): typeof Api.ProbeOk.Type => ({ status: "ok" }),
  onFailure: (): typeof Api.ProbeFailed.Type => ({ status: "unavailable" })
})

const unhealthy = (leader: string | null, reason: string): Effect.Effect<never, typeof Api.Unhealthy.Type> =>
  Effect.fail({ status: "unavailable", leader, reason })

const serving = ({
  health,
  leader,
  membership,
  missingBootstrapMembers,
  nodeId,
  refusals
}: RaftNode.RaftStatus): Effect.Effect<typeof Api.Healthy.Type, typeof Api.Unhealthy.Type> =>
  missingBootstrapMembers.length > 0
    ? unhealthy(
        leader,
        `the cluster is created when all bootstrap members have answered; missing: ${missingBootstrapMembers.join(", ")}` +
          reasonsOf(refusals)
      )
    : leader === null && health.state !== "DiskStalled"
      ? unhealthy(
          null,
          "the node knows no leader" +
            (Membership.isMember(membership, nodeId) ? "" : ", because it is not a member of the cluster") +
            reasonsOf(refusals)
        )
      : leader === null || !RaftNode.isServing(health)
        ? unhealthy(leader, RaftNode.describeHealth(health))
        : Effect.succeed({ status: "ok", leader })

const reasonsOf = (refusals: RaftNode.RaftStatus["refusals"]): string =>
  refusals.map(({ reason }) => `; ${reason}`).join("")

/** Requests are not forwarded; other nodes answer with the leader's URL. */
const layerOperator = ({ node, url }: Options) => {
  const toFailure = (error: RaftError, part: "body" | "query" = "body") => {
    const { message, outcome, reason } = error
    // First, so that no reason can be mapped to "no effect" by mistake.
    if (outcome === "unknown") return ApiError.outcomeUnknown(error)
    switch (reason._tag) {
      case "NotLeader": {
        const { leader } = reason
        const at = leader === null ? null : urlOf(node, url(), leader)
        return ApiError.NotLeader.make({ message, leader, url: at })
      }
      case "InvalidArgument":
        return ApiError.BadRequest.make({ message, in: part })
      case "MembershipRejected":
        return ApiError.OperationRefused.make({ message, reason: reason.rejection._tag })
      case "TransferFailed":
        return ApiError.OperationRefused.make({ message, reason: reason._tag })
      default:
        return error.isRetryable
          ? ApiError.unavailable(error)
          : ApiError.OperationRefused.make({ message, reason: reason._tag })
    }
  }
  /** Only the leader knows why an upgrade has failed. */
  const readAsLeader = <A>(read: Effect.Effect<A, RaftError>) =>
    Effect.gen(function* () {
      const { leader, role } = yield* node.status
      if (role !== "Leader") return yield* new RaftError({ reason: new NotLeader({ leader }) })
      yield* node.catchUp
      return yield* read
    }).pipe(Effect.mapError((error) => toFailure(error, "query")))
  const readCurrent = <A>(read: Effect.Effect<A, RaftError>) =>
    Effect.mapError(Effect.andThen(node.catchUp, read), (error) => toFailure(error, "query"))
  return HttpApiBuilder.group(Api.api, "operator", (handlers) =>
    handlers.handleAll({
      changeMembership: ({ payload }) =>
        Effect.zipWith(node.changeMembership(payload), node.status, (membership, { refusals }) => ({
          members: toMembers(node, url(), { membership, refusals })
        })).pipe(Effect.mapError(toFailure)),
      transferLeadership: ({ payload }) =>
        Effect.mapBoth(node.transferLeadership(payload), {
          onSuccess: (leader) => ({ leader }),
          onFailure: toFailure
        }),
      machines: () => readAsLeader(Effect.map(node.status, ({ machines }) => ({ machines }))),
      removeMachine: ({ payload: { name } }) =>
        Effect.mapBoth(node.removeMachine(name), {
          onSuccess: () => ({ removed: name }),
          onFailure: toFailure
        }),
      retryMigration: ({ payload: { name } }) =>
        Effect.mapBoth(node.retryMigration(name), {
          onSuccess: (hadFailed) => ({ hadFailed }),
          onFailure: toFailure
        }),
      scheduled: ({ query }) => readCurrent(Effect.map(node.scheduled(query), (items) => ({ items }))),
      scheduledItem: ({ query }) =>
        readCurrent(Effect.map(node.scheduledItem(query.id), (item) => ({ item }))),
      retryScheduled: ({ payload: { id } }) =>
        Effect.mapBoth(node.retryScheduled(id), {
          onSuccess: (retried) => ({ retried }),
          onFailure: toFailure
        }),
      pauseSchedule: ({ payload }) =>
        Effect.mapBoth(node.pauseSchedule(payload), {
          onSuccess: () => ({ paused: true }),
          onFailure: toFailure
        }),
      resumeSchedule: ({ payload }) =>
        Effect.mapBoth(node.resumeSchedule(payload), {
          onSuccess: () => ({ paused: false }),
          onFailure: toFailure
        }),
      cancelScheduled: ({ payload: { id } }) =>
        Effect.mapBoth(node.cancelScheduled(id), {
          onSuccess: (cancelled) => ({ cancelled }),
          onFailure: toFailure
        }),
      call: ({ payload }) => Effect.mapError(JsonCall.call(node["~machines"], payload), toCallFailure),
      follow: ({ payload }) => Effect.mapError(follow(node, payload), toCallFailure)
    })
  )
}

const toCallFailure = (error: RaftError) => {
  const { message, outcome, reason } = error
  // The request is valid, but would fail again: its handler has thrown, or the machine is full or removed.
  return outcome === "none" && !error.isRetryable && JsonCall.toStatus(error) >= 500
    ? ApiError.OperationRefused.make({ message, reason: reason._tag })
    : ApiError.toFailure(error)
}

/** A failure of the first answer gets a status. A later one ends the events, and the client finds it when it asks again. */
const follow = Effect.fnUntraced(function* (node: Options["node"], call: Api.Call) {
  const pull = yield* Stream.toPull(JsonCall.follow(node["~machines"], call))
  const first = yield* Pull.catchDone(pull, () => Effect.succeed([]))
  return Stream.concat(Stream.fromArray(first), Stream.ignore(Stream.fromPull(Effect.succeed(pull))))
})
