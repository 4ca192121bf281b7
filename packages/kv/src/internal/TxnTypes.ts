/**
 * The types of what callers of `Kv` pass to a transaction or a range read, and of what they receive. The
 * public module `Txn` exports them, together with the functions that build comparisons and operations.
 */
import type * as TxnCommand from "./machine/TxnCommand.ts"
import type { Entry } from "./store/Entry.ts"
import type * as KeyRange from "./store/KeyRange.ts"

/**
 * A condition of a transaction. Create one with a function of `Txn`, such as `hasRevision`.
 *
 * @since 0.1.0
 * @category models
 */
export type Comparison = TxnCommand.Comparison

export type PutOperation = typeof TxnCommand.PutOperation.Type
export type DeleteOperation = typeof TxnCommand.DeleteOperation.Type
export type RangeOperation = typeof TxnCommand.RangeOperation.Type

/**
 * A transaction nested inside another as an operation.
 *
 * @since 0.1.0
 * @category models
 */
export interface NestedTxn<
  Then extends ReadonlyArray<Operation> = ReadonlyArray<Operation>,
  Else extends ReadonlyArray<Operation> = ReadonlyArray<Operation>
> {
  readonly _tag: "Txn"
  readonly if: ReadonlyArray<Comparison>
  readonly then: Then
  readonly else: Else
}

/**
 * One step in a branch of a transaction: a put, a delete, a read, or a nested transaction.
 *
 * @since 0.1.0
 * @category models
 */
export type Operation = PutOperation | DeleteOperation | RangeOperation | NestedTxn

/**
 * A transaction: if all comparisons hold, the operations of `then` are applied, otherwise those of `else`.
 *
 * @since 0.1.0
 * @category models
 */
export interface Txn<Then extends ReadonlyArray<Operation>, Else extends ReadonlyArray<Operation>> {
  readonly if?: ReadonlyArray<Comparison>
  readonly then?: Then
  readonly else?: Else
}

/**
 * Which entries of a range are returned, and in which order.
 *
 * @since 0.1.0
 * @category options
 */
export interface RangeOptions {
  /**
   * The maximum number of entries. With 0, the keys are only counted. Unless `complete` is set, a result also
   * ends at 10,000 entries or 4 MiB. Default: as many as fit.
   */
  readonly limit?: number | undefined
  /**
   * The field by which the entries are sorted. Ties are ordered by key. Sorting by anything but the key scans
   * the whole range, and so does any filter. Such a scan fails with `RangeTooLarge` above 20,000 keys.
   * Default: `"key"`.
   */
  readonly sortBy?: "key" | "version" | "createRevision" | "revision" | "value" | undefined
  /** Whether the order is descending. Default: false. */
  readonly reverse?: boolean | undefined
  /** Returns the entries with empty values. Default: false. */
  readonly keysOnly?: boolean | undefined
  /**
   * Returns all entries that `limit` allows, instead of stopping at 10,000 entries or 4 MiB. If the whole
   * response would exceed 20,000 entries or 12 MiB, the call fails with `ResultTooLarge`, and changes
   * nothing. Default: false.
   */
  readonly complete?: boolean | undefined
  /** A filter: only entries whose `revision` is at least this. */
  readonly minRevision?: number | undefined
  /** A filter: only entries whose `revision` is at most this. */
  readonly maxRevision?: number | undefined
  /** A filter: only entries whose `createRevision` is at least this. */
  readonly minCreateRevision?: number | undefined
  /** A filter: only entries whose `createRevision` is at most this. */
  readonly maxCreateRevision?: number | undefined
}

/**
 * The entries of a range at one revision.
 *
 * @since 0.1.0
 * @category models
 */
export interface RangeResult {
  /** The revision of the state. A watch with `after: revision` sees every later change. */
  readonly revision: number
  readonly entries: ReadonlyArray<Entry>
  /** The number of keys in the range, before filtering. */
  readonly count: number
  /**
   * Whether more entries pass the filters than were returned. Always false with `limit: 0`, as for etcd's
   * `count_only`.
   */
  readonly more: boolean
  /** The rest of the range; `null` if all entries were returned, or if they are not sorted by key. */
  readonly next: KeyRange.Bounds | null
}

/**
 * The result of an operation. `revision` is the store's revision after the operation, which is the
 * transaction's own revision from its first write onward.
 *
 * @since 0.1.0
 * @category models
 */
export type ResultOf<Op> = Op extends PutOperation
  ? { readonly revision: number; readonly previous: Entry | null }
  : Op extends DeleteOperation
    ? { readonly revision: number; readonly count: number; readonly previous: ReadonlyArray<Entry> }
    : Op extends RangeOperation
      ? RangeResult
      : Op extends NestedTxn<infer Then, infer Else>
        ? TxnResult<Then, Else>
        : never

/**
 * The result of each operation, in order.
 *
 * @since 0.1.0
 * @category models
 */
export type Results<Operations extends ReadonlyArray<Operation>> = {
  readonly [Index in keyof Operations]: ResultOf<Operations[Index]>
}

/**
 * Whether the comparisons held, and the results of the operations that were applied.
 *
 * @since 0.1.0
 * @category models
 */
export type TxnResult<Then extends ReadonlyArray<Operation>, Else extends ReadonlyArray<Operation>> =
  | { readonly succeeded: true; readonly results: Results<Then> }
  | { readonly succeeded: false; readonly results: Results<Else> }
