/**
 * Builds the answers to the queries of `Messages`: which messages a runner gets next and in what order, and
 * how many messages or replies fit into one answer. Nothing here changes the state.
 *
 * `Message.ts` defines the records, and the terms _chunk_, _signal_ and _delivery index_. A request is _open_
 * while it has no final reply.
 */
import { isReadonlyArrayNonEmpty, type NonEmptyReadonlyArray } from "effect/Array"
import type { Mailboxes } from "./Mailboxes.ts"
import {
  addressKey,
  isDelayed,
  isInterrupt,
  type Message,
  type NewReply,
  type Request,
  sizeOf
} from "./Message.ts"

/** What a runner wants to read. */
export interface Wanted {
  /**
   * The runner process. Shards whose lock it does not hold are skipped. With `null`, locks are not checked.
   */
  readonly runner: string | null
  readonly shards: ReadonlyArray<string>
  /** Only messages for these entities, each given by its {@link addressKey}; `null` for all entities. */
  readonly entities: ReadonlyArray<string> | null
  /** The runner's time, which decides which delayed requests are due. */
  readonly nowMillis: number
  /**
   * The delivery indexes of the messages that the runner has already read. They are left out of the answer.
   */
  readonly known: ReadonlyArray<number>
  /** The maximum number of messages in the answer. */
  readonly limit: number
  /** How many of those messages may be delayed requests. Default: all. */
  readonly maxDelayed?: number
}

/** What remains of `Wanted` once the shards whose lock the runner does not hold have been left out. */
type WantedFromHeldShards = Omit<Wanted, "runner">

/** All stored requests. They include every request whose id is in a mailbox. */
type RequestsById = ReadonlyMap<string, Request>

export interface MessagesAnswer<M extends Message = Message> {
  readonly messages: ReadonlyArray<M>
  readonly hasMore: boolean
}

export interface RepliesAnswer {
  readonly replies: ReadonlyArray<NewReply>
  /** How many of the ids the answer covers, so that the caller can ask again for the rest. */
  readonly checked: number
}

/**
 * An answer to a query takes no further request once it exceeds this size, because remote clients accept only
 * answers of limited size.
 */
export const maxAnswerBytes = 4 * 1024 * 1024

/** An estimate of what a reply adds to an answer, apart from its body. */
const replyOverheadBytes = 64

/** The next messages that a runner has to process, as many as its limit and the size of an answer allow. */
export const unprocessed = (
  requests: RequestsById,
  mailboxes: Mailboxes,
  wanted: WantedFromHeldShards
): MessagesAnswer => fillAnswer(unread(requests, mailboxes, wanted), wanted.limit)

/**
 * Lazily yields the messages that the runner has not read, in a fair order. Each shard has two queues: one of
 * requests without a delivery time, and one of those whose delivery time has come. Each round takes one
 * request, with its signals, from every queue, so that a long queue does not delay the others.
 */
function* unread(
  requests: RequestsById,
  mailboxes: Mailboxes,
  { entities, known, maxDelayed = Infinity, nowMillis, shards }: WantedFromHeldShards
): Generator<Message> {
  // How many more delayed requests may be yielded.
  let delayedAllowance = maxDelayed
  const knownIndexes = new Set(known)
  const wantedEntities = entities === null ? undefined : new Set(entities)
  let queues = shards.flatMap((shard) => [mailboxes.immediate(shard), mailboxes.due(shard, nowMillis)])
  while (queues.length > 0) {
    const queuesForNextRound: typeof queues = []
    const round: Array<NonEmptyReadonlyArray<Message>> = []
    for (const queue of queues) {
      const messages = advanceToUnread(requests, queue, knownIndexes, wantedEntities)
      if (messages === undefined) continue
      round.push(messages)
      // Once the allowance is used up, stop scanning a queue that offers delayed requests.
      if (delayedAllowance > 0 || !isDelayed(messages[0])) queuesForNextRound.push(queue)
    }
    // Within a round, the oldest request goes first. Otherwise a runner that has capacity for only a few
    // messages would always get those of the first shards.
    round.sort(([one], [other]) => one.position - other.position)
    for (const messages of round) {
      if (isDelayed(messages[0])) {
        if (delayedAllowance <= 0) continue
        delayedAllowance -= 1
      }
      yield* messages
    }
    queues = queuesForNextRound
  }
}

/**
 * Advances a queue of request ids to the next request that is wanted, is ready, and has unread messages.
 * Returns those messages, with the request before its signals, or `undefined` at the end of the queue.
 */
const advanceToUnread = (
  requests: RequestsById,
  queue: Generator<string>,
  knownIndexes: ReadonlySet<number>,
  wantedEntities: ReadonlySet<string> | undefined
): NonEmptyReadonlyArray<Message> | undefined => {
  // Returning from a `for … of` loop would close the generator, which the next round still needs.
  for (let next = queue.next(); next.done !== true; next = queue.next()) {
    const request = requests.get(next.value)!
    const isWanted = wantedEntities === undefined || wantedEntities.has(addressKey(request.shard, request))
    if (!isWanted || !isReady(request)) continue
    const messages = [request, ...request.signals].filter(({ position }) => !knownIndexes.has(position))
    if (isReadonlyArrayNonEmpty(messages)) return messages
  }
  return undefined
}

/** Those of the requests that are ready and due, oldest first, as many as fit into an answer. */
export const readyAndDue = (requests: ReadonlyArray<Request>, nowMillis: number): ReadonlyArray<Request> => {
  const found = requests
    .filter((request) => isReady(request) && (request.deliverAtMillis ?? 0) <= nowMillis)
    .toSorted((a, b) => a.arrival - b.arrival)
  return fillAnswer(found, Infinity).messages
}

/** The replies to these requests, as many as fit into an answer. */
export const repliesTo = (
  requests: RequestsById,
  ids: ReadonlyArray<string>,
  includeAcknowledged: boolean
): RepliesAnswer => {
  const replies: Array<NewReply> = []
  let bytes = 0
  let checked = 0
  for (; checked < ids.length && bytes <= maxAnswerBytes; checked++) {
    const requestId = ids[checked]!
    for (const { isAcknowledged, ...reply } of requests.get(requestId)?.replies ?? []) {
      if (isAcknowledged && !includeAcknowledged) continue
      replies.push({ requestId, ...reply })
      bytes += replyOverheadBytes + reply.body.length
    }
  }
  return { replies, checked }
}

/**
 * Whether a runner can work on the request: it is open, and the client has either acknowledged all chunks so
 * far or interrupted it.
 */
const isReady = ({ endedMillis, replies, signals }: Request): boolean =>
  endedMillis === null && (signals.some(isInterrupt) || replies.every(({ isAcknowledged }) => isAcknowledged))

/**
 * Takes messages until there are `limit` of them, or they exceed `maxAnswerBytes`. The message that crosses
 * that size is included, so that even a very large one is delivered.
 */
const fillAnswer = <M extends Message>(messages: Iterable<M>, limit: number): MessagesAnswer<M> => {
  const taken: Array<M> = []
  let bytes = 0
  for (const message of messages) {
    if (taken.length >= limit || bytes > maxAnswerBytes) return { messages: taken, hasMore: true }
    taken.push(message)
    bytes += message._tag === "Request" ? sizeOf(message) : 0
  }
  return { messages: taken, hasMore: false }
}
