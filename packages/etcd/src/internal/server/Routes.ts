/**
 * What holds for every call, in gRPC and in JSON: the role, the bounds, the leader, the shutdown and the
 * metrics.
 */
import * as CertificateRole from "@effect-raft/core/CertificateRole"
import { Forbidden } from "@effect-raft/core/RaftError"
import { ErrorText } from "@effect-raft/core/unstable"
import * as Cause from "effect/Cause"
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

/** The most calls and streams of all clients together. */
const maxCalls = 16_384

const callsTotal = Metric.counter("grpc_server_handled_total", {
  description: "Completed etcd API calls and streams, by method and gRPC status",
  incremental: true
})

const callSeconds = Metric.histogram("grpc_server_handling_seconds", {
  description: "Time from an etcd API request to its response, in seconds, excluding streams",
  boundaries: [0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5]
})

export interface Options {
  readonly nodeId: string
  /** Open while the node has had no leader for some time. */
  readonly cutOff: Latch.Latch
  readonly stopping: Latch.Latch
}

/** Why a client's certificate does not allow something. */
export const checkRole = (
  { role }: Peer,
  needed: CertificateRole.CertificateRole
): EtcdError.EtcdError | undefined =>
  role === undefined || CertificateRole.includes(role, needed)
    ? undefined
    : EtcdError.own("PermissionDenied", new Forbidden({ role, needed }).message)

/** The status for a call that has failed. */
export const statusOf = (cause: Cause.Cause<EtcdError.EtcdError>): EtcdError.EtcdError =>
  Option.getOrElse(Cause.findErrorOption(cause), () => (Cause.hasDies(cause) ? internal : canceled))

const internal = EtcdError.own(
  "Internal",
  "the call failed because of a bug, and may have taken effect; see the node's log"
)
const canceled = EtcdError.make("Canceled", "context canceled")

const grpcTypes = { Unary: "unary", Stream: "server_stream", Duplex: "bidi_stream" }

/** These wait for other clients, so they end like streams. */
const blocking: ReadonlyArray<Methods.Name> = ["Lock", "Campaign"]

export const make = Effect.fnUntraced(function* (handlers: Handlers, options: Options) {
  const context = yield* Effect.context()
  const clock = yield* Effect.clockWith(Effect.succeed)
  // Health checks need no certificate, so they must not take the places of other calls.
  const open = { calls: 0, checks: 0 }
  const idle = yield* Latch.make(true)

  const routeOf = (name: Methods.Name): Route => {
    const { kind, role, service } = Methods.methods[name]
    const group = role === "anyone" ? "checks" : "calls"
    const attributes = {
      grpc_method: name.split("/")[0]!,
      grpc_service: service,
      grpc_type: grpcTypes[kind],
      node: options.nodeId
    }
    const counters: Record<string, Metric.Counter<number>> = {}
    const count = (grpc_code: string) =>
      (counters[grpc_code] ??= Metric.withAttributes(callsTotal, { grpc_code, ...attributes })).updateUnsafe(
        1,
        context
      )
    const seconds = Metric.withAttributes(callSeconds, attributes)

    const checkCall = (call: Call) => {
      if (role === "anyone") return open.checks > maxCalls ? EtcdError.tooManyRequests : undefined
      if (call.requiresLeader && options.cutOff.isOpen()) return call.refusal ?? EtcdError.noLeader
      return (
        call.refusal ??
        checkRole(call, role) ??
        (open.calls > maxCalls ? EtcdError.tooManyRequests : undefined)
      )
    }
    const ended = (exit: Exit.Exit<unknown, EtcdError.EtcdError>): Effect.Effect<void> | undefined => {
      open[group] -= 1
      if (open.calls + open.checks === 0) idle.openUnsafe()
      if (Exit.isSuccess(exit)) {
        count("OK")
        return undefined
      }
      count(EtcdError.nameOf(statusOf(exit.cause).code))
      if (!Cause.hasDies(exit.cause)) return undefined
      const cause = Cause.squash(exit.cause)
      return Effect.logError(
        ErrorText.format({ message: `The etcd call ${name} failed: ${String(cause)}`, cause })
      )
    }
    const endOf = (call: Call): Effect.Effect<never, EtcdError.EtcdError> =>
      Effect.raceFirst(
        Effect.andThen(options.stopping.await, Effect.fail(EtcdError.stopped)),
        call.requiresLeader
          ? Effect.andThen(options.cutOff.await, Effect.fail(EtcdError.noLeader))
          : Effect.never
      )

    if (kind === "Unary") {
      const handle = handlers[name] as Extract<Route, { unary: unknown }>["unary"]
      const isBlocking = blocking.includes(name)
      return {
        unary: (request, call) =>
          Effect.suspend(() => {
            open[group] += 1
            idle.closeUnsafe()
            const startNanos = clock.monotonicTimeNanosUnsafe()
            const refusal = checkCall(call)
            const handled =
              refusal === undefined ? Effect.suspend(() => handle(request, call)) : Effect.fail(refusal)
            return Effect.onExit(isBlocking ? Effect.raceFirst(handled, endOf(call)) : handled, (exit) => {
              seconds.updateUnsafe(Number(clock.monotonicTimeNanosUnsafe() - startNanos) / 1e9, context)
              return ended(exit) ?? Effect.void
            })
          })
      }
    }
    const handle = handlers[name] as (input: object, call: Call) => Stream.Stream<object, EtcdError.EtcdError>
    return {
      stream: (requests, call, send) =>
        Stream.suspend(() => {
          open[group] += 1
          idle.closeUnsafe()
          const refusal = checkCall(call)
          const responses =
            refusal !== undefined
              ? Stream.fail(refusal)
              : kind === "Duplex"
                ? Stream.suspend(() => handle(requests, call))
                : Stream.flatMap(Stream.take(requests, 1), (request) => handle(request, call))
          return send(responses).pipe(
            Stream.interruptWhen(endOf(call)),
            Stream.onExit((exit) => ended(exit) ?? Effect.void)
          )
        })
    }
  }

  const routes = Record.fromEntries(Methods.names.map((name) => [name, routeOf(name)])) as Routes
  return { routes, /** Waits until no call is open. */ idle: idle.await }
})
