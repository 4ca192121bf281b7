/**
 * How a lock is represented in the key-value store. `Lock`, `Election` and the etcd API's lock service share
 * this layout.
 *
 * Each process that wants the lock `NAME` puts the key `NAME/ID`, where `ID` is the id of its lease, and
 * attaches the key to that lease. These keys, in the order of their creation, are the lock's _queue_. The
 * first one holds the lock, and the others wait. When a process crashes, its lease expires, which removes its
 * key from the queue.
 */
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
   * The revision at which the key was created, which is higher than any previous holder's token. To check in
   * a transaction that the lock is still held, use `condition`.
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

/** Describes the lock as held by this entry, which must be the first key of the queue. */
export const heldBy = ({ createRevision, key, revision }: Entry): Held => ({
  key,
  fencingToken: createRevision,
  // `revision` can differ from `createRevision`: a leader that was elected through etcd's client rewrites its
  // key to publish a value, and remains the leader. So the token, which must stay the same, is the creation's
  // revision, while the condition compares the latest one.
  condition: Txn.hasRevision(key, revision)
})

/**
 * Picks a lock's queue out of the entries under `NAME/`: first the holder, and then the waiters in order.
 * Other keys with that prefix, such as those of the lock `NAME/OTHER`, are left out.
 */
export const queueOf = (name: string, entries: ReadonlyArray<Entry>): ReadonlyArray<Entry> =>
  entries
    .filter(({ key, lease }) => lease !== null && key === keyOf(name, lease))
    .toSorted((one, other) => one.createRevision - other.createRevision)
