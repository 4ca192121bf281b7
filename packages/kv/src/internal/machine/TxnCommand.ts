/**
 * The types, Schemas and limits of a transaction and its result. `TxnValidation` checks a transaction,
 * `TxnCodecs` encodes it, and `TxnApply` applies it. The rules are those of etcd.
 *
 * A transaction has comparisons (`if`) and two branches of operations: `then` runs if all comparisons hold,
 * and `else` otherwise. An operation can itself be a transaction.
 *
 * All comparisons, including those of nested transactions, are decided on the state before the first
 * operation. So the operations that will run, the transaction's _path_, are known before anything is changed.
 * If a path puts a key, no other operation on that path may put or delete it. Deletions may overlap each
 * other.
 *
 * The limits decide what a log entry does, so they must be the same on all nodes.
 * `tests/release/formats/ReplicatedRules.ts` pins them.
 */
import * as Schema from "effect/Schema"
import { Key } from "../store/Entry.ts"
import { Range, RangeRequest, RangeResult } from "./RangeRequest.ts"

/**
 * The most comparisons of a transaction, and the most operations in each of its branches. As in etcd, the
 * limit of a nested transaction is that of its parent, minus the length of the longest of the parent's three
 * lists.
 */
export const maxOperations = 128
/**
 * The most comparisons and operations in total, including those of all nested transactions. etcd has no such
 * limit, and `maxOperations` alone would allow hundreds of thousands.
 */
export const maxTotal = 1024
/** How deep transactions can be nested. The outermost one has depth 1. */
export const maxDepth = 8
/**
 * The most keys that the deletions of one transaction may cover. Separately, it is also the most keys that
 * its comparisons may look at. Both depend on the state, so `TxnApply` checks them.
 */
export const maxRemovedKeys = 20_000

/** `TxnCodecs` encodes a relation as its index, so the order must not change. */
export const relations = ["=", "!=", "<", ">"] as const
const Relation = Schema.Literals(relations)

/**
 * The condition `field relation to`, such as `version > 0`. It holds if it is true for every key in the
 * range. A range without keys is treated like one missing key, whose numbers and lease are 0, and for which
 * any comparison of the value fails.
 */
export const Comparison = Schema.Union([
  Schema.Struct({
    range: Range,
    field: Schema.Literals(["revision", "createRevision", "version"]),
    relation: Relation,
    to: Schema.Finite
  }),
  Schema.Struct({ range: Range, field: Schema.Literal("lease"), relation: Relation, to: Schema.BigInt }),
  Schema.Struct({
    range: Range,
    field: Schema.Literal("value"),
    relation: Relation,
    to: Schema.Uint8Array
  })
])
export type Comparison = typeof Comparison.Type

/** Writes a key. */
export const PutOperation = Schema.TaggedStruct("Put", {
  key: Key,
  /** `null` keeps the current value, in which case the key must exist. */
  value: Schema.NullOr(Schema.Uint8Array),
  /**
   * The lease that the key belongs to from now on, or `null` for none. "keep" keeps the current lease, in
   * which case the key must exist.
   */
  lease: Schema.Union([Schema.NullOr(Schema.BigInt), Schema.Literal("keep")]),
  /** Whether the result includes the entry that the put replaces. */
  previous: Schema.Boolean
})

/** Removes the keys of a range. With `previous`, the result includes the removed entries. */
export const DeleteOperation = Schema.TaggedStruct("Delete", { range: Range, previous: Schema.Boolean })

/** Reads a range. It sees the writes of the operations before it. */
export const RangeOperation = Schema.TaggedStruct("Range", RangeRequest.fields)

export interface Txn {
  readonly if: ReadonlyArray<Comparison>
  readonly then: ReadonlyArray<Operation>
  readonly else: ReadonlyArray<Operation>
}

/** A transaction that is nested in a branch of another. */
export interface TxnOperation extends Txn {
  readonly _tag: "Txn"
}

export type Operation =
  | typeof PutOperation.Type
  | typeof DeleteOperation.Type
  | typeof RangeOperation.Type
  | TxnOperation

const Operation: Schema.Codec<Operation, unknown> = Schema.Union([
  PutOperation,
  DeleteOperation,
  RangeOperation,
  Schema.TaggedStruct("Txn", {
    if: Schema.Array(Comparison),
    then: Schema.Array(Schema.suspend(() => Operation)),
    else: Schema.Array(Schema.suspend(() => Operation))
  })
])

/**
 * The payload of the `Txn` command and of the `ReadTxn` query. The Schema does not check the rules of
 * `TxnValidation`. The codecs in `TxnCodecs` do, both when they encode and when they decode.
 */
export const TxnCommand = Schema.Struct({
  if: Schema.Array(Comparison),
  then: Schema.Array(Operation),
  else: Schema.Array(Operation)
})

/**
 * What one operation returned. `revision` is that of the state after the operation. `previous` holds the
 * replaced or removed entries as consecutive records (`RecordFormat`), and is empty unless the operation
 * asked for them.
 */
export type Result =
  | { readonly _tag: "Put"; readonly revision: number; readonly previous: Uint8Array }
  | {
      readonly _tag: "Deleted"
      readonly revision: number
      readonly count: number
      readonly previous: Uint8Array
    }
  | ({ readonly _tag: "Range" } & RangeResult)
  | { readonly _tag: "Txn"; readonly succeeded: boolean; readonly results: ReadonlyArray<Result> }

const Result: Schema.Codec<Result, unknown> = Schema.Union([
  Schema.TaggedStruct("Put", { revision: Schema.Natural, previous: Schema.Uint8Array }),
  Schema.TaggedStruct("Deleted", {
    revision: Schema.Natural,
    count: Schema.Natural,
    previous: Schema.Uint8Array
  }),
  Schema.TaggedStruct("Range", RangeResult.fields),
  Schema.TaggedStruct("Txn", {
    succeeded: Schema.Boolean,
    results: Schema.Array(Schema.suspend(() => Result))
  })
])

/**
 * The reply to a transaction that was applied. `revision` is that of the state after it, `succeeded` says
 * whether its comparisons held, and `results` has a result for each operation of the branch that ran, in
 * order.
 */
export const TxnDone = Schema.Struct({
  revision: Schema.Natural,
  succeeded: Schema.Boolean,
  results: Schema.Array(Result)
})
export type TxnDone = typeof TxnDone.Type

/** Whether the transaction writes nothing, whichever path it takes. It can then run as a query. */
export const isReadOnly = (txn: Txn): boolean => txn.then.every(isRead) && txn.else.every(isRead)

const isRead = (operation: Operation): boolean =>
  operation._tag === "Range" || (operation._tag === "Txn" && isReadOnly(operation))
