/**
 * Transactions: comparisons, and operations for both results. The rules are those of etcd.
 *
 * All comparisons, also those of nested transactions, are decided on the state before the first operation. So
 * a transaction takes one path through its operations, which is known before anything is changed. No key is
 * written twice on a path.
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
 * The most comparisons, and the most operations of a branch. As in etcd, a nested transaction has what its
 * parent leaves.
 */
const maxOperations = 128
/**
 * The most comparisons and operations of a transaction with all nested ones. etcd's rule alone allows
 * hundreds of thousands.
 */
const maxTotal = 1024
/** How deep transactions can be nested. */
export const maxDepth = 8
/** The most keys that one command removes, and that all its comparisons look at. */
export const maxRemovedKeys = 20_000

export const relations = ["=", "!=", "<", ">"] as const
const Relation = Schema.Literals(relations)

/**
 * Holds if it holds for each key of the range. A missing key has 0 in all numbers; a comparison of its value
 * fails.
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
  /** `null` keeps the value; then the key must exist. */
  value: Schema.NullOr(Schema.Uint8Array),
  /**
   * The lease that the key belongs to from now on; `null` for none. "keep" does not change it; then the key
   * must exist.
   */
  lease: Schema.Union([Schema.NullOr(Schema.BigInt), Schema.Literal("keep")]),
  /** Whether the result has the previous entry. */
  previous: Schema.Boolean
})

/** Removes the keys of a range. */
export const DeleteOperation = Schema.TaggedStruct("Delete", { range: Range, previous: Schema.Boolean })

/** Reads a range, with the writes of the operations before it. */
export const RangeOperation = Schema.TaggedStruct("Range", RangeRequest.fields)

export interface Txn {
  readonly if: ReadonlyArray<Comparison>
  readonly then: ReadonlyArray<Operation>
  readonly else: ReadonlyArray<Operation>
}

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

/** `TxnCodecs` refuses what `validate` finds. */
export const TxnCommand = Schema.Struct({
  if: Schema.Array(Comparison),
  then: Schema.Array(Operation),
  else: Schema.Array(Operation)
})

/**
 * What the operations of a transaction returned, in their order. `revision` is that of the state after one.
 * Entries are records.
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

/** The transaction was applied. `revision` is that of the state after it. */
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

export const validate = (txn: Txn): TxnProblem | undefined => {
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

const validateNested = (txn: Txn, allowed: number, depth: number): TxnProblem | undefined => {
  if (depth > maxDepth) return tooMany(`transactions can be nested at most ${maxDepth} levels deep`)
  const left = allowed - Math.max(txn.if.length, txn.then.length, txn.else.length)
  if (left < 0)
    return tooMany(
      `a transaction can have ${maxOperations} comparisons and ${maxOperations} operations in each branch; a nested transaction gets what its parent leaves unused`
    )
  let problem: TxnProblem | undefined
  for (const comparison of txn.if) problem ??= comparisonProblem(comparison)
  for (const branch of [txn.then, txn.else])
    for (const operation of branch)
      problem ??=
        operation._tag === "Txn" ? validateNested(operation, left, depth + 1) : operationProblem(operation)
  return problem
}

const comparisonProblem = ({ field, range, to }: Comparison): TxnProblem | undefined => {
  const problem = keyProblem(KeyRange.validateBounds(range))
  if (problem !== undefined || field === "value") return problem
  if (field !== "lease") return integerProblem(to)
  return LeaseId.isInt64(to) ? undefined : invalidLease(to)
}

const operationProblem = (operation: Exclude<Operation, TxnOperation>): TxnProblem | undefined => {
  if (operation._tag !== "Put") return validateRange(operation)
  const { key, lease } = operation
  const isValid = lease === null || lease === "keep" || LeaseId.isValid(lease)
  return keyProblem(KvKey.validate(key)) ?? (isValid ? undefined : invalidLease(lease))
}

const invalidLease = (id: bigint): TxnProblem => ({
  _tag: "InvalidLeaseId",
  id,
  message: `invalid lease id ${id}`
})

const tooMany = (message: string): TxnProblem => ({ _tag: "TooManyOperations", message })

const totalOf = (txn: Txn): number =>
  [...txn.then, ...txn.else].reduce(
    (total, operation) => total + 1 + (operation._tag === "Txn" ? totalOf(operation) : 0),
    txn.if.length
  )

/** Whether no path has a write. */
export const isReadOnly = (txn: Txn): boolean => txn.then.every(isRead) && txn.else.every(isRead)

const isRead = (operation: Operation): boolean =>
  operation._tag === "Range" || (operation._tag === "Txn" && isReadOnly(operation))

const duplicateIn = (branch: ReadonlyArray<Operation>): string | undefined =>
  branch.length <= 1 && branch[0]?._tag !== "Txn" ? undefined : writtenTwice(branch, noWrites())

/** What operations write: the keys of puts, and the ranges of deletions. */
interface Writes {
  readonly puts: Set<string>
  readonly deletions: Set<KeyRange.Bounds>
}

const noWrites = (): Writes => ({ puts: new Set(), deletions: new Set() })

/**
 * A key that a path through `operations` writes twice. Adds all writes to `writes`, which has those of the
 * operations before.
 */
const writtenTwice = (operations: ReadonlyArray<Operation>, writes: Writes): string | undefined => {
  for (const operation of operations) {
    const key = addWrites(operation, writes)
    if (key !== undefined) return key
  }
  return undefined
}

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
      // Only one branch is taken, so they may write the same keys.
      const [then, otherwise] = [copyOf(writes), copyOf(writes)]
      const key = writtenTwice(operation.then, then) ?? writtenTwice(operation.else, otherwise)
      for (const written of [then, otherwise]) {
        written.puts.forEach((key) => puts.add(key))
        written.deletions.forEach((range) => deletions.add(range))
      }
      return key
    }
  }
}

const copyOf = ({ deletions, puts }: Writes): Writes => ({
  puts: new Set(puts),
  deletions: new Set(deletions)
})
