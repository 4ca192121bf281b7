/**
 * Handles the network events of sockets and event streams in time slices. Node handles those of all ready
 * connections before any timer, so thousands that connect, ping or close together would delay the heartbeats
 * of the process's node.
 */
import { Monotonic, startTimeSlices, subscriberSliceMillis } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { EventEmitter } from "node:events"
import type { IncomingMessage, Server, ServerResponse } from "node:http"
import type { Socket } from "node:net"
import { BoundedWebSocket } from "./Connections.ts"
import type * as Refusals from "./Refusals.ts"

/** Runs `work` in a later time slice, in the order of the calls. */
type Defer = (work: () => void) => void

type EventName = string | symbol

/** The listeners are those of Node, `ws` and Effect, so only the emitter can delay them. */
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

const isEnding = (event: EventName) => event === "end" || event === "error" || event === "close"

/**
 * The router also ends a path at `;` and `#`. Otherwise any query could pose as an event stream, and pass the
 * queue of the port.
 */
export const asksForEvents = ({ method, url }: IncomingMessage) =>
  method === "GET" && /^[^?;#]*\/changes(\?|$)/.test(url!)

/** A pipelined request has no socket yet. It is not deferred, because it must be counted at once. */
const isEventStream = (request: IncomingMessage, { socket }: ServerResponse) =>
  socket !== null && asksForEvents(request)

/**
 * `ws` handles all frames of the bytes that it gets at once, and a frame can have six bytes. So it gets small
 * pieces.
 */
const pieceBytes = 512
const perSlice = { frames: 16, pieces: 64 }
const framesPerSecond = 1000

interface Slices {
  readonly nowMillis: () => number
  readonly defer: Defer
  /**
   * For a socket that has used up a slice. It has a queue of its own, so that a page's few frames do not wait
   * behind floods.
   */
  readonly deferBusy: Defer
  /** For a socket that has used up its second, which ends after `millis`. */
  readonly throttle: (millis: number) => Defer
}

const makeWebSocket = ({ defer, deferBusy, nowMillis, throttle }: Slices): typeof BoundedWebSocket =>
  class extends BoundedWebSocket {
    private isReadPending = false
    private secondEndMillis = -Infinity
    private framesInSecond = 0

    override emit(event: EventName, ...args: Array<unknown>) {
      if (event === "message" || event === "ping" || event === "pong") this.framesInSecond++
      // With this listener, the connection emits data only during `read`. Until then, TCP holds back further
      // input.
      if (event === "open") this._socket.on("readable", () => this.deferRead())
      if (event !== "close") return super.emit(event, ...args)
      defer(() => super.emit(event, ...args))
      return true
    }

    override resume() {
      super.resume()
      this.deferRead()
    }

    private deferRead(until = defer) {
      if (this.isReadPending) return
      this.isReadPending = true
      until(() => {
        this.isReadPending = false
        this.readSlice()
      })
    }

    private readSlice() {
      const beganMillis = nowMillis()
      if (beganMillis >= this.secondEndMillis) {
        this.secondEndMillis = beganMillis + 1000
        this.framesInSecond = 0
      }
      if (this.framesInSecond >= framesPerSecond)
        return this.deferRead(throttle(this.secondEndMillis - beganMillis))
      const maxFrames = this.framesInSecond + perSlice.frames
      for (let pieces = 0; pieces < perSlice.pieces && this.framesInSecond < maxFrames; pieces++) {
        const bytes = this._socket.readableLength > pieceBytes ? pieceBytes : undefined
        if (this.isPaused || this._socket.read(bytes) === null) return
      }
      this.deferRead(deferBusy)
    }
  }

/** Returns the class for the WebSockets of `server`. After the Scope has closed, no event waits. */
export const install = Effect.fnUntraced(function* (server: Server, report: Refusals.Report) {
  const { awaitSlice } = yield* startTimeSlices(subscriberSliceMillis)
  const busy = yield* startTimeSlices(subscriberSliceMillis)
  const clock = yield* Clock.Clock
  const runFork = Effect.runForkWith(yield* Effect.context())
  const logDefect = (defect: unknown) => Effect.logError("A connection's listener failed", defect)
  const deferUntil =
    (slice: Effect.Effect<void>): Defer =>
    (work) =>
      runFork(Effect.catchDefect(Effect.map(slice, work), logDefect))
  const defer = deferUntil(awaitSlice)
  const subscribers = new WeakSet<Socket>()

  deferEvents(server, defer, (event, args) => {
    const [request, response] = args as [IncomingMessage, ServerResponse]
    const isSubscriber = event === "upgrade" || (event === "request" && isEventStream(request, response))
    if (isSubscriber && !subscribers.has(request.socket)) {
      subscribers.add(request.socket)
      deferEvents(request.socket, defer, isEnding)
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
    deferBusy: deferUntil(busy.awaitSlice),
    throttle: (millis) => deferUntil(Effect.andThen(reportFlood, Effect.delay(busy.awaitSlice, millis)))
  })
})
