/**
 * Lock and Election, for clients that leave the recipe to the server. The caller brings a lease and renews
 * it. Its key is `name/LEASE`, as with `Lock` and etcd's Go client, and the oldest key below the name has the
 * lock.
 */
import * as Key from "@effect-raft/kv/Key"
import type { Entry, Kv } from "@effect-raft/kv/Kv"
import type { KvError } from "@effect-raft/kv/KvError"
import * as Txn from "@effect-raft/kv/Txn"
import { lockKeyOf } from "@effect-raft/kv/unstable"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as EtcdError from "../protocol/EtcdError.ts"
import type { LeaderKey } from "../protocol/ClusterMessages.ts"
import type { Handlers } from "../server/Handlers.ts"
import type { Access } from "./Access.ts"
import { type Backend, ofKv } from "./Backend.ts"
import { clamp, keyValueOf } from "./Requests.ts"

type Store = Kv["Service"]

const expired = EtcdError.make("Unknown", "mutex: session is expired")
const notLeader = EtcdError.make("Unknown", "election: not leader")
const noLeader = EtcdError.make("Unknown", "election: no leader")
const missingLeader = EtcdError.make("Unknown", '"leader" field must be provided')

const below = (name: string) => ({ prefix: `${name}/` })

const isOverloaded = (error: KvError | EtcdError.EtcdError): boolean =>
  error._tag === "KvError" && error.reason._tag === "Overloaded"

/**
 * For the steps after the caller's key is written. A load spike must neither cost the caller its place, nor
 * leave its key behind.
 */
const retryOverloaded = <A>(step: Effect.Effect<A, KvError | EtcdError.EtcdError>) =>
  Effect.retry(step, { while: isOverloaded, schedule: Schedule.jittered(Schedule.spaced("250 millis")) })

/**
 * Waits until the key is the oldest one below the name. Each waiter watches only its predecessor, and its own
 * key.
 */
const awaitOldest = Effect.fnUntraced(function* (kv: Store, name: string, own: Entry) {
  const older = {
    sortBy: "createRevision",
    reverse: true,
    limit: 1,
    keysOnly: true,
    maxCreateRevision: own.createRevision - 1
  } as const
  while (true) {
    const state = yield* kv.txn({
      if: [Txn.compare(own.key, "createRevision", "=", own.createRevision)],
      then: [Txn.range(below(name), older)]
    })
    if (!state.succeeded) return yield* expired
    const [predecessor] = state.results[0].entries
    if (predecessor === undefined) return state.revision
    yield* Effect.raceFirst(
      awaitChange(kv, predecessor.key, state.revision),
      awaitChange(kv, own.key, state.revision)
    )
  }
})

/** Also ends if changes were missed, because the caller looks again. */
const awaitChange = (kv: Store, range: Parameters<Store["watch"]>[0], after: number) =>
  Stream.runHead(kv.watch(range, { after })).pipe(
    Effect.catchReason("KvError", "Compacted", () => Effect.void)
  )

/** A second call with the same lease keeps the place of the first. */
export const acquire = Effect.fnUntraced(function* (
  kv: Store,
  name: string,
  given: bigint,
  value: Uint8Array | undefined
) {
  // As in etcd, a caller without a lease gets one that nobody renews.
  const lease = given === 0n ? yield* kv.leases.grant("60 seconds") : given
  const key = lockKeyOf(name, lease)
  const put = Txn.put(key, value ?? new Uint8Array(), { lease })
  const changesValue =
    value === undefined ? [] : [Txn.txn({ if: [Txn.compareValue(key, "!=", value)], then: [put] })]
  // In a fiber of its own, because the key may be written although the caller has given up.
  const entering = yield* kv
    .txn({ if: [Txn.isMissing(key)], then: [put, Txn.get(key)], else: [...changesValue, Txn.get(key)] })
    .pipe(
      Effect.map(({ results, succeeded }) => ({
        isFirst: succeeded,
        own: (results.at(-1) as Txn.RangeResult).entries[0]!
      })),
      Effect.forkChild
    )
  // A caller that gives up must not block those after it. If this fails, its lease expires.
  const leave = Fiber.join(entering).pipe(
    Effect.flatMap(({ isFirst, own }) =>
      isFirst ? Effect.asVoid(retryOverloaded(kv.delete(key, { ifMatch: own.revision }))) : Effect.void
    ),
    Effect.interruptible,
    Effect.timeout("2 seconds"),
    Effect.ignore
  )
  return yield* Effect.gen(function* () {
    const { isFirst, own } = yield* Fiber.join(entering)
    const revision = yield* awaitOldest(kv, name, own).pipe(
      Effect.flatMap((acquiredAt) => (isFirst ? Effect.succeed(acquiredAt) : takeOver(kv, own))),
      retryOverloaded,
      // The key may remain, so the error must not say that the call had no effect.
      Effect.mapError((error) => (error._tag === "KvError" && error.isRetryable ? EtcdError.timedOut : error))
    )
    return { own, lease, revision }
  }).pipe(Effect.onError(() => leave))
})

/**
 * After a retry, the first call may still be about to delete the key, at another node. With a new revision it
 * cannot.
 */
const takeOver = (kv: Store, { createRevision, key }: Entry) =>
  kv
    .txn({
      if: [Txn.compare(key, "createRevision", "=", createRevision)],
      then: [Txn.put(key, "keep", { lease: "keep" })]
    })
    .pipe(
      Effect.flatMap(({ revision, succeeded }) =>
        succeeded ? Effect.succeed(revision) : Effect.fail(expired)
      )
    )

const leaderOf = (kv: Store, name: string) => kv.range(below(name), { sortBy: "createRevision", limit: 1 })

const ifLeader = ({ key, rev }: LeaderKey, operation: (key: string) => Txn.Operation) => ({
  if: [Txn.compare(Key.fromBytes(key), "createRevision", "=", clamp(rev, 1))],
  then: [operation(Key.fromBytes(key))]
})

export const make = (
  { header, headerAfter }: Backend,
  { withKv }: Access
): Handlers<"Lock" | "Unlock" | "Campaign" | "Proclaim" | "Resign" | "Leader" | "Observe"> => ({
  Lock: Effect.fnUntraced(function* ({ lease, name }, call) {
    const { own, revision } = yield* withKv(call, (kv) => acquire(kv, Key.fromBytes(name), lease, undefined))
    return { header: header(revision), key: Key.toBytes(own.key) }
  }),
  Unlock: Effect.fnUntraced(function* ({ key }, call) {
    if (key.byteLength === 0) return yield* EtcdError.emptyKey
    const { revision } = yield* withKv(call, (kv) => kv.txn({ then: [Txn.delete(Key.fromBytes(key))] }))
    return { header: yield* headerAfter(revision) }
  }),
  Campaign: Effect.fnUntraced(function* (request, call) {
    const { name, value } = request
    const { lease, own, revision } = yield* withKv(call, (kv) =>
      acquire(kv, Key.fromBytes(name), request.lease, value)
    )
    return {
      header: header(revision),
      leader: { name, key: Key.toBytes(own.key), rev: own.createRevision, lease }
    }
  }),
  Proclaim: Effect.fnUntraced(function* ({ leader, value }, call) {
    if (leader === undefined) return yield* missingLeader
    const done = yield* withKv(call, (kv) =>
      kv.txn(ifLeader(leader, (key) => Txn.put(key, value, { lease: "keep" })))
    )
    return done.succeeded ? { header: yield* headerAfter(done.revision) } : yield* notLeader
  }),
  Resign: Effect.fnUntraced(function* ({ leader }, call) {
    if (leader === undefined) return yield* missingLeader
    const { revision } = yield* withKv(call, (kv) => kv.txn(ifLeader(leader, Txn.delete)))
    return { header: yield* headerAfter(revision) }
  }),
  Leader: Effect.fnUntraced(function* ({ name }, call) {
    const { entries, revision } = yield* withKv(call, (kv) => leaderOf(kv, Key.fromBytes(name)))
    return entries[0] === undefined
      ? yield* noLeader
      : { header: header(revision), kv: keyValueOf(entries[0]) }
  }),
  Observe: ({ name }, call) =>
    Stream.unwrap(
      withKv(call, (kv) => Effect.succeed(Stream.mapError(leaders(kv, Key.fromBytes(name)), ofKv)))
    ).pipe(Stream.map((leader) => ({ header: header(leader.revision), kv: keyValueOf(leader) })))
})

/** Each leader, with each value that it proclaims. */
const leaders = (kv: Store, name: string) =>
  kv.follow(below(name)).pipe(
    Stream.mapAccum(
      () => new Map<string, Entry>(),
      (candidates, item) => {
        if (item._tag === "Reset") candidates = new Map(item.entries.map((entry) => [entry.key, entry]))
        else
          for (const change of item.changes) {
            if (change._tag === "Put") candidates.set(change.entry.key, change.entry)
            else candidates.delete(change.key)
          }
        const byAge = Array.from(candidates.values()).toSorted(
          (one, other) => one.createRevision - other.createRevision
        )
        return [candidates, byAge.slice(0, 1)]
      }
    ),
    Stream.changesWith((one, other) => one.key === other.key && one.revision === other.revision)
  )
