/**
 * Carries a query set over a client's connection. A _query set_ is a group of live queries whose answers
 * change together, in _transitions_ (see `model/QuerySet.ts`). The node calls `serve`, and the client, such
 * as a separate web server, calls `follow`.
 *
 * The client sends _updates_, each of which is one change of the set. The node sends _items_. A transition
 * can be larger than an item may be, so it is split into _parts_, and the client uses it only when its last
 * part has arrived.
 *
 * To learn which transition first shows the effect of its command, the client has the set watch the command's
 * idempotency key. But the command goes to the leader, and the key goes to this node on a different
 * connection. So the node could apply the command, and send that state, before it knows that it should report
 * the key. A page would then show its optimistic update on top of the real change. The client therefore holds
 * transitions back until the node has said either that the key is still unused (`KeyUnused`), or that a
 * transition includes it. That takes one round trip, however long the command takes.
 */
import * as Array from "effect/Array"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as BinaryCodec from "../../../BinaryCodec.ts"
import { AnswerTooLarge, type RaftError, SpecificReason } from "../../../RaftError.ts"
import * as Varints from "../definition/Varints.ts"
import type { Subscription } from "../model/Handler.ts"
import { keyPattern } from "../model/IdempotencyKey.ts"
import { maxWatchedKeys, type OpenOptions, type QueryResult, type Transition } from "../model/QuerySet.ts"
import type { Channel } from "../sessions/Channel.ts"
import type { QuerySet } from "./QuerySets.ts"
import * as RemoteStreams from "./RemoteStreams.ts"

/** The codec of a `SetChange`, which the client sends. */
export const update = BinaryCodec.fromSchema(
  Schema.Union([
    Schema.TaggedStruct("Add", { id: Schema.Natural, query: Schema.Uint8Array }),
    Schema.TaggedStruct("Remove", { id: Schema.Natural }),
    Schema.TaggedStruct("WatchKey", { key: Schema.String.check(Schema.isPattern(keyPattern)) })
  ])
)

/** Some of the results of a transition. `id` is the id of a query in its set. */
const Part = Schema.TaggedStruct("Part", {
  answers: Schema.Array(Schema.Struct({ id: Schema.Natural, answer: Schema.Uint8Array })),
  failures: Schema.Array(
    Schema.Struct({
      id: Schema.Natural,
      reason: Schema.fromJsonString(Schema.toCodecJson(SpecificReason)),
      hasEnded: Schema.Boolean
    })
  ),
  /** Only the last part of a transition has an index, which is how the client recognizes it. */
  index: Schema.optionalKey(Schema.Natural),
  /** Only in the last part, and omitted if it is `false`. */
  isSlow: Schema.optionalKey(Schema.Boolean),
  /** One of the transition's `includedKeys`. Each further key needs a part of its own. */
  includedKey: Schema.optionalKey(Schema.String)
})
type Part = typeof Part.Type

/**
 * Confirms that the node watches a key whose command it has not applied. So no earlier transition includes
 * that command, and the first one that does will report the key.
 */
const KeyUnused = Schema.TaggedStruct("KeyUnused", { key: Schema.String })

/** The codec of what the node sends. */
export const item = BinaryCodec.fromSchema(Schema.Union([Part, KeyUnused]))

// --- the node -----------------------------------------------------------------------------------------

/** Results are combined into parts of up to this size. A larger result gets a part of its own. */
const maxPartBytes = 16 * 1024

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

// --- the client ---------------------------------------------------------------------------------------

/**
 * During a rollout, a node may refuse a query with `ApiMismatch` because it runs a different release. The
 * whole set then _moves_ to another node, but at most this many times. After that, such a query fails, and
 * the rest of the set stays where it is.
 */
const maxMoves = 2

/**
 * Opens a query set at any node, and emits its transitions. After a lost connection or a move, an empty set
 * is opened in its place, and `options.onOpen` is called again so that the subscriber can add its queries.
 */
export const follow = (channel: Channel, options: OpenOptions): Stream.Stream<Transition, RaftError> =>
  Stream.suspend(() => {
    /**
     * The index of the latest state that the subscriber has seen. The next node must not send an older one.
     */
    let { after } = options
    /** Replaced each time the set is opened, which discards what the previous node has left incomplete. */
    let receiver = makeReceiver()
    let moves = 0
    const items = channel.subscribe({
      request: () => RemoteStreams.request.encode({ _tag: "QuerySet", after }),
      isQuery: true,
      // A _miss_ is an item that makes the channel try another node.
      isMiss: (bytes) => {
        const shouldMove = moves < maxMoves && needsOtherRelease(bytes)
        if (shouldMove) moves++
        return shouldMove
      },
      onOpen: (send) => {
        receiver = makeReceiver()
        options.onOpen((change) => {
          if (change._tag === "WatchKey") receiver.awaitKey(change.key)
          send(update.encode(change))
        })
      }
    })
    return items.pipe(
      // Once the channel has tried all of its endpoints, it emits the miss and ends the stream. The set must
      // then be opened again for its other queries.
      Stream.forever,
      Stream.mapArray((received) => {
        received.forEach(receiver.add)
        return Array.of(receiver.take())
      }),
      Stream.filter((transition) => transition !== undefined),
      Stream.map((transition) => {
        after = transition.index
        return transition
      })
    )
  })

/** Whether an item reports that the node has refused a query with `ApiMismatch`. */
const needsOtherRelease = (bytes: Uint8Array): boolean => {
  // A failure is alone in its part, and `ApiMismatch` is short. So a large item cannot be one, and need not
  // be decoded both here and in the receiver.
  if (bytes.byteLength > maxPartBytes) return false
  const received = item.decode(bytes)
  return received._tag === "Part" && received.failures.some(({ reason }) => reason._tag === "ApiMismatch")
}

/** Combines the items of one stream at one node into transitions. */
const makeReceiver = () => {
  /** The results and the included keys of the transition whose last part has not arrived yet. */
  let partialResults = new Map<number, QueryResult>()
  let partialKeys: Array<string> = []
  /** All complete transitions since the last one that was taken, merged into one. */
  let merged: (Transition & { readonly results: Map<number, QueryResult> }) | undefined
  /** The watched keys that the node has not mentioned yet. While there are any, transitions are held back. */
  const awaitedKeys = new Set<string>()
  /** The keys of the last `maxWatchedKeys` calls of `awaitKey`, oldest first. A key can occur repeatedly. */
  const latestKeys: Array<string> = []

  const add = (bytes: Uint8Array): void => {
    const received = item.decode(bytes)
    if (received._tag === "Part") addPart(received)
    else awaitedKeys.delete(received.key)
  }

  const addPart = ({ answers, failures, includedKey, index, isSlow = false }: Part): void => {
    for (const { answer, id } of answers) partialResults.set(id, answer)
    for (const { id, ...failure } of failures) partialResults.set(id, failure)
    if (includedKey !== undefined) partialKeys.push(includedKey)
    if (index !== undefined) completeTransition(index, isSlow)
  }

  const completeTransition = (index: number, isSlow: boolean): void => {
    const results = merged?.results ?? new Map<number, QueryResult>()
    for (const [id, result] of partialResults) results.set(id, result)
    // An included key counts only now. Any earlier, `take` could release a previous transition that shows the
    // command's effect without reporting its key.
    for (const key of partialKeys) awaitedKeys.delete(key)
    const includedKeys = [...(merged?.includedKeys ?? []), ...partialKeys].slice(-maxWatchedKeys)
    merged = { index, results, includedKeys, isSlow }
    partialResults = new Map()
    partialKeys = []
  }

  const awaitKey = (key: string): void => {
    awaitedKeys.add(key)
    latestKeys.push(key)
    if (latestKeys.length <= maxWatchedKeys) return
    // The node watches only the latest keys, and may never mention an older one. Waiting for that one could
    // hold back all transitions forever.
    const oldest = latestKeys.shift()!
    if (!latestKeys.includes(oldest)) awaitedKeys.delete(oldest)
  }

  /** Returns all complete transitions as one, so that a slow consumer skips the states in between. */
  const take = (): Transition | undefined => {
    if (awaitedKeys.size > 0) return undefined
    const taken = merged
    merged = undefined
    return taken
  }

  return { add, awaitKey, take }
}
