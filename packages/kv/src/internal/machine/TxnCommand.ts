/**
 * Transactions: comparisons, and operations for both results. The rules are those of etcd.
 *
 * All comparisons, also those of nested transactions, are decided on the state before the first operation. So a transaction takes one path
 * through its operations, which is known before anything is changed. No key is written twice on a path.
 */
import * as Schema from "effect/Schema"
import { Key } from "../store/Entry.ts"
import * as KeyRange from "../store/KeyRange.ts"
import * as KvKey from "../store/KvKey.ts"
import { isNoLimit, Range, RangeRequest, RangeResult } from "./RangeRequest.ts"
import * as LeaseId from "../store/LeaseId.ts"

/** The most operations of a transaction, with those of nested ones, and the most comparisons. */
const maxOperations = 128
/** How deep transactions can be nested. */
const maxDepth = 8
/** The most keys that one command removes, and that all its comparisons look at. */
export const maxRemovedKeys = 20_000

const Relation = Schema.Literals(["=", "!=", "<", ">"])

/** Holds if it holds for each key of the range. A missing key has 0 in all numbers; a comparison of its value fails. */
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
  /** The lease that the key belongs to from now on; `null` for none. "keep" does not change it; then the key must exist. */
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

export const TxnCommand = Schema.Struct({
  if: Schema.Array(Comparison),
  then: Schema.Array(Operation),
  else: Schema.Array(Operation)
}).check(Schema.makeFilter((txn: Txn) => problemWith(txn)?.message))

/** What the operations of a transaction returned, in their order. Previous entries and those of a range are records. */
export type Result =
  | { readonly _tag: "Put"; readonly previous: Uint8Array }
  | { readonly _tag: "Deleted"; readonly count: number; readonly previous: Uint8Array }
  | ({ readonly _tag: "Range" } & RangeResult)
  | { readonly _tag: "Txn"; readonly succeeded: boolean; readonly results: ReadonlyArray<Result> }

const Result: Schema.Codec<Result, unknown> = Schema.Union([
  Schema.TaggedStruct("Put", { previous: Schema.Uint8Array }),
  Schema.TaggedStruct("Deleted", { count: Schema.Natural, previous: Schema.Uint8Array }),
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
  | { readonly _tag: "KeyInvalid"; readonly message: string }
  | { readonly _tag: "RevisionInvalid"; readonly revision: number; readonly message: string }
  | { readonly _tag: "LeaseIdInvalid"; readonly id: bigint; readonly message: string }
  | { readonly _tag: "LimitInvalid"; readonly limit: number; readonly message: string }
  | { readonly _tag: "TooManyOperations"; readonly message: string }
  | { readonly _tag: "DuplicateKey"; readonly key: string; readonly message: string }

export const problemWith = (txn: Txn): TxnProblem | undefined => {
  if (isDeeperThan(txn, maxDepth)) return tooMany(`transactions can be nested ${maxDepth} deep`)
  if (countOf(txn, ({ then, else: otherwise }) => then.length + otherwise.length) > maxOperations)
    return tooMany(`a transaction can have ${maxOperations} operations, with those of nested ones`)
  if (countOf(txn, ({ if: comparisons }) => comparisons.length) > maxOperations)
    return tooMany(`a transaction can have ${maxOperations} comparisons, with those of nested ones`)
  const invalid = invalidKeyIn(txn)
  if (invalid !== undefined) return { _tag: "KeyInvalid", message: invalid }
  const number = invalidNumberIn(txn)
  if (typeof number === "bigint")
    return { _tag: "LeaseIdInvalid", id: number, message: `invalid lease id ${number}` }
  if (number !== undefined)
    return { _tag: "RevisionInvalid", revision: number, message: `invalid revision ${number}` }
  const limit = limitsIn(txn).find(isNoLimit)
  if (limit !== undefined) return { _tag: "LimitInvalid", limit, message: `invalid limit ${limit}` }
  const key = writtenTwice(txn.then, noWrites()) ?? writtenTwice(txn.else, noWrites())
  return key === undefined
    ? undefined
    : { _tag: "DuplicateKey", key, message: `a transaction can write ${JSON.stringify(key)} only once` }
}

const invalidKeyIn = (txn: Txn): string | undefined => {
  const ranges = txn.if.map(({ range }) => range)
  for (const operation of [...txn.then, ...txn.else]) {
    if (operation._tag === "Delete" || operation._tag === "Range") ranges.push(operation.range)
    const problem =
      operation._tag === "Put"
        ? KvKey.problemWith(operation.key)
        : operation._tag === "Txn"
          ? invalidKeyIn(operation)
          : undefined
    if (problem !== undefined) return problem
  }
  return ranges.map(KeyRange.problemWith).find((problem) => problem !== undefined)
}

const invalidNumberIn = (txn: Txn): number | bigint | undefined => {
  for (const { field, to } of txn.if)
    if (field === "lease" ? !LeaseId.isInt64(to) : field !== "value" && !Number.isInteger(to))
      return to as number
  for (const operation of [...txn.then, ...txn.else])
    if (operation._tag === "Put" && typeof operation.lease === "bigint" && !LeaseId.isValid(operation.lease))
      return operation.lease
  return nestedIn(txn)
    .map(invalidNumberIn)
    .find((number) => number !== undefined)
}

const limitsIn = (txn: Txn): ReadonlyArray<number | undefined> =>
  [...txn.then, ...txn.else].flatMap((operation) =>
    operation._tag === "Txn" ? limitsIn(operation) : operation._tag === "Range" ? [operation.limit] : []
  )

const tooMany = (message: string): TxnProblem => ({ _tag: "TooManyOperations", message })

const nestedIn = (txn: Txn): ReadonlyArray<Txn> =>
  [...txn.then, ...txn.else].filter((operation) => operation._tag === "Txn")

/** Looks no deeper than `depth`, because the stack may be too small for the rest. */
const isDeeperThan = (txn: Txn, depth: number): boolean =>
  depth === 0 || nestedIn(txn).some((nested) => isDeeperThan(nested, depth - 1))

const countOf = (txn: Txn, count: (txn: Txn) => number): number =>
  nestedIn(txn).reduce((total, nested) => total + countOf(nested, count), count(txn))

/** What operations write: the keys of puts, and the ranges of deletions. */
interface Writes {
  readonly puts: Set<string>
  readonly deletions: Set<KeyRange.Bounds>
}

const noWrites = (): Writes => ({ puts: new Set(), deletions: new Set() })

/** A key that a path through `operations` writes twice. Adds all writes to `writes`, which has those of the operations before. */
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
