/** Leases, in whole seconds. */
import { specificOf } from "@effect-raft/core/RaftError"
import * as Key from "@effect-raft/kv/Key"
import type { KvError } from "@effect-raft/kv/KvError"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Handlers } from "../server/Handlers.ts"
import type { Access } from "./Access.ts"
import type { Backend } from "./Backend.ts"

/** A client renews all its leases on one stream. */
const maxRenewals = 128

const orIfEnded = <A, B>(call: Effect.Effect<A, KvError>, answer: B): Effect.Effect<A | B, KvError> =>
  Effect.catchIf(
    call,
    ({ reason }) => reason._tag === "LeaseNotFound" || specificOf(reason)._tag === "InvalidLeaseId",
    () => Effect.succeed(answer)
  )

export const make = (
  { headerAfter, localHeader }: Backend,
  { openStream, withKv }: Access
): Handlers<"LeaseGrant" | "LeaseRevoke" | "LeaseKeepAlive" | "LeaseTimeToLive" | "LeaseLeases"> => ({
  LeaseGrant: Effect.fnUntraced(function* (request, call) {
    // etcd raises a shorter time to its minimum, too.
    const TTL = Math.max(1, request.TTL)
    const ID = yield* withKv(call, ({ leases }) =>
      leases.grant(TTL * 1000, { id: request.ID === 0n ? undefined : request.ID })
    )
    return { header: yield* headerAfter(), ID, TTL }
  }),
  LeaseRevoke: Effect.fnUntraced(function* ({ ID }, call) {
    yield* withKv(call, ({ leases }) => leases.revoke(ID))
    return { header: yield* headerAfter() }
  }),
  LeaseKeepAlive: (requests, call) =>
    Stream.unwrap(
      Effect.map(openStream(call), (withStreamKv) =>
        Stream.mapEffect(
          requests,
          Effect.fnUntraced(function* ({ ID }) {
            const ttlMillis = yield* withStreamKv(({ leases }) => orIfEnded(leases.renew(ID), 0))
            return { header: yield* localHeader, ID, TTL: Math.floor(ttlMillis / 1000) }
          }),
          { concurrency: maxRenewals }
        )
      )
    ),
  LeaseTimeToLive: Effect.fnUntraced(function* ({ ID, keys }, call) {
    const lease = yield* withKv(call, ({ leases }) => orIfEnded(leases.get(ID), undefined))
    const header = yield* localHeader
    if (lease === undefined) return { header, ID, TTL: -1 }
    const times = {
      TTL: Math.floor(lease.remainingMillis / 1000),
      grantedTTL: Math.floor(lease.ttlMillis / 1000)
    }
    return { header, ID, ...times, keys: keys ? lease.keys.map(Key.toBytes) : [] }
  }),
  LeaseLeases: Effect.fnUntraced(function* (_, call) {
    const ids = yield* withKv(call, ({ leases }) => leases.list)
    return { header: yield* localHeader, leases: ids.map((ID) => ({ ID })) }
  })
})
