/** The keys of a lock, which locks and elections read in the same way. */
import type { Entry, Revision } from "../Kv.ts"
import * as Lease from "../Lease.ts"
import * as Txn from "../Txn.ts"

/**
 * A lock that this process holds.
 *
 * @since 0.1.0
 * @category models
 */
export interface Held {
  /** The key of this holder. */
  readonly key: string
  /**
   * The key's revision, which is higher than any previous holder's token. To check it in a transaction, use
   * `condition`.
   */
  readonly fencingToken: Revision
  /**
   * Holds as long as this process has the lock. A transaction guarded by it changes nothing once another
   * process may have acquired the lock.
   */
  readonly condition: Txn.Comparison
}

/**
 * The key that represents a lease in a lock's queue: `NAME/ID`, with the id in hexadecimal, as etcd's clients
 * write it.
 */
export const keyOf = (name: string, lease: Lease.Id): string => `${name}/${Lease.formatId(lease)}`

/**
 * What the holder with this key has.
 */
export const heldBy = ({ createRevision, key, revision }: Entry): Held => ({
  key,
  fencingToken: createRevision,
  // A leader that was elected by etcd's client rewrites its key to proclaim a value, and remains the leader.
  condition: Txn.hasRevision(key, revision)
})

/**
 * The holder of a lock and the processes that wait for it, in order. Other keys with the same prefix, such as
 * those of the lock `NAME/OTHER`, do not count.
 */
export const queueOf = (name: string, entries: ReadonlyArray<Entry>): ReadonlyArray<Entry> =>
  entries
    .filter(({ key, lease }) => lease !== null && key === keyOf(name, lease))
    .toSorted((one, other) => one.createRevision - other.createRevision)
