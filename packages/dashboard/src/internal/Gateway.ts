/**
 * The _gateway_, behind `Dashboard.layerGateway`: a dashboard that is served by the process that has started
 * the nodes, such as `effect-raft up`, and not by a node. So its page keeps working when nodes are killed.
 *
 * The gateway serves the page and its events itself, from a `Hub` that collects the reports of the nodes. It
 * also injects the faults that the page's buttons request. All other requests, such as those for keys, are
 * forwarded to a node, because the browser lets the page send requests only to the server that it came from.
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

const optionsSchema = OptionSchema.struct<GatewayOptions>()({
  nodes: OptionSchema.Callback,
  stateOf: OptionSchema.Callback,
  cut: Schema.optional(OptionSchema.Callback),
  isSampleLoadOn: Schema.optional(OptionSchema.Callback),
  cause: Schema.optional(OptionSchema.Callback)
})

/**
 * How long the hub keeps running after its last use. Each forwarded request needs the hub to find the leader.
 * Without this delay, a client that reads one key after another would make the gateway connect to all nodes
 * again for each key.
 */
const hubIdleTime = "10 seconds"

/** Adds the gateway's routes to the HTTP server. Fails with `InvalidOptions` if a node's URL uses TLS. */
export const start = Effect.fnUntraced(function* (options: GatewayOptions) {
  yield* OptionSchema.decode(optionsSchema, options)
  const { cause, cut = () => [], isSampleLoadOn, nodes, stateOf } = options
  // The gateway cannot use TLS safely. It reaches the nodes with `fetch`, which does not check the role in a
  // node's certificate. And if it had a client certificate, every visitor would get its rights.
  const withTls = nodes().find(({ url }) => /^https:/i.test(url))
  if (withTls !== undefined) {
    const detail = `invalid URL "${withTls.url}": expected one with http:. With TLS, open a node's own dashboard`
    return yield* new InvalidOptions({ option: "nodes", detail })
  }

  const server = yield* NodeHttp.Server
  const notes = yield* Notes.make
  const isReadOnly = cause === undefined
  const hub = yield* RcRef.make({
    idleTimeToLive: hubIdleTime,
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

  const authorized = GatewayAccess.make({
    runningNodes: () => nodes().filter(({ id }) => stateOf(id) === undefined),
    nonMembers: Effect.scoped(Effect.map(RcRef.get(hub), listNonMembers)),
    isAnyStarting: () => nodes().some(({ id }) => stateOf(id) === "starting")
  })
  const { files, page } = yield* Site.make()
  yield* Routes.add("page", authorized(page))
  yield* Routes.add("files", authorized(files))
  yield* Routes.add("events", authorized(Events.make(server, hub)))
  if (!isReadOnly) {
    const scope = yield* Effect.scope
    yield* Routes.add("faults", authorized(handleFault(cause, notes, scope)))
  }
  // A forwarded request keeps its `Authorization` header, so the node checks the user itself.
  yield* Routes.add("others", forwardToNode({ nodes, hub, stopping: server.stopping, isReadOnly }))
})

const refuse = (status: number, refusal: Refusal) => HttpServerResponse.jsonUnsafe(refusal, { status })

type CauseFault = NonNullable<GatewayOptions["cause"]>

/** The handler of `POST /faults`. */
const handleFault = (cause: CauseFault, notes: Notes.Notes, gatewayScope: Scope.Scope) =>
  HttpServerRequest.schemaBodyJson(Fault).pipe(
    Effect.matchEffect({
      onFailure: (error) => {
        const message = error._tag === "SchemaError" ? error.message : "The body is not JSON, or is too large"
        return Effect.succeed(refuse(400, { error: "BadRequest", message, outcome: "none" }))
      },
      onSuccess: (fault) => injectFault(fault, cause, notes, gatewayScope)
    })
  )

/** Injects a fault and records it in the notes that all pages show. Answers 204, or 409 if `cause` fails. */
const injectFault = (fault: Fault, cause: CauseFault, notes: Notes.Notes, gatewayScope: Scope.Scope) => {
  // The note gets the time at which the fault began, so that it is listed before its consequences. For
  // example, an added node takes seconds to join, and the members change in the meantime.
  const beganMillis = notes.nowMillis()
  // Adding a node takes several steps, so it may have had an effect although it failed.
  const outcomeOfFailure = fault._tag === "Add" ? "unknown" : "none"
  return HttpServerRequest.HttpServerRequest.pipe(
    Effect.flatMap(({ headers }) => cause(fault, headers["authorization"])),
    Effect.tap(() => Effect.sync(() => notes.add({ _tag: "Fault", fault }, beganMillis))),
    Effect.annotateLogs({ fiber: `fault ${fault._tag}` }),
    // Run in the gateway's scope, so that closing the page does not interrupt the action. A node that was
    // only partly added could not be added again.
    Effect.forkIn(gatewayScope),
    Effect.flatMap(Fiber.join),
    Effect.match({
      onFailure: ({ message }) => refuse(409, { error: "Refused", message, outcome: outcomeOfFailure }),
      onSuccess: () => HttpServerResponse.empty()
    })
  )
}

/**
 * The handler of all other requests, which forwards them to the leader, or to any member that is up if there
 * is no leader. That node may have stopped a moment ago, so if it is unreachable, a read is tried at the
 * other nodes. A write is sent only once, because it may have taken effect without an answer.
 */
const forwardToNode = (options: {
  readonly nodes: GatewayOptions["nodes"]
  readonly hub: RcRef.RcRef<Hub.Hub>
  /** Completes when the gateway's server begins to stop. */
  readonly stopping: Effect.Effect<void>
  readonly isReadOnly: boolean
}) =>
  Effect.flatMap(HttpServerRequest.HttpServerRequest, (request) =>
    Effect.gen(function* () {
      const isRead = Remote.isRead(request.method)
      if (options.isReadOnly && !isRead) return readOnly
      const hub = yield* RcRef.get(options.hub)
      const ranked = rankNodes(hub).flatMap((id) => options.nodes().find((node) => node.id === id) ?? [])
      const targets = isRead ? ranked : ranked.slice(0, 1)
      const body = yield* readBody(request)
      let answer = Remote.unreachable("No member of the cluster is responding. Start one", "none")
      for (const { id, url } of targets) {
        const giveUp = Effect.raceFirst(options.stopping, awaitNotUp(hub, id))
        answer = yield* Remote.passOn(request, url, request.url, body, giveUp)
        if (answer.status !== Remote.unreachableStatus) break
      }
      return answer
    }).pipe(
      Effect.catchIf(isBodyTooLarge, () => Effect.succeed(tooLarge)),
      Effect.provide(FetchHttpClient.layer)
    )
  )

/**
 * The answer of a read-only gateway to a write. `effect-raft chaos` checks all results against the writes of
 * its own clients, so a write from the page would look like a bug in the cluster.
 */
const readOnly = refuse(403, {
  error: "ReadOnly",
  message:
    "This dashboard is read-only during a chaos run, because the run would report your write as a wrong result",
  outcome: "none"
})

/**
 * The limit on a forwarded body. It equals `Kv.maxCommandBytes`, which is the limit of the nodes that
 * `effect-raft up` starts. This package does not depend on the store, so it repeats the number.
 */
const maxBodyBytes = (1536 + 64) * 1024

const tooLarge = refuse(413, {
  error: "BodyTooLarge",
  message: `The body exceeds the limit of ${maxBodyBytes} bytes`,
  outcome: "none"
})

const isBodyTooLarge = (error: unknown): boolean =>
  error instanceof HttpServerError &&
  error.reason._tag === "RequestParseError" &&
  error.reason.reason === "BodyTooLarge"

/** Reads the whole body of a request, in the form in which it is forwarded. */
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

/** The ids of the nodes that are up, but have been removed from the cluster, or have not joined it yet. */
const listNonMembers = (hub: Hub.Hub): ReadonlyArray<string> => {
  const { members } = hub.picture().hello
  return listNodesUp(hub)
    .map(({ id }) => id)
    .filter((id) => members.some((member) => member.id === id && member.membership === "none"))
}

/**
 * The ids of the members that are up, in the order in which to try them: leaders first, by descending term. A
 * leader of an older term may be cut off from the others, and could then not serve the request.
 */
const rankNodes = (hub: Hub.Hub): ReadonlyArray<string> => {
  const nonMembers = listNonMembers(hub)
  const up = listNodesUp(hub).filter(({ id }) => !nonMembers.includes(id))
  const leaders = up.filter(({ role }) => role === "Leader").toSorted((a, b) => b.term - a.term)
  return Array.from(new Set([...leaders, ...up].map(({ id }) => id)))
}

/**
 * Waits until the hub no longer shows a node as up. A paused node keeps its connections open, so without this
 * signal, a request to it would hang.
 */
const awaitNotUp = (hub: Hub.Hub, id: string): Effect.Effect<void> =>
  Effect.sync(() => listNodesUp(hub).every((node) => node.id !== id)).pipe(
    Effect.repeat({ until: (isNotUp) => isNotUp, schedule: Schedule.spaced("1 second") }),
    Effect.asVoid
  )
