/**
 * The dashboard of `effect-raft up` and `chaos`: the page of a node. That of `up` has buttons that break the cluster.
 *
 * It runs in the process that has started the nodes, so it can kill them, and the page outlives each of them. All that the page asks of a
 * node goes through this server, because a page may only ask the server from which it came.
 */
import { Fault, faultsPath, type Refusal } from "@effect-raft/dashboard/internal/Contract"
import * as Events from "@effect-raft/dashboard/internal/Events"
import * as Hub from "@effect-raft/dashboard/internal/Hub"
import * as Notes from "@effect-raft/dashboard/internal/Notes"
import * as Remote from "@effect-raft/dashboard/internal/Remote"
import * as Site from "@effect-raft/dashboard/internal/Site"
import * as KvServer from "@effect-raft/kv/internal/http/KvServer"
import * as Routes from "@effect-raft/kv/internal/http/Routes"
import * as ByteSize from "effect/ByteSize"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as RcRef from "effect/RcRef"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as SubscriptionRef from "effect/SubscriptionRef"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpBody from "effect/http/HttpBody"
import * as HttpIncomingMessage from "effect/http/HttpIncomingMessage"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type { Cluster } from "../cluster/Cluster.ts"
import * as HttpServer from "../node/HttpServer.ts"
import * as FaultActions from "./FaultActions.ts"
import * as LinkGate from "./LinkGate.ts"

/** A program that asks for one key after the other does not connect to all nodes each time. */
const idleTimeToLive = "10 seconds"

/**
 * Serves the dashboard of a cluster at the address in its plan, until the Scope closes. Without `faults`, it changes nothing: `chaos`
 * compares all results with the writes of its own clients.
 */
export const start = Effect.fnUntraced(function* (cluster: Cluster, faults?: FaultActions.FaultActions) {
  const { dashboard: listen } = cluster.plan
  yield* LinkGate.requireLoopback([listen])
  const notes = yield* Notes.make
  const scope = yield* Effect.scope
  const hub = yield* RcRef.make({
    idleTimeToLive,
    acquire: Hub.make({
      about: { servedBy: null, hasFaults: faults !== undefined, isReadOnly: faults === undefined },
      notes,
      processes: { stateOf: (id) => stateOf(cluster, id), cut: () => FaultActions.cutLinks(cluster) },
      sources: Effect.sync(() =>
        cluster.members.map(({ plan: { id, url } }) => ({
          id,
          url,
          reports: Stream.provide(Remote.reports(url), FetchHttpClient.layer)
        }))
      )
    })
  })
  yield* Layer.build(
    KvServer.serve(({ stopping }) =>
      Layer.mergeAll(
        Site.layer(),
        Events.layer({ hub, stopping }),
        faults === undefined ? Layer.empty : faultRoute(faults, notes, scope),
        nodeRoutes({ cluster, hub, stopping, isReadOnly: faults === undefined }),
        Routes.layer([], [[new RegExp(`^${faultsPath}$`), "application/json"]])
      )
    ).pipe(Layer.provide(HttpServer.layer({ listen })))
  )
})

const stateOf = ({ members }: Cluster, id: string): "starting" | "paused" | "down" | undefined => {
  const member = members.find(({ plan }) => plan.id === id)
  if (member === undefined) return undefined
  if (member.isPaused()) return "paused"
  const { _tag } = SubscriptionRef.getUnsafe(member.life)
  if (_tag === "Starting") return "starting"
  return _tag === "Ended" ? "down" : undefined
}

const refuse = (status: number, refusal: Refusal) => HttpServerResponse.jsonUnsafe(refusal, { status })

const faultRoute = (faults: FaultActions.FaultActions, notes: Notes.Notes, scope: Scope.Scope) =>
  HttpRouter.add(
    "POST",
    faultsPath,
    HttpServerRequest.schemaBodyJson(Fault).pipe(
      Effect.matchEffect({
        onFailure: (error) => {
          const message = error._tag === "SchemaError" ? error.message : "The body is not JSON, or too large"
          return Effect.succeed(refuse(400, { error: "BadRequest", message, outcome: "none" }))
        },
        onSuccess: (fault) => {
          // A node that is added takes seconds to join, and what happens meanwhile is a consequence of the fault.
          const atMillis = notes.nowMillis()
          return faults.cause(fault).pipe(
            Effect.tap(() => Effect.sync(() => notes.add({ _tag: "Fault", fault }, atMillis))),
            Effect.annotateLogs({ fiber: `fault ${fault._tag}` }),
            // It goes on when the page has gone: a node that was added only in part could not be added again.
            Effect.forkIn(scope),
            Effect.flatMap(Fiber.join),
            Effect.match({
              onFailure: ({ message }) =>
                refuse(409, {
                  error: "Refused",
                  message,
                  outcome: fault._tag === "Add" ? "unknown" : "none"
                }),
              onSuccess: () => HttpServerResponse.empty()
            })
          )
        }
      })
    )
  )

const readOnly = refuse(403, {
  error: "ReadOnly",
  message: "Nothing can be changed here: any other write would look like a wrong result",
  outcome: "none"
})

/** The largest body that a node accepts, in bytes. */
const maxBodyBytes = 1024 * 1024

const tooLarge = refuse(413, {
  error: "BodyTooLarge",
  message: `The body has more than ${maxBodyBytes} bytes, the largest size allowed here`,
  outcome: "none"
})

/**
 * Everything else is for the nodes. The leader answers, because a node that is cut off could not. It can have ended a moment ago, so a
 * request that changes nothing is then sent to the others. A paused node does not answer either, but keeps its connections.
 */
const nodeRoutes = (options: {
  readonly cluster: Cluster
  readonly hub: RcRef.RcRef<Hub.Hub>
  readonly stopping: Effect.Effect<void>
  readonly isReadOnly: boolean
}) =>
  HttpRouter.add("*", "/*", (request) =>
    Effect.gen(function* () {
      const isRead = Remote.isRead(request.method)
      if (options.isReadOnly && !isRead) return readOnly
      const { members } = options.cluster
      const { picture } = yield* RcRef.get(options.hub)
      const nodesUp = () => picture().frame.nodes.filter(({ state }) => state === "up")
      const up = nodesUp()
      const leaders = up.filter(({ role }) => role === "Leader").toSorted((a, b) => b.term - a.term)
      const ids = new Set([...leaders, ...up].map(({ id }) => id))
      const plans = Array.from(ids).flatMap((id) => members.find(({ plan }) => plan.id === id)?.plan ?? [])
      const lost = (id: string) =>
        Effect.sync(() => nodesUp().every((node) => node.id !== id)).pipe(
          Effect.repeat({ until: (isLost) => isLost, schedule: Schedule.spaced("1 second") }),
          Effect.asVoid
        )
      const bytes = yield* Effect.provideService(
        request.arrayBuffer,
        HttpIncomingMessage.MaxBodySize,
        ByteSize.bytes(maxBodyBytes)
      )
      const body =
        bytes.byteLength === 0
          ? HttpBody.empty
          : HttpBody.uint8Array(new Uint8Array(bytes), request.headers["content-type"])
      let answer = Remote.unreachable("No node answers. Start one", "none")
      for (const { id, url } of isRead ? plans : plans.slice(0, 1)) {
        const ended = Effect.raceFirst(options.stopping, lost(id))
        answer = yield* Remote.passOn(request, url, request.url, body, ended)
        if (answer.status !== Remote.unreachableStatus) break
      }
      return answer
    }).pipe(
      Effect.catchIf(Routes.isBodyTooLarge, () => Effect.succeed(tooLarge)),
      Effect.provide(FetchHttpClient.layer)
    )
  )
