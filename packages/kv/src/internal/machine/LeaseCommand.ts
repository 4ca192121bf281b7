/** The commands for leases. Each one also advances the time by which leases expire. */
import { type ApplyMeta, leaseRemainingMillis, type LeaseTime } from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import * as KvError from "../../KvError.ts"
import { Key, Revision } from "../store/Entry.ts"
import type { KvStore } from "../store/KvStore.ts"
import { type Lease, type Leases, maxLeases, maxTtlMillis, minTtlMillis } from "../store/Leases.ts"

export const TtlMillis = Schema.Int.check(Schema.isBetween({ minimum: minTtlMillis, maximum: maxTtlMillis }))

export const LeaseStatus = Schema.Struct({
  lease: Revision,
  ttlMillis: Schema.Int,
  /** The time until the lease expires if it is not renewed. */
  remainingMillis: Schema.Finite,
  keys: Schema.Array(Key)
})

const leasesAt = ({ leases }: KvStore, meta: ApplyMeta): Leases => {
  leases.time = meta
  return leases
}

export const grant = (store: KvStore, ttlMillis: number, meta: ApplyMeta): number | KvError.TooManyLeases => {
  const leases = leasesAt(store, meta)
  if (leases.size === maxLeases) return new KvError.TooManyLeases()
  leases.grant(meta.index, ttlMillis, meta.uptimeMillis)
  return meta.index
}

export const renew = (store: KvStore, lease: number, meta: ApplyMeta) =>
  leasesAt(store, meta).renew(lease, meta.uptimeMillis) === undefined
    ? new KvError.LeaseNotFound({ lease })
    : undefined

export const revoke = (store: KvStore, id: number, meta: ApplyMeta) => {
  const lease = leasesAt(store, meta).get(id)
  if (lease === undefined) return new KvError.LeaseNotFound({ lease: id })
  store.endLease(lease, meta.index)
  return undefined
}

export const expire = (store: KvStore, meta: ApplyMeta): void => {
  for (const lease of leasesAt(store, meta).ended(meta)) store.endLease(lease, meta.index)
}

export const get = (store: KvStore, id: number, meta: ApplyMeta) => {
  const lease = leasesAt(store, meta).get(id)
  return lease === undefined ? new KvError.LeaseNotFound({ lease: id }) : statusOf(lease, meta)
}

export const statusOf = (lease: Lease, time: LeaseTime): typeof LeaseStatus.Type => ({
  lease: lease.id,
  ttlMillis: lease.ttlMillis,
  remainingMillis: leaseRemainingMillis(lease, time),
  // Nodes that were restored from a snapshot have them in another order.
  keys: Array.from(lease.keys).toSorted()
})

/** Why these keys cannot be attached to their leases. */
export const checkKeys = (store: KvStore, keys: Parameters<Leases["problemWith"]>[0]) => {
  const problem = store.leases.problemWith(keys)
  if (problem === undefined) return undefined
  const { lease } = problem
  return problem._tag === "LeaseFull"
    ? new KvError.LeaseFull({ lease })
    : new KvError.LeaseNotFound({ lease })
}
