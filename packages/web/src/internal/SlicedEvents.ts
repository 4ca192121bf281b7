/**
 * Handles the network events of sockets and event streams in time slices. Node handles those of all ready connections before
 * any timer, so thousands that connect, ping or close together would delay the heartbeats of the process's node.
 */
import { startTimeSlices, subscriberSliceMillis } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type { EventEmitter } from "node:events"
import type { IncomingMessage, Server, ServerResponse } from "node:http"
import type { Socket } from "node:net"
import { BoundedWebSocket } from "./Connections.ts"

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

/** A pipelined request has no socket yet. It is not deferred, because `Connections` must count it at once. */
const isEventStream = ({ url }: IncomingMessage, { socket }: ServerResponse) =>
  socket !== null && /\/changes(\?|$)/.test(url!)

const makeWebSocket = (defer: Defer): typeof BoundedWebSocket =>
  class extends BoundedWebSocket {
    private isReadPending = false

    override emit(event: EventName, ...args: Array<unknown>) {
      // With this listener, the connection emits data only during `read`. Until then, TCP holds back further input.
      if (event === "open") this._socket.on("readable", () => this.deferRead())
      if (event !== "close") return super.emit(event, ...args)
      defer(() => super.emit(event, ...args))
      return true
    }

    override resume() {
      super.resume()
      this.deferRead()
    }

    private deferRead() {
      if (this.isReadPending) return
      this.isReadPending = true
      defer(() => {
        this.isReadPending = false
        let hasMore = true
        while (hasMore && !this.isPaused) hasMore = this._socket.read() !== null
      })
    }
  }

/** Returns the class for the WebSockets of `server`. After the Scope has closed, no event waits. */
export const install = Effect.fnUntraced(function* (server: Server) {
  const { awaitTurn } = yield* startTimeSlices(subscriberSliceMillis)
  const runFork = Effect.runForkWith(yield* Effect.context())
  const logDefect = (defect: unknown) => Effect.logError("A listener of a connection has failed", defect)
  const defer: Defer = (work) => runFork(Effect.catchDefect(Effect.map(awaitTurn, work), logDefect))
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
  return makeWebSocket(defer)
})
