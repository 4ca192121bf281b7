/**
 * The types and Schemas of a transaction and its result, and the checks that need no state. `TxnCodecs`
 * encodes a transaction, and `TxnApply` applies it. The rules are those of etcd.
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
import * as KeyRange from "../store/KeyRange.ts"
import * as KvKey from "../store/KvKey.ts"
import {
  integerProblem,
  keyProblem,
  type Problem,
  validate as validateRange,
  Range,
  RangeRequest,
  RangeResult
} from "./RangeRequest.ts"
import * as LeaseId from "../store/LeaseId.ts"

/**
 * The most comparisons of a transaction, and the most operations in each of its branches. As in etcd, the
 * limit of a nested transaction is that of its parent, minus the length of the longest of the parent's three
 * lists.
 */
const maxOperations = 128
/**
 * The most comparisons and operations in total, including those of all nested transactions. etcd has no such
 * limit, and `maxOperations` alone would allow hundreds of thousands.
 */
const maxTotal = 1024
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
 * `validate`. The codecs in `TxnCodecs` do, both when they encode and when they decode.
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

/** Why a transaction is refused before it is proposed. */
export type TxnProblem =
  | Problem
  | { readonly _tag: "InvalidLeaseId"; readonly id: bigint; readonly message: string }
  | { readonly _tag: "TooManyOperations"; readonly message: string }
  | { readonly _tag: "DuplicateKey"; readonly key: string; readonly message: string }

/** Returns the first problem of a transaction, or `undefined` if it is valid. It checks both branches. */
export const validate = (txn: Txn): TxnProblem | undefined => {
  // This comes first because it limits the depth, which the recursive checks below do not.
  const problem = validateNested(txn, maxOperations, 1)
  if (problem !== undefined) return problem
  if (totalOf(txn) > maxTotal)
    return tooMany(
      `a transaction can have at most ${maxTotal} comparisons and operations, including nested ones`
    )
  const key = duplicateIn(txn.then) ?? duplicateIn(txn.else)
  return key === undefined
    ? undefined
    : { _tag: "DuplicateKey", key, message: `a transaction can write ${JSON.stringify(key)} only once` }
}

/**
 * Checks the depth, the lengths of the lists, and each comparison and operation, here and in all nested
 * transactions. `allowed` is what the enclosing transactions have left of `maxOperations`.
 */
const validateNested = (txn: Txn, allowed: number, depth: number): TxnProblem | undefined => {
  if (depth > maxDepth) return tooMany(`transactions can be nested at most ${maxDepth} levels deep`)
  const allowedInNested = allowed - Math.max(txn.if.length, txn.then.length, txn.else.length)
  if (allowedInNested < 0)
    return tooMany(
      `a transaction can have ${maxOperations} comparisons and ${maxOperations} operations in each branch; a nested transaction gets what its parent leaves unused`
    )
  let problem: TxnProblem | undefined
  for (const comparison of txn.if) problem ??= comparisonProblem(comparison)
  for (const branch of [txn.then, txn.else])
    for (const operation of branch)
      problem ??=
        operation._tag === "Txn"
          ? validateNested(operation, allowedInNested, depth + 1)
          : operationProblem(operation)
  return problem
}

const comparisonProblem = ({ field, range, to }: Comparison): TxnProblem | undefined => {
  const problem = keyProblem(KeyRange.validateBounds(range))
  if (problem !== undefined) return problem
  if (field === "value") return undefined
  // Unlike a put, a comparison can name the lease 0, which stands for no lease.
  if (field === "lease") return LeaseId.isInt64(to) ? undefined : invalidLease(to)
  return integerProblem(to)
}

const operationProblem = (operation: Exclude<Operation, TxnOperation>): TxnProblem | undefined => {
  // A deletion is checked like a read without options.
  if (operation._tag !== "Put") return validateRange(operation)
  const { key, lease } = operation
  const isLeaseValid = lease === null || lease === "keep" || LeaseId.isValid(lease)
  return keyProblem(KvKey.validate(key)) ?? (isLeaseValid ? undefined : invalidLease(lease))
}

const invalidLease = (id: bigint): TxnProblem => ({
  _tag: "InvalidLeaseId",
  id,
  message: `invalid lease id ${id}`
})

const tooMany = (message: string): TxnProblem => ({ _tag: "TooManyOperations", message })

/** The number of comparisons and operations in both branches, including those of nested transactions. */
const totalOf = (txn: Txn): number =>
  [...txn.then, ...txn.else].reduce(
    (total, operation) => total + 1 + (operation._tag === "Txn" ? totalOf(operation) : 0),
    txn.if.length
  )

/** Whether the transaction writes nothing, whichever path it takes. It can then run as a query. */
export const isReadOnly = (txn: Txn): boolean => txn.then.every(isRead) && txn.else.every(isRead)

const isRead = (operation: Operation): boolean =>
  operation._tag === "Range" || (operation._tag === "Txn" && isReadOnly(operation))

/** Returns a key that some path through `branch` puts twice, or both puts and deletes. */
const duplicateIn = (branch: ReadonlyArray<Operation>): string | undefined => {
  // A single operation cannot conflict with itself, unless it is a transaction.
  if (branch.length <= 1 && branch[0]?._tag !== "Txn") return undefined
  return addAllWrites(branch, { puts: new Set(), deletions: new Set() })
}

/** What the operations so far may have written: the keys of their puts, and the ranges of their deletions. */
interface Writes {
  readonly puts: Set<string>
  readonly deletions: Set<KeyRange.Bounds>
}

/** Calls `addWrites` for each operation, and stops at the first conflict. */
const addAllWrites = (operations: ReadonlyArray<Operation>, writes: Writes): string | undefined => {
  for (const operation of operations) {
    const duplicate = addWrites(operation, writes)
    if (duplicate !== undefined) return duplicate
  }
  return undefined
}

/**
 * Adds the writes of `operation` to `writes`, which holds those of the operations before it. If they
 * conflict, it returns the key that would be written twice.
 */
const addWrites = (operation: Operation, writes: Writes): string | undefined => {
  const { deletions, puts } = writes
  switch (operation._tag) {
    case "Put": {
      const { key } = operation
      if (puts.has(key) || Array.from(deletions).some((range) => KeyRange.contains(range, key))) return key
      puts.add(key)
      return undefined
    }
    case "Delete":
      deletions.add(operation.range)
      return Array.from(puts).find((key) => KeyRange.contains(operation.range, key))
    case "Range":
      return undefined
    case "Txn": {
      // Only one of the branches runs, so they may write the same keys, and each is checked against its own
      // copy of the earlier writes.
      const afterThen = copyOf(writes)
      const afterElse = copyOf(writes)
      const duplicate = addAllWrites(operation.then, afterThen) ?? addAllWrites(operation.else, afterElse)
      // A later operation can follow either branch, so it must not conflict with the writes of either.
      for (const afterBranch of [afterThen, afterElse]) {
        afterBranch.puts.forEach((key) => puts.add(key))
        afterBranch.deletions.forEach((range) => deletions.add(range))
      }
      return duplicate
    }
  }
}

const copyOf = ({ deletions, puts }: Writes): Writes => ({
  puts: new Set(puts),
  deletions: new Set(deletions)
})
