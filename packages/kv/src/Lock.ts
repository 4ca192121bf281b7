/**
 * Distributed locks: mutual exclusion between processes.
 *
 * Each process that wants the lock writes a key with a lease of its own, `deploy/LEASE`. The lock is held by
 * the process whose key was created first; each of the others waits until the key before its own is deleted
 * or overwritten. This is etcd's recipe with etcd's keys, so `etcdctl lock` and etcd's clients share these
 * locks.
 *
 * A process that was suspended may briefly believe that it still holds a lock that another process has since
 * acquired. So write to this store in transactions with `held.condition`, and give `held.fencingToken` to
 * other systems, which should reject any token lower than the highest they have seen. See
 * docs/guides/store/locks.md.
 *
 * **Example**
 *
 * ```ts
 * import { Console } from "effect"
 * import { Lock } from "@effect-raft/kv"
 *
 * const deploy = Lock.withLock("deploy")((held) =>
 *   Console.log(`deploying with token ${held.fencingToken}`)
 * )
 * ```
 *
 * @since 0.1.0
 */
import { OptionSchema } from "@effect-raft/core/unstable"
import * as Deferred from "effect/Deferred"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Kv } from "./Kv.ts"
import * as KvError from "./KvError.ts"
import * as Lease from "./Lease.ts"
import type { Revision } from "./internal/store/Entry.ts"
import * as KeyRange from "./internal/store/KeyRange.ts"
import { maxTtlMillis, minTtlMillis } from "./internal/store/Leases.ts"
import * as Arguments from "./internal/Arguments.ts"
import * as Errors from "./internal/Errors.ts"
import { type Held, heldBy, keyOf, queueOf } from "./internal/LockQueue.ts"

export type { Held }

/**
 * The options of a lock, and of an election.
 *
 * @since 0.1.0
 * @category options
 */
export interface Options {
  /** How long the lock remains held after its holder has crashed. Default: 10 seconds. */
  readonly ttl?: Duration.Input
  /** The value of the holder's key, which describes the holder. Default: empty. */
  readonly value?: string
  /**
   * How long to wait while others hold the lock, before the call fails with `LockBusy`. 0 does not wait.
   * Default: no limit.
   */
  readonly wait?: Duration.Input
  /**
   * Runs once if the call has to wait, with the value of the holder's key, or an empty string if the key
   * could not be read.
   */
  readonly onWait?: (holder: string) => Effect.Effect<void>
}

const Ttl = OptionSchema.millis(
  'a duration from 1 second to 285 years, such as "10 seconds"',
  (millis) => millis >= minTtlMillis && millis <= maxTtlMillis
)
const Wait = OptionSchema.millis('a duration such as "10 seconds", or 0', (millis) => millis >= 0)

const schema = OptionSchema.struct<Options>()({
  ttlMillis: OptionSchema.withDefault(Ttl, "10 seconds"),
  value: OptionSchema.withDefault(Schema.String, ""),
  waitMillis: OptionSchema.withDefault(Wait, Infinity),
  onWait: Schema.optional(OptionSchema.Callback)
})

/**
 * Waits for the lock, runs `use`, and releases the lock. `use` is an effect, as in
 * `effect.pipe(Lock.withLock("deploy"))`, or a function that gets the fencing token. If the lock is lost, for
 * example because another process has deleted or overwritten its key, `use` is interrupted, and the call
 * fails with `LeaseLost`. It waits for as long as others hold the lock, up to `wait`, and also fails with
 * `LeaseLost` if the store becomes unreachable. If the store is unreachable from the start, the call fails
 * with the error of `kv.lease`.
 *
 * @since 0.1.0
 * @category functions
 */
export const withLock =
  (name: string, options: Options = {}) =>
  <A, E, R>(
    use: Effect.Effect<A, E, R> | ((held: Held) => Effect.Effect<A, E, R>)
  ): Effect.Effect<A, E | KvError.KvError<KvError.LockReason>, Exclude<R, Scope.Scope> | Kv> =>
    Effect.scoped(
      Effect.gen(function* () {
        const { ttlMillis, value, waitMillis } = yield* Arguments.decode("withLock", schema, options)
        const { onWait } = options
        const kv = yield* Kv
        const lease = yield* kv.lease(ttlMillis)
        const holderKey = Deferred.makeUnsafe<string>()
        const acquired = acquire(kv, name, lease.id, ttlMillis, value, holderKey)
        const held = yield* Lease.whileHeld(
          lease,
          waitMillis === Infinity && onWait === undefined
            ? acquired
            : Effect.raceFirst(acquired, giveUp(kv, name, holderKey, waitMillis, onWait))
        )
        // Without its key, the next process gets the lock, although the lease continues.
        const lost = Effect.raceFirst(lease.lost, changeOf(kv, held, lease.id))
        return yield* Lease.whileHeld({ lost }, Effect.isEffect(use) ? use : use(held))
      })
    )

const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** Reports that another process holds the lock, and fails after `wait`. */
const giveUp = Effect.fnUntraced(function* (
  kv: Kv["Service"],
  lock: string,
  holderKey: Deferred.Deferred<string>,
  waitedMillis: number,
  onWait: Options["onWait"]
) {
  // The value is only for messages, so neither a failed read nor a holder that has just left ends the wait.
  const found = yield* Effect.orElseSucceed(kv.get(yield* Deferred.await(holderKey)), Option.none)
  const holder = Option.match(found, { onNone: () => "", onSome: ({ value }) => decoder.decode(value) })
  if (waitedMillis > 0) yield* Effect.andThen(onWait?.(holder) ?? Effect.void, Effect.sleep(waitedMillis))
  return yield* Errors.because(new KvError.LockBusy({ lock, holder, waitedMillis }))
})

/** Waits until the key of this lease is the oldest one. Completes `holderKey` if it has to wait. */
const acquire = (
  kv: Kv["Service"],
  name: string,
  lease: Lease.Id,
  ttl: Duration.Input,
  value: string,
  holderKey: Deferred.Deferred<string>
): Effect.Effect<Held, KvError.KvError<KvError.LockReason>> => {
  const key = keyOf(name, lease)
  // A node that lags behind still forwards renewals. A waiter there would not notice that it has the lock,
  // and would block all after it.
  const readQueue = keysBelow(kv, name).pipe(
    Effect.retry({ while: (error) => error.isRetryable, schedule: pauses }),
    Effect.timeoutOrElse({
      duration: ttl,
      orElse: () => lost(lease, `the wait queue of ${name} could not be read for a whole TTL`)
    })
  )
  return Effect.gen(function* () {
    // After an error the key may be there already. It is written only once, so any later write of it takes
    // the lock away.
    yield* kv
      .put(key, encoder.encode(value), { lease, ifAbsent: true })
      .pipe(Effect.catchReason("KvError", "ConditionFailed", () => Effect.void))
    while (true) {
      const queue = queueOf(name, yield* readQueue)
      const at = queue.findIndex((entry) => entry.key === key)
      const own = queue[at]
      if (own === undefined || own.revision !== own.createRevision) return yield* keyLost(lease, key)
      if (at === 0) return heldBy(own)
      yield* Deferred.succeed(holderKey, queue[0]!.key)
      const { key: before, revision } = queue[at - 1]!
      yield* awaitChange(kv, before, revision)
    }
  }).pipe(
    Effect.retry({ while: (error) => error.isRetryable, schedule: pauses }),
    Effect.catchReason("KvError", "LeaseNotFound", () => lost(lease, "it expired or was revoked")),
    Effect.catchReason("KvError", "LeaseFull", () => lost(lease, "another process has filled it with keys")),
    Errors.ruleOut(
      "ConditionFailed",
      "LeaseNotFound",
      "LeaseFull",
      "Compacted",
      "FutureRevision",
      "RangeTooLarge",
      "ResultTooLarge"
    )
  )
}

/**
 * The entries under a name without their values, page by page. `kv.entries` needs a stream, of which a client
 * can have only so many, and the holder of a lock must not wait for one. The result includes every key older
 * than the caller's, unless it is deleted in the meantime.
 */
const keysBelow = (kv: Kv["Service"], name: string) =>
  Stream.runCollect(
    Stream.paginate(KeyRange.from({ prefix: `${name}/` }), (range) =>
      Effect.map(
        kv.range(range, { keysOnly: true }),
        ({ entries, next }) => [entries, Option.fromNullOr(next)] as const
      )
    )
  )

const lost = (lease: Lease.Id, detail: string) =>
  Effect.fail(Errors.because(new KvError.LeaseLost({ lease, detail })))

const keyLost = (lease: Lease.Id, key: string) =>
  lost(lease, `${key} was deleted or overwritten by another process`)

/** Fails when the holder's key is deleted or overwritten. */
const changeOf = (kv: Kv["Service"], held: Held, lease: Lease.Id) =>
  awaitChange(kv, held.key, held.fencingToken).pipe(
    Effect.retry({ while: (error) => error.isRetryable, schedule: pauses }),
    Effect.andThen(keyLost(lease, held.key))
  )

/** Waits until the key no longer has this revision. */
const awaitChange = (kv: Kv["Service"], key: string, revision: Revision) =>
  kv.follow(key).pipe(
    Stream.takeUntil((item) => item._tag === "Changes" || item.entries[0]?.revision !== revision),
    Stream.runDrain
  )

/** The backoff after errors. Retries stop when the lease ends. */
const pauses = Schedule.jittered(
  Schedule.min([Schedule.exponential("10 millis"), Schedule.spaced("500 millis")])
)
