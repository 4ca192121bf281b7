/**
 * A lease that a program holds: keys that are deleted when the program has crashed or has lost the connection.
 *
 * @example
 * ```ts
 * import { Effect } from "effect"
 * import { Lease } from "@effect-raft/kv"
 * import { Kv, putText } from "@effect-raft/kv/Kv"
 *
 * const worker = Effect.gen(function* () {
 *   const lease = yield* (yield* Kv).lease("10 seconds")
 *   yield* putText("workers/7", "10.0.0.7:8080", { lease: lease.id })
 *   return yield* Lease.whileHeld(lease, Effect.never)
 * }).pipe(Effect.scoped)
 * ```
 *
 * @since 0.1.0
 */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as KvError from "./KvError.ts"
import type { Revision } from "./internal/store/Entry.ts"

/**
 * A lease that is renewed in the background.
 *
 * @category models
 * @since 0.1.0
 */
export interface Lease {
  /** For the option `lease` of a put. */
  readonly id: Revision
  /** Never succeeds. Fails when the lease has ended, or may end soon because no renewal was confirmed. */
  readonly lost: Effect.Effect<never, KvError.KvError>
}

/**
 * A lease as the store has it.
 *
 * @category models
 * @since 0.1.0
 */
export interface LeaseStatus {
  readonly lease: Revision
  readonly ttlMillis: number
  /** The time until the lease ends if it is not renewed. */
  readonly remainingMillis: number
  readonly keys: ReadonlyArray<string>
}

/**
 * The operations of a store on leases, for programs that renew them by themselves.
 *
 * @category models
 * @since 0.1.0
 */
export interface LeaseOperations {
  /** Grants a lease of a second to a year, and returns its id. It ends when it is not renewed for so long. */
  readonly grant: (ttl: Duration.Input) => Effect.Effect<Revision, KvError.KvError>
  /** Begins the time of a lease again. */
  readonly renew: (id: Revision) => Effect.Effect<void, KvError.KvError>
  /** Ends a lease, and deletes its keys. */
  readonly revoke: (id: Revision) => Effect.Effect<void, KvError.KvError>
  /** The remaining time and the keys of a lease. Takes an entry of the log, like a write. */
  readonly get: (id: Revision) => Effect.Effect<LeaseStatus, KvError.KvError>
  /** The ids of all leases, the oldest first. */
  readonly list: Effect.Effect<ReadonlyArray<Revision>, KvError.KvError>
}

/**
 * Runs an effect, and interrupts it when the lease is lost. Ends when the effect has ended.
 *
 * @category functions
 * @since 0.1.0
 */
export const whileHeld = <A, E, R>(
  lease: Lease,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E | KvError.KvError, R> =>
  // A race ends before the interrupted effect has ended, and then another process could get a lock too early.
  Effect.acquireUseRelease(
    Effect.forkChild(effect),
    (fiber) => Effect.raceFirst(Fiber.join(fiber), lease.lost),
    Fiber.interrupt
  )
