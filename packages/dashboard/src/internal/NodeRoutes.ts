/**
 * The handlers of the dashboard that a node serves. `Dashboard.layer` creates them at the first request, and
 * `Routes.ts` has their paths.
 *
 * The browser lets the page send requests only to the node that it came from, so that node talks to the
 * others for it. Every node streams _reports_ of its own state, and the _hub_ of the node with an open page
 * combines those of all members. Requests that only the leader can serve are forwarded to it, and get the
 * status 502 if it cannot be reached.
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
import * as Examples from "./Examples.ts"
import * as Hub from "./Hub.ts"
import type { Notes } from "./Notes.ts"
import * as Remote from "./Remote.ts"
import * as Report from "./Report.ts"
import { SentMessages } from "./SentMessages.ts"
import * as Site from "./Site.ts"

type Server = NodeHttp.Server["Service"]

/** Asks for an activity without the application's data, whatever the client's role is. */
const redactedQuery = "?redacted"

/** How long a forwarded request waits for the leader. A leader that is alive normally answers much sooner. */
const forwardTimeout = "30 seconds"

/** Returns the handlers, by the names of their routes in `Routes.ts`. */
export const make = Effect.fnUntraced(function* (
  notes: Notes,
  machines: ReadonlyArray<Activity.WatchedMachine>
) {
  const raft = yield* RaftNode
  const server = yield* NodeHttp.Server
  const sent = yield* SentMessages

  const ownReports = Events.observe(
    Report.read({ raft, notes, server, sent }),
    // Ignore the report's time and its message counts, which change even while the cluster is idle.
    ({ keys, machines, members, node, notes, writes }) => [keys, machines, members, node, notes, writes]
  )
  const reportLines = Stream.encodeText(Stream.map(ownReports, (report) => `${JSON.stringify(report)}\n`))
  // The hub starts with the first open page, and stops with the last.
  const hub = yield* RcRef.make({ acquire: startHub(raft, server, notes, ownReports) })

  const readActivity = yield* Activity.make(raft.nodeId, machines)
  const isRedacted = Effect.map(HttpServerRequest, (request) => {
    // Without TLS, the role is `undefined`, and no client is restricted by one. It is `null` if the client's
    // certificate has no valid role.
    const role = server.roleOf(request)
    const isOperator = role === undefined || (role !== null && CertificateRole.includes(role, "operator"))
    return !isOperator || request.url.endsWith(redactedQuery)
  })
  const activity = Effect.map(Effect.flatMap(isRedacted, readActivity), (body) =>
    HttpServerResponse.jsonUnsafe(body, { headers: { "cache-control": "no-store" } })
  )

  /**
   * Answers with the leader's activity, or with this node's if the leader does not provide it in time. It is
   * not traced, because the page polls it, and those spans would bury the application's own.
   */
  const leaderActivity = Effect.gen(function* () {
    if ((yield* raft.status).role === "Leader") return yield* activity
    // The leader sees this node's certificate, not the client's. So this node must decide whether the client
    // may see the application's data, and tell the leader.
    const query = (yield* isRedacted) ? redactedQuery : ""
    const askLeader = forwardToLeader(raft, server, `activity${query}`)
    const answer = Option.getOrUndefined(yield* Effect.timeoutOption(askLeader, "2 seconds"))
    return answer?.status === 200 ? answer : yield* activity
  }).pipe(Effect.withTracerEnabled(false))

  // The definitions never change while the node runs.
  const methods = yield* Effect.cached(
    Effect.sync(() =>
      HttpServerResponse.jsonUnsafe(
        { methods: machines.flatMap(({ service }) => Examples.listMethods(service)) },
        { headers: { "cache-control": "no-store" } }
      )
    )
  )

  return {
    ...(yield* Site.make()),
    events: Events.make(server, hub),
    // Reports have a separate limit on open streams. If they shared that of `events`, many open pages on this
    // node would lock out the other nodes, whose dashboards would then show this one as down.
    reports: Events.limited(Effect.sync(() => server.stream(reportLines, "application/x-ndjson"))),
    leader: forwardOperation(raft, server, "", ["membership", "leadership"]),
    leaderSchedule: forwardOperation(raft, server, "schedule/", [
      "retry",
      "cancel",
      "cancel-lane",
      "failed",
      "pause",
      "resume"
    ]),
    // Only the leader knows which jobs are running or throttled.
    leaderItems: Effect.flatMap(HttpServerRequest, ({ url }) =>
      forwardToLeader(raft, server, `schedule${URL.parse(url, server.url)?.search ?? ""}`)
    ),
    activity,
    leaderActivity,
    methods
  }
})

/**
 * Starts the hub, with an HTTP client of its own whose connections close when the hub stops. Its requests are
 * not traced, because they repeat for as long as a page is open.
 */
const startHub = (
  raft: RaftNode["Service"],
  server: Server,
  notes: Notes,
  ownReports: Stream.Stream<Report.Report>
) =>
  Effect.flatMap(Layer.build(Layer.fresh(server.client)), (clientContext) =>
    Hub.make({
      about: {
        servedBy: raft.nodeId,
        hasFaults: false,
        group: raft.groupId === defaultGroup ? null : raft.groupId,
        hasWorkflows: server.hasRoute("GET", "/workflows"),
        isReadOnly: false
      },
      notes,
      sources: Effect.provideContext(listReportSources(raft, ownReports, server.url), clientContext)
    }).pipe(Effect.withTracerEnabled(false))
  )

/** Lists this node, whose reports are read directly, and all other members, whose reports come over HTTP. */
const listReportSources = (
  raft: RaftNode["Service"],
  ownReports: Stream.Stream<Report.Report>,
  ownUrl: string
): Effect.Effect<ReadonlyArray<Hub.ReportSource>, never, HttpClient> =>
  Effect.gen(function* () {
    const client = yield* clientForOwnCluster(raft)
    const members = toMembers(raft, ownUrl, yield* raft.status)
    const others = members
      .filter(({ id }) => id !== raft.nodeId)
      .map(({ http: url, id }) => ({
        id,
        url,
        reports:
          url === null
            ? Stream.fail({ message: "its URL is not known yet" })
            : Stream.provideService(Remote.reports(url), HttpClient, client)
      }))
    return [{ id: raft.nodeId, url: null, reports: ownReports }, ...others]
  })

/**
 * Wraps the HTTP client so that it sends this cluster's id, once that is known. A node of another cluster may
 * now run at a member's URL, and the id makes such a node refuse the request.
 */
const clientForOwnCluster = (raft: RaftNode["Service"]) =>
  Effect.zipWith(HttpClient, raft.status, (client, { clusterId }) =>
    clusterId === null ? client : pinned(client, { clusterId })
  )

/**
 * The handler of `POST /leader/<prefix><operation>`, which forwards the request to `/<prefix><operation>` at
 * the leader. It answers 404 if the operation is not one of `operations`.
 */
const forwardOperation = (
  raft: RaftNode["Service"],
  server: Server,
  prefix: string,
  operations: ReadonlyArray<string>
) =>
  Effect.gen(function* () {
    const { operation = "" } = yield* HttpRouter.params
    if (!operations.includes(operation)) {
      const message = `${leaderPath}/${prefix}${operation} does not exist; the operations are ${operations.join(", ")}`
      const body = { error: "NoSuchPath", message, outcome: "none" } satisfies Refusal
      return HttpServerResponse.jsonUnsafe(body, { status: 404 })
    }
    return yield* forwardToLeader(raft, server, prefix + operation)
  })

/** Forwards the current request to `path` at the leader. `path` has no leading slash. */
const forwardToLeader = (
  raft: RaftNode["Service"],
  { client, stopping, url: ownUrl }: Server,
  path: string
) =>
  Effect.gen(function* () {
    const request = yield* HttpServerRequest
    const isRead = Remote.isRead(request.method)
    const status = yield* raft.status
    const { leader } = status
    const leaderUrl = toMembers(raft, ownUrl, status).find(({ id }) => id === leader)?.http ?? null
    if (leaderUrl === null) {
      return Remote.unreachable(
        leader === null
          ? `${raft.nodeId} does not know of a leader`
          : `${raft.nodeId} does not know the URL of ${leader}`,
        "none"
      )
    }
    const body = isRead ? HttpBody.empty : HttpBody.text(yield* request.text, "application/json")
    // Build the client in the scope of the request. The body of the leader's answer is streamed after this
    // effect has returned, so `Effect.provide` would close the connection too early.
    const clientContext = yield* Layer.build(Layer.fresh(client))
    return yield* Remote.passOn(request, leaderUrl, `/${path}`, body, stopping).pipe(
      Effect.timeoutOrElse({
        duration: forwardTimeout,
        orElse: () =>
          Effect.succeed(Remote.unreachable(`${leader} did not respond`, isRead ? "none" : "unknown"))
      }),
      Effect.provideServiceEffect(HttpClient, clientForOwnCluster(raft)),
      Effect.provideContext(clientContext)
    )
  })
