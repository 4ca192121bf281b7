/**
 * A remote client's side of a query set, which is a group of live queries whose answers change together, in
 * _transitions_. The node sends each transition as one or more _parts_, which are _items_ of a stream. This
 * file reassembles them, and holds them back until the node has mentioned each idempotency key that the
 * client has asked it to watch. `RemoteQuerySet.ts` explains the protocol, and why that is necessary.
 */
import * as Array from "effect/Array"
import * as Stream from "effect/Stream"
import type { RaftError } from "../../../RaftError.ts"
import { maxWatchedKeys, type OpenOptions, type QueryResult, type Transition } from "../model/QuerySet.ts"
import type { Channel } from "../sessions/Channel.ts"
import { item, maxPartBytes, type Part, update } from "./RemoteQuerySet.ts"
import * as RemoteStreams from "./RemoteStreams.ts"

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
