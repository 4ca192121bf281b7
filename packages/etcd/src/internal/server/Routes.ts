/**
 * Wraps the handler of each method of the etcd API in a _route_, which adds what all calls have in common.
 * Both protocols, gRPC and the JSON gateway, call only these routes. `Handlers.ts` has the types.
 *
 * A route does the following:
 *
 * 1. It refuses the call without running the handler if the client's certificate does not allow the method,
 *    if the call requires a leader and the node is cut off, or if too many calls are open.
 * 2. It ends a call that could otherwise last forever, such as a watch, when the server stops. If the call
 *    requires a leader, it also ends when the node is cut off. The client can then try another node.
 * 3. It records the call in the metrics, and logs a defect of the handler.
 *
 * A node is _cut off_ when it has had no leader, or has been unable to serve, for a few seconds (see
 * `Backend.ts`). A call _requires a leader_ if its client has sent etcd's header `hasleader`.
 *
 * The permissions of etcd's users are not checked here, but by the handlers, with `Access.ts`.
 */
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import { Forbidden } from "@effect-raft/core/RaftError"
import { ErrorText } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import * as Stream from "effect/Stream"
import * as EtcdError from "../protocol/EtcdError.ts"
import * as Methods from "../protocol/Methods.ts"
import type { Call, Handlers, Peer, Route, Routes } from "./Handlers.ts"

/**
 * The most calls and streams that may be open, for all clients together. gRPC's health checks have a separate
 * limit of the same size.
 */
const maxCalls = 16_384

// These two metrics have the names and attributes that they have in etcd.
const callsTotal = Metric.counter("grpc_server_handled_total", {
  description: "Completed etcd API calls and streams, by method and gRPC status",
  incremental: true
})

const callSeconds = Metric.histogram("grpc_server_handling_seconds", {
  description: "Time from an etcd API request to its response, in seconds, excluding streams",
  boundaries: [0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5]
})

/** The value of the attribute `grpc_type` for each kind of method. */
const grpcTypes = { Unary: "unary", Stream: "server_stream", Duplex: "bidi_stream" }

/**
 * The unary methods that wait for another client to release a lock. That can take any time, so their calls
 * are ended like streams when the server stops or the node is cut off.
 */
const blockingMethods: ReadonlyArray<Methods.Name> = ["Lock", "Campaign"]

export interface Options {
  readonly nodeId: string
  /** Open while the node is cut off. */
  readonly cutOff: Latch.Latch
  /** Opens when the server begins to stop. */
  readonly stopping: Latch.Latch
}

/** What the routes of one server share. */
interface Server extends Options {
  readonly context: Context.Context<never>
  readonly clock: Clock.Clock
  /**
   * The numbers of calls that have begun and not ended. Health checks are counted separately, because they
   * need no certificate. Otherwise an unauthenticated client could use up the limit for all other calls.
   */
  readonly openCounts: { calls: number; healthChecks: number }
  /** Open while both counts are zero. */
  readonly idle: Latch.Latch
}

type UnaryHandler = (request: object, call: Call) => Effect.Effect<object, EtcdError.EtcdError>
/** `input` is the stream of requests for a `Duplex` method, and the only request for a `Stream` method. */
type StreamHandler = (input: object, call: Call) => Stream.Stream<object, EtcdError.EtcdError>

/**
 * Returns the routes of all methods, and `idle`, which waits until no call is open. A stopping server uses
 * `idle` to let its calls finish.
 */
export const make = Effect.fnUntraced(function* (handlers: Handlers, options: Options) {
  const server: Server = {
    ...options,
    context: yield* Effect.context(),
    clock: yield* Effect.clockWith(Effect.succeed),
    openCounts: { calls: 0, healthChecks: 0 },
    idle: yield* Latch.make(true)
  }
  const makeRoute = (name: Methods.Name): Route =>
    Methods.methods[name].kind === "Unary"
      ? makeUnaryRoute(server, name, handlers[name] as UnaryHandler)
      : makeStreamRoute(server, name, handlers[name] as StreamHandler)
  const routes = Record.fromEntries(Methods.names.map((name) => [name, makeRoute(name)])) as Routes
  return { routes, idle: server.idle.await }
})

const makeUnaryRoute = (server: Server, name: Methods.Name, handle: UnaryHandler): Route => {
  const { clock, context } = server
  const { beginCall, callSecondsOfMethod, endCall } = makeCallTracker(server, name)
  const isBlocking = blockingMethods.includes(name)
  return {
    unary: (request, call) =>
      Effect.suspend(() => {
        const startNanos = clock.monotonicTimeNanosUnsafe()
        const refusal = beginCall(call)
        // The handler is suspended so that `endCall` runs even if the handler throws.
        const handled =
          refusal === undefined ? Effect.suspend(() => handle(request, call)) : Effect.fail(refusal)
        const response = isBlocking ? Effect.raceFirst(handled, awaitForcedEnd(server, call)) : handled
        return Effect.onExit(response, (exit) => {
          const seconds = Number(clock.monotonicTimeNanosUnsafe() - startNanos) / 1e9
          callSecondsOfMethod.updateUnsafe(seconds, context)
          return endCall(exit)
        })
      })
  }
}

const makeStreamRoute = (server: Server, name: Methods.Name, handle: StreamHandler): Route => {
  const { kind } = Methods.methods[name]
  const { beginCall, endCall } = makeCallTracker(server, name)
  const respond = (requests: Stream.Stream<object, EtcdError.EtcdError>, call: Call) =>
    kind === "Duplex"
      ? Stream.suspend(() => handle(requests, call))
      : Stream.flatMap(Stream.take(requests, 1), (request) => handle(request, call))
  return {
    stream: (requests, call, send) =>
      Stream.suspend(() => {
        const refusal = beginCall(call)
        const responses = refusal === undefined ? respond(requests, call) : Stream.fail(refusal)
        return send(responses).pipe(
          Stream.interruptWhen(awaitForcedEnd(server, call)),
          Stream.onExit(endCall)
        )
      })
  }
}

/** Fails as soon as a stream or a blocking call has to end. It never succeeds. */
const awaitForcedEnd = (
  { cutOff, stopping }: Server,
  call: Call
): Effect.Effect<never, EtcdError.EtcdError> =>
  Effect.raceFirst(
    Effect.andThen(stopping.await, Effect.fail(EtcdError.stopped)),
    call.requiresLeader ? Effect.andThen(cutOff.await, Effect.fail(EtcdError.noLeader)) : Effect.never
  )

/** Keeps the counts and metrics of one method's calls. Each `beginCall` must be followed by one `endCall`. */
const makeCallTracker = ({ context, cutOff, idle, nodeId, openCounts }: Server, name: Methods.Name) => {
  const { kind, role, service } = Methods.methods[name]
  // gRPC's health checks are the only methods that anyone may call.
  const isHealthCheck = role === "anyone"
  const category = isHealthCheck ? "healthChecks" : "calls"
  const { callSecondsOfMethod, countCall } = makeMethodMetrics(context, {
    // The health check's method `Watch` is listed as "Watch/health", because etcd has a `Watch` too.
    grpc_method: name.split("/")[0]!,
    grpc_service: service,
    grpc_type: grpcTypes[kind],
    node: nodeId
  })

  /**
   * Counts a call as open, and returns the error with which it must be refused, if any. A refused call is
   * counted too, so it also needs `endCall`.
   */
  const beginCall = (call: Call): EtcdError.EtcdError | undefined => {
    openCounts[category] += 1
    idle.closeUnsafe()
    const overload = openCounts[category] > maxCalls ? EtcdError.tooManyRequests : undefined
    if (isHealthCheck) return overload
    if (call.refusal !== undefined) return call.refusal
    if (call.requiresLeader && cutOff.isOpen()) return EtcdError.noLeader
    return checkRole(call, role) ?? overload
  }

  /** Counts a call as ended, and returns an Effect that logs its defect, if it has one. */
  const endCall = (exit: Exit.Exit<unknown, EtcdError.EtcdError>): Effect.Effect<void> => {
    openCounts[category] -= 1
    if (openCounts.calls + openCounts.healthChecks === 0) idle.openUnsafe()
    if (Exit.isSuccess(exit)) {
      countCall("OK")
      return Effect.void
    }
    countCall(EtcdError.nameOf(statusOf(exit.cause).code))
    if (!Cause.hasDies(exit.cause)) return Effect.void
    const cause = Cause.squash(exit.cause)
    return Effect.logError(
      ErrorText.format({ message: `The etcd call ${name} failed: ${String(cause)}`, cause })
    )
  }

  return { beginCall, endCall, callSecondsOfMethod }
}

/** The metrics of one method, whose `attributes` they all have. */
const makeMethodMetrics = (context: Context.Context<never>, attributes: Record<string, string>) => {
  /** A counter is created when the first call ends with its status code. */
  const countersByCode: Record<string, Metric.Counter<number>> = {}
  const countCall = (code: string): void => {
    countersByCode[code] ??= Metric.withAttributes(callsTotal, { grpc_code: code, ...attributes })
    countersByCode[code].updateUnsafe(1, context)
  }
  return { countCall, callSecondsOfMethod: Metric.withAttributes(callSeconds, attributes) }
}

/**
 * Returns an error if the role in the client's certificate does not include the `needed` one. Without TLS a
 * client has no role, and passes this check.
 */
export const checkRole = (
  { role }: Peer,
  needed: CertificateRole.CertificateRole
): EtcdError.EtcdError | undefined =>
  role === undefined || CertificateRole.includes(role, needed)
    ? undefined
    : EtcdError.own("PermissionDenied", new Forbidden({ role, needed }).message)

/**
 * The gRPC status of a call that did not succeed: its error if it has one, Internal for a defect, and
 * Canceled for an interruption.
 */
export const statusOf = (cause: Cause.Cause<EtcdError.EtcdError>): EtcdError.EtcdError =>
  Option.getOrElse(Cause.findErrorOption(cause), () => (Cause.hasDies(cause) ? internalError : canceled))

const internalError = EtcdError.own(
  "Internal",
  "the call failed because of a bug, and may have taken effect; see the node's log"
)
const canceled = EtcdError.make("Canceled", "context canceled")
