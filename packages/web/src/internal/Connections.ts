/**
 * Bounds the number of TCP connections of a `WebServer`, and what they hold before a call is admitted, and
 * after it has ended.
 */
import { makeHttpServer, makeSlots } from "@effect-raft/transport-tcp/unstable"
import * as NodeWS from "@effect/platform-node/NodeWS"
import * as Effect from "effect/Effect"
import { constFalse, constTrue } from "effect/Function"
import type { IncomingMessage, ServerResponse } from "node:http"
import type { Socket } from "node:net"
import * as Fragments from "./Fragments.ts"
import type * as Refusals from "./Refusals.ts"
import * as Tokens from "./Tokens.ts"

const maxUnsentBytes = 16 * 1024 * 1024
const checkMillis = 250

/**
 * A connection counts as idle if its upload is so far behind, or its answer has waited so long for the client
 * to read.
 */
const stalledMillis = 1000

interface Connection {
  readonly touch: () => void
  /** Whether its last request is still being answered, or its WebSocket has a call or a live query. */
  isBusy: () => boolean
  /**
   * For how long it has had unsent bytes. It stays 0 for a WebSocket, because those have a limit of their
   * own.
   */
  unsentMillis: number
  /** For the WebSocket of a page. */
  progress?: Progress
}

interface Progress {
  readonly notify: Effect.Effect<void>
  /** The `deliveredBytes` and `bytesRead` of the connection at the previous check. */
  deliveredBytes: number
  bytesRead: number
}

/** For the connection of a WebSocket: its `bytesRead` at the last complete message. */
const deliveredBytes = new WeakMap<Socket, number>()

/**
 * Effect writes to a WebSocket without backpressure, so a client that asks and never reads would fill the
 * memory.
 */
export class BoundedWebSocket extends NodeWS.WebSocket {
  /** `ws` has no public way to tell how much of an incomplete message it holds. */
  declare protected readonly _socket: Socket
  private isWithinMessage = false

  override emit(event: string | symbol, ...args: Array<unknown>) {
    // When a connection breaks, `ws` delivers all frames that it has not read yet at once.
    if (event === "message" && this.readyState !== this.OPEN) return false
    if (event === "open" || event === "message") deliveredBytes.set(this._socket, this._socket.bytesRead)
    return super.emit(event, ...args)
  }

  override send(data: string, ...options: Array<unknown>) {
    // All fragments of a message are sent at once, so the client has had no chance to read the earlier ones.
    if (!this.isWithinMessage && this.bufferedAmount > maxUnsentBytes) this.terminate()
    this.isWithinMessage = Fragments.isContinued(data)
    super.send(data, ...(options as []))
  }

  override pong(...args: Parameters<NodeWS.WebSocket["pong"]>) {
    // RFC 6455 allows skipping pongs while earlier ones are unsent.
    if (this.bufferedAmount === 0) super.pong(...args)
  }
}

const countBuffered = (socket: Socket): number =>
  socket.writableLength + socket.bytesRead - (deliveredBytes.get(socket) ?? socket.bytesRead)

/** The returned function does not keep the response, and so the body of its request, in memory. */
const untilClosed = (response: ServerResponse): (() => boolean) => {
  let isOpen = true
  response.once("close", () => (isOpen = false))
  return () => isOpen
}

/** Creates the server of the web port, and watches its connections until the Scope closes. */
export const make = Effect.fnUntraced(function* (
  options: Parameters<typeof makeHttpServer>[0] & { readonly report: Refusals.Report },
  {
    bufferedBytes: maxBufferedBytes,
    connections: maxConnections
  }: { readonly bufferedBytes: number; readonly connections: number }
) {
  const { report } = options
  const runFork = Effect.runForkWith(yield* Effect.context())
  const isFull = `closed a connection because it already has ${maxConnections} (limits.connections, by default a third of ulimit -n)`
  const slots = makeSlots({ connectionsFrom: "the web", maxConnections }, () =>
    runFork(report("connections", isFull))
  )
  const connections = new Map<Socket, Connection>()

  const setBusy = ({ socket }: IncomingMessage, isBusy: () => boolean): void => {
    const connection = connections.get(socket)
    if (connection === undefined) return
    connection.isBusy = isBusy
    connection.touch()
  }

  const { server, uploadLagMillis } = yield* makeHttpServer({
    ...options,
    onArrival: (request, response) => setBusy(request, untilClosed(response))
  })

  server.on("connection", (socket) => {
    const slot = slots.take(undefined, () => socket.destroy())
    if (slot === undefined) return void socket.destroy()
    const connection: Connection = { touch: slot.touch, isBusy: constFalse, unsentMillis: 0 }
    slot.isIdle = () =>
      !connection.isBusy() || Math.max(connection.unsentMillis, uploadLagMillis(socket)) > stalledMillis
    connections.set(socket, connection)
    socket.once("close", () => {
      slots.release(slot)
      connections.delete(socket)
    })
  })

  const onUpgrade = (request: IncomingMessage) => {
    // Behind an unfinished response, Node could neither answer the request nor time the connection out.
    if (connections.get(request.socket)?.isBusy() === true) request.socket.destroy()
    setBusy(request, constTrue)
    // Middleware and the option `caller` then find a page's token where they find that of any other request.
    const token = Tokens.fromProtocols(request.headers["sec-websocket-protocol"])
    // A header that is there already may be from a gateway, which the application trusts.
    if (token !== undefined) request.headers.authorization ??= `Bearer ${token}`
  }

  const checkBuffers = Effect.gen(function* () {
    let total = 0
    for (const [socket, connection] of connections) {
      total += countBuffered(socket)
      const isWaiting = socket.writableLength > 0 && !deliveredBytes.has(socket)
      connection.unsentMillis = isWaiting ? connection.unsentMillis + checkMillis : 0
    }
    if (total <= maxBufferedBytes) return
    for (const socket of Array.from(connections.keys()).toSorted(
      (a, b) => countBuffered(b) - countBuffered(a)
    )) {
      total -= countBuffered(socket)
      socket.destroy()
      yield* report(
        "bufferedBytes",
        "closed a connection that held unsent responses or an incomplete message"
      )
      if (total <= maxBufferedBytes) return
    }
  })

  /** Finds the messages that were incomplete at the previous check, still are, and have grown. */
  const notifyProgress = Effect.sync(() => {
    for (const [socket, { progress }] of connections) {
      if (progress === undefined) continue
      const delivered = deliveredBytes.get(socket) ?? socket.bytesRead
      const isSameMessage = progress.deliveredBytes === delivered && progress.bytesRead > delivered
      // Forked, because a write waits for a client that does not read.
      if (isSameMessage && socket.bytesRead > progress.bytesRead) runFork(progress.notify)
      progress.deliveredBytes = delivered
      progress.bytesRead = socket.bytesRead
    }
  })

  yield* Effect.forkScoped(
    Effect.forever(Effect.delay(Effect.andThen(checkBuffers, notifyProgress), checkMillis))
  )

  return {
    server,
    /** Must listen before the handler does. */
    onUpgrade,
    setBusy: (request: object, isBusy: () => boolean) => setBusy(request as IncomingMessage, isBusy),
    onProgress: (request: object, notify: Effect.Effect<void>) => {
      const connection = connections.get((request as IncomingMessage).socket)
      if (connection !== undefined) connection.progress = { notify, deliveredBytes: 0, bytesRead: 0 }
    }
  }
})
