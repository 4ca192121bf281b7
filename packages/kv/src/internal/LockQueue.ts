/** The keys of a lock, which locks and elections read in the same way. */
import type { Entry, Revision } from "../Kv.ts"
import * as Lease from "../Lease.ts"
import * as Txn from "../Txn.ts"

/**
 * A lock that this process has.
 *
 * @category models
 * @since 0.1.0
 */
export interface Held {
  /** The key of this holder. */
  readonly key: string
  /**
   * A number that is higher than that of every holder before: the revision of the key. To compare it, use `condition`.
   */
  readonly fencingToken: Revision
  /** Holds as long as this process has the lock. A transaction with it changes nothing when another one may have got the lock. */
  readonly condition: Txn.Comparison
}

/**
 * The key with which a lease takes part in a lock: `NAME/ID`, with the id in hexadecimal, as etcd's clients write it.
 *
 * @category functions
 * @since 0.1.0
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
 * The holder of a lock and the processes that wait for it, in order. Other keys with the same prefix, such as those of
 * the lock `NAME/OTHER`, do not count.
 */
export const queueOf = (name: string, entries: ReadonlyArray<Entry>): ReadonlyArray<Entry> =>
  entries
    .filter(({ key, lease }) => lease !== null && key === keyOf(name, lease))
    .toSorted((one, other) => one.createRevision - other.createRevision)
