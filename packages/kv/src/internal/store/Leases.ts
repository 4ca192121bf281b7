/**
 * The leases of the key-value store, and the keys that belong to them. This is part of the replicated state:
 * `LeaseCommand` grants and renews leases, and `KvStore` attaches keys to them.
 *
 * A lease has a time to live (TTL), and _ends_ if it is not renewed for that long. It then stays here until
 * the command `LeaseExpire` removes it and deletes its keys, so a renewal that is applied before that command
 * still saves it. A key belongs to the lease that its last write named, if any.
 */
import { hasLeaseEnded, leaseRemainingMillis, type LeaseTime } from "@effect-raft/core/StateMachine"
import { reject } from "./Invalid.ts"
import { weigh } from "./KvKey.ts"
import { format, type LeaseId } from "./LeaseId.ts"

/** The shortest TTL is a second. The longest is etcd's maximum, which is about 285 years. */
export const minTtlMillis = 1000
export const maxTtlMillis = 9_000_000_000_000

/** The largest number of leases. */
export const maxLeases = 100_000

/**
 * The most keys that one lease may have, and also the most that one `LeaseExpire` deletes. A long key counts
 * as several (see `weigh`).
 */
export const maxLeaseKeys = 20_000

/** `generateId` adds a log index to this number. It is far from the small ids that clients tend to choose. */
const firstGeneratedId = 0x7e00_0000_0000_0000n

/** A log index has at most 53 bits, so subtracting this from a generated id leaves the index in it intact. */
const generatedIdStep = 1n << 53n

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
  /** The number of its keys as `maxLeaseKeys` counts them, which is the sum of `weigh` over `keys`. */
  weight: number
}

/**
 * The size of a lease in a snapshot. It consists of the id (int64), `ttlMillis` and `renewedMillis` (both
 * float64), all little-endian. The keys are left out, because each key's record names its lease.
 */
const leaseBytes = 24
const ttlOffset = 8
const renewedOffset = 16

export class Leases {
  /** By id, in the order in which they were granted. */
  private readonly leases = new Map<LeaseId, MutableLease>()
  /** The lease of each key that has one. `attach` keeps it consistent with the `keys` of the leases. */
  private readonly leaseByKey = new Map<string, MutableLease>()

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
   * Returns an unused id for the lease that the log entry at `index` grants. The low 53 bits of the id are
   * the index, so no id is generated twice. If a client has chosen that id for a lease of its own, other high
   * bits are tried. The result is `undefined` only if all of the roughly 1,000 candidates are taken.
   */
  generateId(index: number): LeaseId | undefined {
    for (let id = firstGeneratedId + BigInt(index); id > 0n; id -= generatedIdStep)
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

  /** Removes a lease. The caller must have deleted its keys. */
  remove(id: LeaseId): void {
    this.leases.delete(id)
  }

  /**
   * Returns the reason why these keys cannot be attached to the given leases, or `undefined` if they can. No
   * key may occur twice.
   *
   * The check is conservative: if one of the keys leaves a full lease, that does not make room for another of
   * them.
   */
  checkKeys(
    keys: Iterable<{ readonly key: string; readonly lease: LeaseId | null }>
  ): LeaseProblem | undefined {
    const addedWeights = new Map<LeaseId, number>()
    for (const { key, lease: id } of keys) {
      if (id === null) continue
      const lease = this.leases.get(id)
      if (lease === undefined) return { _tag: "LeaseNotFound", lease: id }
      if (lease.keys.has(key)) continue
      const addedWeight = (addedWeights.get(id) ?? 0) + weigh(key)
      if (lease.weight + addedWeight > maxLeaseKeys) return { _tag: "LeaseFull", lease: id }
      addedWeights.set(id, addedWeight)
    }
    return undefined
  }

  /**
   * Detaches a key from its current lease, and attaches it to the lease `id` unless that is `null`. The lease
   * must exist.
   */
  attach(key: string, id: LeaseId | null): void {
    // In most stores no key has a lease, and their writes should not pay for a lookup.
    if (id === null && this.leaseByKey.size === 0) return
    const previous = this.leaseByKey.get(key)
    if (previous !== undefined) {
      previous.keys.delete(key)
      previous.weight -= weigh(key)
    }
    const lease = id === null ? undefined : this.leases.get(id)
    if (lease === undefined) {
      this.leaseByKey.delete(key)
      return
    }
    lease.keys.add(key)
    lease.weight += weigh(key)
    this.leaseByKey.set(key, lease)
  }

  /**
   * Returns the ended leases that one `LeaseExpire` should remove. A lease is left for a later command if its
   * keys would bring the total above `maxLeaseKeys`.
   */
  ended(meta: LeaseTime): ReadonlyArray<Lease> {
    const ended: Array<Lease> = []
    let totalWeight = 0
    for (const lease of this.leases.values()) {
      if (hasLeaseEnded(lease, meta) && totalWeight + lease.weight <= maxLeaseKeys) {
        totalWeight += lease.weight
        ended.push(lease)
      }
    }
    return ended
  }

  /**
   * How long after `time` the next lease ends, unless it is renewed. It is infinite if there are no leases.
   */
  remainingMillis(time: LeaseTime): number {
    let shortest = Infinity
    for (const lease of this.leases.values()) shortest = Math.min(shortest, leaseRemainingMillis(lease, time))
    return shortest
  }

  /** The leases without their keys, for a snapshot. */
  encode(): Uint8Array {
    const bytes = new Uint8Array(leaseBytes * this.leases.size)
    const view = new DataView(bytes.buffer)
    let at = 0
    for (const { id, renewedMillis, ttlMillis } of this.leases.values()) {
      view.setBigInt64(at, id, true)
      view.setFloat64(at + ttlOffset, ttlMillis, true)
      view.setFloat64(at + renewedOffset, renewedMillis, true)
      at += leaseBytes
    }
    return bytes
  }

  /** Adds the leases that `encode` has written. Throws a `SchemaError` if the bytes end within a lease. */
  restore(bytes: Uint8Array): void {
    if (bytes.byteLength % leaseBytes !== 0) reject("a lease in the snapshot is truncated")
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    for (let at = 0; at < bytes.byteLength; at += leaseBytes) {
      const id = view.getBigInt64(at, true)
      const ttlMillis = view.getFloat64(at + ttlOffset, true)
      const renewedMillis = view.getFloat64(at + renewedOffset, true)
      this.grant(id, ttlMillis, renewedMillis)
    }
  }

  /** Attaches a key from a snapshot to its lease. Throws a `SchemaError` if the snapshot lacks that lease. */
  restoreKey(key: string, id: LeaseId): void {
    if (!this.leases.has(id)) reject(`the lease ${format(id)} of ${JSON.stringify(key)} is missing`)
    this.attach(key, id)
  }
}
