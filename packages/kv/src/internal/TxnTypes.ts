/** What callers of `Kv` pass to a transaction or a range, and what they receive. */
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
 * What a transaction does if its comparisons hold, or if they do not.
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
   * The maximum number of entries. Default: as many as fit, which is 10,000 and 4 MiB without `complete`.
   * With 0, the keys are only counted.
   */
  readonly limit?: number | undefined
  /**
   * Default: `"key"`. Ties are ordered by key. Any other order, and any filter, scans the whole range, and
   * fails with `RangeTooLarge` above 20,000 keys.
   */
  readonly sortBy?: "key" | "version" | "createRevision" | "revision" | "value" | undefined
  /** Whether the order is descending. Default: false. */
  readonly reverse?: boolean | undefined
  /** Whether the entries have empty values. Default: false. */
  readonly keysOnly?: boolean | undefined
  /**
   * Returns all entries that `limit` allows. If the whole response would exceed 20,000 entries or 12 MiB, the
   * call fails with `ResultTooLarge`, and changes nothing. Default: false.
   */
  readonly complete?: boolean | undefined
  /** A filter: only entries with at least this `revision`. All filters are inclusive. */
  readonly minRevision?: number | undefined
  readonly maxRevision?: number | undefined
  readonly minCreateRevision?: number | undefined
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
  readonly [Place in keyof Operations]: ResultOf<Operations[Place]>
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
