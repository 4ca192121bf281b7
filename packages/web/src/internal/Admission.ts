/** Who may use a served contract, how much of it, and for how long. HTTP and the socket share these limits. */
import * as Caller from "@effect-raft/core/Caller"
import * as ByteSize from "effect/ByteSize"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"
import * as HttpIncomingMessage from "effect/http/HttpIncomingMessage"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import type { ApiError } from "../ApiError.ts"
import { hideDefect } from "./Calls.ts"
import * as Errors from "./Errors.ts"

/** Completes when the server closes. A live query or a socket does not end by itself, so a drain must end it. */
export const Closing = Context.Reference<Effect.Effect<void>>("@effect-raft/web/Closing", {
  defaultValue: () => Effect.never
})

/** The size of a command's JSON. By default that of `maxCommandBytes`. */
export const maxBodyBytes = Effect.map(HttpIncomingMessage.MaxBodySize, (limit) =>
  limit === undefined ? 1024 * 1024 : ByteSize.toNumberUnsafe(limit)
)

export const defaultLimits = {
  sockets: 10_000,
  socketsPerCaller: 32,
  calls: 2048,
  callsPerCaller: 256,
  subscriptions: 50_000,
  subscriptionsPerCaller: 1024,
  callsPerSocket: 256
}

interface Settings {
  readonly caller: (request: HttpServerRequest) => Effect.Effect<Caller.Caller, ApiError>
  readonly origins: ReadonlyArray<string> | undefined
  readonly limits: typeof defaultLimits
  readonly maxAgeMillis: number
  /** The Scope of the layer that serves the contract. */
  readonly scope: Scope.Scope
  /** Waits for a time slice. Sockets and live queries open and close by the thousand, and heartbeats must not wait for all. */
  readonly awaitTurn: Effect.Effect<void>
}

/**
 * Counts a use once for each `unitBytes` of its input, so that the limits also bound memory. Anonymous
 * callers cannot be told apart, so together they get half of the total.
 */
const makeCounter = (what: string, maxTotal: number, maxPerCaller: number, unitBytes = Infinity) => {
  const counts = new Map<string | null, number>()
  let total = 0
  const add = (id: string | null, change: number) => {
    total += change
    const count = (counts.get(id) ?? 0) + change
    if (count === 0) counts.delete(id)
    else counts.set(id, count)
  }
  const acquire = ({ id }: Caller.Caller, inputBytes: number) =>
    Effect.suspend(() => {
      const max = id === null ? Math.ceil(maxTotal / 2) : maxPerCaller
      if ((counts.get(id) ?? 0) >= max)
        return Effect.fail(
          Errors.make(
            429,
            `This caller may have at most ${max} ${what} at a time, or fewer large ones; end one first`
          )
        )
      if (total >= maxTotal)
        return Effect.fail(
          Errors.make(503, `This server has too many ${what}; retry, here or at another server`)
        )
      const weight = Math.max(1, Math.ceil(inputBytes / unitBytes))
      add(id, weight)
      return Effect.succeed(weight)
    })
  const release =
    ({ id }: Caller.Caller) =>
    (weight: number) =>
      Effect.sync(() => add(id, -weight))
  return {
    /** Counts until the Scope closes. */
    scoped: (caller: Caller.Caller, inputBytes = 0) =>
      Effect.acquireRelease(acquire(caller, inputBytes), release(caller)),
    /** Counts while `use` runs. */
    during: <A, E, R>(caller: Caller.Caller, inputBytes: number, use: Effect.Effect<A, E, R>) =>
      Effect.acquireUseRelease(acquire(caller, inputBytes), () => use, release(caller))
  }
}

export type Admission = ReturnType<typeof make>

export const make = ({ awaitTurn, caller, limits, maxAgeMillis, origins, scope }: Settings) => {
  /** CORS does not apply to a WebSocket. A browser names the origin of each socket and POST. */
  const isOriginAllowed = ({ headers: { host, origin } }: HttpServerRequest) =>
    origin === undefined || (origins ?? [`http://${host}`, `https://${host}`]).includes(origin)

  const authenticate = (request: HttpServerRequest): Effect.Effect<Caller.Caller, ApiError> =>
    isOriginAllowed(request)
      ? Effect.suspend(() => caller(request)).pipe(
          // Only the id is taken, so that no mistake in the application makes an operator of a web user.
          Effect.flatMap(({ id }) =>
            id === null || typeof id === "string"
              ? Effect.succeed(Caller.web(id))
              : Effect.die(new Error("expected Caller.web(id), with a string or null"))
          ),
          Effect.catchDefect((defect) => hideDefect("The option caller", defect))
        )
      : Effect.fail(Errors.make(403, "The page's origin is not among the server's `origins`"))

  const countCall = makeCounter("calls", limits.calls, limits.callsPerCaller, 64 * 1024).during

  return {
    authenticate,
    awaitTurn,
    maxAgeMillis,
    callsPerSocket: limits.callsPerSocket,
    /** Completes when a socket or stream must end. The jitter spreads the pages that have connected together. */
    expired: Effect.raceFirst(
      Effect.flatMap(Random.nextBetween(0.9, 1), (share) => Effect.sleep(share * maxAgeMillis)),
      Effect.andThen(Effect.flatten(Closing), awaitTurn)
    ),
    countSocket: makeCounter("sockets", limits.sockets, limits.socketsPerCaller).scoped,
    countCall,
    /** A proposal cannot be taken back, so a command counts until it ends, even if its caller has left. */
    runCommand: <A, E>(sender: Caller.Caller, inputBytes: number, command: Effect.Effect<A, E>) =>
      countCall(sender, inputBytes, command).pipe(
        Effect.forkIn(scope, { startImmediately: true }),
        Effect.flatMap(Fiber.join)
      ),
    countSubscription: makeCounter("live queries", limits.subscriptions, limits.subscriptionsPerCaller, 1024)
      .scoped
  }
}
