/** Puts the queues of a port in front of the listeners of an HTTP/1 server, and runs the pipelined requests of a connection one at a time. */
import type { EventEmitter } from "node:events"
import type { IncomingMessage, Server, ServerResponse } from "node:http"
import type { Socket } from "node:net"
import type { PortQueues } from "./PortQueues.ts"
import type { EndRequest } from "./RunningRequests.ts"

/** The requests of a connection that may wait behind its current one. With one more, it is closed. */
const maxPipelinedRequests = 16

/**
 * What differs between the ports.
 *
 * @category options
 * @since 0.1.0
 */
export interface Options {
  readonly queues: PortQueues
  /** The queue for a request; `undefined` if it neither waits nor is refused, such as a probe. */
  readonly classify: (request: IncomingMessage) => keyof PortQueues | undefined
  /** The response to a refused request. It also gets the header `Retry-After`. */
  readonly refusal: { readonly status: number; readonly json: object }
  /** Sees each request as soon as its headers have arrived. */
  readonly onArrival?: (request: IncomingMessage, response: ServerResponse) => void
  /** A connection is about to be closed, because it has too many pipelined requests. */
  readonly onTooManyPipelined: (socket: Socket) => void
}

const isRequest = (event: string | symbol) =>
  event === "request" || event === "checkContinue" || event === "checkExpectation"

let stackTraceLimit = Error.stackTraceLimit

/**
 * When a caller hangs up, Node's listener for the socket's `close` makes an error for the open request, and formats its stack.
 * That is a fifth of what such a connection costs, and in a rush most callers hang up. The stack has only frames of Node. So
 * these two listeners go before and after that of Node, and leave the error without one.
 */
const stackTraces = {
  disable: () => {
    stackTraceLimit = Error.stackTraceLimit
    // Under `--frozen-intrinsics`, an assignment would throw and end the process.
    Reflect.set(Error, "stackTraceLimit", 0)
  },
  restore: () => void Reflect.set(Error, "stackTraceLimit", stackTraceLimit)
}

/**
 * Delays the server's events for a request until that may start. The listeners can be Effect's, so only the emitter can do that.
 *
 * @category functions
 * @since 0.1.0
 */
export const queueHttpRequests = (server: Server, options: Options): void => {
  const { classify, onArrival, onTooManyPipelined, queues, refusal } = options
  const emitter: EventEmitter = server
  const emit = emitter.emit.bind(emitter)
  const pipelined = new WeakMap<Socket, number>()
  const unused = new WeakSet<Socket>()
  const body = JSON.stringify(refusal.json)
  const headers = {
    "content-type": "application/json",
    "content-length": Buffer.byteLength(body),
    "cache-control": "no-store",
    "retry-after": "1"
  }

  const admit = (event: string | symbol, request: IncomingMessage, response: ServerResponse): void => {
    // Without this check, a handler would begin after the event that should interrupt it.
    const run = () => {
      if (request.socket.writable) emit(event, request, response)
    }
    const isFirst = unused.delete(request.socket)
    const kind = classify(request)
    if (kind === undefined) return run()
    const queue = queues[kind]
    const refuse = () => void response.writeHead(refusal.status, headers).end(body)
    const start = () => {
      // A body that came with the headers is parsed after this event.
      if (kind === "writes" && !request.complete) setImmediate(() => request.complete || endOnce("stalled"))
      run()
    }
    const running = isFirst ? undefined : queue.tryStart()
    let end = running ?? (isFirst ? queue.addFirst({ start, refuse }) : queue.add({ start, refuse }))
    if (end === undefined) return refuse()
    const endOnce: EndRequest = (outcome) => {
      end?.(outcome)
      end = undefined
    }
    // Whoever leaves an event stream has had an answer.
    response.once("close", () =>
      endOnce(response.headersSent ? "answered" : request.complete ? "abandoned" : "stalled")
    )
    if (running !== undefined) start()
  }

  /** Node would run all pipelined requests at once, keep their answers, and not end them when their connection closes. */
  const admitInTurn = (event: string | symbol, request: IncomingMessage, response: ServerResponse): void => {
    const { socket } = request
    const count = pipelined.get(socket) ?? 0
    if (count >= maxPipelinedRequests) {
      if (!socket.destroyed) onTooManyPipelined(socket)
      return void socket.destroy()
    }
    pipelined.set(socket, count + 1)
    response.once("socket", () => {
      pipelined.set(socket, pipelined.get(socket)! - 1)
      // Node is still assigning the socket during the event.
      setImmediate(admit, event, request, response)
    })
  }

  const accept = (socket: Socket): boolean => {
    unused.add(socket)
    queues.reads.onConnection()
    queues.writes.onConnection()
    socket.on("close", stackTraces.disable)
    const hasListeners = emit("connection", socket)
    socket.on("close", stackTraces.restore)
    return hasListeners
  }

  emitter.emit = (event: string | symbol, ...args: Array<unknown>) => {
    if (event === "connection") return accept(args[0] as Socket)
    if (!isRequest(event)) return emit(event, ...args)
    const [request, response] = args as [IncomingMessage, ServerResponse]
    onArrival?.(request, response)
    // A response gets the socket once those before it are sent.
    if (response.socket === null) admitInTurn(event, request, response)
    else admit(event, request, response)
    return true
  }
}
