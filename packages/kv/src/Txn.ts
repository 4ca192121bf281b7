/**
 * Transactions: functions for comparisons and operations, which are plain data, and the types of the results.
 *
 * All comparisons, including those in nested transactions, are evaluated against the state before the
 * transaction. Operations see the writes of earlier operations. All writes have the same revision, so a
 * transaction can write a key only once.
 *
 * As in etcd, a transaction has at most 128 comparisons and 128 operations in each branch. A nested
 * transaction gets whatever the longest of these three lists leaves unused. The total is limited to 1,024,
 * and nesting to 8 levels.
 *
 * These functions do not return Effects, so they throw `InvalidOptions` if an option or a range has an
 * unknown name or the wrong type.
 *
 * **Example**
 *
 * ```ts
 * import { Txn } from "@effect-raft/kv"
 * import { Kv } from "@effect-raft/kv/Kv"
 *
 * const update = (revision: number, value: Uint8Array) =>
 *   Kv.use((kv) =>
 *     kv.txn({
 *       if: [Txn.hasRevision("accounts/a", revision)],
 *       then: [Txn.put("accounts/a", value), Txn.range({ prefix: "accounts/" })],
 *       else: [Txn.get("accounts/a")]
 *     })
 *   )
 * ```
 *
 * @since 0.1.0
 */
import { OptionSchema } from "@effect-raft/core/unstable"
import type * as Lease from "./Lease.ts"
import * as Arguments from "./internal/Arguments.ts"
import { toRequest } from "./internal/TxnResults.ts"
import type {
  Comparison,
  DeleteOperation,
  NestedTxn,
  Operation,
  PutOperation,
  RangeOperation,
  RangeOptions,
  Txn
} from "./internal/TxnTypes.ts"
import type { Revision } from "./internal/store/Entry.ts"
import * as KeyRange from "./internal/store/KeyRange.ts"

export type {
  Comparison,
  DeleteOperation,
  NestedTxn,
  Operation,
  PutOperation,
  RangeOperation,
  RangeOptions,
  RangeResult,
  ResultOf,
  Results,
  Txn,
  TxnResult
} from "./internal/TxnTypes.ts"

const toBounds = (range: KeyRange.KeyRange): KeyRange.Bounds => {
  OptionSchema.decodeOrThrow(Arguments.keyRange, range ?? null, "range")
  return KeyRange.from(range)
}

/**
 * Compares a numeric field of each key in a range with an integer. The comparison holds if it is true for
 * every key. For a missing key, all fields are 0.
 *
 * @since 0.1.0
 * @category functions
 */
export const compare = (
  range: KeyRange.KeyRange,
  field: "revision" | "createRevision" | "version",
  relation: Comparison["relation"],
  to: number
): Comparison => ({ range: toBounds(range), field, relation, to })

/**
 * Compares the value of each key in a range, byte by byte. Does not hold if the range is empty.
 *
 * @since 0.1.0
 * @category functions
 */
export const compareValue = (
  range: KeyRange.KeyRange,
  relation: Comparison["relation"],
  to: Uint8Array
): Comparison => ({ range: toBounds(range), field: "value", relation, to })

/**
 * Compares the lease of each key in a range. A missing key, or a key without a lease, counts as `0n`.
 *
 * @since 0.1.0
 * @category functions
 */
export const compareLease = (
  range: KeyRange.KeyRange,
  relation: Comparison["relation"],
  to: Lease.Id
): Comparison => ({ range: toBounds(range), field: "lease", relation, to })

/**
 * The key has this revision, so it has not been written since.
 *
 * @since 0.1.0
 * @category functions
 */
export const hasRevision = (key: string, revision: Revision): Comparison =>
  compare(key, "revision", "=", revision)

/**
 * The key exists.
 *
 * @since 0.1.0
 * @category functions
 */
export const exists = (key: string): Comparison => compare(key, "version", ">", 0)

/**
 * The key, or every key in the range, is missing.
 *
 * @since 0.1.0
 * @category functions
 */
export const isMissing = (range: KeyRange.KeyRange): Comparison => compare(range, "version", "=", 0)

/**
 * Writes a key. Pass `"keep"` as the value to change only the lease, or as the lease to change only the
 * value. The key must then exist. With `previous`, the result includes the previous entry.
 *
 * @since 0.1.0
 * @category functions
 */
export const put = (
  key: string,
  value: Uint8Array | "keep",
  options: { readonly lease?: Lease.Id | "keep"; readonly previous?: boolean } = {}
): PutOperation => {
  const { lease = null, previous = false } = OptionSchema.decodeOrThrow(Arguments.txnPut, options)
  return { _tag: "Put", key, value: value === "keep" ? null : value, lease, previous }
}

/** Removes the keys in a range. With `previous`, the result includes the previous entries. */
const del = (range: KeyRange.KeyRange, options: { readonly previous?: boolean } = {}): DeleteOperation => ({
  _tag: "Delete",
  range: toBounds(range),
  previous: OptionSchema.decodeOrThrow(Arguments.txnDelete, options).previous ?? false
})
export { del as delete }

/**
 * Reads a range.
 *
 * @since 0.1.0
 * @category functions
 */
export const range = (range: KeyRange.KeyRange, options?: RangeOptions): RangeOperation => ({
  _tag: "Range",
  ...toRequest(toBounds(range), OptionSchema.decodeOrThrow(Arguments.txnRange, options))
})

/**
 * Reads a key. The result has one entry or none. The results of a transaction share a budget of 10,000
 * entries and 4 MiB; if that is used up, `next` has the key, and the entry has to be read again.
 *
 * @since 0.1.0
 * @category functions
 */
export const get = (key: string): RangeOperation => range(key)

/**
 * Nests a transaction inside another.
 *
 * @since 0.1.0
 * @category functions
 */
export const txn = <
  const Then extends ReadonlyArray<Operation> = readonly [],
  const Else extends ReadonlyArray<Operation> = readonly []
>(
  txn: Txn<Then, Else>
): NestedTxn<Then, Else> => {
  OptionSchema.decodeOrThrow(Arguments.txnParts, txn)
  return {
    _tag: "Txn",
    if: txn.if ?? [],
    then: txn.then ?? ([] as ReadonlyArray<Operation> as Then),
    else: txn.else ?? ([] as ReadonlyArray<Operation> as Else)
  }
}
