/**
 * etcd's services Lock and Election, for clients that don't build locks from transactions and watches
 * themselves.
 *
 * A lock is a _queue_ of keys, of which the oldest holds it. `LockQueue.ts` says how a caller joins and
 * leaves.
 *
 * An election is such a lock, whose keys also have values. In this file, the _leader_ is the holder of that
 * lock, and has nothing to do with Raft's leader.
 */
import * as Key from "@effect-raft/kv/Key"
import type { Changes, Entry, Kv, Reset } from "@effect-raft/kv/Kv"
import * as Txn from "@effect-raft/kv/Txn"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as EtcdError from "../protocol/EtcdError.ts"
import type { LeaderKey } from "../protocol/ClusterMessages.ts"
import type { Handlers } from "../server/Handlers.ts"
import type { Access } from "./Access.ts"
import type { Backend } from "./Backend.ts"
import { fromKvError } from "./ErrorMapping.ts"
import { acquire, queueOf, readOldest } from "./LockQueue.ts"
import { clamp, keyValueOf } from "./Requests.ts"

type Store = Kv["Service"]

// These are the texts of etcd's own services, which have no prefix and no specific code.
const notLeader = EtcdError.make("Unknown", "election: not leader")
const noLeader = EtcdError.make("Unknown", "election: no leader")
const missingLeader = EtcdError.make("Unknown", '"leader" field must be provided')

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
  // Waits until the caller is the leader. The caller passes the `leader` of the response to `Proclaim` and
  // `Resign`, as the proof that it has won.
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
  // Changes the leader's value, without a new election.
  Proclaim: Effect.fnUntraced(function* ({ leader, value }, call) {
    if (leader === undefined) return yield* missingLeader
    const { revision, succeeded } = yield* withKv(call, (kv) =>
      kv.txn(ifStillLeader(leader, (key) => Txn.put(key, value, { lease: "keep" })))
    )
    if (!succeeded) return yield* notLeader
    return { header: yield* headerAfter(revision) }
  }),
  // If the caller is no longer the leader, this succeeds without any effect.
  Resign: Effect.fnUntraced(function* ({ leader }, call) {
    if (leader === undefined) return yield* missingLeader
    const { revision } = yield* withKv(call, (kv) => kv.txn(ifStillLeader(leader, Txn.delete)))
    return { header: yield* headerAfter(revision) }
  }),
  Leader: Effect.fnUntraced(function* ({ name }, call) {
    const { entries, revision } = yield* withKv(call, (kv) => readOldest(kv, Key.fromBytes(name)))
    const [leader] = entries
    if (leader === undefined) return yield* noLeader
    return { header: header(revision), kv: keyValueOf(leader) }
  }),
  Observe: ({ name }, call) => {
    const leadersIn = (kv: Store) => Stream.mapError(followLeader(kv, Key.fromBytes(name)), fromKvError)
    return Stream.unwrap(withKv(call, (kv) => Effect.succeed(leadersIn(kv)))).pipe(
      Stream.map((leader) => ({ header: header(leader.revision), kv: keyValueOf(leader) }))
    )
  }
})

/**
 * A transaction that runs an operation on the leader's key, if that is still the key with which it has won.
 * `rev` is the key's create revision. It is raised to at least 1, because 0 would match a missing key.
 */
const ifStillLeader = (leader: LeaderKey, operationOn: (key: string) => Txn.Operation) => {
  const key = Key.fromBytes(leader.key)
  return { if: [Txn.compare(key, "createRevision", "=", clamp(leader.rev, 1))], then: [operationOn(key)] }
}

/**
 * Emits the entry of the current leader, and then again whenever the leader changes or its key is rewritten,
 * as by `Proclaim`. It emits nothing while there is no candidate.
 */
const followLeader = (kv: Store, name: string) =>
  kv.follow(queueOf(name)).pipe(
    Stream.mapAccum(
      () => new Map<string, Entry>(),
      (previous, update) => {
        const candidates = updateCandidates(previous, update)
        const oldestFirst = Array.from(candidates.values()).toSorted(
          (one, other) => one.createRevision - other.createRevision
        )
        return [candidates, oldestFirst.slice(0, 1)]
      }
    ),
    // A change of another candidate yields the same leader again.
    Stream.changesWith((one, other) => one.key === other.key && one.revision === other.revision)
  )

/** Returns the entries of a queue after an update, by their keys. It may modify `candidates`. */
const updateCandidates = (candidates: Map<string, Entry>, update: Reset | Changes): Map<string, Entry> => {
  if (update._tag === "Reset") return new Map(update.entries.map((entry) => [entry.key, entry]))
  for (const change of update.changes) {
    if (change._tag === "Put") candidates.set(change.entry.key, change.entry)
    else candidates.delete(change.key)
  }
  return candidates
}
