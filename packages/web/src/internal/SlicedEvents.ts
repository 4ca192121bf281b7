/**
 * Keeps the network events of a `WebServer`'s _subscribers_, its WebSockets and server-sent event streams,
 * from blocking the event loop. Node handles the events of all ready connections before it runs any timer. So
 * if thousands of subscribers connected, pinged or closed together, they would delay the heartbeats of the
 * Raft node in the same process.
 *
 * We therefore defer that work to time slices: each iteration of the event loop spends only a short time on
 * it, and the rest waits for the next one. This applies to the opening and closing of subscribers, and to
 * reading from WebSockets. A WebSocket is read in _turns_, each of which handles a limited amount of input,
 * and one that sends too many frames is also throttled.
 */
import { Monotonic, startTimeSlices, subscriberSliceMillis } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { EventEmitter } from "node:events"
import type { IncomingMessage, Server, ServerResponse } from "node:http"
import type { Socket } from "node:net"
import { BoundedWebSocket } from "./BoundedWebSocket.ts"
import type * as Refusals from "./Refusals.ts"

/** Runs `work` when it gets a time slice. Work runs in the order in which it was deferred. */
type Defer = (work: () => void) => void

type EventName = string | symbol

/**
 * Makes `emitter` defer the events that `shouldDefer` selects. It has to replace `emit`, because the
 * listeners belong to Node, `ws` and Effect, and we cannot change them.
 */
const deferEvents = (
  emitter: EventEmitter,
  defer: Defer,
  shouldDefer: (event: EventName, args: Array<unknown>) => boolean
) => {
  const emit = emitter.emit.bind(emitter)
  emitter.emit = (event: EventName, ...args: Array<unknown>) => {
    if (!shouldDefer(event, args)) return emit(event, ...args)
    defer(() => emit(event, ...args))
    return true
  }
}

const isEndOfConnection = (event: EventName) => event === "end" || event === "error" || event === "close"

/**
 * Whether the request is for an event stream, whose path ends with `/changes`. Such a request bypasses the
 * queue of the web port.
 *
 * The router ends a path not only at `?`, but also at `;` and `#`, and this pattern must agree with it.
 * Otherwise an ordinary query such as `/board/Cards;/changes` could pose as an event stream, and skip the
 * queue.
 */
export const isEventStreamRequest = ({ method, url }: IncomingMessage) =>
  method === "GET" && /^[^?;#]*\/changes(\?|$)/.test(url!)

/**
 * A pipelined request, whose response has no socket yet, is left out. It must not be deferred, because the
 * HTTP server has to count it at once against its limit on pipelining.
 */
const isDeferrableEventStream = (request: IncomingMessage, { socket }: ServerResponse) =>
  socket !== null && isEventStreamRequest(request)

/**
 * The most bytes that `ws` gets at a time. It handles all the frames in them without a break, and a frame can
 * be as short as six bytes.
 */
const pieceBytes = 512
/** When a socket has read this many frames or pieces in one turn, it must let the other sockets go first. */
const maxPerTurn = { frames: 16, pieces: 64 }
/** A socket that has sent this many frames within a second is not read for the rest of that second. */
const framesPerSecond = 1000

interface Slices {
  readonly nowMillis: () => number
  readonly defer: Defer
  /**
   * For a socket that has used up its turn, and may have more input. Such sockets have a queue of their own,
   * so that the few frames of an ordinary page do not wait behind floods.
   */
  readonly deferBusy: Defer
  /** For a socket that has reached `framesPerSecond`. Reports that, and waits `millis` before `deferBusy`. */
  readonly throttle: (millis: number) => Defer
}

/** Returns a WebSocket class that reads its input and emits `close` in time slices. */
const makeWebSocket = ({ defer, deferBusy, nowMillis, throttle }: Slices): typeof BoundedWebSocket =>
  class extends BoundedWebSocket {
    /** Whether a call of `readTurn` has been deferred, and has not begun yet. */
    private isReadPending = false
    /**
     * The end of the second in which `framesInSecond` are counted. The first turn after it begins a new one.
     */
    private secondEndMillis = -Infinity
    private framesInSecond = 0

    override emit(event: EventName, ...args: Array<unknown>) {
      if (event === "message" || event === "ping" || event === "pong") this.framesInSecond++
      // A `readable` listener stops the connection from pushing data to `ws`. It then emits data only while
      // we call `read`, and meanwhile TCP's flow control holds further input back.
      if (event === "open") this._socket.on("readable", () => this.deferRead())
      if (event !== "close") return super.emit(event, ...args)
      defer(() => super.emit(event, ...args))
      return true
    }

    /**
     * `readTurn` stops while the WebSocket is paused, and the input that has piled up may not cause another
     * `readable` event.
     */
    override resume() {
      super.resume()
      this.deferRead()
    }

    private deferRead(schedule = defer) {
      if (this.isReadPending) return
      this.isReadPending = true
      schedule(() => {
        this.isReadPending = false
        this.readTurn()
      })
    }

    /** Passes input to `ws` piece by piece, until there is no more, or the socket has used up its turn. */
    private readTurn() {
      const beganMillis = nowMillis()
      if (beganMillis >= this.secondEndMillis) {
        this.secondEndMillis = beganMillis + 1000
        this.framesInSecond = 0
      }
      if (this.framesInSecond >= framesPerSecond)
        return this.deferRead(throttle(this.secondEndMillis - beganMillis))
      const endOfTurnFrames = this.framesInSecond + maxPerTurn.frames
      for (let pieces = 0; pieces < maxPerTurn.pieces && this.framesInSecond < endOfTurnFrames; pieces++) {
        if (this.isPaused) return
        // Without a size, `read` takes all that is buffered. It passes the bytes to `ws`, whose events update
        // `framesInSecond` in `emit`.
        const bytes = this._socket.readableLength > pieceBytes ? pieceBytes : undefined
        const piece: unknown = this._socket.read(bytes)
        if (piece === null) return
      }
      this.deferRead(deferBusy)
    }
  }

/**
 * Makes `server` open and close its subscribers in time slices, and returns the class that it must use for
 * its WebSockets. After the Scope has closed, events no longer wait for a slice.
 */
export const install = Effect.fnUntraced(function* (server: Server, report: Refusals.Report) {
  const { awaitSlice } = yield* startTimeSlices(subscriberSliceMillis)
  const busySlices = yield* startTimeSlices(subscriberSliceMillis)
  const clock = yield* Clock.Clock
  const runFork = Effect.runForkWith(yield* Effect.context())
  const logDefect = (defect: unknown) => Effect.logError("A connection's listener failed", defect)
  const deferUntil =
    (slice: Effect.Effect<void>): Defer =>
    (work) =>
      runFork(Effect.catchDefect(Effect.map(slice, work), logDefect))
  const defer = deferUntil(awaitSlice)
  /**
   * The connections whose end is already deferred. One connection can carry several event streams in a row.
   */
  const subscribers = new WeakSet<Socket>()

  deferEvents(server, defer, (event, args) => {
    const [request, response] = args as [IncomingMessage, ServerResponse]
    const isSubscriber =
      event === "upgrade" || (event === "request" && isDeferrableEventStream(request, response))
    if (isSubscriber && !subscribers.has(request.socket)) {
      subscribers.add(request.socket)
      deferEvents(request.socket, defer, isEndOfConnection)
    }
    return isSubscriber
  })
  const reportFlood = report(
    "frameRate",
    `throttled a socket that sent more than ${framesPerSecond} frames a second`
  )
  return makeWebSocket({
    nowMillis: () => Monotonic.millisOf(clock),
    defer,
    deferBusy: deferUntil(busySlices.awaitSlice),
    throttle: (millis) => deferUntil(Effect.andThen(reportFlood, Effect.delay(busySlices.awaitSlice, millis)))
  })
})
