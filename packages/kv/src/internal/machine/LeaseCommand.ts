/**
 * The commands for leases. They are commands also where they only read, because leases expire by the time of
 * the log.
 */
import {
  type ApplyMeta,
  type CommandMeta,
  leaseRemainingMillis,
  type LeaseTime
} from "@effect-raft/core/StateMachine"
import * as Schema from "effect/Schema"
import * as KvError from "../../KvError.ts"
import { Key } from "../store/Entry.ts"
import type { KvStore } from "../store/KvStore.ts"
import { type Lease, type Leases, maxLeases, maxTtlMillis, minTtlMillis } from "../store/Leases.ts"
import { LeaseId } from "../store/LeaseId.ts"

export const TtlMillis = Schema.Int.check(Schema.isBetween({ minimum: minTtlMillis, maximum: maxTtlMillis }))

export const LeaseStatus = Schema.Struct({
  lease: LeaseId,
  ttlMillis: Schema.Int,
  /** The time until the lease expires if it is not renewed. */
  remainingMillis: Schema.Finite,
  keys: Schema.Array(Key)
})

type Meta = CommandMeta<{ readonly _tag: "LeaseExpire" }>

/** The log's time can be slower than the clock of leases. */
const minDelayMillis = 20

/**
 * While there are leases, `LeaseExpire` runs when the next one is due, and at least once a second. A term
 * counts only up to its last entry, so otherwise the time of an idle cluster would be lost with each
 * election. And a lease that is granted meanwhile is not due before the next run.
 */
const scheduleExpiry = (meta: Meta, remainingMillis: number): void => {
  // With 0, more leases have expired than one command removes.
  const after = remainingMillis === 0 ? 0 : Math.min(Math.max(remainingMillis, minDelayMillis), minTtlMillis)
  meta.schedule("LeaseExpire", {}, { after, key: "leases", cancellable: false })
}

export const Grant = Schema.Struct({ ttlMillis: TtlMillis, id: Schema.optionalKey(LeaseId) })

/** Returns the id. */
export const grant = (store: KvStore, { id: chosen, ttlMillis }: typeof Grant.Type, meta: Meta) => {
  const { leases } = store
  const id = chosen ?? leases.generateId(meta.index)
  if (id !== undefined && leases.get(id) !== undefined) return new KvError.LeaseExists({ lease: id })
  if (id === undefined || leases.size === maxLeases) return new KvError.TooManyLeases()
  if (leases.size === 0) scheduleExpiry(meta, minTtlMillis)
  leases.grant(id, ttlMillis, meta.uptimeMillis)
  return id
}

/** Returns the TTL. */
export const renew = (store: KvStore, lease: LeaseId, meta: ApplyMeta) =>
  store.leases.renew(lease, meta.uptimeMillis)?.ttlMillis ?? new KvError.LeaseNotFound({ lease })

export const revoke = (store: KvStore, id: LeaseId, meta: ApplyMeta) => {
  const lease = store.leases.get(id)
  if (lease === undefined) return new KvError.LeaseNotFound({ lease: id })
  store.endLease(lease, meta.index)
  return undefined
}

export const expire = (store: KvStore, meta: Meta): void => {
  for (const lease of store.leases.ended(meta)) store.endLease(lease, meta.index)
  if (store.leases.size > 0) scheduleExpiry(meta, store.leases.remainingMillis(meta))
}

export const get = (store: KvStore, id: LeaseId, meta: ApplyMeta) => {
  const lease = store.leases.get(id)
  return lease === undefined ? new KvError.LeaseNotFound({ lease: id }) : statusOf(lease, meta)
}

const statusOf = (lease: Lease, time: LeaseTime): typeof LeaseStatus.Type => ({
  lease: lease.id,
  ttlMillis: lease.ttlMillis,
  remainingMillis: leaseRemainingMillis(lease, time),
  // Nodes that were restored from a snapshot have them in another order.
  keys: Array.from(lease.keys).toSorted()
})

/** Why these keys cannot be attached to their leases. */
export const checkKeys = (store: KvStore, keys: Parameters<Leases["checkKeys"]>[0]) => {
  const problem = store.leases.checkKeys(keys)
  if (problem === undefined) return undefined
  const { lease } = problem
  return problem._tag === "LeaseFull"
    ? new KvError.LeaseFull({ lease })
    : new KvError.LeaseNotFound({ lease })
}
