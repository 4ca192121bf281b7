/**
 * The subscriptions of a remote client, as streams of items.
 *
 * They share one connection, which is not the one of the client's calls: any node can serve them, so it need
 * not follow the leader. It puts the items of each subscription into a `Queue`. When it is lost, it fails the
 * queues, and `Stream.retry` continues each subscription at the next node.
 *
 * A queue fails only after its items were taken, and a stream is pulled only when its consumer has processed
 * all earlier items. So the request of the retry can say which item is the next: none is lost or repeated.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Data from "effect/Data"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Random from "effect/Random"
import * as RcRef from "effect/RcRef"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Monotonic from "../../util/Monotonic.ts"
import {
  fromReason,
  QueryStalled,
  type RaftError,
  type SpecificReason,
  ShuttingDown,
  Unreachable
} from "../../../RaftError.ts"
import { isStop } from "../../raft/errors/Reason.ts"
import type { Channel, OnOpen } from "../../machines/sessions/Channel.ts"
import * as TimeSlice from "../../util/TimeSlice.ts"
import { type ClientAnswer, type ConnectionHandler, creditOf } from "../ports/RaftClientTransport.ts"
import { checkRequestSize } from "./Connection.ts"
import * as Dialer from "./Dialer.ts"
import type { Departure } from "./Endpoints.ts"

/** How much the node may send before the consumer takes it. This bounds the queue of a subscription. */
const windowBytes = 256 * 1024

/** A node does not serve the subscription, but another one may. `hasServed`: it did until now. */
class Unserved extends Data.TaggedError("Unserved")<{ readonly hasServed: boolean }> {}

type Items = Queue.Queue<Uint8Array, RaftError | Unserved>

/** Serves subscriptions until the Scope closes. It connects with the first one. */
export const make = Effect.fnUntraced(function* (settings: Dialer.Settings) {
  const { timeoutMillis } = settings
  const clock = yield* Clock.Clock
  const nowMillis = () => Monotonic.millisOf(clock)
  // In a random order, so that the clients of a cluster use all of its nodes.
  const dialer = Dialer.make({ ...settings, endpoints: yield* Random.shuffle(settings.endpoints) })
  const { awaitSlice } = yield* TimeSlice.startShared(TimeSlice.subscriberSliceMillis)
  const connected = yield* share(
    connect(dialer, yield* Effect.scope, settings.connectTimeoutMillis, nowMillis, awaitSlice)
  )

  const subscribe: Channel["subscribe"] = ({ isMiss, isQuery = false, onOpen, request }) =>
    Stream.suspend(() => {
      let unservedSinceMillis: number | undefined
      const misses = makeMisses(settings.endpoints.length, isMiss)
      const atOneNode = Effect.gen(function* () {
        unservedSinceMillis ??= nowMillis()
        const { invalidate, value: open } = yield* Effect.timeoutOrElse(connected, {
          duration: Math.max(0, unservedSinceMillis + timeoutMillis - nowMillis()),
          orElse: () => Effect.fail(new Unserved({ hasServed: false }))
        })
        return (yield* open(request(), isQuery, onOpen)).pipe(
          misses.failOnMiss,
          // After a miss, the other subscriptions stay on their connection.
          Stream.tapError(({ _tag }) => (_tag === "Unserved" ? invalidate : Effect.void))
        )
      })
      const mayRetry = (error: RaftError | Unserved) => {
        if (error._tag !== "Unserved") return false
        if (error.hasServed) unservedSinceMillis = undefined
        // A timer may be a millisecond early.
        return unservedSinceMillis === undefined || nowMillis() - unservedSinceMillis < timeoutMillis - 1
      }
      return Stream.unwrap(atOneNode).pipe(
        misses.orLastMiss,
        // The pauses are in `connect`, because all subscriptions share them.
        Stream.retry(($) => Schedule.while($(Schedule.forever), ({ input }) => mayRetry(input))),
        Stream.catchTag("Unserved", () =>
          Stream.fail(fromReason(dialer.endpoints.unreachable(timeoutMillis, dialer.endpoints.explain())))
        )
      )
    })
  return subscribe
})

interface Held<A> {
  readonly value: A
  /**
   * Makes later users get a new resource. It runs once, so that a late caller does not discard the new one.
   */
  readonly invalidate: Effect.Effect<void>
}

/**
 * Shares a resource that is replaced when it breaks: an `RcRef` with a safe `invalidate`. The returned effect
 * holds it for its Scope, and fails with `ShuttingDown` once the owner has closed.
 */
const share = Effect.fnUntraced(function* <A, E, R>(acquire: Effect.Effect<A, E, R>) {
  const ref: RcRef.RcRef<Held<A>, E> = yield* RcRef.make({
    idleTimeToLive: Duration.infinity,
    acquire: Effect.gen(function* () {
      const value = yield* acquire
      return { value, invalidate: Effect.uninterruptible(yield* Effect.cached(RcRef.invalidate(ref))) }
    })
  })
  // A closed `RcRef` interrupts its users.
  return Effect.catchCauseIf(RcRef.get(ref), Cause.hasInterruptsOnly, () =>
    Effect.fail(fromReason(new ShuttingDown()))
  )
})

/**
 * Connects to the next node. Returns the function that opens a stream there, until the Scope of its caller
 * closes.
 */
const connect = Effect.fnUntraced(function* (
  dialer: Dialer.Dialer,
  clientScope: Scope.Scope,
  lastsMillis: number,
  nowMillis: () => number,
  awaitSlice: Effect.Effect<void>
) {
  const { claim, close, endpoint, handshake, send } = yield* dialer.connect.pipe(
    // A handshake outlasts this attempt.
    Scope.provide(clientScope),
    Effect.mapError((error) =>
      dialer.endpoints.cannotConnect(error)
        ? fromReason(new Unreachable({ waitedMillis: 0, detail: error.message }))
        : new Unserved({ hasServed: false })
    )
  )
  const sinceMillis = nowMillis()
  const streams = new Map<number, Items>()
  /** The queries that this node has not answered yet. */
  const unanswered = new WeakSet<Items>()
  let failure: Unserved | undefined
  let hasItems = false
  let lastId = 0

  const leave = (detail: string, state: Departure["state"] = "Down") => {
    if (failure !== undefined) return
    // A node that kept the streams open for a while has served them, even without an item.
    failure = new Unserved({ hasServed: hasItems || nowMillis() - sinceMillis >= lastsMillis })
    dialer.endpoints.left(endpoint, { problem: `${endpoint}: ${detail}`, state }, failure.hasServed)
    close()
    for (const items of streams.values()) Queue.failCauseUnsafe(items, Cause.fail(failure))
  }

  const onAnswer = (answer: ClientAnswer) => {
    const items = streams.get(answer.id)
    // A cancelled stream may still get items.
    if (items === undefined) return
    if (answer._tag === "Item") {
      hasItems = true
      unanswered.delete(items)
      // A copy, because the item may wait for long, and is a part of a larger buffer.
      Queue.offerUnsafe(items, answer.bytes.slice())
    } else if (answer._tag === "End") {
      const error = fromReason(answer.reason)
      if (isRefusal(answer.reason)) Queue.failCauseUnsafe(items, Cause.fail(error))
      else leave(error.message, stateAfter(answer.reason))
    }
  }

  const onLost: ConnectionHandler["onLost"] = (detail, options) => {
    if (options?.isSilent === true) {
      const stalled = Cause.fail(fromReason(new QueryStalled({ detail: `${endpoint}: ${detail}` })))
      for (const items of streams.values()) if (unanswered.has(items)) Queue.failCauseUnsafe(items, stalled)
    }
    leave(detail)
  }

  yield* Effect.addFinalizer(() => Effect.sync(() => leave("the client was closed")))
  claim({ onAnswers: (answers) => answers.forEach(onAnswer), onLost })

  return Effect.fnUntraced(function* (bytes: Uint8Array, isQuery: boolean, onOpen: OnOpen | undefined) {
    if (isQuery) yield* awaitSlice
    // Ids in messages have 32 bits.
    const id = (lastId = (lastId + 1) >>> 0)
    const request = { _tag: "Subscribe", id, creditBytes: windowBytes, request: bytes } as const
    const excess = checkRequestSize(request, handshake)
    if (excess !== undefined) return yield* fromReason(excess)
    const items: Items = yield* Queue.unbounded<Uint8Array, RaftError | Unserved>()
    yield* Effect.addFinalizer(() =>
      Effect.sync(() => streams.delete(id) && failure === undefined && send({ _tag: "Cancel", id }))
    )
    streams.set(id, items)
    if (isQuery) unanswered.add(items)
    if (failure !== undefined) Queue.failCauseUnsafe(items, Cause.fail(failure))
    else if (!send(request)) leave("the connection is closing")
    onOpen?.((change) => {
      if (failure !== undefined || !streams.has(id)) return
      const update = { _tag: "Update", id, request: change } as const
      const tooLarge = checkRequestSize(update, handshake)
      if (tooLarge !== undefined) Queue.failCauseUnsafe(items, Cause.fail(fromReason(tooLarge)))
      else if (!send(update)) leave("the connection is closing")
    })
    /** Credit for items that were taken, which the node does not know of yet. */
    let takenBytes = 0
    // One write or one lost connection can wake thousands of live queries, so they continue in time slices.
    const pull = isQuery
      ? Queue.peek(items).pipe(Effect.ensuring(awaitSlice), Effect.andThen(Queue.takeAll(items)))
      : Queue.takeAll(items)
    return Stream.mapArray(Stream.fromPull(Effect.succeed(pull)), (taken) => {
      for (const item of taken) takenBytes += creditOf(item)
      if (takenBytes >= windowBytes / 2 && failure === undefined) {
        send({ _tag: "Credit", id, creditBytes: takenBytes })
        takenBytes = 0
      }
      return taken
    })
  })
})

const stateAfter = (reason: SpecificReason): Departure["state"] => {
  if (isStop(reason)) return "Down"
  return reason._tag === "NoLeader" ? "Leaderless" : "Declined"
}

/**
 * Whether the stream fails instead of moving to another node. All streams share a connection, so one over a
 * limit must not end it.
 */
const isRefusal = (reason: SpecificReason): boolean => !reason.isRetryable || reason._tag === "Overloaded"

/**
 * Lets a subscription try the other nodes when one says that it lacks what the request needs (a miss). Nodes
 * keep their histories separately, so one that was restarted lacks changes that the others have.
 *
 * Returns the operators for the attempts of one subscription that implement its option `isMiss`.
 */
const makeMisses = (endpoints: number, isMiss: ((item: Uint8Array) => boolean) | undefined) => {
  /** The last miss and the failed attempts since the first, until another item arrives. */
  let miss: Uint8Array | undefined
  let failures = 0
  return {
    /** Ends an attempt at a miss, with an error after which the subscription continues at the next node. */
    failOnMiss: <E>(items: Stream.Stream<Uint8Array, E>): Stream.Stream<Uint8Array, E | Unserved> =>
      isMiss === undefined
        ? items
        : items.pipe(
            Stream.takeWhile((item) => {
              miss = isMiss(item) ? item : undefined
              if (miss === undefined) failures = 0
              return miss === undefined
            }),
            Stream.onEnd(Effect.failSync(() => new Unserved({ hasServed: true })))
          ),
    /** Replaces the failure of an attempt by the miss, once each endpoint has been tried. */
    orLastMiss: <E>(attempt: Stream.Stream<Uint8Array, E>): Stream.Stream<Uint8Array, E> =>
      Stream.catch(attempt, (error) =>
        miss !== undefined && ++failures >= endpoints ? Stream.succeed(miss) : Stream.fail(error)
      )
  }
}
