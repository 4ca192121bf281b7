/**
 * The checks of a transaction (`TxnCommand`) that need no state. `KvService` makes them before it sends a
 * transaction, and `TxnCodecs` whenever it encodes or decodes one. A transaction is valid if:
 *
 * - It is within the limits on its depth and on the number of its comparisons and operations.
 * - Its keys, ranges, numbers and lease ids are valid.
 * - No _path_ puts a key twice, or both puts and deletes it. A path is the sequence of operations that runs
 *   for one outcome of the comparisons. That outcome depends on the state, so all paths are checked.
 *
 * A problem is returned, and not thrown.
 */
import * as KeyRange from "../store/KeyRange.ts"
import * as KvKey from "../store/KvKey.ts"
import * as LeaseId from "../store/LeaseId.ts"
import { integerProblem, keyProblem, type Problem, validate as validateRange } from "./RangeRequest.ts"
import {
  type Comparison,
  maxDepth,
  maxOperations,
  maxTotal,
  type Operation,
  type Txn,
  type TxnOperation
} from "./TxnCommand.ts"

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
  for (const comparison of txn.if) {
    const problem = comparisonProblem(comparison)
    if (problem !== undefined) return problem
  }
  for (const branch of [txn.then, txn.else]) {
    for (const operation of branch) {
      const problem =
        operation._tag === "Txn"
          ? validateNested(operation, allowedInNested, depth + 1)
          : operationProblem(operation)
      if (problem !== undefined) return problem
    }
  }
  return undefined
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
