/**
 * The gateway has no state machine that could say who may use its page. So it asks a node whether the same credentials
 * may see that node's dashboard.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpBody from "effect/http/HttpBody"
import * as HttpClient from "effect/http/HttpClient"
import { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type { Refusal } from "./Contract.ts"
import type { Handler } from "./Routes.ts"

/** `running` returns the nodes whose processes run. */
export const make = (running: () => ReadonlyArray<{ readonly url: string }>) => {
  /** While all nodes are down, the last user can still start one. At first that is anybody. */
  let admitted: { readonly authorization: string | undefined } | undefined = { authorization: undefined }

  /** The status of the first node that decides. With any other, such as 431 for a long header, it has checked no user. */
  const ask = (authorization: string | undefined) => {
    const headers = authorization === undefined ? {} : { authorization }
    const atNodes = running().map(({ url }) =>
      HttpClient.head(url, { headers }).pipe(
        Effect.map(({ status }) => status),
        Effect.filterOrFail((status) => status === 200 || status === 401 || status === 403),
        // Checking a password can take long on a busy machine.
        Effect.timeout(authorization === undefined ? "1 second" : "5 seconds")
      )
    )
    return atNodes.length === 0
      ? Effect.succeedNone
      : Effect.provide(Effect.option(Effect.firstSuccessOf(atNodes)), FetchHttpClient.layer)
  }

  /** `undefined` if the client is admitted. */
  const refusalOf = (authorization: string | undefined) =>
    Effect.map(
      Effect.suspend(() => ask(authorization)),
      (answer) => {
        const wasAdmitted = admitted !== undefined && admitted.authorization === authorization
        if (Option.isNone(answer)) return wasAdmitted ? undefined : unanswered
        const status = answer.value
        const refusal = status === 401 ? unauthenticated : status === 403 ? denied : undefined
        if (refusal === undefined) admitted = { authorization }
        else if (wasAdmitted || admitted?.authorization === undefined) admitted = undefined
        return refusal
      }
    )

  return (handler: Handler): Handler =>
    Effect.gen(function* () {
      const { authorization } = (yield* HttpServerRequest).headers
      const refusal = yield* refusalOf(authorization)
      if (refusal !== undefined) return refusal
      const response = yield* handler
      const { body } = response
      if (body._tag !== "Stream") return response
      const untilRefused = refusalOf(authorization).pipe(
        Effect.delay("1 second"),
        Effect.repeat({ while: (later) => later === undefined })
      )
      const stream = Stream.interruptWhen(body.stream, untilRefused)
      return HttpServerResponse.setBody(
        response,
        HttpBody.stream(stream, body.contentType, body.contentLength)
      )
    })
}

const message = "Authentication is enabled, and this page needs a user with the role root"

const unauthenticated = HttpServerResponse.jsonUnsafe(
  { error: "Unauthenticated", message, outcome: "none" } satisfies Refusal,
  { status: 401, headers: { "www-authenticate": 'Basic realm="effect-raft", charset="UTF-8"' } }
)

const unanswered = HttpServerResponse.jsonUnsafe(
  {
    error: "Unavailable",
    message: "No node answers, so the user cannot be checked",
    outcome: "none"
  } satisfies Refusal,
  { status: 503, headers: { "retry-after": "1" } }
)

const denied = HttpServerResponse.jsonUnsafe(
  { error: "PermissionDenied", message, outcome: "none" } satisfies Refusal,
  { status: 403 }
)
