/**
 * The handlers for the node's status, metrics and backups, and for operators.
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import * as Membership from "@effect-raft/core/internal/model/Membership"
import type { NodeId } from "@effect-raft/core/internal/model/NodeId"
import { describeHealth, type RaftStatus } from "@effect-raft/core/internal/model/RaftStatus"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as PrometheusMetrics from "effect/observability/PrometheusMetrics"
import { KvMachine } from "../../KvMachine.ts"
import type * as ApiError from "./ApiError.ts"
import * as Backups from "./Backups.ts"
import * as Failures from "./Failures.ts"
import * as KvApi from "./KvApi.ts"
import * as Metrics from "./Metrics.ts"
import * as Routes from "./Routes.ts"

/** The attribute with the URL of a node's HTTP API, which it sends to other nodes. */
const httpAttribute = "http"

/** The URL of a member's HTTP API; `null` if unknown. */
export type UrlOf = (id: NodeId) => string | null

/** The URLs that a node knows: its own, and those that other nodes have sent. */
export const urlsKnownTo =
  (raft: (typeof KvMachine.Node)["Service"], own: string | null): UrlOf =>
  (id) =>
    id === raft.nodeId ? own : (raft.attributesOf(id)[httpAttribute] ?? null)

/** All members, for `/status` and `/membership`. */
export const describeMembers = (
  raft: (typeof KvMachine.Node)["Service"],
  { membership, refusals }: Pick<RaftStatus, "membership" | "refusals">,
  urlOf: UrlOf
): ReadonlyArray<typeof KvApi.MemberStatus.Type> =>
  Membership.allMembers(membership).map(({ address, id }) => ({
    id,
    address,
    membership: roleOf(membership, id),
    http: urlOf(id),
    clients: raft.clientAddressOf(id) ?? null,
    refusal: refusals.find(({ nodeId }) => nodeId === id)?.reason ?? null
  }))

const roleOf = (
  membership: Membership.Membership,
  id: NodeId
): (typeof KvApi.MemberStatus.Type)["membership"] => {
  const sets = Membership.votingSets(membership)
  if (sets.every((set) => set.includes(id))) return "voter"
  if (!Membership.isVoter(membership, id)) return "learner"
  return sets[0]?.includes(id) === true ? "joining" : "leaving"
}

/** A page of another site cannot read a backup, but could keep others from making one. */
const foreignBackup = Effect.succeed(
  HttpServerResponse.jsonUnsafe(
    {
      error: "CrossSiteRequest",
      message: "A page of another site cannot make a backup. Use `effect-raft backup`",
      outcome: "none"
    },
    { status: 403 }
  )
)

/** The handlers for status, probes, metrics and backups. `url` is this node's URL. */
export const layerNode = (options: { readonly url: string | null }) =>
  HttpApiBuilder.group(
    KvApi.KvApi,
    "node",
    Effect.fnUntraced(function* (handlers) {
      const raft = yield* KvMachine.Node
      let failure: RaftError | undefined
      yield* raft.failure.pipe(
        Effect.catch((error) =>
          Effect.sync(() => {
            failure = error
          })
        ),
        Effect.annotateLogs({ fiber: "kv-health" }),
        Effect.forkScoped
      )
      const urlOf = urlsKnownTo(raft, options.url)
      const backups = Backups.make(raft)
      const running = Effect.suspend(() => (failure === undefined ? Effect.void : Effect.fail(failure)))
      // A linearizable read waits until this node has applied everything that is committed now. Without a leader it fails.
      const caughtUp = raft.read(() => undefined)
      const healthy = Effect.filterOrFail(raft.status, ({ health }) => health.state === "Healthy")

      return handlers.handleAll({
        backup: ({ request }) => (Routes.isCrossSite(request.headers) ? foreignBackup : backups.take),
        status: () => Effect.map(raft.status, (status) => describeStatus(raft, status, urlOf)),
        health: () =>
          Effect.flatMap(raft.status, (status) =>
            failure === undefined ? serving(status) : unhealthy(status.leader, failure.message)
          ),
        livez: () => probe(running),
        readyz: () => probe(Effect.all([running, caughtUp, healthy])),
        metrics: () =>
          raft
            .read((view) => Metrics.recordStore(raft.nodeId, view), { consistency: "stale" })
            .pipe(
              Effect.flatten,
              // A node that has stopped keeps the last values.
              Effect.ignore,
              Effect.andThen(PrometheusMetrics.format())
            )
      })
    })
  )

const describeStatus = (
  raft: (typeof KvMachine.Node)["Service"],
  status: RaftStatus,
  urlOf: UrlOf
): typeof KvApi.Status.Type => ({
  clusterName: status.clusterName,
  clusterId: status.clusterId,
  nodeId: status.nodeId,
  role: status.role,
  term: status.term,
  leader: status.leader,
  commitIndex: status.commitIndex,
  appliedIndex: status.appliedIndex,
  lastIndex: status.lastIndex,
  health: status.health,
  machineVersion: status.machineVersion,
  members: describeMembers(raft, status, urlOf)
})

const probe = Effect.mapBoth({
  onSuccess: (): typeof KvApi.ProbeOk.Type => ({ status: "ok" }),
  onFailure: (): typeof KvApi.ProbeFailed.Type => ({ status: "unavailable" })
})

const unhealthy = (
  leader: string | null,
  reason: string
): Effect.Effect<never, typeof KvApi.Unhealthy.Type> => Effect.fail({ status: "unavailable", leader, reason })

const serving = ({
  health,
  leader,
  membership,
  missingFounders,
  nodeId,
  refusals
}: RaftStatus): Effect.Effect<typeof KvApi.Healthy.Type, typeof KvApi.Unhealthy.Type> =>
  missingFounders.length > 0
    ? unhealthy(
        leader,
        `the cluster is created when all founding members have answered; missing: ${missingFounders.join(", ")}` +
          reasonsOf(refusals)
      )
    : leader === null && health.state !== "DiskStalled"
      ? unhealthy(
          null,
          "the node knows no leader" +
            (Membership.isMember(membership, nodeId) ? "" : ", because it is not a member of the cluster") +
            reasonsOf(refusals)
        )
      : leader === null || health.state !== "Healthy"
        ? unhealthy(leader, describeHealth(health))
        : Effect.succeed({ status: "ok", leader })

const reasonsOf = (refusals: RaftStatus["refusals"]): string =>
  refusals.map(({ reason }) => `; ${reason}`).join("")

/** The handlers for operators. Requests are not forwarded; other nodes answer with the leader's URL. `url` is this node's URL. */
export const layerOperator = (options: { readonly url: string | null }) =>
  Layer.provide(handlers(options), Failures.layerBadRequests)

const handlers = (options: { readonly url: string | null }) =>
  HttpApiBuilder.group(
    KvApi.KvApi,
    "operator",
    Effect.fnUntraced(function* (handlers) {
      const raft = yield* KvMachine.Node
      const urlOf = urlsKnownTo(raft, options.url)
      const told = (error: RaftError) => failureOf(error, urlOf)

      return handlers.handleAll({
        changeMembership: ({ payload }) =>
          raft.changeMembership(payload).pipe(
            Effect.flatMap((membership) =>
              Effect.map(raft.status, ({ refusals }) => ({
                members: describeMembers(raft, { membership, refusals }, urlOf)
              }))
            ),
            Effect.mapError(told)
          ),
        transferLeadership: ({ payload }) =>
          raft.transferLeadership(payload).pipe(
            Effect.map((leader) => ({ leader })),
            Effect.mapError(told)
          )
      })
    })
  )

type Failure =
  | typeof ApiError.NotLeader.Type
  | typeof ApiError.OperationRefused.Type
  | typeof ApiError.Unavailable.Type
  | typeof ApiError.OutcomeUnknown.Type

const failureOf = ({ message, outcome, reason }: RaftError, urlOf: UrlOf): Failure => {
  // First, so that no reason can be mapped to "no effect" by mistake.
  if (outcome === "unknown") return { error: "OutcomeUnknown", message, outcome }
  switch (reason._tag) {
    case "NotLeader": {
      const { leader } = reason
      const url = leader === null ? null : urlOf(leader)
      return { error: "NotLeader", message, outcome: "none", leader, url }
    }
    case "MembershipRejected":
      return { error: "OperationRefused", message, outcome: "none", reason: reason.rejection._tag }
    case "TransferFailed":
      return { error: "OperationRefused", message, outcome: "none", reason: reason._tag }
    default:
      return { error: "Unavailable", message, outcome, reason: reason._tag }
  }
}
