/** The commands for leases, their replies, and how they are applied. */
import { type ApplyMeta, leaseRemainingMillis, type LeaseTime } from "@effect-raft/core/internal/MachineClass"
import * as Schema from "effect/Schema"
import { Key, Revision } from "../store/Entry.ts"
import type { KvStore } from "../store/KvStore.ts"
import { type Lease, maxLeases, maxTtlMillis, minTtlMillis } from "../store/Leases.ts"

/** Grants a lease, whose id is the revision of this command. */
export const LeaseGrant = Schema.TaggedStruct("LeaseGrant", {
  ttlMillis: Schema.Int.check(Schema.isBetween({ minimum: minTtlMillis, maximum: maxTtlMillis }))
})

/** Begins the time of a lease again. */
export const LeaseKeepAlive = Schema.TaggedStruct("LeaseKeepAlive", { lease: Revision })

/** Ends a lease, and deletes its keys. */
export const LeaseRevoke = Schema.TaggedStruct("LeaseRevoke", { lease: Revision })

/** Ends the leases that were not renewed in time, and deletes their keys. If these are too many, it has to be repeated. */
export const LeaseExpire = Schema.TaggedStruct("LeaseExpire", {})

/** Reads a lease. A command, because only the log has the time by which leases end. */
export const LeaseGet = Schema.TaggedStruct("LeaseGet", { lease: Revision })

/** Reads the ids of all leases. */
export const LeaseList = Schema.TaggedStruct("LeaseList", {})

export const LeaseCommand = Schema.Union([
  LeaseGrant,
  LeaseKeepAlive,
  LeaseRevoke,
  LeaseExpire,
  LeaseGet,
  LeaseList
])
export type LeaseCommand = typeof LeaseCommand.Type

/** The lease was granted, renewed or revoked. */
export const LeaseDone = Schema.TaggedStruct("LeaseDone", { lease: Revision })

/** No lease that has ended is left, unless there were too many keys. */
export const LeasesExpired = Schema.TaggedStruct("LeasesExpired", {})

export const LeaseStatus = Schema.TaggedStruct("LeaseStatus", {
  lease: Revision,
  ttlMillis: Schema.Int,
  /** The time until the lease ends if it is not renewed. */
  remainingMillis: Schema.Finite,
  keys: Schema.Array(Key)
})

export const LeaseIds = Schema.TaggedStruct("LeaseIds", { leases: Schema.Array(Revision) })

/** Nothing was changed, because the lease does not exist, or has no room for another key. */
export const LeaseNotFound = Schema.TaggedStruct("LeaseNotFound", { lease: Revision })
export const LeaseFull = Schema.TaggedStruct("LeaseFull", { lease: Revision })

/** There are already `maxLeases`. */
export const TooManyLeases = Schema.TaggedStruct("TooManyLeases", {})

export const LeaseReply = Schema.Union([
  LeaseDone,
  LeasesExpired,
  LeaseStatus,
  LeaseIds,
  LeaseNotFound,
  LeaseFull,
  TooManyLeases
])
export type LeaseReply = typeof LeaseReply.Type

export const apply = (store: KvStore, command: LeaseCommand, meta: ApplyMeta): LeaseReply => {
  const { leases } = store
  leases.time = meta
  switch (command._tag) {
    case "LeaseGrant":
      if (leases.size === maxLeases) return { _tag: "TooManyLeases" }
      leases.grant(meta.index, command.ttlMillis, meta.uptimeMillis)
      return { _tag: "LeaseDone", lease: meta.index }
    case "LeaseKeepAlive": {
      const lease = leases.renew(command.lease, meta.uptimeMillis)
      return { _tag: lease === undefined ? "LeaseNotFound" : "LeaseDone", lease: command.lease }
    }
    case "LeaseRevoke": {
      const lease = leases.get(command.lease)
      if (lease !== undefined) store.endLease(lease, meta.index)
      return { _tag: lease === undefined ? "LeaseNotFound" : "LeaseDone", lease: command.lease }
    }
    case "LeaseExpire":
      for (const lease of leases.ended(meta)) store.endLease(lease, meta.index)
      return { _tag: "LeasesExpired" }
    case "LeaseGet": {
      const lease = leases.get(command.lease)
      return lease === undefined
        ? { _tag: "LeaseNotFound", lease: command.lease }
        : { _tag: "LeaseStatus", ...statusOf(lease, meta) }
    }
    case "LeaseList":
      return { _tag: "LeaseIds", leases: Array.from(leases.all(), ({ id }) => id) }
  }
}

export const statusOf = (lease: Lease, time: LeaseTime): Omit<typeof LeaseStatus.Type, "_tag"> => ({
  lease: lease.id,
  ttlMillis: lease.ttlMillis,
  remainingMillis: leaseRemainingMillis(lease, time),
  // Nodes that were restored from a snapshot have them in another order.
  keys: Array.from(lease.keys).toSorted()
})
