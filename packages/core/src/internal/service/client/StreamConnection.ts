/**
 * A client's connection to one node, which carries the streams of `Subscriptions`. It puts the items of each
 * stream into a `Queue`. When the client leaves the node, all queues fail with `Unserved`, and
 * `Subscriptions` continues their streams at another node.
 *
 * The node sends items only while a stream has _credit_, a number of bytes that the client renews as the
 * consumer takes items. A slow consumer therefore holds up only its own stream.
 */
import * as Cause from "effect/Cause"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import {
  fromReason,
  QueryStalled,
  type RaftError,
  type SpecificReason,
  Unreachable
} from "../../../RaftError.ts"
import { isStop } from "../../raft/errors/Reason.ts"
import type { OnOpen } from "../../machines/sessions/Channel.ts"
import {
  type ClientAnswer,
  type ClientRequest,
  type ConnectionHandler,
  creditOf
} from "../ports/RaftClientTransport.ts"
import { checkRequestSize } from "./Connection.ts"
import type { Departure } from "./Diagnosis.ts"
import type * as Dialer from "./Dialer.ts"
import type { Endpoints } from "./Endpoints.ts"
import type { Spare } from "./Spares.ts"

/**
 * The initial credit of a stream: how much the node may send before the consumer takes any. This bounds the
 * stream's queue.
 */
const windowBytes = 256 * 1024

/**
 * Ends an attempt at one node, when another node may be able to serve the subscription. It never reaches the
 * consumer. `hasServed` says that the node had been serving until now, which restarts the timeout.
 */
export class Unserved extends Data.TaggedError("Unserved")<{ readonly hasServed: boolean }> {}

type ItemQueue = Queue.Queue<Uint8Array, RaftError | Unserved>

/**
 * Connects to the next node, and returns the function that opens a stream there. The connection lasts until
 * it is lost or this effect's Scope closes.
 *
 * A connection that has lasted for `servedAfterMillis` counts as having served its streams, even without an
 * item. Otherwise a subscription with nothing to report would time out as soon as its node fails.
 */
export const connect = Effect.fnUntraced(function* (
  dialer: Dialer.Dialer,
  clientScope: Scope.Scope,
  servedAfterMillis: number,
  nowMillis: () => number,
  awaitSlice: Effect.Effect<void>
) {
  const wire = yield* dialer.connect.pipe(
    // A slow handshake must continue after this attempt has given up on it (see `Spares`).
    Scope.provide(clientScope),
    Effect.mapError((error) => {
      const haveAllRefused = dialer.endpoints.recordConnectFailure(error)
      return haveAllRefused
        ? fromReason(new Unreachable({ waitedMillis: 0, detail: error.message }))
        : new Unserved({ hasServed: false })
    })
  )
  const connectedMillis = nowMillis()
  const hasLasted = () => nowMillis() - connectedMillis >= servedAfterMillis
  const connection = new StreamConnection(wire, dialer.endpoints, hasLasted)
  yield* Effect.addFinalizer(() => Effect.sync(() => connection.leave("the client was closed")))
  wire.claim(connection)
  return (bytes: Uint8Array, isQuery: boolean, onOpen: OnOpen | undefined) =>
    openStream(connection, awaitSlice, bytes, isQuery, onOpen)
})

/**
 * Opens a stream at the connection's node, and cancels it when the Scope closes.
 *
 * One write or one lost connection can wake thousands of live queries at once. So that they do not block the
 * event loop, a query waits for a time slice before it opens, and before it passes on items or a failure.
 */
const openStream = Effect.fnUntraced(function* (
  connection: StreamConnection,
  awaitSlice: Effect.Effect<void>,
  bytes: Uint8Array,
  isQuery: boolean,
  onOpen: OnOpen | undefined
) {
  if (isQuery) yield* awaitSlice
  const id = connection.takeId()
  const request = { _tag: "Subscribe", id, creditBytes: windowBytes, request: bytes } as const
  const tooLarge = checkRequestSize(request, connection.wire.handshake)
  if (tooLarge !== undefined) return yield* fromReason(tooLarge)
  const items: ItemQueue = yield* Queue.unbounded<Uint8Array, RaftError | Unserved>()
  yield* Effect.addFinalizer(() => Effect.sync(() => connection.cancel(id)))
  connection.subscribe(request, items, isQuery)
  onOpen?.((change) => connection.update(id, change))

  /** The credit of the items that the consumer has taken, until it is returned to the node. */
  let takenBytes = 0
  const pull = isQuery
    ? Queue.peek(items).pipe(Effect.ensuring(awaitSlice), Effect.andThen(Queue.takeAll(items)))
    : Queue.takeAll(items)
  return Stream.mapArray(Stream.fromPull(Effect.succeed(pull)), (taken) => {
    for (const item of taken) takenBytes += creditOf(item)
    // Return credit in large portions, but early enough that the node can keep sending.
    if (takenBytes >= windowBytes / 2) {
      connection.returnCredit(id, takenBytes)
      takenBytes = 0
    }
    return taken
  })
})

class StreamConnection implements ConnectionHandler {
  readonly wire: Spare
  private readonly endpoints: Endpoints
  /** Whether the connection is old enough to count as having served its streams without an item. */
  private readonly hasLasted: () => boolean
  /** The queues of the open streams, by the ids of their requests. */
  private readonly streams = new Map<number, ItemQueue>()
  /** The queues of the live queries to which this node has not sent a first item yet. */
  private readonly unansweredQueries = new WeakSet<ItemQueue>()
  /** Set when the client leaves this node. Streams that are opened afterwards fail with it too. */
  private failure: Unserved | undefined
  private hasReceivedItem = false
  private lastId = 0

  constructor(wire: Spare, endpoints: Endpoints, hasLasted: () => boolean) {
    this.wire = wire
    this.endpoints = endpoints
    this.hasLasted = hasLasted
  }

  takeId(): number {
    // Ids in messages have 32 bits.
    this.lastId = (this.lastId + 1) >>> 0
    return this.lastId
  }

  subscribe(
    request: Extract<ClientRequest, { _tag: "Subscribe" }>,
    items: ItemQueue,
    isQuery: boolean
  ): void {
    this.streams.set(request.id, items)
    if (isQuery) this.unansweredQueries.add(items)
    if (this.failure !== undefined) Queue.failCauseUnsafe(items, Cause.fail(this.failure))
    else this.sendOrLeave(request)
  }

  /** Sends the subscriber's change to a stream, if that is still open at this node. */
  update(id: number, change: Uint8Array): void {
    const items = this.streams.get(id)
    if (this.failure !== undefined || items === undefined) return
    const update = { _tag: "Update", id, request: change } as const
    const tooLarge = checkRequestSize(update, this.wire.handshake)
    if (tooLarge !== undefined) Queue.failCauseUnsafe(items, Cause.fail(fromReason(tooLarge)))
    else this.sendOrLeave(update)
  }

  returnCredit(id: number, creditBytes: number): void {
    if (this.failure === undefined) this.wire.send({ _tag: "Credit", id, creditBytes })
  }

  cancel(id: number): void {
    const wasOpen = this.streams.delete(id)
    if (wasOpen && this.failure === undefined) this.wire.send({ _tag: "Cancel", id })
  }

  /** Closes the connection, and makes its streams continue at another node. */
  leave(detail: string, state: Departure["state"] = "Down"): void {
    if (this.failure !== undefined) return
    const { endpoint } = this.wire
    const hasServed = this.hasReceivedItem || this.hasLasted()
    this.failure = new Unserved({ hasServed })
    this.endpoints.recordDeparture(endpoint, { problem: `${endpoint}: ${detail}`, state }, hasServed)
    this.wire.close()
    for (const items of this.streams.values()) Queue.failCauseUnsafe(items, Cause.fail(this.failure))
  }

  onAnswers(answers: ReadonlyArray<ClientAnswer>): void {
    for (const answer of answers) this.onAnswer(answer)
  }

  onLost(detail: string, options?: Parameters<ConnectionHandler["onLost"]>[1]): void {
    // If the node has gone silent, an unanswered query may be blocking it, and would block the next node too.
    // So those streams fail for good, before `leave` moves the others.
    if (options?.isSilent === true) {
      const stalled = Cause.fail(fromReason(new QueryStalled({ detail: `${this.wire.endpoint}: ${detail}` })))
      for (const items of this.streams.values())
        if (this.unansweredQueries.has(items)) Queue.failCauseUnsafe(items, stalled)
    }
    this.leave(detail)
  }

  private onAnswer(answer: ClientAnswer): void {
    const items = this.streams.get(answer.id)
    // A cancelled stream may still get items.
    if (items === undefined) return
    if (answer._tag === "Item") {
      this.hasReceivedItem = true
      this.unansweredQueries.delete(items)
      // Copy the bytes. They may be a view of a larger buffer, which a waiting item would keep in memory.
      Queue.offerUnsafe(items, answer.bytes.slice())
    } else if (answer._tag === "End") {
      const error = fromReason(answer.reason)
      if (failsOnlyItsStream(answer.reason)) Queue.failCauseUnsafe(items, Cause.fail(error))
      else this.leave(error.message, stateAfter(answer.reason))
    }
  }

  private sendOrLeave(request: ClientRequest): void {
    const isSent = this.wire.send(request)
    if (!isSent) this.leave("the connection is closing")
  }
}

/** What the reason with which a node has ended a stream says about that node. */
const stateAfter = (reason: SpecificReason): Departure["state"] => {
  if (isStop(reason)) return "Down"
  return reason._tag === "NoLeader" ? "Leaderless" : "Declined"
}

/**
 * Whether a stream that the node has ended with this reason fails, instead of making the client leave the
 * node. That includes `Overloaded`, although it is retryable: all streams share the connection, so one that
 * exceeds a limit must not close it for the others.
 */
const failsOnlyItsStream = (reason: SpecificReason): boolean =>
  !reason.isRetryable || reason._tag === "Overloaded"
