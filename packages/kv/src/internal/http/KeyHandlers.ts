/**
 * The handlers of `/kv/{key}`. Bodies are read as bytes, whatever their content type is, up to the largest
 * value allowed.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as ByteSize from "effect/ByteSize"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as HttpIncomingMessage from "effect/http/HttpIncomingMessage"
import type { HttpServerError } from "effect/http/HttpServerError"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { Kv, type PutOptions } from "../../Kv.ts"
import { KvMachine } from "../../KvMachine.ts"
import type { Entry } from "../store/Entry.ts"
import type * as ApiError from "./ApiError.ts"
import * as Failures from "./Failures.ts"
import * as KvApi from "./KvApi.ts"
import * as Metrics from "./Metrics.ts"
import * as Parameters from "./Parameters.ts"
import * as Values from "./Values.ts"

export const layer = HttpApiBuilder.group(
  KvApi.KvApi,
  "keys",
  Effect.fnUntraced(function* (handlers) {
    const kv = yield* Kv
    const node = yield* KvMachine.Node
    const { nodeId } = yield* RaftNode
    const trackGet = Metrics.track(nodeId, "get")
    return handlers
      .handle("get", ({ headers, params, query }) =>
        Effect.flatMap(keyOf(params, query), (key) =>
          Values.get(node, key, { consistency: query.consistency ?? "linearizable" }).pipe(
            Effect.flatMap(
              Option.match({
                onNone: () => Effect.fail(noValue(key)),
                onSome: (entry) => Effect.succeed(found(entry, headers["if-none-match"]))
              })
            ),
            trackGet
          )
        )
      )
      .handleRaw(
        "put",
        Effect.fnUntraced(
          function* ({ headers, params, query, request }) {
            const key = yield* keyOf(params, query)
            const condition = yield* conditionOf(query, headers)
            const options = query.lease === undefined ? condition : { ...condition, lease: query.lease }
            const value = yield* readBody(request, kv.maxValueBytes)
            const revision = yield* Effect.mapError(kv.put(key, value, options), Failures.ofWrite)
            return HttpApiSchema.withHeaders({ body: { revision }, headers: { etag: revision } })
          },
          Metrics.track(nodeId, "put")
        )
      )
      .handle(
        "delete",
        Effect.fnUntraced(
          function* ({ headers, params, query }) {
            const key = yield* keyOf(params, query)
            const { ifMatch } = yield* conditionOf(query, headers)
            const options = ifMatch === undefined ? {} : { ifMatch }
            const deleted = yield* Effect.mapError(kv.delete(key, options), Failures.ofWrite)
            return { deleted }
          },
          Metrics.track(nodeId, "delete")
        )
      )
  })
)

const keyOf = ({ key }: { readonly key: string }, form: Parameters.Form) => {
  const mistake = Parameters.validateForm(key, form)
  return mistake === undefined
    ? Effect.succeed(Parameters.keyOf(key, form))
    : Effect.fail(Failures.badRequest("path", mistake))
}

const noValue = (key: string): typeof ApiError.NotFound.Type => ({
  error: "NotFound",
  message: `${JSON.stringify(key)} has no value`,
  key
})

const found = (entry: Entry, ifNoneMatch: string | undefined) => {
  const { createRevision, lease, revision, value, version } = entry
  const etag = KvApi.etagOf(revision)
  if (ifNoneMatch === etag) return HttpServerResponse.empty({ status: 304, headers: { etag } })
  return HttpApiSchema.withHeaders({
    body: value,
    headers: {
      etag: revision,
      "create-revision": createRevision,
      version,
      ...(lease === null ? {} : { lease })
    }
  })
}

/** The condition of a write, from the query or the headers. */
const conditionOf = (
  query: { readonly ifMatch?: number; readonly ifAbsent?: "true" | "false" },
  headers: { readonly "if-match"?: string; readonly "if-none-match"?: string }
): Effect.Effect<PutOptions, typeof ApiError.BadRequest.Type> => {
  const ifMatch = headers["if-match"]
  const ifNoneMatch = headers["if-none-match"]
  const given = [query.ifMatch, query.ifAbsent, ifMatch, ifNoneMatch].filter((part) => part !== undefined)
  if (given.length > 1) {
    return Effect.fail(Failures.badRequest("headers", "more than one condition; send only one"))
  }
  if (ifNoneMatch !== undefined) {
    return ifNoneMatch.trim() === "*"
      ? Effect.succeed({ ifAbsent: true })
      : Effect.fail(Failures.badRequest("headers", 'If-None-Match on a write must be "*"'))
  }
  if (ifMatch !== undefined) {
    const revision = /^"([1-9][0-9]{0,15})"$/.exec(ifMatch.trim())?.[1]
    return revision === undefined || !Number.isSafeInteger(Number(revision))
      ? Effect.fail(Failures.badRequest("headers", `If-Match must be one ETag such as "17", not ${ifMatch}`))
      : Effect.succeed({ ifMatch: Number(revision) })
  }
  if (query.ifAbsent === "true") return Effect.succeed({ ifAbsent: true })
  return Effect.succeed(query.ifMatch === undefined ? {} : { ifMatch: query.ifMatch })
}

/**
 * Reads bodies that may be larger than those of most requests.
 *
 * The bytes of a body, whatever its content type is.
 */
const readBody = (
  request: HttpServerRequest,
  maxBytes: number
): Effect.Effect<Uint8Array, typeof ApiError.ValueTooLarge.Type | typeof ApiError.BadRequest.Type> => {
  const announcedBytes = Number(request.headers["content-length"])
  // The header is enough, so the body is not read.
  if (announcedBytes > maxBytes) return Effect.fail(Failures.valueTooLarge(announcedBytes, maxBytes))
  return request.arrayBuffer.pipe(
    Effect.provideService(HttpIncomingMessage.MaxBodySize, ByteSize.bytes(maxBytes)),
    Effect.mapBoth({
      onSuccess: (buffer) => new Uint8Array(buffer),
      onFailure: (error) =>
        isTooLarge(error)
          ? Failures.valueTooLarge(maxBytes + 1, maxBytes)
          : Failures.badRequest("body", "the body is incomplete")
    })
  )
}

const isTooLarge = ({ reason }: HttpServerError): boolean =>
  reason._tag === "RequestParseError" && reason.reason === "BodyTooLarge"
