/**
 * Decides who may use the page of the _gateway_, the dashboard that `effect-raft up` serves from its own
 * process (see `Gateway.ts`).
 *
 * Users and passwords are in the nodes' state machine, which the gateway does not have. So for each request,
 * it asks a node whether the same `Authorization` header may open that node's own dashboard.
 *
 * While no node answers, nobody can be checked, and clients are rejected. But somebody must be able to start
 * a node again, so two kinds of clients are _trusted_ even then:
 *
 * - Those with an open page. Its event stream is checked again every second, and ends if a node rejects it.
 * - The one whose request has stopped the last running node, until a node runs again.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpBody from "effect/http/HttpBody"
import * as HttpClient from "effect/http/HttpClient"
import { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type { Refusal } from "./Contract.ts"
import type { Handler } from "./Routes.ts"

export interface Options {
  /** The nodes whose processes have started, and are neither paused nor down. */
  readonly runningNodes: () => ReadonlyArray<{ readonly id: string; readonly url: string }>
  /** The ids of the running nodes that do not belong to the cluster. */
  readonly nonMembers: Effect.Effect<ReadonlyArray<string>>
  readonly isAnyStarting: () => boolean
}

/** A client is identified by its `Authorization` header, which is `undefined` if it sends none. */
interface Client {
  readonly authorization: string | undefined
}

/**
 * The nodes are asked one after another, this far apart, until one gives a verdict. So usually only one node
 * has to check the password, and a node that hangs delays the answer only a little.
 */
const askNextNodeMillis = 500

/**
 * Returns a function that wraps a handler in the access check. The wrapped handler answers 401 or 403 if a
 * node rejects the client, and 503 if no node answers and the client is not trusted.
 */
export const make = ({ isAnyStarting, nonMembers, runningNodes }: Options) => {
  /** One element for each open event stream, even if several belong to the same client. */
  const openStreams = new Set<Client>()
  /**
   * The client of the last handled request, if no node was running after it. Cleared as soon as a node gives
   * a verdict on any client.
   */
  let stoppedBy: Client | undefined

  /** Whether a client is let in while no node answers. */
  const isTrusted = (authorization: string | undefined): boolean => {
    const hasOpenPage = Array.from(openStreams).some((client) => client.authorization === authorization)
    if (hasOpenPage) return true
    return stoppedBy !== undefined && stoppedBy.authorization === authorization && runningNodes().length === 0
  }

  /**
   * The nodes to ask. A removed node still has the users and passwords of the time of its removal, so it is
   * asked only if no member runs.
   */
  const nodesToAsk = Effect.map(nonMembers, (ids) => {
    const members = runningNodes().filter(({ id }) => !ids.includes(id))
    return members.length > 0 ? members : runningNodes()
  })

  /** Returns the HTTP status of the first node that gives a verdict, or `None` if no node does so in time. */
  const askNodes = (nodes: ReadonlyArray<{ readonly url: string }>, authorization: string | undefined) => {
    const headers = authorization === undefined ? {} : { authorization }
    const requests = nodes.map(({ url }, index) =>
      HttpClient.head(url, { headers }).pipe(
        Effect.map(({ status }) => status),
        Effect.filterOrFail(isVerdict),
        Effect.delay(index * askNextNodeMillis)
      )
    )
    if (requests.length === 0) return Effect.succeedNone
    // A trusted client is let in after the timeout, so it should not wait long for nodes that hang. Any other
    // client is rejected then, so it gets more time, in case the host is merely busy.
    const timeout = isTrusted(authorization) ? "3 seconds" : "8 seconds"
    return Effect.raceAll(requests).pipe(
      Effect.timeout(timeout),
      Effect.option,
      Effect.provide(FetchHttpClient.layer)
    )
  }

  /**
   * Returns the response with which to reject a client, or `undefined` if the client is let in. A verdict
   * proves that a node runs again, so it also ends the trust in `stoppedBy`.
   */
  const checkClient = (authorization: string | undefined) =>
    Effect.map(
      Effect.flatMap(nodesToAsk, (nodes) => askNodes(nodes, authorization)),
      Option.match({
        onNone: () => (isTrusted(authorization) ? undefined : noNodeAnswers),
        onSome: (status) => {
          stoppedBy = undefined
          if (status === 401) return unauthenticated
          if (status === 403) return denied
          return undefined
        }
      })
    )

  /**
   * Checks the client of an open stream every second, and ends when it is rejected. For as long as this runs,
   * the client is trusted.
   */
  const awaitRejection = (authorization: string | undefined) =>
    Effect.acquireUseRelease(
      Effect.sync(() => {
        const client: Client = { authorization }
        openStreams.add(client)
        return client
      }),
      () =>
        checkClient(authorization).pipe(
          Effect.delay("1 second"),
          Effect.repeat({ while: (rejection) => rejection === undefined })
        ),
      (client) => Effect.sync(() => openStreams.delete(client))
    )

  /**
   * Waits while no node runs but one is starting. `effect-raft up` and `effect-raft chaos` print the page's
   * URL before their nodes listen, and a user who opens it at once should not be rejected.
   */
  const awaitFirstNode = Effect.sync(() => runningNodes().length === 0 && isAnyStarting()).pipe(
    Effect.repeat({ while: (isBooting) => isBooting, schedule: Schedule.spaced("100 millis") }),
    Effect.timeoutOption("30 seconds")
  )

  return (handler: Handler): Handler =>
    Effect.gen(function* () {
      const { authorization } = (yield* HttpServerRequest).headers
      if (!isTrusted(authorization)) yield* awaitFirstNode
      const rejection = yield* checkClient(authorization)
      if (rejection !== undefined) return rejection

      const response = yield* handler
      // The handler may have killed or paused the last node.
      stoppedBy = runningNodes().length === 0 ? { authorization } : undefined

      // An event stream stays open indefinitely, so it must end if its client loses access.
      const { body } = response
      if (body._tag !== "Stream") return response
      const stream = Stream.interruptWhen(body.stream, awaitRejection(authorization))
      return HttpServerResponse.setBody(
        response,
        HttpBody.stream(stream, body.contentType, body.contentLength)
      )
    })
}

/**
 * Whether a node's status says that it has accepted or rejected the user. With any other status, such as 431
 * for a header that is too long, the node may not have checked the user at all.
 */
const isVerdict = (status: number): boolean => status === 200 || status === 401 || status === 403

const needsRootMessage = "Authentication is enabled, and this page needs a user with the root role"

const unauthenticated = HttpServerResponse.jsonUnsafe(
  { error: "Unauthenticated", message: needsRootMessage, outcome: "none" } satisfies Refusal,
  { status: 401, headers: { "www-authenticate": 'Basic realm="effect-raft", charset="UTF-8"' } }
)

const noNodeAnswers = HttpServerResponse.jsonUnsafe(
  {
    error: "Unavailable",
    message: "No node is responding, so the user cannot be checked",
    outcome: "none"
  } satisfies Refusal,
  { status: 503, headers: { "retry-after": "1" } }
)

const denied = HttpServerResponse.jsonUnsafe(
  { error: "PermissionDenied", message: needsRootMessage, outcome: "none" } satisfies Refusal,
  { status: 403 }
)
