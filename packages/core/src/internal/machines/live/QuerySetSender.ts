/**
 * The node's side of a remote client's query set, which is a group of live queries whose answers change
 * together, in _transitions_. It applies the client's _updates_ to the set, and sends each transition as one
 * or more _parts_. A part is one kind of _item_ of the client's stream. `RemoteQuerySet.ts` explains the
 * protocol.
 *
 * An answer that is too large for an item fails only its own query.
 */
import { AnswerTooLarge, type SpecificReason } from "../../../RaftError.ts"
import * as Varints from "../definition/Varints.ts"
import type { Subscription } from "../model/Handler.ts"
import { maxWatchedKeys, type QueryResult, type Transition } from "../model/QuerySet.ts"
import type { QuerySet } from "./QuerySets.ts"
import { item, maxPartBytes, type Part, update } from "./RemoteQuerySet.ts"

/** An upper bound on the size of a part without its results. */
const partOverheadBytes = 512

/** An upper bound on what each answer adds to a part, apart from its own bytes. */
const answerOverheadBytes = 32

/** The id of a query, and its new result. */
type ResultEntry = readonly [id: number, result: QueryResult]

export interface ServeOptions {
  /**
   * Returns a reason to refuse a query if the members run releases with different APIs, and this node cannot
   * decode the query exactly.
   */
  readonly checkExact: (query: Uint8Array) => SpecificReason | undefined
  /** The size of the largest item that the client accepts. A larger one would end the whole stream. */
  readonly maxItemBytes: number
  readonly onReady: () => void
}

/** Turns a query set into a subscription whose items and updates are encoded. */
export const serve = (set: QuerySet, { checkExact, maxItemBytes, onReady }: ServeOptions): Subscription => {
  const maxAnswerBytes = maxItemBytes - partOverheadBytes
  /**
   * The queries that the client has added and not removed, each of which counts towards `maxClientStreams`. A
   * query that has failed counts too, because the set keeps its result until that is sent.
   */
  const queryIds = new Set<number>()
  /** The remaining parts of the transition that is being sent. */
  let parts: Iterator<Uint8Array, void> | undefined
  /** The keys for which a `KeyUnused` is still to be sent, oldest first. */
  const unusedKeys: Array<string> = []

  const next = (): Uint8Array | undefined => {
    // These go first, because the client holds back all transitions until it has them.
    if (unusedKeys.length > 0) return item.encode({ _tag: "KeyUnused", key: unusedKeys.shift()! })
    const part = parts?.next().value
    if (part !== undefined) return part
    const transition = set.next()
    parts = transition && encodeParts(failLargeAnswers(transition), Math.min(maxPartBytes, maxAnswerBytes))
    return parts?.next().value ?? undefined
  }

  /** Ends each query whose answer does not fit into an item, so that the rest of the set can continue. */
  const failLargeAnswers = (transition: Transition): Transition => {
    const results = new Map(transition.results)
    for (const [id, answer] of results) {
      if (!(answer instanceof Uint8Array) || answer.byteLength <= maxAnswerBytes) continue
      const reason = new AnswerTooLarge({
        bytes: answer.byteLength,
        maxBytes: maxAnswerBytes,
        isApplied: false
      })
      results.set(id, { reason, hasEnded: true })
      set.change({ _tag: "Remove", id })
    }
    return { ...transition, results }
  }

  /** Returns the number of queries afterwards. Throws if the update is invalid. */
  const applyUpdate = (request: Uint8Array): number => {
    const change = Varints.decodeBounded(update.decode, request)
    switch (change._tag) {
      case "Add": {
        queryIds.add(change.id)
        const mismatch = checkExact(change.query)
        // The query is copied, because a view would keep the connection's larger buffer in memory.
        if (mismatch === undefined) set.change({ ...change, query: change.query.slice() })
        else set.refuse(change.id, mismatch)
        break
      }
      case "Remove":
        set.change(change)
        queryIds.delete(change.id)
        break
      case "WatchKey":
        set.change(change)
        // If the command has been applied already, the next transition reports its key instead.
        if (!set.isKeyIncluded(change.key)) queueKeyUnused(change.key)
        onReady()
        break
    }
    return queryIds.size
  }

  /** Drops the oldest key beyond `maxWatchedKeys`, since the client no longer waits for that one. */
  const queueKeyUnused = (key: string): void => {
    unusedKeys.push(key)
    if (unusedKeys.length > maxWatchedKeys) unusedKeys.shift()
  }

  return { next, update: applyUpdate, close: set.close }
}

/** Splits a transition into parts whose results take at most `maxBytes`, unless a single one is larger. */
function* encodeParts(
  { includedKeys, index, isSlow, results }: Transition,
  maxBytes: number
): Generator<Uint8Array> {
  // One key goes into the last part, and each other key into a part without results.
  const [includedKey, ...otherKeys] = includedKeys
  for (const otherKey of otherKeys) yield item.encode({ ...toPart([]), includedKey: otherKey })

  let batch: Array<ResultEntry> = []
  let batchBytes = 0
  for (const [id, result] of results) {
    const resultBytes = estimateBytes(result)
    if (batch.length > 0 && batchBytes + resultBytes > maxBytes) {
      yield item.encode(toPart(batch))
      batch = []
      batchBytes = 0
    }
    batch.push([id, result])
    batchBytes += resultBytes
  }
  yield item.encode({
    ...toPart(batch),
    index,
    ...(isSlow && { isSlow }),
    ...(includedKey !== undefined && { includedKey })
  })
}

/** A failure counts as a whole part, because its message can have any length. So it is alone in its part. */
const estimateBytes = (result: QueryResult) =>
  result instanceof Uint8Array ? result.byteLength + answerOverheadBytes : maxPartBytes

const toPart = (results: ReadonlyArray<ResultEntry>): Part => ({
  _tag: "Part",
  answers: results.flatMap(([id, answer]) => (answer instanceof Uint8Array ? [{ id, answer }] : [])),
  failures: results.flatMap(([id, failure]) => (failure instanceof Uint8Array ? [] : [{ id, ...failure }]))
})
