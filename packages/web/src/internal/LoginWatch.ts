/**
 * Keeps a subscriber (a WebSocket or an event stream) from outliving its login. `Admission` gives each one a
 * watch, which repeats the lookup of its caller with the request that has opened it.
 *
 * A lookup that finds the same caller grants a _lease_ of ten seconds. Only under a lease may the subscriber
 * make calls and get answers. A lookup that finds someone else, or nobody, ends the subscriber. A lookup that
 * fails proves neither, so it is repeated, and the lease may run out meanwhile.
 *
 * Leases are renewed in the background, each at its own time. If they were renewed on demand, the first write
 * after a pause would cause a lookup for every open page at once.
 */
import type { Caller } from "@effect-raft/core/Caller"
import { Monotonic } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import { HttpServerRequest } from "effect/http/HttpServerRequest"
import type { ApiError } from "../ApiError.ts"
import { loginUnavailable, lookupLimits } from "./Authentication.ts"

const leaseMillis = 10_000

/** The time between two lookups. It leaves a lookup two seconds to renew the lease before that runs out. */
export const renewalMillis = 8_000

/** The pause after the first failed lookup. It doubles up to `renewalMillis`, to spare a struggling store. */
const retryMillis = 1_000

export interface LoginWatch {
  /** Renews the lease for as long as it runs, and completes when the login has ended. */
  readonly run: Effect.Effect<void>
  /**
   * Must succeed before each call and each answer. Without a lease, it waits for one as long as an HTTP
   * request would wait for its lookup. Then it fails with 503, after which a page keeps its answers, and
   * sends its commands again.
   */
  readonly awaitLease: Effect.Effect<void, ApiError>
}

/** A visitor has no login that could end. */
const anonymous: LoginWatch = { run: Effect.never, awaitLease: Effect.void }

interface Settings {
  readonly authenticate: (request: HttpServerRequest) => Effect.Effect<Caller, ApiError>
  /** Yields a different time up to `renewalMillis` for each watch, since pages often connect together. */
  readonly nextFirstRenewalMillis: Effect.Effect<number>
  /** Waits for a time slice, because many renewals are due at once after the event loop has stalled. */
  readonly awaitSlice: Effect.Effect<void>
}

/** Returns the function that makes the watch for the current request, whose `caller` was just looked up. */
export const make = ({ authenticate, awaitSlice, nextFirstRenewalMillis }: Settings) =>
  Effect.fnUntraced(function* (caller: Caller): Effect.fn.Return<LoginWatch, never, HttpServerRequest> {
    if (caller.id === null) return anonymous
    const request = yield* HttpServerRequest
    const clock = yield* Clock.Clock
    const nowMillis = () => Monotonic.millisOf(clock)
    let leaseEndMillis = nowMillis() + leaseMillis
    const hasLease = () => nowMillis() < leaseEndMillis
    /** Released at each renewal. It never stays open. */
    const renewed = Latch.makeUnsafe()

    // In the request's Scope, whatever the lookups acquire would pile up until the subscriber ends.
    const lookUp = Effect.match(Effect.scoped(Effect.suspend(() => authenticate(request))), {
      onSuccess: ({ id }) => (id === caller.id ? "valid" : "ended"),
      onFailure: ({ status }) => (status === 401 || status === 403 ? "ended" : "unknown")
    })

    const run = Effect.gen(function* () {
      let dueMillis = nowMillis() + (yield* nextFirstRenewalMillis)
      let failures = 0
      while (true) {
        yield* Effect.sleep(Math.max(0, dueMillis - nowMillis()))
        yield* awaitSlice
        // Times count from the start of a lookup, because a logout may follow right after that. It also
        // keeps renewals apart that a stalled store has answered together.
        const startMillis = nowMillis()
        switch (yield* lookUp) {
          case "valid":
            leaseEndMillis = startMillis + leaseMillis
            dueMillis = startMillis + renewalMillis
            failures = 0
            yield* renewed.release
            break
          case "unknown":
            dueMillis = startMillis + Math.min(renewalMillis, retryMillis * 2 ** failures)
            failures++
            break
          case "ended":
            leaseEndMillis = -Infinity
            return
        }
      }
    })

    const awaitLease: Effect.Effect<void> = Effect.suspend(() =>
      hasLease() ? Effect.void : Effect.andThen(renewed.await, awaitLease)
    )
    const awaitLeaseOrFail = Effect.timeoutOrElse(awaitLease, {
      duration: lookupLimits.timeout,
      orElse: () => Effect.fail(loginUnavailable)
    })
    // Nearly every call and answer has a lease, and should not pay for a timer.
    return { run, awaitLease: Effect.suspend(() => (hasLease() ? Effect.void : awaitLeaseOrFail)) }
  })
