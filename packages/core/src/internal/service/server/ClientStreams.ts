/**
 * Sends the items of remote clients' subscriptions.
 *
 * An item is only taken from the state machine when it can be sent: its stream has credit, and the client has
 * read most of what was sent before. So a client that does not read costs a fixed amount of memory, however
 * much happens.
 *
 * Items are sent in short slices, so that many of them delay neither replies nor the node's own work. The
 * connections take turns, and so do the streams of a connection.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import {
  type AcceptOptions,
  creditOf,
  checkSize,
  type StreamRequest,
  type SubscribeRequest
} from "../ports/RaftClientTransport.ts"
import { toQueryFailure } from "../../machines/sessions/Channel.ts"
import { InvalidQuery, Overloaded, type SpecificReason, ShuttingDown } from "../../../RaftError.ts"
import type { MachineConfig } from "../../machines/model/MachineConfig.ts"
import type { Subscribe, Subscription } from "../../machines/model/Handler.ts"
import * as TimeSlice from "../../util/TimeSlice.ts"
import type { RunningNode } from "../node/RunningNode.ts"

/** What is sent before other fibers can run, as credit. */
const sliceBytes = 64 * 1024

/** What is sent on one connection before the next one is served, as credit. */
const connectionSliceBytes = 16 * 1024

/**
 * How often the state machine is asked for an item that it has not announced, so that it can report its
 * progress.
 */
const pollIntervalMillis = 10_000

type Node = Pick<RunningNode, "failure" | "fork" | "health" | "nowMillis" | "stopped">

type Client = Omit<AcceptOptions, "machineName">

/** Called when the node refuses or ends a stream. */
type OnEnd = (reason: SpecificReason) => void

/** The streams of all remote clients of a node. */
export interface ClientStreams {
  readonly accept: (client: Client, subscribe: Subscribe, onEnd?: OnEnd) => ConnectionStreams
}

/** Serves streams until the Scope closes or the node stops. Then all streams end with the reason. */
export const make = (node: Node, config: MachineConfig): Effect.Effect<ClientStreams, never, Scope.Scope> =>
  Effect.gen(function* () {
    const { electionTimeoutMillis, maxClientStreams } = config
    const connections = new Set<ConnectionStreams>()
    const hasStreams = Latch.makeUnsafe(false)
    /** Connections with items to send. */
    const ready = yield* Queue.unbounded<ConnectionStreams>()
    const sendSlice = Effect.gen(function* () {
      yield* Queue.peek(ready)
      const beganMillis = node.nowMillis()
      const isOver = TimeSlice.begin(node.nowMillis)
      let leftBytes = sliceBytes
      do leftBytes -= (yield* Queue.take(ready)).send(connectionSliceBytes, isOver)
      while (leftBytes > 0 && Queue.sizeUnsafe(ready) > 0 && !isOver())
      yield* TimeSlice.restAfter(node.nowMillis() - beganMillis)
    })

    let isClosed = false
    const endAll = (reason: SpecificReason): void => {
      for (const connection of Array.from(connections)) connection.endAll(reason)
    }

    const poll = Effect.sync(() => {
      for (const connection of connections) connection.poll()
    })

    // Clients continue at a node that gets new entries. They learn their position first, because that node
    // may not have the history from the last position that they know.
    const endIfOutdated = Effect.suspend(() => {
      const reason = node.health.whyOutdated()
      if (reason !== undefined) return Effect.sync(() => endAll(reason))
      return node.health.lagMillis() > electionTimeoutMillis ? poll : Effect.void
    })

    const owner: StreamsOwner = {
      maxClientStreams,
      refusal: () => node.stopped() ?? (isClosed ? new ShuttingDown() : node.health.whyOutdated()),
      onReady: (connection) => void Queue.offerUnsafe(ready, connection),
      onOpened: (connection) => {
        connections.add(connection)
        hasStreams.openUnsafe()
      },
      onAllClosed: (connection) => {
        connections.delete(connection)
        if (connections.size === 0) hasStreams.closeUnsafe()
      }
    }

    // The node still runs here, and may transfer its leadership first.
    yield* Effect.addFinalizer(() =>
      Effect.sync(() => {
        isClosed = true
        endAll(node.stopped() ?? new ShuttingDown())
      })
    )
    yield* node.fork("clientStreams", Effect.forever(sendSlice, { disableYield: true }))
    yield* node.fork(
      "clientStreamsOnFailure",
      Effect.catch(node.failure, (reason) => Effect.sync(() => endAll(reason)))
    )
    const whileThereAreStreams = (everyMillis: number, task: Effect.Effect<void>) =>
      hasStreams.await.pipe(Effect.andThen(Effect.sleep(everyMillis)), Effect.andThen(task), Effect.forever)
    yield* node.fork("clientStreamsIfOutdated", whileThereAreStreams(electionTimeoutMillis, endIfOutdated))
    yield* node.fork("clientStreamsPoll", whileThereAreStreams(pollIntervalMillis, poll))
    return { accept: (client, subscribe, onEnd) => new ConnectionStreams(owner, client, subscribe, onEnd) }
  })

interface StreamsOwner {
  readonly maxClientStreams: number
  /** Why no stream can be opened now. */
  readonly refusal: () => SpecificReason | undefined
  /** The connection has items to send. */
  readonly onReady: (connection: ConnectionStreams) => void
  /** The connection has a new stream. */
  readonly onOpened: (connection: ConnectionStreams) => void
  readonly onAllClosed: (connection: ConnectionStreams) => void
}

/** The streams of one connection. */
export class ConnectionStreams {
  private readonly owner: StreamsOwner
  private readonly client: Client
  private readonly openSubscription: Subscribe
  private readonly onEnd: OnEnd | undefined
  private readonly streams = new Map<number, ServedStream>()
  /** Streams that may have an item to send. */
  private ready: Array<ServedStream> = []
  private isQueued = false
  /** Each query of a set counts like a stream. */
  private queriesInSets = 0

  constructor(owner: StreamsOwner, client: Client, subscribe: Subscribe, onEnd?: OnEnd) {
    this.onEnd = onEnd
    this.openSubscription = subscribe
    this.owner = owner
    this.client = client
  }

  /** With a `refusal`, a new stream ends at once. */
  take(request: StreamRequest, refusal?: SpecificReason): void {
    if (request._tag === "Subscribe")
      return refusal === undefined ? this.subscribe(request) : this.sendEnd(request.id, refusal)
    const stream = this.streams.get(request.id)
    // The node may have ended the stream in the meantime.
    if (stream === undefined) return
    if (request._tag === "Cancel") this.close(stream)
    else if (request._tag === "Update") this.update(stream, request.request)
    else stream.addCredit(request.creditBytes)
  }

  private update(stream: ServedStream, request: Uint8Array): void {
    const { maxClientStreams } = this.owner
    const { update } = stream.subscription!
    if (update === undefined)
      return this.end(stream, new InvalidQuery({ detail: `stream ${stream.id} does not accept updates` }))
    try {
      const queries = update(request)
      this.queriesInSets += queries - stream.queries
      stream.queries = queries
    } catch (cause) {
      return this.end(stream, toQueryFailure(cause))
    }
    if (this.streams.size + this.queriesInSets > maxClientStreams)
      this.end(stream, new Overloaded({ bound: "maxClientStreams", limit: maxClientStreams }))
  }

  private subscribe(request: SubscribeRequest): void {
    const { id } = request
    const stream = new ServedStream(id, request.creditBytes, (ready) => this.enqueue(ready))
    const refusal = this.checkCapacity(id)
    if (refusal !== undefined) return this.sendEnd(id, refusal)
    try {
      stream.subscription = this.openSubscription(request.request, stream.onReady, this.client.maxAnswerBytes)
    } catch (cause) {
      return this.sendEnd(id, toQueryFailure(cause))
    }
    this.streams.set(id, stream)
    this.owner.onOpened(this)
    stream.onReady()
  }

  private checkCapacity(id: number): SpecificReason | undefined {
    const { maxClientStreams } = this.owner
    if (this.streams.has(id)) return new InvalidQuery({ detail: `stream ${id} is already open` })
    return this.streams.size + this.queriesInSets < maxClientStreams
      ? this.owner.refusal()
      : new Overloaded({ bound: "maxClientStreams", limit: maxClientStreams })
  }

  private close(stream: ServedStream): void {
    this.streams.delete(stream.id)
    this.queriesInSets -= stream.queries
    stream.close()
    if (this.streams.size === 0) this.owner.onAllClosed(this)
  }

  /** Ends a stream that the client has not cancelled. */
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

  /** Asks the state machine for items of all streams. */
  poll(): void {
    for (const stream of this.streams.values()) stream.onReady()
  }

  /** The connection has ended. */
  closeAll(): void {
    for (const stream of Array.from(this.streams.values())) this.close(stream)
    this.ready = []
  }

  // --- items --------------------------------------------------------------------------------------------

  private enqueue(stream: ServedStream): void {
    this.ready.push(stream)
    this.resume()
  }

  /** The client has read earlier answers, or there is an item to send. */
  resume(): void {
    if (this.isQueued || this.ready.length === 0) return
    this.isQueued = true
    this.owner.onReady(this)
  }

  /**
   * Sends items for about so much credit, or until the time slice is over. Returns the credit that they used.
   */
  send(maxBytes: number, isOver: () => boolean): number {
    this.isQueued = false
    // After `false`, the listener calls `resume`.
    if (!(this.client.isDrained?.() ?? true)) return 0
    let sentBytes = 0
    do {
      const stream = this.ready.shift()
      if (stream === undefined) return sentBytes
      sentBytes += this.sendNext(stream)
    } while (sentBytes < maxBytes && !isOver())
    this.resume()
    return sentBytes
  }

  private sendNext(stream: ServedStream): number {
    let item: Uint8Array | undefined
    try {
      item = stream.next()
    } catch (cause) {
      this.end(stream, toQueryFailure(cause))
    }
    const excess = item === undefined ? undefined : checkSize(item, this.client, false)
    if (excess !== undefined) this.end(stream, excess)
    else if (item !== undefined) this.client.answer({ _tag: "Item", id: stream.id, bytes: item })
    // A stream without an item counts as well, because there may be many.
    return creditOf(item ?? nothing)
  }
}

const nothing = new Uint8Array(0)

/** A stream: its subscription and its credit. */
class ServedStream {
  readonly id: number
  subscription: Subscription | undefined
  /** The number of its queries, if it is a query set. */
  queries = 0
  private readonly enqueue: (stream: ServedStream) => void
  private creditBytes: number
  /** Whether the subscription may have an item. */
  private mayHaveItem = false
  private isQueued = false

  constructor(id: number, creditBytes: number, enqueue: (stream: ServedStream) => void) {
    this.id = id
    this.creditBytes = creditBytes
    this.enqueue = enqueue
  }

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

  /** Takes the next item, for which there is credit. */
  next(): Uint8Array | undefined {
    this.isQueued = false
    // Before the call, during which `onReady` may be called.
    this.mayHaveItem = false
    const item = this.subscription?.next()
    if (item === undefined) return undefined
    this.creditBytes -= creditOf(item)
    this.onReady()
    return item
  }

  close(): void {
    const { subscription } = this
    this.subscription = undefined
    subscription?.close()
  }
}
