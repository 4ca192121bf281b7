/**
 * The leases of the store, and the keys that belong to them.
 *
 * A lease is granted for a time, and its keys are deleted when it was not renewed for so long. A key belongs
 * to the lease that its last write named, if any. A lease that has ended stays until the command
 * `LeaseExpire` removes it, so a renewal that comes before is in time.
 */
import { hasLeaseEnded, leaseRemainingMillis, type LeaseTime } from "@effect-raft/core/StateMachine"
import { reject } from "./Invalid.ts"
import { weigh } from "./KvKey.ts"
import { format, type LeaseId } from "./LeaseId.ts"

/** The shortest and the longest duration: a second, and etcd's maximum of 285 years. */
export const minTtlMillis = 1000
export const maxTtlMillis = 9_000_000_000_000

/** The largest number of leases. */
export const maxLeases = 100_000

/**
 * The largest number of keys of a lease, and of keys that one command deletes because their leases have
 * expired. See `weigh`.
 */
export const maxLeaseKeys = 20_000

const firstGeneratedId = 0x7e00_0000_0000_0000n

export interface Lease {
  readonly id: LeaseId
  readonly ttlMillis: number
  /** The `uptimeMillis` of the command that granted or last renewed it. */
  readonly renewedMillis: number
  readonly keys: ReadonlySet<string>
}

export interface LeaseProblem {
  readonly _tag: "LeaseNotFound" | "LeaseFull"
  readonly lease: LeaseId
}

interface MutableLease extends Lease {
  renewedMillis: number
  readonly keys: Set<string>
  /** The sum of `weigh` over its keys. */
  weight: number
}

/**
 * The size of a lease in a snapshot: id (int64), duration and time of the last renewal (float64). Its keys
 * are in their records.
 */
const leaseBytes = 24

export class Leases {
  /** By id, in the order in which they were granted. */
  private readonly leases = new Map<LeaseId, MutableLease>()
  private readonly ofKeys = new Map<string, MutableLease>()

  /** The number of leases. */
  get size(): number {
    return this.leases.size
  }

  get(id: LeaseId): Lease | undefined {
    return this.leases.get(id)
  }

  /** All leases, in the order in which they were granted. */
  all(): Iterable<Lease> {
    return this.leases.values()
  }

  /**
   * An unused id for the lease that the log entry `index` grants. Its low 53 bits are the index, so no id is
   * generated twice. Its high bits keep it away from the small numbers that clients choose, and change if a
   * client has chosen this id all the same.
   */
  generateId(index: number): LeaseId | undefined {
    for (let id = firstGeneratedId + BigInt(index); id > 0n; id -= 1n << 53n)
      if (!this.leases.has(id)) return id
    return undefined
  }

  grant(id: LeaseId, ttlMillis: number, nowMillis: number): void {
    this.leases.set(id, { id, ttlMillis, renewedMillis: nowMillis, keys: new Set(), weight: 0 })
  }

  /** Renews a lease. Returns it, or `undefined` if it does not exist. */
  renew(id: LeaseId, nowMillis: number): Lease | undefined {
    const lease = this.leases.get(id)
    if (lease !== undefined) lease.renewedMillis = nowMillis
    return lease
  }

  /** Removes a lease without keys. */
  remove(id: LeaseId): void {
    this.leases.delete(id)
  }

  /**
   * Why these keys cannot belong to these leases; `undefined` if they can. Each key is there once. With a key
   * that leaves a full lease at the same time, there is still no space for another one.
   */
  checkKeys(
    keys: Iterable<{ readonly key: string; readonly lease: LeaseId | null }>
  ): LeaseProblem | undefined {
    const added = new Map<LeaseId, number>()
    for (const { key, lease: id } of keys) {
      if (id === null) continue
      const lease = this.leases.get(id)
      if (lease === undefined) return { _tag: "LeaseNotFound", lease: id }
      if (lease.keys.has(key)) continue
      const count = (added.get(id) ?? 0) + weigh(key)
      if (lease.weight + count > maxLeaseKeys) return { _tag: "LeaseFull", lease: id }
      added.set(id, count)
    }
    return undefined
  }

  /** Moves a key to a lease, which must exist, or to none. */
  attach(key: string, id: LeaseId | null): void {
    // Most stores have no leases, and then a write costs nothing more.
    if (id === null && this.ofKeys.size === 0) return
    const previous = this.ofKeys.get(key)
    if (previous?.keys.delete(key) === true) previous.weight -= weigh(key)
    const lease = id === null ? undefined : this.leases.get(id)!
    if (lease === undefined) return void this.ofKeys.delete(key)
    lease.keys.add(key)
    lease.weight += weigh(key)
    this.ofKeys.set(key, lease)
  }

  /** The leases that have ended, as many as have at most `maxLeaseKeys` keys together. */
  ended(meta: LeaseTime): ReadonlyArray<Lease> {
    const ended: Array<Lease> = []
    let keys = 0
    for (const lease of this.leases.values()) {
      if (hasLeaseEnded(lease, meta) && keys + lease.weight <= maxLeaseKeys) {
        keys += lease.weight
        ended.push(lease)
      }
    }
    return ended
  }

  /** The time from `time` until the next lease expires if it is not renewed; infinity if there is none. */
  remainingMillis(time: LeaseTime): number {
    let next = Infinity
    for (const lease of this.leases.values()) next = Math.min(next, leaseRemainingMillis(lease, time))
    return next
  }

  /** The leases without their keys, for a snapshot. */
  encode(): Uint8Array {
    const bytes = new Uint8Array(leaseBytes * this.leases.size)
    const view = new DataView(bytes.buffer)
    let at = 0
    for (const { id, renewedMillis, ttlMillis } of this.leases.values()) {
      view.setBigInt64(at, id, true)
      view.setFloat64(at + 8, ttlMillis, true)
      view.setFloat64(at + 16, renewedMillis, true)
      at += leaseBytes
    }
    return bytes
  }

  /** Adds the leases of a snapshot. */
  restore(bytes: Uint8Array): void {
    if (bytes.byteLength % leaseBytes !== 0) reject("a lease in the snapshot is truncated")
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    for (let at = 0; at < bytes.byteLength; at += leaseBytes)
      this.grant(view.getBigInt64(at, true), view.getFloat64(at + 8, true), view.getFloat64(at + 16, true))
  }

  /** Adds a key of a snapshot to its lease. */
  restoreKey(key: string, id: LeaseId): void {
    if (!this.leases.has(id)) reject(`the lease ${format(id)} of ${JSON.stringify(key)} is missing`)
    this.attach(key, id)
  }
}
