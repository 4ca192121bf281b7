/**
 * A query set over a client's connection: how the node serves it as a stream, and how the client receives it.
 *
 * A transition can be larger than an item may be, so it is sent in parts, and counts only when its last part
 * has arrived.
 *
 * A command travels to the leader on a different connection than its key travels to this node. So the node
 * can apply the command, and send that state, before it knows that it should report the key. The client
 * therefore holds transitions back until the node has said either that the key is still unused, or that it is
 * included. That takes one round trip, however long the command takes.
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

export const update = BinaryCodec.fromSchema(
  Schema.Union([
    Schema.TaggedStruct("Add", { id: Schema.Natural, query: Schema.Uint8Array }),
    Schema.TaggedStruct("Remove", { id: Schema.Natural }),
    Schema.TaggedStruct("WatchKey", { key: Schema.String.check(Schema.isPattern(keyPattern)) })
  ])
)

const Part = Schema.TaggedStruct("Part", {
  answers: Schema.Array(Schema.Struct({ id: Schema.Natural, answer: Schema.Uint8Array })),
  failures: Schema.Array(
    Schema.Struct({
      id: Schema.Natural,
      reason: Schema.fromJsonString(Schema.toCodecJson(SpecificReason)),
      hasEnded: Schema.Boolean
    })
  ),
  /** These two are only in the last part of a transition. */
  index: Schema.optionalKey(Schema.Natural),
  isSlow: Schema.optionalKey(Schema.Boolean),
  /** One of the transition's `includedKeys`. */
  includedKey: Schema.optionalKey(Schema.String)
})
type Part = typeof Part.Type

/** No earlier transition includes the command with this key, and a later one that does will say so. */
const KeyUnused = Schema.TaggedStruct("KeyUnused", { key: Schema.String })

export const item = BinaryCodec.fromSchema(Schema.Union([Part, KeyUnused]))

// --- the node -----------------------------------------------------------------------------------------

/** A larger part has only one result. */
const maxPartBytes = 16 * 1024

/** More than a part needs beside its answers, and than it needs for each of them. */
const [partOverheadBytes, resultOverheadBytes] = [512, 32]

/** Counts a failure as a whole part, because its message can have any length. */
const sizeOf = (result: QueryResult) =>
  result instanceof Uint8Array ? result.byteLength + resultOverheadBytes : maxPartBytes

const toPart = (results: ReadonlyArray<readonly [number, QueryResult]>): Part => ({
  _tag: "Part",
  answers: results.flatMap(([id, answer]) => (answer instanceof Uint8Array ? [{ id, answer }] : [])),
  failures: results.flatMap(([id, failure]) => (failure instanceof Uint8Array ? [] : [{ id, ...failure }]))
})

function* encodeParts(
  { includedKeys, index, isSlow, results }: Transition,
  maxBytes: number
): Generator<Uint8Array> {
  const [includedKey, ...otherKeys] = includedKeys
  for (const other of otherKeys) yield item.encode({ ...toPart([]), includedKey: other })
  let part: Array<readonly [number, QueryResult]> = []
  let bytes = 0
  for (const result of results) {
    if (part.length > 0 && bytes + sizeOf(result[1]) > maxBytes) {
      yield item.encode(toPart(part))
      part = []
      bytes = 0
    }
    part.push(result)
    bytes += sizeOf(result[1])
  }
  yield item.encode({
    ...toPart(part),
    index,
    ...(isSlow && { isSlow }),
    ...(includedKey !== undefined && { includedKey })
  })
}

export interface ServeOptions {
  /** Why this node must not take a query while the members have different releases. */
  readonly checkExact: (query: Uint8Array) => SpecificReason | undefined
  readonly maxItemBytes: number
  readonly onReady: () => void
}

export const serve = (set: QuerySet, { checkExact, maxItemBytes, onReady }: ServeOptions): Subscription => {
  const maxBytes = maxItemBytes - partOverheadBytes
  /** Also those of failed queries, because each keeps its result until that is sent. */
  const ids = new Set<number>()
  let parts: Iterator<Uint8Array, void> | undefined
  const unusedKeys: Array<string> = []

  /** An answer that does not fit into an item fails alone. */
  const limitSizes = (transition: Transition): Transition => {
    const results = new Map(transition.results)
    for (const [id, answer] of results) {
      if (!(answer instanceof Uint8Array) || answer.byteLength <= maxBytes) continue
      const reason = new AnswerTooLarge({ bytes: answer.byteLength, maxBytes, isApplied: false })
      results.set(id, { reason, hasEnded: true })
      set.change({ _tag: "Remove", id })
    }
    return { ...transition, results }
  }

  return {
    next: () => {
      if (unusedKeys.length > 0) return item.encode({ _tag: "KeyUnused", key: unusedKeys.shift()! })
      const part = parts?.next().value
      if (part !== undefined) return part
      const transition = set.next()
      parts = transition && encodeParts(limitSizes(transition), Math.min(maxPartBytes, maxBytes))
      return parts?.next().value ?? undefined
    },
    update: (request) => {
      const change = Varints.decodeBounded(update.decode, request)
      if (change._tag === "Add") {
        ids.add(change.id)
        const mismatch = checkExact(change.query)
        // A copy, because the request is a part of a larger buffer.
        if (mismatch === undefined) set.change({ ...change, query: change.query.slice() })
        else set.refuse(change.id, mismatch)
        return ids.size
      }
      set.change(change)
      if (change._tag === "Remove") ids.delete(change.id)
      else {
        if (!set.isKeyIncluded(change.key) && unusedKeys.push(change.key) > maxWatchedKeys) unusedKeys.shift()
        onReady()
      }
      return ids.size
    },
    close: set.close
  }
}

// --- the client ---------------------------------------------------------------------------------------

/**
 * How often a set moves to another node because one of its queries needs a different release. Then that query
 * fails alone.
 */
const maxMoves = 2

/** Combines the items of one stream at one node into transitions. */
const makeReceiver = () => {
  let incomplete = new Map<number, QueryResult>()
  let incompleteKeys: Array<string> = []
  let complete: (Transition & { readonly results: Map<number, QueryResult> }) | undefined
  /**
   * The keys of which the node has said nothing yet. It may never mention one that is no longer among the
   * `latestKeys`.
   */
  const awaitedKeys = new Set<string>()
  const latestKeys: Array<string> = []

  const addPart = ({ answers, failures, includedKey, index, isSlow = false }: Part): void => {
    for (const { answer, id } of answers) incomplete.set(id, answer)
    for (const { id, ...failure } of failures) incomplete.set(id, failure)
    if (includedKey !== undefined) incompleteKeys.push(includedKey)
    if (index === undefined) return
    const results = complete?.results ?? new Map<number, QueryResult>()
    for (const [id, result] of incomplete) results.set(id, result)
    for (const key of incompleteKeys) awaitedKeys.delete(key)
    const includedKeys = [...(complete?.includedKeys ?? []), ...incompleteKeys].slice(-maxWatchedKeys)
    complete = { index, results, includedKeys, isSlow }
    incomplete = new Map()
    incompleteKeys = []
  }

  return {
    awaitKey: (key: string): void => {
      const displaced = latestKeys.push(key) > maxWatchedKeys ? latestKeys.shift()! : key
      awaitedKeys.add(key)
      if (!latestKeys.includes(displaced)) awaitedKeys.delete(displaced)
    },
    add: (bytes: Uint8Array): void => {
      const received = item.decode(bytes)
      if (received._tag === "Part") addPart(received)
      else awaitedKeys.delete(received.key)
    },
    /** All complete transitions as one, so that a slow consumer skips states. */
    take: (): Transition | undefined => {
      if (awaitedKeys.size > 0) return undefined
      const taken = complete
      complete = undefined
      return taken
    }
  }
}

const needsOtherRelease = (bytes: Uint8Array): boolean => {
  // A failure is alone in its part, and this one is short. So large answers are not decoded twice.
  if (bytes.byteLength > maxPartBytes) return false
  const received = item.decode(bytes)
  return received._tag === "Part" && received.failures.some(({ reason }) => reason._tag === "ApiMismatch")
}

/** After a lost connection, the set is opened again at any node, and `onOpen` is called again. */
export const follow = (channel: Channel, options: OpenOptions): Stream.Stream<Transition, RaftError> =>
  Stream.suspend(() => {
    let { after } = options
    let receiver = makeReceiver()
    let moves = 0
    const items = channel.subscribe({
      request: () => RemoteStreams.request.encode({ _tag: "QuerySet", after }),
      isQuery: true,
      isMiss: (bytes) => {
        const isMove = moves < maxMoves && needsOtherRelease(bytes)
        if (isMove) moves++
        return isMove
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
      // The items end when a client with few endpoints has no other node to move to.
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
