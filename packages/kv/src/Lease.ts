/**
 * Leases, which tie keys to the life of a process.
 *
 * A lease expires unless it is renewed within its time to live (TTL), and the store then deletes the keys
 * that were written with it. So the keys of a process disappear if it crashes or loses its connection.
 * `kv.lease` returns a lease that is renewed in the background, and `whileHeld` stops the work that depends
 * on it when it is lost.
 *
 * **Example**
 *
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
import * as LeaseId from "./internal/store/LeaseId.ts"

/**
 * The id of a lease, as in etcd: a signed 64-bit integer other than 0. The store never generates an id twice.
 *
 * @since 0.1.0
 * @category models
 */
export type Id = bigint

/**
 * Formats an id in hexadecimal without leading zeros, as in JSON, URLs, the CLI and lock keys.
 *
 * @since 0.1.0
 * @category functions
 */
export const formatId: (id: Id) => string = LeaseId.format

/**
 * Parses an id as `formatId` or etcdctl prints it. Returns `undefined` if it is invalid.
 *
 * @since 0.1.0
 * @category functions
 */
export const parseId: (text: string) => Id | undefined = LeaseId.parse

/**
 * A lease that is renewed in the background.
 *
 * @since 0.1.0
 * @category models
 */
export interface Lease {
  /** Pass this as the `lease` option of a put. */
  readonly id: Id
  /**
   * Waits until the lease is lost, and then fails with `LeaseLost`. A lease counts as lost when it has ended,
   * or when it may end soon because no renewal was confirmed in time.
   */
  readonly lost: Effect.Effect<never, KvError.KvError<KvError.LeaseLost>>
}

/**
 * The store's view of a lease.
 *
 * @since 0.1.0
 * @category models
 */
export interface LeaseStatus {
  readonly lease: Id
  readonly ttlMillis: number
  /** The time until the lease expires if it is not renewed. */
  readonly remainingMillis: number
  readonly keys: ReadonlyArray<string>
}

/**
 * Low-level lease operations, for processes that handle renewal themselves.
 *
 * @since 0.1.0
 * @category models
 */
export interface LeaseOperations {
  /**
   * Grants a lease with a TTL from 1 second to 285 years, and returns its id. The lease expires unless it is
   * renewed within its TTL. Fails with `LeaseExists` if you choose an `id` that is in use.
   */
  readonly grant: (
    ttl: Duration.Input,
    options?: { readonly id?: Id | undefined }
  ) => Effect.Effect<Id, KvError.KvError<KvError.WriteReason | KvError.LeaseExists | KvError.TooManyLeases>>
  /** Resets a lease's timer, and returns its TTL in milliseconds. */
  readonly renew: (
    id: Id
  ) => Effect.Effect<number, KvError.KvError<KvError.WriteReason | KvError.LeaseNotFound>>
  /** Revokes a lease, and deletes its keys. */
  readonly revoke: (
    id: Id
  ) => Effect.Effect<void, KvError.KvError<KvError.WriteReason | KvError.LeaseNotFound>>
  /**
   * Returns the remaining time and the keys of a lease. It appends a log entry, and so costs as much as a
   * write.
   */
  readonly get: (
    id: Id
  ) => Effect.Effect<LeaseStatus, KvError.KvError<KvError.WriteReason | KvError.LeaseNotFound>>
  /** The ids of all leases, oldest first. */
  readonly list: Effect.Effect<ReadonlyArray<Id>, KvError.KvError<KvError.ReadReason>>
}

/**
 * Runs an effect for as long as a lease is held. If the lease is lost, it interrupts the effect, and fails
 * with the error of `lease.lost`.
 *
 * It returns only once the effect has finished, including its finalizers.
 *
 * @since 0.1.0
 * @category functions
 */
export const whileHeld = <A, E, R, Lost>(
  lease: { readonly lost: Effect.Effect<never, Lost> },
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E | Lost, R> =>
  // `Fiber.interrupt` waits until the effect has ended. That matters because a caller such as `Lock.withLock`
  // revokes the lease next, and another process could otherwise get the lock while the effect is still
  // running.
  Effect.acquireUseRelease(
    Effect.forkChild(effect),
    (fiber) => Effect.raceFirst(Fiber.join(fiber), lease.lost),
    Fiber.interrupt
  )
