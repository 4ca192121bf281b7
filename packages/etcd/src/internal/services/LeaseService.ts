/**
 * etcd's service Lease, on top of the leases of the key-value store.
 *
 * etcd gives a lease's time to live (TTL) in whole seconds, and the store gives it in milliseconds. Times are
 * rounded down in responses, so a client is never told that its lease lasts longer than it does.
 */
import { specificOf } from "@effect-raft/core/RaftError"
import * as Key from "@effect-raft/kv/Key"
import type { KvError } from "@effect-raft/kv/KvError"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Handlers } from "../server/Handlers.ts"
import type { Access } from "./Access.ts"
import type { Backend } from "./Backend.ts"

/**
 * How many renewals of one stream run concurrently. A client renews all its leases on one stream, so with one
 * renewal at a time, each would have to wait for the commits of all those before it.
 */
const maxConcurrentRenewals = 128

/** The store grants no shorter lease. */
const minTtlSeconds = 1

const toSeconds = (millis: number): number => Math.floor(millis / 1000)

/**
 * Succeeds with `fallback` if the lease does not exist: it has expired, was revoked or never granted, or its
 * id is invalid. Where this is used, etcd reports a missing lease with a special TTL, and not with an error.
 */
const orIfMissing = <A, B>(
  operation: Effect.Effect<A, KvError>,
  fallback: B
): Effect.Effect<A | B, KvError> =>
  Effect.catchIf(
    operation,
    ({ reason }) => reason._tag === "LeaseNotFound" || specificOf(reason)._tag === "InvalidLeaseId",
    () => Effect.succeed(fallback)
  )

export const make = (
  { headerAfter, localHeader }: Backend,
  { openStream, withKv }: Access
): Handlers<"LeaseGrant" | "LeaseRevoke" | "LeaseKeepAlive" | "LeaseTimeToLive" | "LeaseLeases"> => ({
  LeaseGrant: Effect.fnUntraced(function* (request, call) {
    // As in etcd, a TTL that is too short is raised to the minimum instead of being refused.
    const TTL = Math.max(minTtlSeconds, request.TTL)
    // The ID 0 asks the server to choose one.
    const requestedId = request.ID === 0n ? undefined : request.ID
    const ID = yield* withKv(call, ({ leases }) => leases.grant(TTL * 1000, { id: requestedId }))
    return { header: yield* headerAfter(), ID, TTL }
  }),
  LeaseRevoke: Effect.fnUntraced(function* ({ ID }, call) {
    yield* withKv(call, ({ leases }) => leases.revoke(ID))
    return { header: yield* headerAfter() }
  }),
  // Each request on the stream renews one lease. The TTL 0 tells the client that this lease is gone, and the
  // stream continues for its other leases. `openStream` keeps the stream working after its token has expired.
  LeaseKeepAlive: (requests, call) =>
    Stream.unwrap(
      Effect.map(openStream(call), (withStreamKv) =>
        Stream.mapEffect(
          requests,
          Effect.fnUntraced(function* ({ ID }) {
            const ttlMillis = yield* withStreamKv(({ leases }) => orIfMissing(leases.renew(ID), 0))
            return { header: yield* localHeader, ID, TTL: toSeconds(ttlMillis) }
          }),
          { concurrency: maxConcurrentRenewals }
        )
      )
    ),
  LeaseTimeToLive: Effect.fnUntraced(function* ({ ID, keys: wantsKeys }, call) {
    const lease = yield* withKv(call, ({ leases }) => orIfMissing(leases.get(ID), undefined))
    const header = yield* localHeader
    // In this method, etcd reports a missing lease with the TTL -1.
    if (lease === undefined) return { header, ID, TTL: -1 }
    return {
      header,
      ID,
      TTL: toSeconds(lease.remainingMillis),
      grantedTTL: toSeconds(lease.ttlMillis),
      keys: wantsKeys ? lease.keys.map(Key.toBytes) : []
    }
  }),
  LeaseLeases: Effect.fnUntraced(function* (_, call) {
    const ids = yield* withKv(call, ({ leases }) => leases.list)
    return { header: yield* localHeader, leases: ids.map((ID) => ({ ID })) }
  })
})
