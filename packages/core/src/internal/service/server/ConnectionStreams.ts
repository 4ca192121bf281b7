/**
 * The _streams_ of one connection, each of which sends the items of a state machine's `Subscription` to the
 * client. This file opens and closes them on the client's requests. It runs no fiber: `ClientStreams` gives
 * the connections _turns_, in which they send their items.
 *
 * A stream's _credit_ is the number of bytes that its client has allowed the node to send. Each item uses up
 * some credit (`creditOf`), and the client grants more as it consumes the items. An item is only pulled when
 * it can be sent: its stream has credit, and the client has read most of what was sent before. So a client
 * that does not read costs a fixed amount of memory, however much the state changes.
 *
 * If a subscription throws or exceeds a limit, only its stream ends, and the client is told why.
 */
import {
  type AcceptOptions,
  creditOf,
  checkSize,
  type StreamRequest,
  type SubscribeRequest
} from "../ports/RaftClientTransport.ts"
import { toQueryFailure } from "../../machines/sessions/Channel.ts"
import { InvalidQuery, Overloaded, type SpecificReason } from "../../../RaftError.ts"
import type { Subscribe, Subscription } from "../../machines/model/Handler.ts"

export type Client = Omit<AcceptOptions, "machineName">

/** Called when the node refuses or ends a stream. */
export type OnEnd = (reason: SpecificReason) => void

/** What a connection needs from `ClientStreams`. */
export interface StreamsOwner {
  /** The limit for the streams of one connection. */
  readonly maxClientStreams: number
  /** Why the node accepts no new stream at the moment, or `undefined` if it does. */
  readonly refusal: () => SpecificReason | undefined
  /** Queues the connection for a turn, in which its `sendItems` is called. */
  readonly onReady: (connection: ConnectionStreams) => void
  /** The connection has a new stream. */
  readonly onOpened: (connection: ConnectionStreams) => void
  /** The last stream of the connection has closed. */
  readonly onAllClosed: (connection: ConnectionStreams) => void
}

/** The streams of one connection. */
export class ConnectionStreams {
  private readonly owner: StreamsOwner
  private readonly client: Client
  private readonly openSubscription: Subscribe
  private readonly onEnd: OnEnd | undefined
  /** The open streams, by the ids that the client has given them. */
  private readonly streams = new Map<number, ServedStream>()
  /** The streams that have credit and may have an item, in the order of their turns. */
  private readyStreams: Array<ServedStream> = []
  /** Whether this connection is waiting for its turn. It must not be in the queue twice. */
  private isQueued = false
  /**
   * A query set is one stream that carries many live queries. This is the number of queries in all sets of
   * the connection. Each of them counts towards `maxClientStreams` like a stream.
   */
  private queriesInSets = 0

  constructor(owner: StreamsOwner, client: Client, subscribe: Subscribe, onEnd?: OnEnd) {
    this.onEnd = onEnd
    this.openSubscription = subscribe
    this.owner = owner
    this.client = client
  }

  /**
   * Handles a request of the client. If there is a `refusal`, a `Subscribe` is refused with that reason.
   * Requests for streams that are already open ignore it.
   */
  take(request: StreamRequest, refusal?: SpecificReason): void {
    if (request._tag === "Subscribe")
      return refusal === undefined ? this.subscribe(request) : this.sendEnd(request.id, refusal)
    const stream = this.streams.get(request.id)
    // The node may have ended the stream while the request was on its way.
    if (stream === undefined) return
    if (request._tag === "Cancel") this.close(stream)
    else if (request._tag === "Update") this.updateQuerySet(stream, request.request)
    else stream.addCredit(request.creditBytes)
  }

  private subscribe(request: SubscribeRequest): void {
    const { id } = request
    const stream = new ServedStream(id, request.creditBytes, (ready) => this.enqueue(ready))
    const refusal = this.whyCannotOpen(id)
    if (refusal !== undefined) return this.sendEnd(id, refusal)
    try {
      stream.subscription = this.openSubscription(request.request, stream.onReady, this.client.maxAnswerBytes)
    } catch (cause) {
      return this.sendEnd(id, toQueryFailure(cause))
    }
    this.streams.set(id, stream)
    this.owner.onOpened(this)
    // A subscription need not announce its first item.
    stream.onReady()
  }

  private whyCannotOpen(id: number): SpecificReason | undefined {
    const { maxClientStreams } = this.owner
    if (this.streams.has(id)) return new InvalidQuery({ detail: `stream ${id} is already open` })
    if (this.streams.size + this.queriesInSets >= maxClientStreams)
      return new Overloaded({ bound: "maxClientStreams", limit: maxClientStreams })
    return this.owner.refusal()
  }

  /**
   * Changes the queries of a query set. Their new number is known only afterwards, so an update that exceeds
   * the limit is applied, and then ends the whole stream.
   */
  private updateQuerySet(stream: ServedStream, request: Uint8Array): void {
    const { maxClientStreams } = this.owner
    const { update } = stream.subscription!
    if (update === undefined)
      return this.end(stream, new InvalidQuery({ detail: `stream ${stream.id} does not accept updates` }))
    try {
      const queryCount = update(request)
      this.queriesInSets += queryCount - stream.queryCount
      stream.queryCount = queryCount
    } catch (cause) {
      return this.end(stream, toQueryFailure(cause))
    }
    if (this.streams.size + this.queriesInSets > maxClientStreams)
      this.end(stream, new Overloaded({ bound: "maxClientStreams", limit: maxClientStreams }))
  }

  /** Closes a stream without telling the client. */
  private close(stream: ServedStream): void {
    this.streams.delete(stream.id)
    this.queriesInSets -= stream.queryCount
    stream.close()
    if (this.streams.size === 0) this.owner.onAllClosed(this)
  }

  /** Closes a stream that the client has not cancelled, and tells the client why. */
  private end(stream: ServedStream, reason: SpecificReason): void {
    this.close(stream)
    this.sendEnd(stream.id, reason)
  }

  private sendEnd(id: number, reason: SpecificReason): void {
    this.onEnd?.(reason)
    this.client.answer({ _tag: "End", id, reason })
  }

  endAll(reason: SpecificReason): void {
    for (const stream of Array.from(this.streams.values())) this.end(stream, reason)
  }

  /** Has every subscription asked for an item, even if it has announced none. */
  poll(): void {
    for (const stream of this.streams.values()) stream.onReady()
  }

  /** Call this when the connection has ended. It closes all streams, and sends nothing. */
  closeAll(): void {
    for (const stream of Array.from(this.streams.values())) this.close(stream)
    this.readyStreams = []
  }

  // --- items --------------------------------------------------------------------------------------------

  private enqueue(stream: ServedStream): void {
    this.readyStreams.push(stream)
    this.resume()
  }

  /**
   * Queues this connection for a turn, if one of its streams is ready. It is called when a stream becomes
   * ready, and when the client has read earlier answers.
   */
  resume(): void {
    if (this.isQueued || this.readyStreams.length === 0) return
    this.isQueued = true
    this.owner.onReady(this)
  }

  /**
   * One turn of this connection. Its ready streams send one item each, in rotation, until they have used up
   * `maxBytes` of credit or the time slice is over. Returns the credit used, which the last item may have
   * taken beyond `maxBytes`.
   */
  sendItems(maxBytes: number, isSliceOver: () => boolean): number {
    this.isQueued = false
    // If the client has not read enough, give up the turn. The listener calls `resume` when it has.
    const isDrained = this.client.isDrained?.() ?? true
    if (!isDrained) return 0
    let sentBytes = 0
    do {
      const stream = this.readyStreams.shift()
      if (stream === undefined) return sentBytes
      sentBytes += this.sendNext(stream)
    } while (sentBytes < maxBytes && !isSliceOver())
    // Ask for another turn if streams are still ready.
    this.resume()
    return sentBytes
  }

  /**
   * Sends the stream's next item, if it has one, and returns how much that counts towards the turn. A stream
   * without an item counts like an empty item, because there may be thousands of such streams, and asking
   * them takes time too.
   */
  private sendNext(stream: ServedStream): number {
    let item: Uint8Array | undefined
    try {
      item = stream.next()
    } catch (cause) {
      this.end(stream, toQueryFailure(cause))
    }
    if (item === undefined) return creditOf(emptyItem)

    const tooLarge = checkSize(item, this.client, false)
    if (tooLarge === undefined) this.client.answer({ _tag: "Item", id: stream.id, bytes: item })
    else this.end(stream, tooLarge)
    return creditOf(item)
  }
}

const emptyItem = new Uint8Array(0)

/**
 * One stream: its subscription and its credit. It is _ready_, and puts itself into its connection's queue,
 * when it is open, has credit, and may have an item.
 */
class ServedStream {
  readonly id: number
  /** `undefined` until the subscription has been opened, and again once it is closed. */
  subscription: Subscription | undefined
  /** The number of its queries, if it is a query set. */
  queryCount = 0
  private readonly enqueue: (stream: ServedStream) => void
  /** Negative if the last item was larger than the remaining credit. */
  private creditBytes: number
  /** Set by `onReady`, and cleared when the subscription is asked for an item. */
  private mayHaveItem = false
  /** Whether this stream is in its connection's queue. It must not be in there twice. */
  private isQueued = false

  constructor(id: number, creditBytes: number, enqueue: (stream: ServedStream) => void) {
    this.id = id
    this.creditBytes = creditBytes
    this.enqueue = enqueue
  }

  /** Notes that the subscription may have an item. The state machine calls this to announce one. */
  readonly onReady = (): void => {
    this.mayHaveItem = true
    this.enqueueIfReady()
  }

  addCredit(bytes: number): void {
    this.creditBytes += bytes
    this.enqueueIfReady()
  }

  private enqueueIfReady(): void {
    if (this.isQueued || !this.mayHaveItem || this.creditBytes <= 0 || this.subscription === undefined) return
    this.isQueued = true
    this.enqueue(this)
  }

  /**
   * Called in the stream's turn. Pulls the next item from the subscription, and deducts it from the credit.
   */
  next(): Uint8Array | undefined {
    this.isQueued = false
    // Clear the flag first. The subscription may call `onReady` during `next`, and that must not be lost.
    this.mayHaveItem = false
    const item = this.subscription?.next()
    if (item === undefined) return undefined
    this.creditBytes -= creditOf(item)
    // More items may follow without an announcement, so ask again in the next turn.
    this.onReady()
    return item
  }

  close(): void {
    const { subscription } = this
    this.subscription = undefined
    subscription?.close()
  }
}
