/**
 * Expires leases that were not renewed: the leader proposes the command `LeaseExpire` when the next one is due.
 *
 * While there are leases, it also proposes it once a second. A term counts only up to its last entry, so
 * otherwise the time of an idle cluster would be lost with each election.
 *
 * Only the log's time counts, so the command removes nothing if it comes too early, and another node may propose it too.
 */
import type { RaftError } from "@effect-raft/core/RaftError"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { minTtlMillis } from "./store/Leases.ts"

/** The time between two commands while there are leases. A lease that is granted during a pause is not due at its end. */
const longestPauseMillis = minTtlMillis

/** The log's time can be slower than the clock. */
const shortestPauseMillis = 20

/** The methods of `KvMachine` that are needed. */
export interface Methods {
  readonly NextExpiry: (
    payload: {},
    options: { readonly consistency: "stale" }
  ) => Effect.Effect<number, RaftError>
  readonly LeaseExpire: (
    payload: {},
    options: { readonly exactlyOnce: false }
  ) => Effect.Effect<void, RaftError>
}

/** Run it on the leader. */
export const run = (machine: Methods): Effect.Effect<never, RaftError> =>
  Effect.gen(function* () {
    const read = machine.NextExpiry({}, { consistency: "stale" })
    while (true) {
      let remainingMillis = yield* read
      if (remainingMillis !== Infinity) {
        // Leases must expire also while clients have taken all sessions.
        yield* machine.LeaseExpire({}, { exactlyOnce: false })
        remainingMillis = yield* read
      }
      // With 0, more leases have expired than one command removes.
      if (remainingMillis > 0)
        yield* Effect.sleep(Math.min(Math.max(remainingMillis, shortestPauseMillis), longestPauseMillis))
    }
  }).pipe(Effect.retry(Schedule.spaced(longestPauseMillis)), Effect.annotateLogs({ fiber: "leaseExpiry" }))
