/**
 * The replicated state of the key-value state machine. Commands change it through this class, which keeps its
 * parts consistent with each other:
 *
 * - `RecordHeap` has the newest _record_ of each key, which is its entry in the form of bytes.
 * - `KeyOrder` has the keys in sorted order, for ranges.
 * - `Leases` has the leases and the keys that belong to them.
 * - `Deletions` summarizes which keys have been deleted, so that a watch can resume without the change
 *   history.
 *
 * A revision is the log index of a write. The methods that write do not check the quota or the lease, so a
 * command must do that before its first write.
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

/** The current records and leases, for reads. Unlike a fork, this object changes with every write. */
class CurrentState extends Records {
  readonly leases = new Leases()
}

/** The highest quota, which is also that of a new store. */
export const maxQuotaBytes = 2 * 1024 ** 3

/** The size that all records together may have, in bytes. */
export const QuotaBytes = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: maxQuotaBytes }))

/**
 * If a write's revision exceeds the previous one by more than this, the store assumes that the cluster was
 * restored from a backup or recovered in between. Both make the log skip far ahead. See `advanceTo`.
 */
const restoreGap = 1_000_000

export class KvStore {
  /** The most bytes that all records together may take. */
  quotaBytes: number
  /** The revision of the last compaction. The states before it can no longer be read. */
  compactedRevision = 0
  /** Users and roles. */
  auth: AuthState.AuthState = AuthState.initial
  readonly deletions = new Deletions()
  private readonly heap = new RecordHeap()
  private readonly keys = new KeyOrder()
  readonly current = new CurrentState(this.heap.current(), this.keys)
  readonly leases = this.current.leases

  constructor(quotaBytes: number = maxQuotaBytes) {
    this.quotaBytes = quotaBytes
  }

  /**
   * Whether the records would stay within the quota after these writes. Writes that add no bytes in total are
   * allowed even if the store is already over its quota. A `null` value means that the key keeps its value.
   */
  hasCapacityFor(
    writes: ReadonlyArray<{ readonly key: string; readonly value: Uint8Array | null }>
  ): boolean {
    const freeBytes = Math.max(0, this.quotaBytes - this.current.index.byteLength)
    // Usually the writes fit even if every key is new and of the greatest length. That check needs no
    // lookups.
    let maxGrowth = 0
    for (const { value } of writes)
      maxGrowth += RecordFormat.headerBytes + KvKey.maxKeyBytes + (value?.byteLength ?? 0)
    if (maxGrowth <= freeBytes) return true

    let growth = 0
    for (const { key, value } of writes) {
      if (value === null) continue
      const oldValue = this.current.get(key)?.value
      if (oldValue === undefined) {
        const keyBytes = KvKey.encode(key)
        growth += RecordFormat.headerBytes + keyBytes + value.byteLength
      } else {
        growth += value.byteLength - oldValue.byteLength
      }
    }
    return growth <= freeBytes
  }

  /** Sets the one listener that is called for each put and deletion from now on. */
  set onChange(listener: OnChange) {
    this.heap.onChange = listener
  }

  /** Puts a copy of `value` under `key`. The lease must exist. */
  put(key: string, value: Uint8Array, revision: number, lease: bigint | null = null): void {
    this.advanceTo(revision)
    this.leases.attach(key, lease)
    const isNew = this.heap.put(key, value, revision, lease)
    if (isNew) this.keys.add(key)
  }

  /**
   * Puts an entry that is imported from another system, and keeps its revisions and its version. `put` would
   * compute `createRevision` and `version` itself, so the header of the new record is overwritten
   * afterwards.
   */
  putEntry({ key, value, ...metadata }: Entry): void {
    this.put(key, value, metadata.revision, metadata.lease)
    const record = this.current.bytesOf(key)!
    const view = new DataView(record.buffer, record.byteOffset)
    RecordFormat.writeHeader(view, 0, {
      ...metadata,
      keyLength: RecordFormat.keyLengthOf(view, 0),
      valueLength: value.byteLength
    })
  }

  /** Removes a key. Returns whether it existed. */
  delete(key: string, revision: number): boolean {
    const existed = this.heap.delete(key, revision)
    if (!existed) return false
    // This comes first, because it can replace the whole summary of deletions.
    this.advanceTo(revision)
    this.deletions.add(key, revision)
    this.keys.delete(key)
    this.leases.attach(key, null)
    return true
  }

  /**
   * Makes the revision of a write the current one.
   *
   * After a restore, a client may have seen writes that the lost cluster made after the backup. The restored
   * state shows no trace of them, so it must not be used to prove that the client's range is unchanged. Hence
   * the summary of deletions is reset to say that any key may have been deleted before this write.
   */
  private advanceTo(revision: number): void {
    if (revision - this.current.revision > restoreGap) this.deletions.forgetUpTo(revision - 1)
    this.current.revision = revision
  }

  /** Removes a lease and its keys. */
  endLease({ id, keys }: Lease, revision: number): void {
    // The keys are sorted so that watches see the deletions in the same order on every node. The order of the
    // set is different on a node that has restored a snapshot.
    for (const key of Array.from(keys).toSorted(KeyText.compare)) this.delete(key, revision)
    this.leases.remove(id)
  }

  /**
   * Returns a _fork_: a copy-on-write view of the current records, which later writes do not change. Pass it
   * to `endFork` when it is no longer needed.
   */
  fork(): Records {
    return new Records(this.heap.fork(), this.keys.fork(), this.current.revision)
  }

  /** Allows the memory of a fork to be reused. The fork must not be read afterwards. */
  endFork(fork: Records): void {
    this.heap.endFork(fork.index)
  }

  /**
   * Restores records from a chunk of a snapshot, beginning at the offset `start`. It stops after
   * `maxRecords`, or at a record that the chunk cuts off, and returns the offset at which it stopped. Throws
   * a `SchemaError` if a record is invalid.
   *
   * The records are not copied, so `bytes` must not change afterwards. The leases must have been restored
   * already. The keys are not added to `current.keys`, because the snapshot has a sorted list of them after
   * the records.
   */
  addRecords(bytes: Uint8Array, start: number, maxRecords: number): number {
    return this.heap.addChunk(bytes, start, maxRecords, (key, lease) => this.leases.restoreKey(key, lease))
  }

  /** The checksum of the keys of all records that `addRecords` has restored. */
  get restoredKeysChecksum(): number {
    return this.heap.restoredKeysChecksum
  }
}
