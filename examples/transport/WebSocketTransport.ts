/**
 * A `RaftTransport` over WebSocket. Each node dials each of its peers, and dials again when a connection
 * ends. Both ends can send on a connection, whichever of them opened it.
 *
 * A connection begins with a `Hello` from each end, in a text frame. Raft messages follow as binary frames.
 */
import type { Cause } from "effect"
import { Effect, FiberMap, FiberSet, Queue, Schedule, Schema } from "effect"
import { RaftMessage, RaftTransport } from "@effect-raft/core"
import { WebSocket, WebSocketServer } from "ws"

/**
 * The handshake, which `reintroduce` sends again. `introduction` is a string in which a node describes
 * itself. The transport only carries it, and the receiving node decides from it whether to accept the
 * connection.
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

/** While a socket has buffered more than this, `send` drops messages. Raft sends lost messages again. */
const maxUnsentBytes = 32 * 1024 * 1024

export const make = (host: string, port: number): RaftTransport.RaftTransport["Service"] => ({
  open: Effect.fnUntraced(function* ({ attributes = {}, clusterName, groupId, handler, nodeId, peers }) {
    /** For each peer, the sockets that have completed the handshake. */
    const connections = new Map<string, Set<WebSocket>>()
    const peerAttributes = new Map<string, Readonly<Record<string, string>>>()
    /** Becomes false when this node starts to close. */
    let isOpen = true

    const greet = (socket: WebSocket, peer: string) => {
      const introduction = handler.introduce?.(peer) ?? ""
      socket.send(Schema.encodeSync(Hello)({ clusterName, groupId, nodeId, attributes, introduction }))
    }

    /**
     * Checks a `Hello` and returns its sender's id. Fails if the sender is unexpected, or if this node
     * refuses it.
     */
    const readHello = Effect.fnUntraced(function* (
      frame: string | Uint8Array,
      expectedPeer: string | undefined
    ) {
      const hello = yield* Schema.decodeUnknownEffect(Hello)(frame)
      const isSameGroup = hello.clusterName === clusterName && hello.groupId === groupId
      const isExpectedPeer = expectedPeer === undefined || hello.nodeId === expectedPeer
      if (!isSameGroup || !isExpectedPeer)
        return yield* Effect.fail(`unexpected peer ${hello.nodeId} of ${hello.clusterName}/${hello.groupId}`)
      const refusal = handler.onIntroduced?.(hello.nodeId, hello.introduction)
      if (refusal !== undefined) {
        // Because we don't pass `isAlsoConnected`, the node now drops this peer's messages until the next
        // handshake. So close its other connections too.
        for (const socket of connections.get(hello.nodeId) ?? []) socket.terminate()
        handler.onRefused?.(hello.nodeId, refusal.detail)
        return yield* Effect.fail(refusal.detail)
      }
      peerAttributes.set(hello.nodeId, hello.attributes)
      return hello.nodeId
    })

    /**
     * Runs one connection, from the handshake until it ends. `dialedPeer` is the peer that this node has
     * dialed, or `undefined` for an incoming connection.
     */
    const serve = Effect.fnUntraced(
      function* (socket: WebSocket, dialedPeer?: string) {
        const frames = yield* framesOf(socket)

        // The end that dialed greets first, because the other end doesn't know yet who is calling.
        if (dialedPeer !== undefined) socket.once("open", () => greet(socket, dialedPeer))
        const firstFrame = yield* Effect.timeout(Queue.take(frames), "5 seconds")
        const peer = yield* readHello(firstFrame, dialedPeer)
        if (dialedPeer === undefined) greet(socket, peer)

        const sockets = connections.get(peer) ?? new Set()
        sockets.add(socket)
        connections.set(peer, sockets)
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

    // Accept the connections that peers open.
    const server = yield* listen(host, port)
    const fork = yield* FiberSet.makeRuntime()
    server.on("connection", (socket) => void fork(serve(socket)))

    // Keep one fiber for each peer, which dials it again and again. `setPeers` stops the fibers of peers that
    // have left or changed their address, and starts the missing ones.
    const dialers = yield* FiberMap.make<string>()
    let addresses: typeof peers = new Map()
    const setPeers = Effect.fnUntraced(function* (next: typeof peers) {
      for (const [peer, address] of addresses)
        if (next.get(peer) !== address) yield* FiberMap.remove(dialers, peer)
      addresses = next
      for (const [peer, address] of next) {
        if (peer === nodeId) continue
        const dial = Effect.suspend(() => serve(new WebSocket(`ws://${address}`), peer))
        const keepDialing = Effect.repeat(dial, Schedule.spaced("50 millis"))
        yield* FiberMap.run(dialers, peer, keepDialing, { onlyIfMissing: true })
      }
    })
    yield* setPeers(peers)

    // Finalizers run in reverse order, so this one runs before the connections close. That keeps a node that
    // is closing from reporting its peers as lost.
    yield* Effect.addFinalizer(() =>
      Effect.sync(() => {
        isOpen = false
      })
    )

    return {
      send: (to, message) => {
        // There can be a connection in each direction. Use the older one.
        const [socket] = connections.get(to) ?? []
        if (socket?.readyState !== WebSocket.OPEN || socket.bufferedAmount > maxUnsentBytes) return false
        socket.send(RaftMessage.encode(message))
        return true
      },
      setPeers,
      validateAddress: (address) => (/^[^:/]+:\d+$/.test(address) ? undefined : "expected HOST:PORT"),
      attributesOf: (peer) => peerAttributes.get(peer) ?? {},
      reintroduce: Effect.sync(() => {
        for (const [peer, sockets] of connections) for (const socket of sockets) greet(socket, peer)
      })
    }
  })
})

/**
 * Queues the frames that arrive. The queue ends when the socket closes, and closing the Scope closes the
 * socket.
 */
const framesOf = Effect.fnUntraced(function* (socket: WebSocket) {
  const frames = yield* Queue.unbounded<string | Uint8Array, Cause.Done>()
  socket.on("message", (data: Buffer, isBinary) =>
    Queue.offerUnsafe(frames, isBinary ? data : data.toString())
  )
  socket.on("error", () => Queue.endUnsafe(frames)).on("close", () => Queue.endUnsafe(frames))
  yield* Effect.addFinalizer(() => Effect.sync(() => socket.terminate()))
  return frames
})

/** Runs a WebSocket server until the Scope closes. */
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
