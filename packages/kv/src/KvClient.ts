/**
 * The key-value service over the network: `Kv` on top of the HTTP API, or of the native protocol.
 *
 * Over HTTP a client stays with one node while it answers, and asks the next one when it does not. A read is
 * retried after any failure, a write only if it surely did not happen. If its outcome is unknown, a second write
 * might overwrite what another client wrote after the first, so it fails with `OutcomeUnknown`, and the caller
 * decides: read and look, or write on a condition. A node that has not answered within the last second must first
 * answer a preflight, so a machine that is off delays a call by a second and does not fail it.
 */
import type { Consistency } from "@effect-raft/core/internal/Raft"
import * as Monotonic from "@effect-raft/core/Monotonic"
import { Forbidden } from "@effect-raft/core/RaftError"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import type { HttpClient } from "effect/http/HttpClient"
import { defaultMaxValueBytes, fromAccess, Kv } from "./Kv.ts"
import * as KvError from "./KvError.ts"
import * as KvRemote from "./internal/KvRemote.ts"
import * as Endpoint from "./internal/http/Endpoint.ts"
import type * as ApiError from "./internal/http/ApiError.ts"
import * as Refusals from "./internal/http/Refusals.ts"
import * as Subscriptions from "./internal/http/Subscriptions.ts"
import {
  commandCodec,
  type KvCommand,
  type KvReply,
  type KvWrite,
  replyCodec
} from "./internal/machine/KvCommand.ts"
import { type KvAnswer, type KvQuery, answerCodec, queryCodec } from "./internal/machine/KvQuery.ts"

/** Settings of a client. Times are in milliseconds. */
export interface Options {
  /** URLs of the nodes' HTTP APIs, such as `http://127.0.0.1:7101`. */
  readonly endpoints: ReadonlyArray<string>
  /**
   * The id of the cluster, as in its status. Nodes of other clusters refuse the client, also those of a restored or recovered one.
   * Default: that of the first node that answers.
   */
  readonly clusterId?: string | undefined
  /** How long a call takes at most, all attempts together. Default 10,000. */
  readonly timeoutMillis?: number
  /** The timeout for one node. It must be longer than the node's `requestTimeoutMillis` (3,000). Default 5,000. */
  readonly attemptTimeoutMillis?: number
  /** The largest value, in bytes. Default: that of a node with default settings. */
  readonly maxValueBytes?: number
}

/**
 * `Kv` over the native protocol, which batches concurrent calls. It needs a transport, such as `TcpClientTransport.layer()`, and the nodes'
 * addresses for native clients, such as `127.0.0.1:7201`.
 */
export const layerNative = KvRemote.layer

/** `Kv` on the nodes at `endpoints`, over HTTP. */
export const layer = (options: Options): Layer.Layer<Kv, Endpoint.EndpointsInvalid, HttpClient> =>
  Layer.effect(Kv, make(options))

/** When a node has left a call unanswered for this time, later calls go to another node. Less than the second after which `Lease` stops. */
const silentMillis = 900

const make = Effect.fnUntraced(function* (options: Options) {
  const {
    attemptTimeoutMillis = 5000,
    maxValueBytes = defaultMaxValueBytes,
    timeoutMillis = 10_000
  } = options
  const pin = { clusterId: options.clusterId }
  const endpoints = yield* Effect.forEach(options.endpoints, (url) => Endpoint.make(url, pin))
  if (endpoints.length === 0) return yield* new Endpoint.EndpointsInvalid({ detail: "there is none" })
  let current = 0
  /** When the first call was sent to the current node since its last answer. */
  let silentSinceMillis = Infinity
  /** Other calls may have left the node already. */
  const leave = (asked: number) => {
    if (current !== asked) return
    current = (asked + 1) % endpoints.length
    silentSinceMillis = Infinity
  }
  const leaveIfSilent = (nowMillis: number) => {
    if (nowMillis - silentSinceMillis >= silentMillis) leave(current)
  }

  /** Calls one node after the other until one answers or the time is up. */
  const request = <A, E extends Declared>(
    isWrite: boolean,
    call: (api: Endpoint.Api) => Effect.Effect<A, E | Endpoint.Undeclared>
  ) =>
    Effect.clockWith((clock) => {
      const startedMillis = Monotonic.millisOf(clock)
      const endsMillis = startedMillis + timeoutMillis
      let before: E | Endpoint.RequestFailed | undefined
      const refusals = Refusals.make<E>(endpoints.length)
      const attempt = Effect.flatMap(Monotonic.currentMillis, (nowMillis) => {
        leaveIfSilent(nowMillis)
        const asked = current
        silentSinceMillis = Math.min(silentSinceMillis, nowMillis)
        const limitMillis = Math.ceil(Math.min(attemptTimeoutMillis, endsMillis - nowMillis))
        return endpoints[asked]!.request(call, limitMillis).pipe(
          Effect.tapError((failure) =>
            Effect.sync(() => {
              refusals.add(asked, failure)
              if (isNodeFailure(failure)) leave(asked)
            })
          ),
          Effect.onExit((exit) =>
            Effect.sync(() => {
              // An early interruption says nothing about the node.
              if (Exit.hasInterrupts(exit)) leaveIfSilent(Monotonic.millisOf(clock))
              if (current === asked) silentSinceMillis = Infinity
            })
          ),
          Effect.mapError((failure) => {
            // An attempt without effect that the timeout cuts short says nothing about its node; the one before does.
            // A timer may be a millisecond early.
            const isCutShort =
              !("error" in failure) &&
              (!isWrite || failure.kind === "NotSent") &&
              Monotonic.millisOf(clock) > endsMillis - 1
            before = isCutShort ? (before ?? failure) : failure
            return before
          })
        )
      })
      const untilTimeout = Schedule.while(pauses, ({ attempt, duration }) => {
        const now = Monotonic.millisOf(clock)
        // The outcome of a write that the timeout cuts off is unknown, so none is sent that may take too long.
        const neededMillis = isWrite ? (now - startedMillis) / attempt : 0
        return now + Duration.toMillis(duration) + neededMillis < endsMillis
      })
      return Effect.retry(attempt, {
        while: (failure) => (Refusals.isRefusal(failure) ? !refusals.isByAll() : canRetry(failure, isWrite)),
        schedule: untilTimeout
      }).pipe(Effect.mapError((failure) => refusals.settle(failure)))
    })

  const writeKey = (command: KeyWrite): Effect.Effect<KvReply, KvError.KvError> =>
    request(true, ({ keys }) => send(keys, command)).pipe(
      Effect.catch((failure) =>
        "error" in failure && failure.error === "ConditionFailed"
          ? Effect.succeed<KvReply>({ _tag: "ConditionFailed", revision: failure.revision })
          : Effect.fail(errorOf(failure, true))
      )
    )

  const propose = (command: KvCommand): Effect.Effect<KvReply, KvError.KvError> =>
    request(true, ({ machine }) => machine.propose({ payload: commandCodec.encode(command) })).pipe(
      Effect.mapBoth({
        onSuccess: (bytes) => replyCodec.decode(bytes),
        onFailure: (failure) => errorOf(failure, true)
      })
    )

  const ask = (query: KvQuery, consistency: Consistency): Effect.Effect<KvAnswer, KvError.KvError> =>
    request(false, ({ machine }) =>
      machine.ask({ query: { consistency }, payload: queryCodec.encode(query) })
    ).pipe(
      Effect.mapBoth({
        onSuccess: (bytes) => answerCodec.decode(bytes),
        onFailure: (failure) => errorOf(failure, false)
      })
    )

  return fromAccess({
    maxValueBytes,
    revision: Effect.flatMap(ask({ _tag: "GetRevision" }, "linearizable"), KvRemote.revisionIn),
    subscribe: Subscriptions.make({ endpoints, attemptTimeoutMillis, timeoutMillis, pauses }),
    range: (query, consistency) => Effect.flatMap(ask(query, consistency), KvRemote.entriesIn),
    read: (key, consistency) =>
      request(false, ({ keys }) => keys.get({ params: { key }, query: { consistency }, headers: {} })).pipe(
        Effect.map(({ body, headers }) =>
          Option.some({
            key,
            value: body,
            revision: headers.etag,
            createRevision: headers["create-revision"],
            version: headers.version,
            lease: headers.lease ?? null
          })
        ),
        Effect.catch((failure) =>
          "error" in failure && failure.error === "NotFound"
            ? Effect.succeedNone
            : Effect.fail(errorOf(failure, false))
        )
      ),
    write: (command, toResult) =>
      Effect.flatMap(isKeyWrite(command) ? writeKey(command) : propose(command), (reply) =>
        toResult(reply, command)
      )
  })
})

/** From 5 ms to half a second, each different, so that clients that failed together do not return together. */
const pauses = Schedule.exponential(5).pipe(
  Schedule.modifyDelay(({ duration }) => Effect.succeed(Duration.min(duration, Duration.millis(500)))),
  Schedule.jittered
)

/** A command that has a route of its own. */
type KeyWrite = KvWrite

const isKeyWrite = (command: KvCommand): command is KeyWrite =>
  command._tag === "Delete" || (command._tag === "Put" && command.lease === undefined)

const send = (keys: Endpoint.Api["keys"], command: KeyWrite) => {
  const { condition, key } = command
  const query = condition?._tag === "IfMatch" ? { ifMatch: condition.revision } : {}
  return command._tag === "Delete"
    ? Effect.map(keys.delete({ params: { key }, query, headers: {} }), ({ deleted }): KvReply => ({
        _tag: "Deleted",
        deleted
      }))
    : Effect.map(
        keys.put({
          params: { key },
          query: condition?._tag === "IfAbsent" ? { ifAbsent: "true" } : query,
          headers: {},
          payload: command.value
        }),
        ({ body }): KvReply => ({ _tag: "Written", revision: body.revision })
      )
}

/** The failures that the API declares. */
type Declared = typeof ApiError.WriteFailure.Type | typeof ApiError.NotFound.Type
type Failure = Declared | Endpoint.RequestFailed

/** Whether another node may succeed. */
const isNodeFailure = (failure: Failure): boolean =>
  !("error" in failure) || failure.error === "Unavailable" || failure.error === "OutcomeUnknown"

const canRetry = (failure: Failure, isWrite: boolean): boolean =>
  "error" in failure
    ? failure.error === "Unavailable"
    : failure.kind === "NotSent" || (failure.kind === "NoAnswer" && !isWrite)

const errorOf = (failure: Failure, isWrite: boolean): KvError.KvError =>
  KvError.because(reasonOf(failure, isWrite))

const reasonOf = (failure: Failure, isWrite: boolean): KvError.KvErrorReason => {
  const { message: detail } = failure
  if (!("error" in failure) && failure.kind === "Refused") return new KvError.Refused({ detail })
  if (!("error" in failure))
    return isWrite && failure.kind === "NoAnswer"
      ? new KvError.OutcomeUnknown({ detail })
      : new KvError.Unavailable({ detail })
  switch (failure.error) {
    case "ValueTooLarge":
      return new KvError.ValueTooLarge({ bytes: failure.sizeBytes, maxBytes: failure.limitBytes })
    case "OutcomeUnknown": {
      const { index, term } = failure
      return new KvError.OutcomeUnknown({
        detail,
        ...(index === undefined ? {} : { index }),
        ...(term === undefined ? {} : { term })
      })
    }
    case "Forbidden":
      return new Forbidden({ role: failure.role, needed: failure.needed })
    case "StoreFull":
      return new KvError.StoreFull()
    case "BadRequest":
      return failure.in === "key" ? new KvError.KeyInvalid({ detail }) : new KvError.Refused({ detail })
    default:
      return new KvError.Unavailable({ detail })
  }
}
