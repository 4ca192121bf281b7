/**
 * The state of the key-value machine: the newest record of each key (`RecordHeap`), the order of the keys
 * (`KeyOrder`), and the leases.
 */
import * as Schema from "effect/Schema"
import { Deletions } from "./Deletions.ts"
import type { Entry } from "./Entry.ts"
import { KeyOrder } from "./KeyOrder.ts"
import * as KeyText from "./KeyText.ts"
import * as KvKey from "./KvKey.ts"
import { type Lease, Leases } from "./Leases.ts"
import * as RecordFormat from "./RecordFormat.ts"
import { type OnChange, RecordHeap } from "./RecordHeap.ts"
import { Records } from "./Records.ts"
import * as AuthState from "../auth/AuthState.ts"

/** The current state, for reads. A write changes it. */
class CurrentState extends Records {
  readonly leases = new Leases()
}

/** The highest quota, which is also that of a new store. */
export const maxQuotaBytes = 2 * 1024 ** 3

/** The size that all records together may have, in bytes. */
export const QuotaBytes = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: maxQuotaBytes }))

/**
 * A restore or a recovery skips more revisions than this. Clients may know writes of the lost cluster in
 * between, of which the state shows nothing.
 */
const restoreGap = 1_000_000

export class KvStore {
  /** The most bytes that all records may take. Part of the replicated state. */
  quotaBytes: number
  /** The state before this revision cannot be read any more. Part of the replicated state. */
  compactedRevision = 0
  /** Users and roles. Part of the replicated state. */
  auth: AuthState.AuthState = AuthState.initial
  /** Part of the replicated state. */
  readonly deletions = new Deletions()
  private readonly heap = new RecordHeap()
  private readonly keys = new KeyOrder()
  readonly current = new CurrentState(this.heap.current(), this.keys)
  readonly leases = this.current.leases

  constructor(quotaBytes: number = maxQuotaBytes) {
    this.quotaBytes = quotaBytes
  }

  /**
   * Whether the records stay within the quota after these writes, or at least do not grow. A `null` value
   * keeps the current one.
   */
  hasCapacityFor(
    writes: ReadonlyArray<{ readonly key: string; readonly value: Uint8Array | null }>
  ): boolean {
    const freeBytes = Math.max(0, this.quotaBytes - this.current.index.byteLength)
    // An upper bound first, because it needs no lookups.
    let bytes = 0
    for (const { value } of writes)
      bytes += RecordFormat.headerBytes + KvKey.maxKeyBytes + (value?.byteLength ?? 0)
    if (bytes <= freeBytes) return true
    let growth = 0
    for (const { key, value } of writes) {
      if (value === null) continue
      const current = this.current.get(key)?.value
      growth +=
        value.byteLength +
        (current === undefined ? RecordFormat.headerBytes + KvKey.encode(key) : -current.byteLength)
    }
    return growth <= freeBytes
  }

  /** Reports each change from now on. */
  set onChange(listener: OnChange) {
    this.heap.onChange = listener
  }

  /** Puts a copy of `value` under `key`. The lease must exist. */
  put(key: string, value: Uint8Array, revision: number, lease: bigint | null = null): void {
    this.advance(revision)
    this.leases.attach(key, lease)
    if (this.heap.put(key, value, revision, lease)) this.keys.add(key)
  }

  /** Puts an entry with the history that it has in another store. */
  putEntry({ key, value, ...numbers }: Entry): void {
    this.put(key, value, numbers.revision, numbers.lease)
    const record = this.current.bytesOf(key)!
    const view = new DataView(record.buffer, record.byteOffset)
    RecordFormat.writeHeader(view, 0, {
      ...numbers,
      keyLength: RecordFormat.keyLengthOf(view, 0),
      valueLength: value.byteLength
    })
  }

  /** Removes a key. Returns whether it existed. */
  delete(key: string, revision: number): boolean {
    if (!this.heap.delete(key, revision)) return false
    this.advance(revision)
    this.deletions.add(key, revision)
    this.keys.delete(key)
    this.leases.attach(key, null)
    return true
  }

  private advance(revision: number): void {
    if (revision - this.current.revision > restoreGap) this.deletions.forgetUpTo(revision - 1)
    this.current.revision = revision
  }

  /** Removes a lease and its keys. */
  endLease({ id, keys }: Lease, revision: number): void {
    // Sorted, so that watches get the same on every node: after a restore the set has another order.
    for (const key of Array.from(keys).toSorted(KeyText.compare)) this.delete(key, revision)
    this.leases.remove(id)
  }

  /** A copy of the current records, which does not change until `endFork`. */
  fork(): Records {
    return new Records(this.heap.fork(), this.keys.fork(), this.current.revision)
  }

  /** The fork is no longer used, so its memory can be reused. */
  endFork(fork: Records): void {
    this.heap.endFork(fork.index)
  }

  /**
   * Adds the complete records from `start`, at most `maxRecords`, and returns their end. Their keys are not
   * added to `current.keys`. The bytes must not change after that, and the leases must be there. Throws a
   * `SchemaError` if a record is invalid.
   */
  addRecords(bytes: Uint8Array, start: number, maxRecords: number): number {
    return this.heap.addChunk(bytes, start, maxRecords, (key, lease) => this.leases.restoreKey(key, lease))
  }
}
