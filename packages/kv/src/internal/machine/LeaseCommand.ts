/**
 * The payloads and handlers of the lease commands of `KvMachine`. A client is granted a _lease_ for a time to
 * live (TTL), and attaches keys to it. If the client does not renew the lease within that time, the scheduled
 * command `LeaseExpire` removes it, and deletes its keys.
 *
 * Leases are timed by `meta.uptimeMillis`, which comes from the timestamps in the log, and so is the same on
 * every node. Only commands have that clock, so even `get`, which changes nothing, is a command.
 *
 * A handler returns a refusal as an error value, which `KvMachine` turns into the command's failure.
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

/** The metadata of a command that may schedule `LeaseExpire`. */
type SchedulingMeta = CommandMeta<{ readonly _tag: "LeaseExpire" }>

/**
 * The shortest wait for a lease that has not expired yet. Leases that expire within this time are removed
 * together, by one log entry. The schedule is replicated, so all nodes must use the same value.
 */
const minDelayMillis = 20

/**
 * Schedules the next `LeaseExpire`, in place of any that is pending. `remainingMillis` is the time until the
 * next lease expires.
 *
 * The delay is at most `minTtlMillis`, one second, even if no lease expires that soon. There are two reasons:
 *
 * - The clock of leases counts a term only up to its last entry. An idle cluster would otherwise write no
 *   entries, and each election would make its leases last longer by the time since the last one.
 * - A lease that is granted in the meantime cannot expire before the next run. So `grant` need not reschedule
 *   it.
 */
const scheduleExpiry = (meta: SchedulingMeta, remainingMillis: number): void => {
  // One command deletes only a limited number of keys. If it had to leave expired leases, continue at once.
  const hasExpiredLeases = remainingMillis === 0
  const after = hasExpiredLeases ? 0 : Math.min(Math.max(remainingMillis, minDelayMillis), minTtlMillis)
  meta.schedule("LeaseExpire", {}, { after, key: "leases", cancellable: false })
}

export const Grant = Schema.Struct({ ttlMillis: TtlMillis, id: Schema.optionalKey(LeaseId) })

/** Creates a lease, and returns its id: the one that the client has chosen, or else a generated one. */
export const grant = (
  store: KvStore,
  { id: chosenId, ttlMillis }: typeof Grant.Type,
  meta: SchedulingMeta
) => {
  const { leases } = store
  // `generateId` returns `undefined` if clients have taken all ids that it can generate for this log index.
  const id = chosenId ?? leases.generateId(meta.index)
  if (id !== undefined && leases.get(id) !== undefined) return new KvError.LeaseExists({ lease: id })
  if (id === undefined || leases.size === maxLeases) return new KvError.TooManyLeases()
  // The first lease starts the runs of `LeaseExpire`, which then schedules itself while there are leases.
  if (leases.size === 0) scheduleExpiry(meta, minTtlMillis)
  leases.grant(id, ttlMillis, meta.uptimeMillis)
  return id
}

/**
 * Restarts the lease's TTL, and returns that TTL. This also saves a lease whose time is up, as long as
 * `LeaseExpire` has not removed it yet.
 */
export const renew = (store: KvStore, lease: LeaseId, meta: ApplyMeta) =>
  store.leases.renew(lease, meta.uptimeMillis)?.ttlMillis ?? new KvError.LeaseNotFound({ lease })

/** The most leases that one command renews. Checking a user's permission visits all keys of each. */
export const maxRenewals = 256

/** Renews each lease as `renew` does, and returns their TTLs. That of a missing lease is 0. */
export const renewAll = (store: KvStore, leases: ReadonlyArray<LeaseId>, meta: ApplyMeta) =>
  leases.map((lease) => store.leases.renew(lease, meta.uptimeMillis)?.ttlMillis ?? 0)

/** Removes a lease, and deletes its keys. */
export const revoke = (store: KvStore, id: LeaseId, meta: ApplyMeta) => {
  const lease = store.leases.get(id)
  if (lease === undefined) return new KvError.LeaseNotFound({ lease: id })
  store.endLease(lease, meta.index)
  return undefined
}

/** The handler of `LeaseExpire`: removes expired leases with their keys, and schedules its next run. */
export const expire = (store: KvStore, meta: SchedulingMeta): void => {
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
  // Sort the keys so that every node gives the same reply. On a node that was restored from a snapshot, the
  // set has a different order.
  keys: Array.from(lease.keys).toSorted()
})

/**
 * Returns the error if these keys cannot be attached to their leases, because a lease does not exist or would
 * have too many keys. Call it before writing any of them.
 */
export const checkKeys = (store: KvStore, keys: Parameters<Leases["checkKeys"]>[0]) => {
  const problem = store.leases.checkKeys(keys)
  if (problem === undefined) return undefined
  const { lease } = problem
  return problem._tag === "LeaseFull"
    ? new KvError.LeaseFull({ lease })
    : new KvError.LeaseNotFound({ lease })
}
