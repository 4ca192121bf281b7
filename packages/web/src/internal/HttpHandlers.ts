/**
 * The handlers of the HTTP endpoints. They decode requests themselves, because the 400 of `HttpApiBuilder`
 * does not say what is wrong.
 */
import type { Caller } from "@effect-raft/core/Caller"
import type { Contract, Method } from "@effect-raft/core/Contract"
import { Payloads } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { HttpServerRequest, ParsedSearchParams } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { type Admission, maxBodyBytes } from "./Admission.ts"
import * as WebCalls from "./WebCalls.ts"
import { isText, payloadOf, toStreamError } from "./Endpoints.ts"
import * as Errors from "./Errors.ts"

export type Handler = (
  caller: Caller
) => Effect.Effect<unknown, unknown, HttpServerRequest | ParsedSearchParams | Scope.Scope>

const JsonText = Schema.fromJsonString(Schema.Unknown)
const parseBody = Payloads.makeParser(JsonText)

/** Reads the parameters of the URL as the JSON that a body would have. */
const readParameters = (method: Method) => {
  const fields = Record.map(payloadOf(method).fields, ({ ast }) =>
    Schema.optionalKey(isText(ast) ? Schema.String : JsonText)
  )
  const parse = Payloads.makeParser(Schema.Struct(fields))
  return Effect.flatMap(ParsedSearchParams, (parameters) =>
    Effect.mapErrorEager(parse(parameters), WebCalls.toBadRequest)
  )
}

/** Proxies close a connection that is silent for longer. */
const keepAlives = Stream.fromEffectRepeat(Effect.as(Effect.sleep("15 seconds"), ": keepalive\n\n"))

/**
 * Sends answers that are JSON text in the format of `HttpApiSchema.StreamSse`, which would encode them for
 * each subscriber.
 */
const makeEventStream = (method: Method, { awaitSlice }: Admission) => {
  const error = toStreamError(method) as unknown as Schema.Codec<unknown>
  const encodeCause = Schema.encodeSync(
    Schema.fromJsonString(Schema.toCodecJson(Schema.Cause(error, Schema.Defect())))
  )
  return (answers: Stream.Stream<string, unknown>) => {
    const events = answers.pipe(
      Stream.map((json) => `data: ${json}\n\n`),
      Stream.catchCause((cause) =>
        Stream.succeed(`event: effect/http-api/stream/failure\ndata: ${encodeCause(cause)}\n\n`)
      ),
      Stream.merge(keepAlives, { haltStrategy: "left" })
    )
    // After the merge, another fiber writes and closes, so it needs a time slice of its own.
    const inSlices = Stream.transformPull(events, (pull) => Effect.succeed(Effect.ensuring(pull, awaitSlice)))
    return HttpServerResponse.stream(Stream.encodeText(inSlices), { contentType: "text/event-stream" })
  }
}

/** The handlers by the names of their endpoints. */
export const make = ({ commands = {}, queries = {} }: Contract, service: object, admission: Admission) => {
  const handlers: Record<string, Handler> = {}
  for (const [name, method] of Object.entries(commands)) {
    const { call } = WebCalls.make(service, name, method, admission.failures)
    handlers[name] = Effect.fnUntraced(function* (caller: Caller) {
      const request = yield* HttpServerRequest
      const body = yield* readBody(request, caller, admission)
      const json = yield* Effect.mapError(parseBody(body), WebCalls.toBadRequest)
      // The IETF's draft puts the key in quotes, and most clients do not.
      const key = request.headers["idempotency-key"]?.replace(/^"(.*)"$/, "$1")
      return yield* admission.runCommand(caller, Buffer.byteLength(body), call(caller, json, key))
    })
  }
  for (const [name, method] of Object.entries(queries)) {
    const { call, subscribe } = WebCalls.make(service, name, method, admission.failures)
    const parameters = readParameters(method)
    const toEventStream = makeEventStream(method, admission)
    handlers[name] = (caller) =>
      admission.runQuery(
        caller,
        0,
        Effect.flatMap(parameters, (json) => call(caller, json))
      )
    handlers[`${name}.changes`] = Effect.fnUntraced(function* (caller: Caller) {
      yield* admission.countSubscription(caller, (yield* HttpServerRequest).url.length)
      yield* admission.countStream(caller)
      yield* admission.awaitSlice
      const expiry = yield* Effect.forkScoped(admission.expired, { startImmediately: true })
      const pull = yield* Stream.toPull(subscribe(caller, yield* parameters))
      const next = Effect.raceFirst(Effect.andThen(Fiber.join(expiry), Effect.fail(expired)), pull)
      // The response waits for the first answer, so that a query that fails at once gets the status of its
      // error.
      return toEventStream(
        Stream.concat(Stream.fromArray(yield* next), Stream.fromPull(Effect.succeed(next)))
      )
    })
  }
  return handlers
}

const expired = Errors.make(
  503,
  "The live query has expired, or its server is shutting down. Subscribe again."
)

const toIncomplete = () => Errors.make(400, "The body is missing or incomplete; expected a JSON object")

/**
 * A body of this size is not counted, because it holds no more memory than the headers of its request may.
 */
const smallBodyBytes = 16 * 1024

/**
 * Counts the bytes that have arrived, and never the declared length, which costs its sender nothing. Effect's
 * own limit for a body ends in a defect, without a response that the caller could understand.
 */
const readBody = Effect.fnUntraced(function* (
  request: HttpServerRequest,
  caller: Caller,
  admission: Admission
) {
  const maxBytes = yield* maxBodyBytes
  // Another site can post some other types, or none, with the user's cookies.
  if (!/^application\/json\s*(;|$)/i.test(request.headers["content-type"] ?? ""))
    return yield* Effect.fail(Errors.make(415))
  // The server reads no more than the declared length, and a Stream costs more than most commands.
  if (Number(request.headers["content-length"]) <= Math.min(smallBodyBytes, maxBytes))
    return yield* Effect.mapError(request.text, toIncomplete)
  let bytes = 0
  const text = yield* Effect.scoped(
    Effect.flatMap(admission.countUpload(caller), (count) =>
      request.stream.pipe(
        Stream.mapError(toIncomplete),
        Stream.takeUntil((chunk) => (bytes += chunk.length) > maxBytes),
        Stream.tap((chunk) => (bytes > smallBodyBytes ? count(chunk.length) : Effect.void)),
        Stream.decodeText,
        Stream.mkString,
        Effect.tap(() => (bytes > smallBodyBytes ? admission.awaitBodySlice : Effect.void))
      )
    )
  )
  if (bytes <= maxBytes) return text
  return yield* Effect.fail(Errors.make(413, `The body is too large; at most ${maxBytes} bytes are allowed`))
})
