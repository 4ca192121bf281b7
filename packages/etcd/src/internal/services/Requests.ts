/** Translates etcd's requests to those of the store, and its entries back. */
import * as Key from "@effect-raft/kv/Key"
import type { Bounds, Entry } from "@effect-raft/kv/Kv"
import * as Txn from "@effect-raft/kv/Txn"
import * as EtcdError from "../protocol/EtcdError.ts"
import type * as M from "../protocol/KvMessages.ts"

export const keyValueOf = (entry: Entry): M.KeyValue => ({
  key: Key.toBytes(entry.key),
  create_revision: entry.createRevision,
  mod_revision: entry.revision,
  version: entry.version,
  value: entry.value,
  lease: entry.lease ?? 0n
})

/** Without an end it is one key, and the end "\0" stands for all following keys. */
export const boundsOf = ({
  key,
  range_end: end
}: {
  readonly key: Uint8Array
  readonly range_end: Uint8Array
}): Bounds => {
  const from = Key.fromBytes(key)
  if (end.byteLength === 0) return { from, to: `${from}\0` }
  return { from, to: end.byteLength === 1 && end[0] === 0 ? null : Key.fromBytes(end) }
}

/** An int64 as a number that the store accepts. No count or revision is beyond it. */
export const clamp = (int64: number, minimum = 0): number =>
  Math.max(minimum, Math.min(int64, Number.MAX_SAFE_INTEGER))

/** Revision 1 is the empty store, whose own revision is 0. */
export const revisionOf = (revision: number): number => (revision === 1 ? 0 : clamp(revision))

const sortFields = ["key", "version", "createRevision", "revision", "value"] as const
const descend = 2

export const rangeOptionsOf = (request: M.RangeRequest): Txn.RangeOptions => ({
  ...(request.count_only ? { limit: 0 } : request.limit > 0 && { limit: clamp(request.limit) }),
  ...(request.keys_only && { keysOnly: true }),
  ...(request.sort_target !== 0 && { sortBy: sortFields[request.sort_target]! }),
  ...(request.sort_order === descend && { reverse: true }),
  ...(request.min_mod_revision !== 0 && { minRevision: clamp(request.min_mod_revision) }),
  ...(request.max_mod_revision !== 0 && { maxRevision: clamp(request.max_mod_revision) }),
  ...(request.min_create_revision !== 0 && { minCreateRevision: clamp(request.min_create_revision) }),
  ...(request.max_create_revision !== 0 && { maxCreateRevision: clamp(request.max_create_revision) })
})

/** Whether a request is for the current entry of one valid key, without an option that changes the result. */
export const isPlainGet = (request: M.RangeRequest): boolean =>
  request.range_end.byteLength === 0 &&
  request.key.byteLength <= Key.maxBytes &&
  request.revision <= 0 &&
  validateRange(request) === undefined &&
  Object.keys(rangeOptionsOf(request)).length === 0

export const validateRange = (request: M.RangeRequest): EtcdError.EtcdError | undefined => {
  if (request.key.byteLength === 0) return EtcdError.emptyKey
  const isSortValid =
    request.sort_order >= 0 && request.sort_order <= descend && request.sort_target in sortFields
  return isSortValid ? undefined : EtcdError.invalidSort
}

const validatePut = (request: M.PutRequest): EtcdError.EtcdError | undefined => {
  if (request.key.byteLength === 0) return EtcdError.emptyKey
  if (request.ignore_value && request.value.byteLength > 0) return EtcdError.valueProvided
  return request.ignore_lease && request.lease !== 0n ? EtcdError.leaseProvided : undefined
}

const relations = ["=", ">", "<", "!="] as const
const targets = ["version", "create_revision", "mod_revision", "value", "lease"] as const

const validateCompare = ({ key, result, target }: M.Compare): EtcdError.EtcdError | undefined => {
  if (key.byteLength === 0) return EtcdError.emptyKey
  return result in relations && target in targets
    ? undefined
    : EtcdError.own("InvalidArgument", "invalid result or target of a comparison")
}

const validateOperation = ({ request }: M.RequestOp): EtcdError.EtcdError | undefined => {
  switch (request?._tag) {
    case "request_range":
      return validateRange(request.value)
    case "request_put":
      return validatePut(request.value)
    case "request_delete_range":
      return request.value.key.byteLength === 0 ? EtcdError.emptyKey : undefined
    case "request_txn":
      return validateTxn(request.value)
    case undefined:
      return EtcdError.keyNotFound
  }
}

const firstOf = <A>(items: ReadonlyArray<A>, mistakeIn: (item: A) => EtcdError.EtcdError | undefined) => {
  for (const item of items) {
    const mistake = mistakeIn(item)
    if (mistake !== undefined) return mistake
  }
  return undefined
}

/** The store checks the rest: sizes, and keys that are written twice. */
export const validateTxn = ({ compare, failure, success }: M.TxnRequest): EtcdError.EtcdError | undefined =>
  firstOf(compare, validateCompare) ??
  firstOf(success, validateOperation) ??
  firstOf(failure, validateOperation)

/** The operations of both branches and of nested transactions. */
export const operationsIn = ({
  failure,
  success
}: M.TxnRequest): ReadonlyArray<NonNullable<M.RequestOp["request"]>> =>
  [...success, ...failure].flatMap(({ request }) =>
    request?._tag === "request_txn" ? operationsIn(request.value) : (request ?? [])
  )

const comparisonOf = (compare: M.Compare): Txn.Comparison => {
  const range = boundsOf(compare)
  const relation = relations[compare.result]!
  const target = targets[compare.target]!
  // A value for another target counts as zero.
  const to = compare.target_union?._tag === target ? compare.target_union.value : undefined
  if (target === "value")
    return Txn.compareValue(range, relation, to instanceof Uint8Array ? to : new Uint8Array())
  if (target === "lease") return Txn.compareLease(range, relation, typeof to === "bigint" ? to : 0n)
  const field = target === "version" ? target : target === "mod_revision" ? "revision" : "createRevision"
  return Txn.compare(range, field, relation, typeof to === "number" ? clamp(to, -1) : 0)
}

const operationOf = (operation: M.RequestOp): Txn.Operation => {
  const { _tag, value: request } = operation.request!
  switch (_tag) {
    case "request_put":
      return Txn.put(Key.fromBytes(request.key), request.ignore_value ? "keep" : request.value, {
        ...(request.ignore_lease ? { lease: "keep" } : request.lease !== 0n && { lease: request.lease }),
        previous: request.prev_kv
      })
    case "request_delete_range":
      return Txn.delete(boundsOf(request), { previous: request.prev_kv })
    case "request_range":
      // An older revision is read before the transaction.
      return Txn.range(
        boundsOf(request),
        request.revision > 0 ? { limit: 0 } : { ...rangeOptionsOf(request), complete: true }
      )
    case "request_txn":
      return txnOf(request)
  }
}

/** The request must have no mistake. */
export const txnOf = ({ compare, failure, success }: M.TxnRequest): Txn.NestedTxn =>
  Txn.txn({ if: compare.map(comparisonOf), then: success.map(operationOf), else: failure.map(operationOf) })
