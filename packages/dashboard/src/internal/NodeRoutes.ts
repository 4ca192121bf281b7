/**
 * The handlers of a node's dashboard. They are loaded with the first request.
 */
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import { defaultGroup } from "@effect-raft/core/unstable"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { pinned, toMembers } from "@effect-raft/node/unstable"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as RcRef from "effect/RcRef"
import * as Stream from "effect/Stream"
import * as HttpBody from "effect/http/HttpBody"
import { HttpClient } from "effect/http/HttpClient"
import * as HttpRouter from "effect/http/HttpRouter"
import { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Activity from "./Activity.ts"
import { leaderPath, type Refusal } from "./Contract.ts"
import * as Events from "./Events.ts"
import * as Hub from "./Hub.ts"
import type { Notes } from "./Notes.ts"
import * as Remote from "./Remote.ts"
import * as Report from "./Report.ts"
import { SentMessages } from "./SentMessages.ts"
import * as Site from "./Site.ts"

type Server = NodeHttp.Server["Service"]

export const make = Effect.fnUntraced(function* (notes: Notes, sources: ReadonlyArray<Activity.Source>) {
  const raft = yield* RaftNode
  const server = yield* NodeHttp.Server
  const own = Events.observe(
    Report.read({ raft, notes, server, sent: yield* SentMessages }),
    // Its time and its messages always change.
    ({ keys, machines, members, node, notes, writes }) => [keys, machines, members, node, notes, writes]
  )
  const hub = yield* RcRef.make({
    acquire: Effect.flatMap(Layer.build(Layer.fresh(server.client)), (connections) =>
      Hub.make({
        about: {
          servedBy: raft.nodeId,
          hasFaults: false,
          group: raft.groupId === defaultGroup ? null : raft.groupId,
          hasWorkflows: server.hasRoute("GET", "/workflows"),
          isReadOnly: false
        },
        notes,
        sources: Effect.provideContext(sourcesOf(raft, own, server.url), connections)
      }).pipe(Effect.withTracerEnabled(false))
    )
  })
  const lines = Stream.encodeText(Stream.map(own, (report) => `${JSON.stringify(report)}\n`))
  const readActivity = yield* Activity.make(raft.nodeId, sources)
  const isRedacted = Effect.map(HttpServerRequest, (request) => {
    const role = server.roleOf(request)
    const isOperator = role === undefined || (role !== null && CertificateRole.includes(role, "operator"))
    return !isOperator || request.url.endsWith(redactedQuery)
  })
  const activity = Effect.map(Effect.flatMap(isRedacted, readActivity), (body) =>
    HttpServerResponse.jsonUnsafe(body, { headers: { "cache-control": "no-store" } })
  )
  const leaderActivity = Effect.gen(function* () {
    if ((yield* raft.status).role === "Leader") return yield* activity
    // The leader sees this node's certificate, not the client's.
    const asked = atLeader(raft, server, `activity${(yield* isRedacted) ? redactedQuery : ""}`)
    const answer = Option.getOrUndefined(yield* Effect.timeoutOption(asked, "2 seconds"))
    return answer?.status === 200 ? answer : yield* activity
  }).pipe(Effect.withTracerEnabled(false))
  return {
    ...(yield* Site.make()),
    events: Events.make(server, hub),
    // A limit of its own: many open pages here must not make other nodes take this one for down.
    reports: Events.limited(Effect.sync(() => server.stream(lines, "application/x-ndjson"))),
    leader: operate(raft, server, "", ["membership", "leadership"]),
    leaderSchedule: operate(raft, server, "schedule/", ["retry", "cancel", "pause", "resume"]),
    activity,
    leaderActivity
  }
})

const redactedQuery = "?redacted"

/** A client that other clusters refuse, because the URL of a member may lead to one. */
const ofOwnCluster = (raft: RaftNode["Service"]) =>
  Effect.zipWith(HttpClient, raft.status, (client, { clusterId }) =>
    clusterId === null ? client : pinned(client, { clusterId })
  )

/** This node, and the members whose URL it knows. */
const sourcesOf = (
  raft: RaftNode["Service"],
  own: Stream.Stream<Report.Report>,
  ownUrl: string
): Effect.Effect<ReadonlyArray<Hub.Source>, never, HttpClient> =>
  Effect.gen(function* () {
    const client = yield* ofOwnCluster(raft)
    const members = toMembers(raft, ownUrl, yield* raft.status)
    return [
      { id: raft.nodeId, url: null, reports: own },
      ...members
        .filter(({ id }) => id !== raft.nodeId)
        .map(({ http, id }) => ({
          id,
          url: http,
          reports:
            http === null
              ? Stream.fail({ message: "its URL is not known yet" })
              : Stream.provideService(Remote.reports(http), HttpClient, client)
        }))
    ]
  })

/** An operation takes at most this time; the leader answers sooner. */
const operationTimeout = "30 seconds"

/** Passes on the `operations` below the path `prefix`, which only the leader accepts. */
const operate = (
  raft: RaftNode["Service"],
  server: Server,
  prefix: string,
  operations: ReadonlyArray<string>
) =>
  Effect.gen(function* () {
    const { operation = "" } = yield* HttpRouter.params
    if (!operations.includes(operation)) {
      const message = `${leaderPath}/${prefix}${operation} does not exist; the operations are ${operations.join(" and ")}`
      const body = { error: "NoSuchPath", message, outcome: "none" } satisfies Refusal
      return HttpServerResponse.jsonUnsafe(body, { status: 404 })
    }
    return yield* atLeader(raft, server, prefix + operation)
  })

const atLeader = (raft: RaftNode["Service"], { client, stopping, url: ownUrl }: Server, operation: string) =>
  Effect.gen(function* () {
    const request = yield* HttpServerRequest
    const isRead = Remote.isRead(request.method)
    const status = yield* raft.status
    const { leader } = status
    const url = toMembers(raft, ownUrl, status).find(({ id }) => id === leader)?.http ?? null
    if (url === null) {
      return Remote.unreachable(
        leader === null
          ? `${raft.nodeId} does not know of a leader`
          : `${raft.nodeId} does not know the URL of ${leader}`,
        "none"
      )
    }
    const body = isRead ? HttpBody.empty : HttpBody.text(yield* request.text, "application/json")
    // In the scope of the request, because the answer is read after this effect.
    const connections = yield* Layer.build(Layer.fresh(client))
    return yield* Remote.passOn(request, url, `/${operation}`, body, stopping).pipe(
      Effect.timeoutOrElse({
        duration: operationTimeout,
        orElse: () =>
          Effect.succeed(Remote.unreachable(`${leader} did not respond`, isRead ? "none" : "unknown"))
      }),
      Effect.provideServiceEffect(HttpClient, ofOwnCluster(raft)),
      Effect.provideContext(connections)
    )
  })
