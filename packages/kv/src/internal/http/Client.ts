/**
 * `KvMachine` through the HTTP API, for a network in which the native protocol does not get through.
 *
 * Over HTTP a client stays with one node while it answers, and asks the next one when it does not. A read is
 * retried after any failure, a write only if it surely did not happen. If its outcome is unknown, a second write
 * might overwrite what another client wrote after the first, so it fails with `OutcomeUnknown`, and the caller
 * decides: read and look, or write on a condition. A node that has not answered within the last second must first
 * answer a preflight, so a machine that is off delays a call by a second and does not fail it.
 */
import * as Monotonic from "@effect-raft/core/Monotonic"
import { toMillis } from "@effect-raft/core/RaftConfig"
import * as RaftError from "@effect-raft/core/RaftError"
import type { Channel } from "@effect-raft/core/StateMachine"
import * as Endpoint from "@effect-raft/node/Endpoint"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Redacted from "effect/Redacted"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import type * as ApiError from "./ApiError.ts"
import { KvApi } from "./KvApi.ts"
import * as Refusals from "./Refusals.ts"
import * as Subscriptions from "./Subscriptions.ts"

/**
 * The options of a client.
 *
 * @category options
 * @since 0.1.0
 */
export interface ClientOptions {
  /** URLs of the nodes' HTTP APIs, such as `http://127.0.0.1:7101`. */
  readonly endpoints: ReadonlyArray<string>
  /**
   * The id of the cluster, as in its status. Nodes of other clusters refuse the client, also those of a restored or recovered one.
   * Default: that of the first node that answers.
   */
  readonly clusterId?: string | undefined
  /** Who the client is, for a store with authentication. Without TLS, the password is sent in plain text. */
  readonly user?: { readonly name: string; readonly password: string | Redacted.Redacted } | undefined
  /** The timeout of a call, including all attempts. Default: 10 seconds. */
  readonly timeout?: Duration.Input | undefined
  /** The timeout for one node. It must be longer than the node's `requestTimeout`. Default: 5 seconds. */
  readonly attemptTimeout?: Duration.Input | undefined
}

/** When a node has left a call unanswered for this time, later calls go to another node. Less than the second after which `Lease` stops. */
const silentMillis = 900

export const make = Effect.fnUntraced(function* (options: ClientOptions) {
  const attemptTimeoutMillis = yield* toMillis("attemptTimeout", options.attemptTimeout ?? "5 seconds")
  const timeoutMillis = yield* toMillis("timeout", options.timeout ?? "10 seconds")
  const pin = { clusterId: options.clusterId }
  const endpoints = yield* Effect.forEach(options.endpoints, (url) =>
    Effect.map(Endpoint.make(KvApi, url, pin), explained)
  ).pipe(Effect.updateService(HttpClient.HttpClient, (client) => asUser(client, options.user)))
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
    call: (api: Endpoint.Client<typeof KvApi>) => Effect.Effect<A, E | Endpoint.Undeclared>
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

  const errorOf = (failure: Failure, isWrite: boolean) =>
    new RaftError.RaftError({ reason: reasonOf(failure, isWrite, timeoutMillis) })

  return {
    propose: (payload) =>
      Effect.mapError(
        request(true, ({ machine }) => machine.propose({ payload })),
        (failure) => errorOf(failure, true)
      ),
    query: (payload, { consistency = "linearizable" } = {}) =>
      Effect.mapError(
        request(false, ({ machine }) => machine.ask({ query: { consistency }, payload })),
        (failure) => errorOf(failure, false)
      ),
    subscribe: Subscriptions.make({ endpoints, attemptTimeoutMillis, timeoutMillis, pauses })
  } satisfies Channel
})

const asUser = (client: HttpClient.HttpClient, user: ClientOptions["user"]): HttpClient.HttpClient =>
  user === undefined
    ? client
    : HttpClient.mapRequest(client, HttpClientRequest.basicAuth(user.name, user.password))

/** A node of another state machine has only the admin API. */
const explained = ({ request, url }: Endpoint.Endpoint<typeof KvApi>): Endpoint.Endpoint<typeof KvApi> => ({
  url,
  request: (call, timeout) =>
    Effect.mapError(request(call, timeout), (failure) =>
      failure instanceof Endpoint.RequestFailed && failure.status === 404
        ? new Endpoint.RequestFailed({
            url,
            kind: "Refused",
            detail: `it does not serve the store's HTTP API (${failure.detail})`
          })
        : failure
    )
})

/** From 5 ms to half a second, each different, so that clients that failed together do not return together. */
const pauses = Schedule.exponential(5).pipe(
  Schedule.modifyDelay(({ duration }) => Effect.succeed(Duration.min(duration, Duration.millis(500)))),
  Schedule.jittered
)

/** The failures that the API declares. */
type Declared = ApiError.WriteFailure
type Failure = Declared | Endpoint.RequestFailed

/** Whether another node may succeed. */
const isNodeFailure = (failure: Failure): boolean =>
  !("error" in failure) || failure.error === "Unavailable" || failure.error === "OutcomeUnknown"

const canRetry = (failure: Failure, isWrite: boolean): boolean =>
  "error" in failure
    ? failure.error === "Unavailable"
    : failure.kind === "NotSent" || (failure.kind === "NoAnswer" && !isWrite)

const reasonOf = (failure: Failure, isWrite: boolean, waitedMillis: number): RaftError.RaftErrorReason => {
  const { message: detail } = failure
  const refused = () => new RaftError.Unreachable({ detail, waitedMillis: 0 })
  if (!("error" in failure)) {
    if (failure.kind === "Refused") return refused()
    return isWrite && failure.kind === "NoAnswer"
      ? new RaftError.OutcomeUnknown({ detail })
      : new RaftError.Unreachable({ detail, waitedMillis })
  }
  switch (failure.error) {
    case "ValueTooLarge":
      return new RaftError.CommandTooLarge({ bytes: failure.sizeBytes, maxBytes: failure.limitBytes })
    case "OutcomeUnknown":
      return Schema.decodeSync(RaftError.OutcomeUnknown)({ ...failure, _tag: "OutcomeUnknown", detail })
    case "Forbidden":
      return new RaftError.Forbidden({ role: failure.role, needed: failure.needed })
    case "Unauthenticated":
    case "InvalidCredentials":
    case "PermissionDenied":
      return new RaftError.AccessDenied({ kind: failure.error, detail })
    case "BadRequest":
      return refused()
    default:
      return new RaftError.Unreachable({ detail, waitedMillis })
  }
}
