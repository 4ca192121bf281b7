/**
 * The page in a process that has started the nodes. All that the page asks of a node goes through this
 * server, because a page may only ask the server from which it came.
 */
import { InvalidOptions } from "@effect-raft/core/RaftConfig"
import { OptionSchema } from "@effect-raft/core/unstable"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as ByteSize from "effect/ByteSize"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as RcRef from "effect/RcRef"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpBody from "effect/http/HttpBody"
import * as HttpIncomingMessage from "effect/http/HttpIncomingMessage"
import { HttpServerError } from "effect/http/HttpServerError"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { Fault, type Link, type Refusal } from "./Contract.ts"
import * as Events from "./Events.ts"
import * as GatewayAccess from "./GatewayAccess.ts"
import * as Hub from "./Hub.ts"
import * as Notes from "./Notes.ts"
import * as Remote from "./Remote.ts"
import * as Routes from "./Routes.ts"
import * as Site from "./Site.ts"

/**
 * Information that is known only to the process that started the nodes.
 *
 * @since 0.1.0
 * @category options
 */
export interface GatewayOptions {
  /** Returns the nodes and the URLs of their HTTP APIs, without TLS. It is called every second. */
  readonly nodes: () => ReadonlyArray<{ readonly id: string; readonly url: string }>
  /** The state of a node's process; `undefined` if it is running. */
  readonly stateOf: (id: string) => "starting" | "paused" | "down" | undefined
  /** The links on which all messages are dropped. Without this function, the page cannot cut links. */
  readonly cut?: (() => ReadonlyArray<Link>) | undefined
  /** Whether the sample load is on. Without this function, the page has no switch for it. */
  readonly isSampleLoadOn?: (() => boolean) | undefined
  /**
   * Performs the action that a button requests. `authorization` is the header from the page's request, to be
   * forwarded to the nodes. Without this function, the page has no such buttons and is read-only.
   */
  readonly cause?:
    | ((
        fault: Fault,
        authorization: string | undefined
      ) => Effect.Effect<unknown, { readonly message: string }>)
    | undefined
}

const schema = OptionSchema.struct<GatewayOptions>()({
  nodes: OptionSchema.Callback,
  stateOf: OptionSchema.Callback,
  cut: Schema.optional(OptionSchema.Callback),
  isSampleLoadOn: Schema.optional(OptionSchema.Callback),
  cause: Schema.optional(OptionSchema.Callback)
})

/** A client that asks for one key after the other does not connect to all nodes each time. */
const idleTimeToLive = "10 seconds"

export const start = Effect.fnUntraced(function* (options: GatewayOptions) {
  yield* OptionSchema.decode(schema, options)
  const { cause, cut = () => [], isSampleLoadOn, nodes, stateOf } = options
  // `fetch` checks no role, and a certificate of the gateway would lend its rights to every visitor.
  const withTls = nodes().find(({ url }) => /^https:/i.test(url))
  if (withTls !== undefined) {
    const detail = `invalid URL "${withTls.url}": expected one with http:. With TLS, open a node's own dashboard`
    return yield* new InvalidOptions({ option: "nodes", detail })
  }
  const server = yield* NodeHttp.Server
  const notes = yield* Notes.make
  const isReadOnly = cause === undefined
  const hub = yield* RcRef.make({
    idleTimeToLive,
    acquire: Hub.make({
      about: {
        servedBy: null,
        hasFaults: !isReadOnly,
        hasFixedLinks: options.cut === undefined,
        group: null,
        hasWorkflows: false,
        isReadOnly
      },
      notes,
      processes: { stateOf, cut, isSampleLoadOn },
      sources: Effect.sync(() =>
        nodes().map(({ id, url }) => ({
          id,
          url,
          reports: Stream.provide(Remote.reports(url), FetchHttpClient.layer)
        }))
      )
    })
  })
  const guarded = GatewayAccess.make(
    () => nodes().filter(({ id }) => stateOf(id) === undefined),
    () => nodes().some(({ id }) => stateOf(id) === "starting")
  )
  const { files, page } = yield* Site.make()
  yield* Routes.add("page", guarded(page))
  yield* Routes.add("files", guarded(files))
  yield* Routes.add("events", guarded(Events.make(server, hub)))
  if (!isReadOnly) yield* Routes.add("faults", guarded(onFault(cause, notes, yield* Effect.scope)))
  yield* Routes.add("others", passOn({ nodes, hub, stopping: server.stopping, isReadOnly }))
})

const refuse = (status: number, refusal: Refusal) => HttpServerResponse.jsonUnsafe(refusal, { status })

const onFault = (cause: NonNullable<GatewayOptions["cause"]>, notes: Notes.Notes, scope: Scope.Scope) =>
  HttpServerRequest.schemaBodyJson(Fault).pipe(
    Effect.matchEffect({
      onFailure: (error) => {
        const message = error._tag === "SchemaError" ? error.message : "The body is not JSON, or is too large"
        return Effect.succeed(refuse(400, { error: "BadRequest", message, outcome: "none" }))
      },
      onSuccess: (fault) => {
        // A node that is added takes seconds to join, and what happens meanwhile is a consequence of the
        // fault.
        const atMillis = notes.nowMillis()
        return HttpServerRequest.HttpServerRequest.pipe(
          Effect.flatMap(({ headers }) => cause(fault, headers["authorization"])),
          Effect.tap(() => Effect.sync(() => notes.add({ _tag: "Fault", fault }, atMillis))),
          Effect.annotateLogs({ fiber: `fault ${fault._tag}` }),
          // It continues when the page has gone: a node that was added only in part could not be added again.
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

const readOnly = refuse(403, {
  error: "ReadOnly",
  message: "Nothing can be changed here: any other write would look like a wrong result",
  outcome: "none"
})

/** The largest body that a node accepts, in bytes. */
const maxBodyBytes = 1024 * 1024

const tooLarge = refuse(413, {
  error: "BodyTooLarge",
  message: `The body exceeds the limit of ${maxBodyBytes} bytes`,
  outcome: "none"
})

const isBodyTooLarge = (error: unknown): boolean =>
  error instanceof HttpServerError &&
  error.reason._tag === "RequestParseError" &&
  error.reason.reason === "BodyTooLarge"

const readBody = (request: HttpServerRequest.HttpServerRequest) =>
  request.arrayBuffer.pipe(
    Effect.provideService(HttpIncomingMessage.MaxBodySize, ByteSize.bytes(maxBodyBytes)),
    Effect.map((bytes) =>
      bytes.byteLength === 0
        ? HttpBody.empty
        : HttpBody.uint8Array(new Uint8Array(bytes), request.headers["content-type"])
    )
  )

const listNodesUp = (hub: Hub.Hub) => hub.picture().frame.nodes.filter(({ state }) => state === "up")

/**
 * The ids of the nodes to ask. The newest leader is first, because a node that is cut off could not answer.
 */
const rankNodes = (hub: Hub.Hub): ReadonlyArray<string> => {
  const up = listNodesUp(hub)
  const leaders = up.filter(({ role }) => role === "Leader").toSorted((a, b) => b.term - a.term)
  return Array.from(new Set([...leaders, ...up].map(({ id }) => id)))
}

/** Waits until a node is no longer up. A paused node keeps its connections, so a request to it would hang. */
const awaitLost = (hub: Hub.Hub, id: string): Effect.Effect<void> =>
  Effect.sync(() => listNodesUp(hub).every((node) => node.id !== id)).pipe(
    Effect.repeat({ until: (isLost) => isLost, schedule: Schedule.spaced("1 second") }),
    Effect.asVoid
  )

/**
 * Forwards all other requests to the leader. It may have stopped a moment ago, so a request that changes
 * nothing is then sent to the other nodes.
 */
const passOn = (options: {
  readonly nodes: GatewayOptions["nodes"]
  readonly hub: RcRef.RcRef<Hub.Hub>
  readonly stopping: Effect.Effect<void>
  readonly isReadOnly: boolean
}) =>
  Effect.flatMap(HttpServerRequest.HttpServerRequest, (request) =>
    Effect.gen(function* () {
      const isRead = Remote.isRead(request.method)
      if (options.isReadOnly && !isRead) return readOnly
      const hub = yield* RcRef.get(options.hub)
      const targets = rankNodes(hub).flatMap((id) => options.nodes().find((node) => node.id === id) ?? [])
      const body = yield* readBody(request)
      let answer = Remote.unreachable("No node is responding. Start one", "none")
      for (const { id, url } of isRead ? targets : targets.slice(0, 1)) {
        const ended = Effect.raceFirst(options.stopping, awaitLost(hub, id))
        answer = yield* Remote.passOn(request, url, request.url, body, ended)
        if (answer.status !== Remote.unreachableStatus) break
      }
      return answer
    }).pipe(
      Effect.catchIf(isBodyTooLarge, () => Effect.succeed(tooLarge)),
      Effect.provide(FetchHttpClient.layer)
    )
  )
