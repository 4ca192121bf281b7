/**
 * A `RaftTransport` over WebSocket. Each node dials each of its peers, and both ends use every connection.
 */
import type { Cause } from "effect"
import { Effect, FiberMap, FiberSet, Queue, Schedule, Schema } from "effect"
import { RaftMessage, RaftTransport } from "@effect-raft/core"
import { WebSocket, WebSocketServer } from "ws"

/**
 * A text frame: the first of a connection, and one more after each `reintroduce`. Messages are binary frames.
 */
const Hello = Schema.fromJsonString(
  Schema.Struct({
    clusterName: Schema.String,
    groupId: Schema.String,
    nodeId: Schema.String,
    introduction: Schema.String,
    attributes: Schema.Record(Schema.String, Schema.String)
  })
)

/** Above this, `send` drops messages. Raft repeats what matters. */
const maxUnsentBytes = 32 * 1024 * 1024

export const make = (host: string, port: number): RaftTransport.RaftTransport["Service"] => ({
  open: Effect.fnUntraced(function* ({ attributes = {}, clusterName, groupId, handler, nodeId, peers }) {
    const connections = new Map<string, Set<WebSocket>>()
    const attributesOf = new Map<string, Readonly<Record<string, string>>>()

    const greet = (socket: WebSocket, peer: string) => {
      const introduction = handler.introduce?.(peer) ?? ""
      socket.send(Schema.encodeSync(Hello)({ clusterName, groupId, nodeId, attributes, introduction }))
    }

    /** Returns the peer's id, or fails if one of the two refuses the other. */
    const readHello = Effect.fnUntraced(function* (frame: string | Uint8Array, expected: string | undefined) {
      const hello = yield* Schema.decodeUnknownEffect(Hello)(frame)
      if (
        hello.clusterName !== clusterName ||
        hello.groupId !== groupId ||
        hello.nodeId !== (expected ?? hello.nodeId)
      )
        return yield* Effect.fail(`unexpected peer ${hello.nodeId} of ${hello.clusterName}/${hello.groupId}`)
      const refusal = handler.onIntroduced?.(hello.nodeId, hello.introduction)
      if (refusal !== undefined) {
        // Without `isAlsoConnected`, the node has now forgotten the peer, and needs a new handshake.
        for (const socket of connections.get(hello.nodeId) ?? []) socket.terminate()
        handler.onRefused?.(hello.nodeId, refusal.detail)
        return yield* Effect.fail(refusal.detail)
      }
      attributesOf.set(hello.nodeId, hello.attributes)
      return hello.nodeId
    })

    /**
     * The fiber of one connection. `dialled` is the peer that this node expects, if it has opened the
     * connection.
     */
    const serve = Effect.fnUntraced(
      function* (socket: WebSocket, dialled?: string) {
        const frames = yield* framesOf(socket)
        if (dialled !== undefined) socket.once("open", () => greet(socket, dialled))
        const peer = yield* readHello(yield* Effect.timeout(Queue.take(frames), "5 seconds"), dialled)
        if (dialled === undefined) greet(socket, peer)

        const sockets = connections.get(peer) ?? new Set()
        connections.set(peer, sockets.add(socket))
        yield* Effect.addFinalizer(() =>
          Effect.sync(() => {
            sockets.delete(socket)
            if (sockets.size === 0 && isOpen) handler.onPeerLost(peer)
          })
        )
        handler.onPeerFound?.(peer)

        while (true) {
          const frame = yield* Queue.take(frames)
          if (typeof frame === "string") yield* readHello(frame, peer)
          else {
            const message = RaftMessage.decode(frame)
            if (message instanceof RaftMessage.MalformedMessage) return yield* message
            handler.onMessage(peer, message)
          }
        }
      },
      Effect.scoped,
      Effect.catch((reason) => Effect.logDebug("A connection has ended", reason))
    )

    let isOpen = true
    const server = yield* listen(host, port)
    const fork = yield* FiberSet.makeRuntime()
    server.on("connection", (socket) => void fork(serve(socket)))

    const dialers = yield* FiberMap.make<string>()
    let addresses: typeof peers = new Map()
    const setPeers = Effect.fnUntraced(function* (next: typeof peers) {
      for (const [peer, address] of addresses)
        if (next.get(peer) !== address) yield* FiberMap.remove(dialers, peer)
      for (const [peer, address] of (addresses = next)) {
        const dial = Effect.suspend(() => serve(new WebSocket(`ws://${address}`), peer))
        if (peer !== nodeId)
          yield* FiberMap.run(dialers, peer, Effect.repeat(dial, Schedule.spaced("50 millis")), {
            onlyIfMissing: true
          })
      }
    })
    yield* setPeers(peers)
    // The last finalizer runs first, so the handler hears nothing of the connections that close with the
    // node.
    yield* Effect.addFinalizer(() => Effect.sync(() => void (isOpen = false)))

    return {
      send: (to, message) => {
        const [socket] = connections.get(to) ?? []
        if (socket?.readyState !== WebSocket.OPEN || socket.bufferedAmount > maxUnsentBytes) return false
        socket.send(RaftMessage.encode(message))
        return true
      },
      setPeers,
      validateAddress: (address) => (/^[^:/]+:\d+$/.test(address) ? undefined : "expected HOST:PORT"),
      attributesOf: (peer) => attributesOf.get(peer) ?? {},
      reintroduce: Effect.sync(() => {
        for (const [peer, sockets] of connections) for (const socket of sockets) greet(socket, peer)
      })
    }
  })
})

/** The frames that arrive. The queue ends with the socket, and the socket with the Scope. */
const framesOf = Effect.fnUntraced(function* (socket: WebSocket) {
  const frames = yield* Queue.unbounded<string | Uint8Array, Cause.Done>()
  socket.on("message", (data: Buffer, isBinary) =>
    Queue.offerUnsafe(frames, isBinary ? data : data.toString())
  )
  socket.on("error", () => Queue.endUnsafe(frames)).on("close", () => Queue.endUnsafe(frames))
  yield* Effect.addFinalizer(() => Effect.sync(() => socket.terminate()))
  return frames
})

const listen = (host: string, port: number) =>
  Effect.acquireRelease(
    Effect.callback<WebSocketServer, RaftTransport.TransportError>((resume) => {
      const server: WebSocketServer = new WebSocketServer({ host, port }, () =>
        resume(Effect.succeed(server))
      )
      server.on("error", ({ message: detail }) => {
        const reason = new RaftTransport.ListenFailed({ address: `${host}:${port}`, detail })
        resume(Effect.fail(new RaftTransport.TransportError({ reason })))
      })
    }),
    (server) => Effect.callback<void>((resume) => server.close(() => resume(Effect.void)))
  )
