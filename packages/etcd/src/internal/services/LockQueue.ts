/**
 * Acquires a lock in the key-value store, for the calls `Lock` and `Campaign` of `LockService.ts`.
 *
 * A lock is a _queue_ of keys. A caller brings a lease, which it must keep renewing, and joins the queue by
 * writing the key `NAME/LEASE` with that lease. The key with the lowest create revision holds the lock. A
 * caller leaves the queue when its key is deleted, at the latest when its lease ends. The store's own `Lock`
 * and etcd's Go client use the same keys, so all three exclude each other.
 */
import type { Entry, Kv } from "@effect-raft/kv/Kv"
import type { KvError } from "@effect-raft/kv/KvError"
import * as Txn from "@effect-raft/kv/Txn"
import { lockKeyOf } from "@effect-raft/kv/unstable"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as EtcdError from "../protocol/EtcdError.ts"

type Store = Kv["Service"]

/** This is the text of etcd's own service, which has no prefix and no specific code. */
const sessionExpired = EtcdError.make("Unknown", "mutex: session is expired")

/** The range of all keys in the queue of a lock or an election. */
export const queueOf = (name: string) => ({ prefix: `${name}/` })

/**
 * Joins the queue of the lock `name`, and waits until the caller holds the lock. Returns the entry of the
 * caller's `own` key, its lease, and a revision at which it held the lock. `value` is the value of a
 * candidate in an election, and `undefined` for a plain lock.
 *
 * A client may retry its call with the same lease, also at another node. The retry finds the key of the first
 * call, and keeps its place in the queue.
 *
 * If this function fails or is interrupted, it tries to delete the key, provided that this call has created
 * it. It fails with `sessionExpired` if the key is deleted while it waits. That happens when the lease ends,
 * and also to a waiting retry when the first call gives up.
 */
export const acquire = Effect.fnUntraced(function* (
  kv: Store,
  name: string,
  requestedLease: bigint,
  value: Uint8Array | undefined
) {
  // As in etcd, a caller without a lease gets one that nobody renews.
  const lease = requestedLease === 0n ? yield* kv.leases.grant("60 seconds") : requestedLease
  // The write runs in a fiber of its own, because interrupting it would not stop the key from being written.
  // If the caller gives up meanwhile, `leaveQueue` can still wait for the result, and delete the key.
  const joining = yield* Effect.forkChild(joinQueue(kv, lockKeyOf(name, lease), lease, value))
  return yield* Effect.gen(function* () {
    const { hasCreatedKey, own } = yield* Fiber.join(joining)
    const revision = yield* awaitOldest(kv, name, own).pipe(
      Effect.flatMap((acquiredAt) => (hasCreatedKey ? Effect.succeed(acquiredAt) : takeOver(kv, own))),
      retryOverloaded,
      // A retryable error would tell the client that its call had no effect, but its key may remain in the
      // queue. `timedOut` leaves the outcome open.
      Effect.mapError((error) => (error._tag === "KvError" && error.isRetryable ? EtcdError.timedOut : error))
    )
    return { own, lease, revision }
  }).pipe(Effect.onError(() => leaveQueue(kv, joining)))
})

/** A caller's place in a queue. */
interface Joined {
  /** The entry of the caller's key. */
  readonly own: Entry
  /** False if an earlier call with the same lease has created the key. */
  readonly hasCreatedKey: boolean
}

/**
 * Creates the caller's key, unless it exists. An existing key keeps its create revision, and so its place. It
 * is only rewritten if the caller has a different value for it.
 */
const joinQueue = (kv: Store, key: string, lease: bigint, value: Uint8Array | undefined) => {
  const put = Txn.put(key, value ?? new Uint8Array(), { lease })
  const updateValue =
    value === undefined ? [] : [Txn.txn({ if: [Txn.compareValue(key, "!=", value)], then: [put] })]
  return Effect.map(
    kv.txn({ if: [Txn.isMissing(key)], then: [put, Txn.get(key)], else: [...updateValue, Txn.get(key)] }),
    ({ results, succeeded }): Joined => ({
      hasCreatedKey: succeeded,
      // Both branches end with a read of the key.
      own: (results.at(-1) as Txn.RangeResult).entries[0]!
    })
  )
}

/**
 * Deletes the key of a call that has failed or given up, so that it does not block the callers after it. The
 * key stays if another call has created it, or has rewritten it since (see `takeOver`).
 *
 * If the deletion fails or takes too long, the key remains until its lease ends.
 */
const leaveQueue = (kv: Store, joining: Fiber.Fiber<Joined, KvError>) =>
  Fiber.join(joining).pipe(
    Effect.flatMap(({ hasCreatedKey, own }) =>
      hasCreatedKey
        ? Effect.asVoid(retryOverloaded(kv.delete(own.key, { ifMatch: own.revision })))
        : Effect.void
    ),
    // This runs as a finalizer, which is uninterruptible, but the timeout must be able to end it.
    Effect.interruptible,
    Effect.timeout("2 seconds"),
    Effect.ignore
  )

/**
 * Waits until the caller's key is the oldest one in the queue, and returns the revision at which it was.
 *
 * A waiter watches only the key just before its own, so releasing the lock does not wake all waiters. That
 * predecessor may also leave without ever holding the lock, so the waiter reads the queue again after each
 * change. It watches its own key too, to notice when its lease ends.
 */
const awaitOldest = Effect.fnUntraced(function* (kv: Store, name: string, own: Entry) {
  const newestBeforeOwn = {
    sortBy: "createRevision",
    reverse: true,
    limit: 1,
    keysOnly: true,
    maxCreateRevision: own.createRevision - 1
  } as const
  while (true) {
    const result = yield* kv.txn({
      if: [Txn.compare(own.key, "createRevision", "=", own.createRevision)],
      then: [Txn.range(queueOf(name), newestBeforeOwn)]
    })
    if (!result.succeeded) return yield* sessionExpired
    const [predecessor] = result.results[0].entries
    if (predecessor === undefined) return result.revision
    yield* Effect.raceFirst(
      awaitChange(kv, predecessor.key, result.revision),
      awaitChange(kv, own.key, result.revision)
    )
  }
})

/**
 * Waits until the key changes after the revision `after`. It also returns if the node no longer has the
 * changes since then. That is harmless, because `awaitOldest` reads the queue again in any case.
 */
const awaitChange = (kv: Store, key: string, after: number) =>
  Stream.runHead(kv.watch(key, { after })).pipe(Effect.catchReason("KvError", "Compacted", () => Effect.void))

/**
 * Rewrites a key that an earlier call has created, with the same value and lease, and returns its new
 * revision. A retry does this before it reports that it holds the lock. Otherwise this could happen:
 *
 * 1. A client's first call creates the key, and waits at a node that loses contact with the others.
 * 2. The client retries at another node, gets the lock, and starts its work.
 * 3. The first call gives up, and deletes the key. The next waiter gets the lock too.
 *
 * `leaveQueue` deletes the key only at the revision that its own call wrote, so after the rewrite, step 3 has
 * no effect.
 */
const takeOver = (kv: Store, { createRevision, key }: Entry) =>
  kv
    .txn({
      if: [Txn.compare(key, "createRevision", "=", createRevision)],
      then: [Txn.put(key, "keep", { lease: "keep" })]
    })
    .pipe(
      Effect.flatMap(({ revision, succeeded }) =>
        succeeded ? Effect.succeed(revision) : Effect.fail(sessionExpired)
      )
    )

/**
 * Repeats a step for as long as the node refuses it because of overload. This is for the steps after the
 * caller's key is written. If they failed in a load spike, a waiter would lose its place, and a caller that
 * has given up would leave its key behind.
 */
const retryOverloaded = <A>(step: Effect.Effect<A, KvError | EtcdError.EtcdError>) =>
  Effect.retry(step, { while: isOverloaded, schedule: Schedule.jittered(Schedule.spaced("250 millis")) })

const isOverloaded = (error: KvError | EtcdError.EtcdError): boolean =>
  error._tag === "KvError" && error.reason._tag === "Overloaded"

/** Reads the oldest key of a queue. The result has no entry if the queue is empty. */
export const readOldest = (kv: Store, name: string) =>
  kv.range(queueOf(name), { sortBy: "createRevision", limit: 1 })
