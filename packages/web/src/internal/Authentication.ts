/**
 * Finds the web user of a request: for the routes and the socket of a contract, and for the application's own
 * routes.
 */
import * as Caller from "@effect-raft/core/Caller"
import { RaftError } from "@effect-raft/core/RaftError"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Semaphore from "effect/Semaphore"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import type { ApiError } from "../ApiError.ts"
import * as Errors from "./Errors.ts"
import type { Failures } from "./Failures.ts"
import type * as Refusals from "./Refusals.ts"

/**
 * The option `caller` may look up a session. That happens before any limit for a caller applies, so it has
 * bounds of its own.
 */
const lookups = { concurrency: 256, timeout: "5 seconds" } as const

const loginUnavailable = Errors.make(
  503,
  "The login could not be checked. The call had no effect; retry it on this or another server."
)

export interface Settings {
  readonly caller: (request: HttpServerRequest) => Effect.Effect<Caller.Caller, ApiError | RaftError>
  readonly origins: ReadonlyArray<string> | undefined
}

export const make = ({ caller, origins }: Settings, report: Refusals.Report, failures: Failures) => {
  const lookingUp = Semaphore.makeUnsafe(lookups.concurrency)
  const failLookup = (reason: string) =>
    Effect.andThen(report("login", `could not check a login: ${reason}`), Effect.fail(loginUnavailable))

  /** A lookup that fails never makes a caller anonymous, which would look like a logout. */
  const findCaller = (request: HttpServerRequest): Effect.Effect<Caller.Caller, ApiError> => {
    const lookup = caller(request)
    // A result that is already there needs no timer.
    if (Exit.isExit(lookup) && Exit.isSuccess(lookup)) return Effect.succeed(lookup.value as Caller.Caller)
    return lookingUp.withPermit(lookup).pipe(
      Effect.catch((error) => (error instanceof RaftError ? failLookup(error.message) : Effect.fail(error))),
      Effect.timeoutOrElse({
        duration: lookups.timeout,
        orElse: () => failLookup(`it took more than ${lookups.timeout}`)
      })
    )
  }

  /** CORS does not apply to a WebSocket. A browser names the origin of each socket and POST. */
  const isOriginAllowed = ({ headers: { host, origin } }: HttpServerRequest) =>
    origin === undefined || (origins ?? [`http://${host}`, `https://${host}`]).includes(origin)

  return (request: HttpServerRequest): Effect.Effect<Caller.Caller, ApiError> =>
    isOriginAllowed(request)
      ? Effect.suspend(() => findCaller(request)).pipe(
          // Only the id is taken, so that no mistake in the application makes an operator of a web user.
          Effect.flatMap(({ id }) =>
            id === null || typeof id === "string"
              ? Effect.succeed(Caller.web(id))
              : Effect.die(new Error("expected Caller.web(id), with a string or null"))
          ),
          Effect.catchDefect((defect) => failures.hideDefect("The `caller` option", defect))
        )
      : Effect.fail(Errors.make(403, "The page's origin is not among the server's `origins`"))
}
