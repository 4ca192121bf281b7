/**
 * The gateway has no state machine that could say who may use its page. So it asks a node whether the same
 * credentials may see that node's dashboard.
 *
 * While no node answers, everybody is rejected, except two kinds of clients who must be able to start one
 * again: those with an open page, which is checked every second, and the one whose request has stopped the
 * last node.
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

/** `running` returns the nodes whose processes run, and `isStarting` whether another one is about to. */
export const make = (running: () => ReadonlyArray<{ readonly url: string }>, isStarting: () => boolean) => {
  /** The `authorization` header of each open stream. */
  const streams = new Set<{ readonly authorization: string | undefined }>()
  let stoppedBy: { readonly authorization: string | undefined } | undefined

  const isKnown = (authorization: string | undefined): boolean =>
    Array.from(streams).some((stream) => stream.authorization === authorization) ||
    (stoppedBy !== undefined && stoppedBy.authorization === authorization && running().length === 0)

  /**
   * The status of the first node that decides. With any other, such as 431 for a long header, it has checked
   * no user.
   */
  const ask = (authorization: string | undefined) => {
    const headers = authorization === undefined ? {} : { authorization }
    // A frozen node delays the answer only a little, and usually one node alone checks the password.
    const atNodes = running().map(({ url }, at) =>
      HttpClient.head(url, { headers }).pipe(
        Effect.map(({ status }) => status),
        Effect.filterOrFail((status) => status === 200 || status === 401 || status === 403),
        Effect.delay(at * 500)
      )
    )
    if (atNodes.length === 0) return Effect.succeedNone
    // A busy machine must not lock a new client out, and a known one should not wait long for frozen nodes.
    const timeout = isKnown(authorization) ? "3 seconds" : "8 seconds"
    return Effect.raceAll(atNodes).pipe(
      Effect.timeout(timeout),
      Effect.option,
      Effect.provide(FetchHttpClient.layer)
    )
  }

  /** The response for a client that is not authorized, or `undefined`. */
  const check = (authorization: string | undefined) =>
    Effect.map(
      Effect.suspend(() => ask(authorization)),
      Option.match({
        onNone: () => (isKnown(authorization) ? undefined : unanswered),
        onSome: (status) => {
          stoppedBy = undefined
          return status === 401 ? unauthenticated : status === 403 ? denied : undefined
        }
      })
    )

  /** Ends when the client is no longer authorized. */
  const untilRejected = (authorization: string | undefined) =>
    Effect.acquireUseRelease(
      Effect.sync(() => {
        const stream = { authorization }
        streams.add(stream)
        return stream
      }),
      () =>
        check(authorization).pipe(
          Effect.delay("1 second"),
          Effect.repeat({ while: (rejection) => rejection === undefined })
        ),
      (stream) => Effect.sync(() => streams.delete(stream))
    )

  /** `up` and `chaos` print the page's URL before their nodes listen. */
  const awaitFirstNode = Effect.sync(() => running().length === 0 && isStarting()).pipe(
    Effect.repeat({ while: (isBooting) => isBooting, schedule: Schedule.spaced("100 millis") }),
    Effect.timeoutOption("30 seconds")
  )

  return (handler: Handler): Handler =>
    Effect.gen(function* () {
      const { authorization } = (yield* HttpServerRequest).headers
      if (!isKnown(authorization)) yield* awaitFirstNode
      const rejection = yield* check(authorization)
      if (rejection !== undefined) return rejection
      const response = yield* handler
      stoppedBy = running().length === 0 ? { authorization } : undefined
      const { body } = response
      if (body._tag !== "Stream") return response
      const stream = Stream.interruptWhen(body.stream, untilRejected(authorization))
      return HttpServerResponse.setBody(
        response,
        HttpBody.stream(stream, body.contentType, body.contentLength)
      )
    })
}

const message = "Authentication is enabled, and this page needs a user with the root role"

const unauthenticated = HttpServerResponse.jsonUnsafe(
  { error: "Unauthenticated", message, outcome: "none" } satisfies Refusal,
  { status: 401, headers: { "www-authenticate": 'Basic realm="effect-raft", charset="UTF-8"' } }
)

const unanswered = HttpServerResponse.jsonUnsafe(
  {
    error: "Unavailable",
    message: "No node is responding, so the user cannot be checked",
    outcome: "none"
  } satisfies Refusal,
  { status: 503, headers: { "retry-after": "1" } }
)

const denied = HttpServerResponse.jsonUnsafe(
  { error: "PermissionDenied", message, outcome: "none" } satisfies Refusal,
  { status: 403 }
)
