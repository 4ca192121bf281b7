/** Range, Put, DeleteRange, Txn and Compact. */
import * as Key from "@effect-raft/kv/Key"
import type { Entry, Kv } from "@effect-raft/kv/Kv"
import type { KvState } from "@effect-raft/kv/KvMachine"
import type * as Txn from "@effect-raft/kv/Txn"
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import type * as EtcdError from "../protocol/EtcdError.ts"
import type * as M from "../protocol/KvMessages.ts"
import type { Init } from "../protocol/Table.ts"
import type { Call, Handlers } from "../server/Handlers.ts"
import { countBytes, entryBytes } from "../server/LargeRanges.ts"
import { checkRole } from "../server/Routes.ts"
import type { Access } from "./Access.ts"
import type { Backend } from "./Backend.ts"
import * as Ranges from "./Ranges.ts"
import * as Requests from "./Requests.ts"

const sizeOf = (entries: ReadonlyArray<Entry>): number =>
  entries.reduce((bytes, { key, value }) => bytes + entryBytes + key.length + value.byteLength, 0)

const sizeOfResults = ({ results }: Done): number =>
  results.reduce((bytes: number, result) => {
    if ("results" in result) return bytes + sizeOfResults(result)
    if ("entries" in result) return bytes + sizeOf(result.entries)
    return bytes + ("previous" in result ? sizeOf([result.previous ?? []].flat()) : 0)
  }, 0)

/** How many entries an operation may return. */
const countMaxEntries = ({ _tag, value }: NonNullable<M.RequestOp["request"]>): number => {
  switch (_tag) {
    case "request_range":
      return value.count_only
        ? 0
        : value.range_end.byteLength === 0
          ? 1
          : value.limit > 0
            ? value.limit
            : Infinity
    case "request_delete_range":
      return !value.prev_kv ? 0 : value.range_end.byteLength === 0 ? 1 : Infinity
    default:
      return _tag === "request_put" && value.prev_kv ? 1 : 0
  }
}

/**
 * A transaction that may return more entries than this is large. Those of Kubernetes and of locks return
 * fewer.
 */
const maxSmallEntries = 8
/**
 * A result has up to 12 MiB, and encoding it for the reply and for the socket allocates about nine times
 * that.
 */
const largeTxnBytes = 128 * 1024 * 1024

/** Counts a result while its call waits for the read of its header. */
const keeping = <A, E>({ account }: Call, bytes: number, wait: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.suspend(() => {
    account.add(bytes)
    return Effect.map(wait, (value) => {
      account.add(-bytes)
      return value
    })
  })

export const make = (backend: Backend, access: Access, maxHeldBytes: number) => {
  const { header, headerAfter, localHeader } = backend
  const read = Ranges.make(maxHeldBytes)
  /**
   * A transaction is encoded at once. And it keeps its results while it reads more, so it must not make
   * memory scarce.
   */
  const maxPastBytes = maxHeldBytes / 4
  /**
   * The size of a result is known only when it exists, and transactions that run together get theirs at once.
   */
  const largeTxns = Semaphore.makeUnsafe(Math.ceil(maxHeldBytes / largeTxnBytes))

  /**
   * No result of a command may depend on the history, which differs between nodes. The past does not change,
   * so it is read before.
   */
  const readPast = Effect.fnUntraced(function* (
    kv: Kv["Service"],
    ranges: ReadonlyArray<M.RangeRequest>,
    { account }: Call
  ) {
    const past = new Map<M.RangeRequest, Ranges.Found>()
    let bytes = 0
    for (const range of ranges) {
      const { count, kvs, more } = yield* read(kv, range, account)
      bytes += countBytes(kvs)
      if (bytes > maxPastBytes) return yield* Ranges.tooLarge(maxPastBytes)
      account.add(countBytes(kvs))
      past.set(range, { count, kvs, more })
      // Each read searches the history.
      yield* Effect.yieldNow
    }
    return past
  })

  const runTxn = Effect.fnUntraced(function* (kv: Kv["Service"], request: M.TxnRequest, call: Call) {
    const operations = Requests.operationsIn(request)
    const ranges = operations.flatMap((one) => (one._tag === "request_range" ? [one.value] : []))
    const isRead = ranges.length === operations.length
    const mistake = (isRead ? undefined : checkRole(call, "writer")) ?? Requests.validateTxn(request)
    if (mistake !== undefined) return yield* mistake
    const pastRanges = ranges.filter(({ revision }) => revision > 0)
    const past = pastRanges.length === 0 ? undefined : yield* readPast(kv, pastRanges, call)
    const isStale = isRead && ranges.length > 0 && ranges.every(({ serializable }) => serializable)
    const run = kv.txn(Requests.txnOf(request), { consistency: isStale ? "stale" : "linearizable" })
    const isLarge = operations.reduce((sum, one) => sum + countMaxEntries(one), 0) > maxSmallEntries
    const done = yield* isLarge ? largeTxns.withPermit(Effect.andThen(call.account.awaitCapacity, run)) : run
    return {
      ...toResponse(request, done, past),
      header: yield* keeping(call, sizeOfResults(done), headerAfter(done.revision))
    }
  })

  const txn = (request: M.TxnRequest, call: Call) => access.withKv(call, (kv) => runTxn(kv, request, call))

  const range = Effect.fnUntraced(function* (kv: Kv["Service"], request: M.RangeRequest, call: Call) {
    const mistake = Requests.validateRange(request)
    if (mistake !== undefined) return yield* mistake
    const { revision, ...found } = yield* read(kv, request, call.account)
    return {
      ...found,
      header:
        request.revision > 0 ? yield* keeping(call, countBytes(found.kvs), localHeader) : header(revision)
    }
  })

  /** Most reads are of one key. Reading the state directly saves five copies of the value. */
  const get = (request: M.RangeRequest, call: Call) =>
    Effect.flatMap(access.readCheck(call), (check) => {
      const bounds = Requests.boundsOf(request)
      const lookUp = (state: KvState): Effect.Effect<Init<M.RangeResponse>, EtcdError.EtcdError> => {
        const denial = check(state, bounds)
        if (denial !== undefined) return Effect.fail(denial)
        const entry = state.get(bounds.from)
        // The value is a view of the state, which the next command may change.
        const kvs =
          entry === undefined ? [] : [Requests.keyValueOf({ ...entry, value: Buffer.from(entry.value) })]
        return Effect.succeed({ header: header(state.revision), kvs, count: kvs.length })
      }
      return Effect.flatten(backend.read(lookUp, request.serializable ? "stale" : "linearizable"))
    })

  /** A request that needs more than the store's plain commands offer. */
  const single = (request: M.RequestOp["request"], call: Call) =>
    Effect.map(txn({ compare: [], success: [{ request }], failure: [] }, call), ({ header, responses }) => ({
      ...responses[0]!.response!.value,
      header
    }))

  return {
    Range: (request, call) =>
      Requests.isPlainGet(request)
        ? get(request, call)
        : access.withKv(call, (kv) => range(kv, request, call)),
    Put: (request, call) => {
      if (request.prev_kv || request.ignore_value || request.ignore_lease || request.key.byteLength === 0)
        return single({ _tag: "request_put", value: request }, call)
      return access.withKv(call, (kv) =>
        kv
          .put(
            Key.fromBytes(request.key),
            request.value,
            request.lease === 0n ? undefined : { lease: request.lease }
          )
          .pipe(
            Effect.flatMap(headerAfter),
            Effect.map((header) => ({ header }))
          )
      )
    },
    DeleteRange: (request, call) => single({ _tag: "request_delete_range", value: request }, call),
    Txn: txn,
    Compact: ({ revision }, call) =>
      access.withKv(call, (kv) =>
        kv.compact(Requests.clamp(revision)).pipe(
          Effect.andThen(headerAfter()),
          Effect.map((header) => ({ header }))
        )
      )
  } satisfies Handlers<"Range" | "Put" | "DeleteRange" | "Txn" | "Compact">
}

type Done = Txn.TxnResult<ReadonlyArray<Txn.Operation>, ReadonlyArray<Txn.Operation>>
type Past = ReadonlyMap<M.RangeRequest, Ranges.Found> | undefined

const toResponse = (request: M.TxnRequest, { results, succeeded }: Done, past: Past) => ({
  succeeded,
  responses: (succeeded ? request.success : request.failure).map((operation, at) =>
    resultOf(operation, results[at]!, past)
  )
})

/** The kind of a result is that of its operation. */
const resultOf = (
  operation: M.RequestOp,
  result: Done["results"][number],
  past: Past
): Init<M.ResponseOp> => {
  const { _tag, value: request } = operation.request!
  if (_tag === "request_txn")
    return {
      response: { _tag: "response_txn", value: { header: {}, ...toResponse(request, result as Done, past) } }
    }
  const header = { revision: Math.max(1, (result as Txn.RangeResult).revision) }
  switch (_tag) {
    case "request_put": {
      const { previous } = result as Txn.ResultOf<Txn.PutOperation>
      return {
        response: {
          _tag: "response_put",
          value: { header, prev_kv: previous === null ? undefined : Requests.keyValueOf(previous) }
        }
      }
    }
    case "request_delete_range": {
      const { count, previous } = result as Txn.ResultOf<Txn.DeleteOperation>
      return {
        response: {
          _tag: "response_delete_range",
          value: { header, deleted: count, prev_kvs: previous.map(Requests.keyValueOf) }
        }
      }
    }
    case "request_range":
      return {
        response: {
          _tag: "response_range",
          value: { header, ...(past?.get(request) ?? Ranges.toFound(result as Txn.RangeResult)) }
        }
      }
  }
}
