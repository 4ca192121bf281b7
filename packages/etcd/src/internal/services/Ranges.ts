/** Reads a range for one response: the store answers in pages, and etcd at once. */
import type { Kv } from "@effect-raft/kv/Kv"
import type * as Txn from "@effect-raft/kv/Txn"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Semaphore from "effect/Semaphore"
import * as EtcdError from "../protocol/EtcdError.ts"
import type * as M from "../protocol/KvMessages.ts"
import { countBytes } from "../server/LargeRanges.ts"
import type { Account } from "../server/Memory.ts"
import * as Requests from "./Requests.ts"

export type Found = Omit<M.RangeResponse, "header">

export const toFound = ({ count, entries, more }: Txn.RangeResult): Found => ({
  kvs: entries.map(Requests.keyValueOf),
  count,
  more
})

export const tooLarge = (maxBytes: number): EtcdError.EtcdError =>
  EtcdError.own(
    "ResourceExhausted",
    `the response would exceed ${Math.floor(maxBytes / 2 ** 20)} MiB; read the range in pages, with a limit`
  )

const isComplete = (page: Txn.RangeResult, found: number, { limit = Infinity }: Txn.RangeOptions): boolean =>
  page.next === null || found >= limit

/** `maxHeldBytes` is the memory for all clients. */
export const make = (maxHeldBytes: number) => {
  /** A large read begins while at most a third of the memory is in use, so this much always fits. */
  const maxBytes = maxHeldBytes / 2
  /** A client that gives a limit continues after `more`. Kubernetes asks for 10,000 objects of any size. */
  const maxLimitedBytes = maxHeldBytes / 8
  const largeReads = Semaphore.makeUnsafe(1)

  /** Adds the further pages, at the revision of the first. They are in the account until it returns. */
  const readRest = Effect.fnUntraced(function* (
    kv: Kv["Service"],
    head: Txn.RangeResult,
    options: Txn.RangeOptions,
    account: Account
  ) {
    const { count, revision } = head
    const kvs: Array<M.KeyValue> = []
    let [page, bytes] = [head, 0]
    while (true) {
      const added = toFound(page).kvs
      const addedBytes = countBytes(added)
      bytes += addedBytes
      if (options.limit === undefined && bytes > maxBytes) return yield* tooLarge(maxBytes)
      account.add(addedBytes)
      kvs.push(...added)
      if (isComplete(page, kvs.length, options)) break
      if (options.limit !== undefined && bytes >= maxLimitedBytes) break
      yield* Effect.yieldNow
      const limit = options.limit === undefined ? undefined : options.limit - kvs.length
      page = yield* kv.range(page.next!, { ...options, limit, revision, consistency: "stale" })
    }
    account.add(-bytes)
    return { revision, kvs, count, more: page.more }
  })

  return (kv: Kv["Service"], request: M.RangeRequest, account: Account) => {
    const options = Requests.rangeOptionsOf(request)
    const first = kv.range(Requests.boundsOf(request), {
      ...options,
      // In any order other than key order, no range describes the rest.
      complete: options.sortBy !== undefined,
      consistency: request.serializable ? "stale" : "linearizable",
      ...(request.revision > 0 && { revision: Requests.revisionOf(request.revision) })
    })
    const readLater = account.awaitCapacity.pipe(
      Effect.andThen(first),
      Effect.flatMap((head) => readRest(kv, head, options, account)),
      largeReads.withPermits(1)
    )
    return first.pipe(
      Effect.flatMap((head) => {
        if (isComplete(head, head.entries.length, options))
          return Effect.succeedSome({ revision: head.revision, ...toFound(head) })
        return account.hasCapacity()
          ? largeReads.withPermitsIfAvailable(1)(readRest(kv, head, options, account))
          : Effect.succeedNone
      }),
      // Thousands may wait, so they do not keep their first page.
      Effect.flatMap(Option.match({ onSome: Effect.succeed, onNone: () => readLater }))
    )
  }
}
