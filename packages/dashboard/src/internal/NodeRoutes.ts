/**
 * All routes of a node's dashboard. They are loaded with the first request.
 */
import * as AdminHandlers from "@effect-raft/kv/internal/http/AdminHandlers"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as ClusterHeader from "@effect-raft/kv/internal/http/ClusterHeader"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RcRef from "effect/RcRef"
import * as Stream from "effect/Stream"
import * as HttpBody from "effect/http/HttpBody"
import { HttpClient } from "effect/http/HttpClient"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { leaderPath, type Refusal } from "./Contract.ts"
import * as Events from "./Events.ts"
import * as Hub from "./Hub.ts"
import type { Notes } from "./Notes.ts"
import * as Remote from "./Remote.ts"
import * as Report from "./Report.ts"
import * as Site from "./Site.ts"

export interface Options {
  readonly notes: Notes
  /** The URL of this node's HTTP API. */
  readonly url: string | null
  /** For requests to other nodes. */
  readonly client: Layer.Layer<HttpClient, unknown>
  readonly stopping: Effect.Effect<void>
}

type Raft = (typeof KvMachine.Node)["Service"]

export const layer = ({ client, notes, stopping, url }: Options) =>
  Layer.unwrap(
    Effect.gen(function* () {
      const raft = yield* KvMachine.Node
      const own = Events.observe(
        Report.read({ raft, notes, url, sent: yield* Report.SentMessages }),
        // Its time and its messages always change.
        ({ keys, members, node, notes, writes }) => [keys, members, node, notes, writes]
      )
      // Not that of the pages: many open pages here must not make other nodes take this one for down.
      const limit = Events.makeLimit()
      const hub = yield* RcRef.make({
        acquire: Effect.flatMap(Layer.build(Layer.orDie(client)), (connections) =>
          Hub.make({
            about: { servedBy: raft.nodeId, hasFaults: false, isReadOnly: false },
            notes,
            sources: Effect.provideContext(sourcesOf(raft, own, url), connections)
          })
        )
      })
      return Layer.mergeAll(
        Site.layer(),
        Events.layer({ hub, stopping }),
        HttpRouter.add("GET", Report.reportsPath, ({ headers }) =>
          limit(
            headers,
            Effect.sync(() =>
              Events.respond(
                Stream.map(own, (report) => `${JSON.stringify(report)}\n`),
                "application/x-ndjson",
                stopping
              )
            )
          )
        ),
        atLeader({ raft, url, client, stopping })
      )
    })
  )

/** A client that other clusters refuse, because the URL of a member may lead to one. */
const ofOwnCluster = (raft: Raft) =>
  Effect.zipWith(HttpClient, raft.status, (client, { clusterId }) =>
    clusterId === null ? client : ClusterHeader.pinned(client, { clusterId })
  )

/** This node, and the members whose URL it knows. */
const sourcesOf = (
  raft: Raft,
  own: Stream.Stream<Report.Report>,
  ownUrl: string | null
): Effect.Effect<ReadonlyArray<Hub.Source>, never, HttpClient> =>
  Effect.gen(function* () {
    const client = yield* ofOwnCluster(raft)
    const members = AdminHandlers.describeMembers(
      raft,
      yield* raft.status,
      AdminHandlers.urlsKnownTo(raft, ownUrl)
    )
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

/** The operations that only the leader accepts. */
const operations: ReadonlyArray<string> = ["membership", "leadership"]

/** An operation takes at most this time; the leader answers sooner. */
const operationTimeout = "30 seconds"

const atLeader = ({
  client,
  raft,
  stopping,
  url: ownUrl
}: Omit<Options, "notes"> & { readonly raft: Raft }) =>
  HttpRouter.add("POST", `${leaderPath}/:operation`, (request) =>
    Effect.gen(function* () {
      const { operation = "" } = yield* HttpRouter.params
      if (!operations.includes(operation)) {
        const message = `${leaderPath}/${operation} does not exist; there are ${operations.join(" and ")}`
        const body = { error: "NoSuchPath", message, outcome: "none" } satisfies Refusal
        return HttpServerResponse.jsonUnsafe(body, { status: 404 })
      }
      const { leader } = yield* raft.status
      const url = leader === null ? null : AdminHandlers.urlsKnownTo(raft, ownUrl)(leader)
      if (url === null) {
        return Remote.unreachable(
          leader === null
            ? `${raft.nodeId} knows no leader`
            : `${raft.nodeId} does not know the URL of ${leader}`,
          "none"
        )
      }
      const body = HttpBody.text(yield* request.text, "application/json")
      // In the scope of the request, because the answer is read after this effect.
      const connections = yield* Layer.build(Layer.orDie(client))
      return yield* Remote.passOn(request, url, `/${operation}`, body, stopping).pipe(
        Effect.timeoutOrElse({
          duration: operationTimeout,
          orElse: () => Effect.succeed(Remote.unreachable(`${leader} has not answered`, "unknown"))
        }),
        Effect.provideServiceEffect(HttpClient, ofOwnCluster(raft)),
        Effect.provideContext(connections)
      )
    })
  )
