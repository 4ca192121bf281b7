/**
 * Helpers for the tests of the transport between nodes.
 *
 * A "node" in these tests is only an endpoint of a real `TcpTransport`, which records what it receives. No
 * Raft runs behind it. A _raw_ peer is a plain socket, with which a test plays an end that misbehaves.
 * `encodeHello`, `encodeAccept` and `frameOf` build the bytes that such a peer can send.
 */
import * as Net from "node:net"
import type { EndpointOptions } from "@effect-raft/core/RaftTransport"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import { ClusterName, defaultGroup, NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import type * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { FrameWriter } from "../../src/internal/frames/FrameWriter.ts"
import * as MessageFrame from "../../src/internal/frames/MessageFrame.ts"
import * as HandshakeFrames from "../../src/internal/peers/HandshakeFrames.ts"
import * as Preamble from "../../src/internal/frames/Preamble.ts"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as References from "effect/References"

/** The ids of two nodes. By default, `encodeHello` is from `b` to `a`. */
export const a = NodeId.make("a")
export const b = NodeId.make("b")

/** A small Raft message. `round` only serves to tell such messages apart. */
export const numberedMessage = (round: number): RaftMessage => ({
  _tag: "AppendEntriesAccepted",
  term: Term.make(1),
  wallMillis: 0,
  matchIndex: LogIndex.make(0),
  appliedIndex: LogIndex.make(0),
  isFull: false,
  round
})

/** The port of an address such as `127.0.0.1:7001`. */
export const portOf = (address: string): number => Number(address.slice(address.lastIndexOf(":") + 1))

/**
 * Opens a node of the cluster "test" on a transport. `peers` maps the ids of the nodes that it dials to their
 * addresses.
 *
 * Returns the endpoint with two queues: `received` gets each message that arrives, and `lost` gets the id of
 * each peer that is reported as lost. Both stay empty if `options` replaces the handler.
 */
export const openNode = Effect.fnUntraced(function* (
  { transport }: TcpTransport.TcpTransport,
  nodeId: NodeId,
  peers: Readonly<Record<string, string>>,
  options: Partial<EndpointOptions> = {}
) {
  const received = yield* Queue.dropping<RaftMessage>(1000)
  const lost = yield* Queue.dropping<NodeId>(1000)
  const endpoint = yield* transport.open({
    clusterName: ClusterName.make("test"),
    groupId: defaultGroup,
    nodeId,
    peers: new Map(Object.entries(peers).map(([id, address]) => [NodeId.make(id), address])),
    handler: {
      onMessage: (_from, message) => Queue.offerUnsafe(received, message),
      onPeerLost: (peer) => Queue.offerUnsafe(lost, peer)
    },
    ...options
  })
  return { ...endpoint, received, lost }
})

/**
 * Creates a `layer` that captures the log instead of printing it.
 *
 * `lines` is a queue of texts such as "Warn: Refused a connection …", so that a test can wait for a line.
 * `logs` is the underlying `LogCapture`, which also keeps the lines that have been taken from the queue.
 */
export const captureLog = Effect.map(Queue.dropping<string>(1000), (lines) => {
  const logs = LogCapture.make({
    onEntry: ({ level, text }) => Queue.offerUnsafe(lines, `${level}: ${text}`)
  })
  return { lines, layer: logs.layer, logs }
})

/**
 * Waits for a log line that matches, and returns it. The lines before it are discarded. If no such line
 * comes, the test times out.
 */
export const awaitLogLine = (lines: Queue.Queue<string>, pattern: RegExp) =>
  Effect.repeat(Queue.take(lines), { until: (line) => pattern.test(line) })

/** The test's end of a connection. */
export interface RawPeer {
  readonly socket: Net.Socket
  /** Waits until the connection has closed, and returns all bytes that have arrived on it. */
  readonly closed: Effect.Effect<Buffer>
}

/** Collects the bytes that arrive on a socket. An error, such as a reset, only closes it. */
export const watch = (socket: Net.Socket): RawPeer => {
  const chunks: Array<Buffer> = []
  socket.on("data", (chunk: Buffer) => chunks.push(chunk))
  socket.on("error", () => socket.destroy())
  const closed = Effect.callback<Buffer>((resume) => {
    const done = () => resume(Effect.succeed(Buffer.concat(chunks)))
    if (socket.closed) done()
    else socket.once("close", done)
  })
  return { socket, closed }
}

/**
 * Connects a raw socket to the port of `address` on this host, and sends `bytes`. It does not wait for the
 * connection. The socket is destroyed when the scope closes.
 */
export const dialRaw = (address: string, bytes: Uint8Array) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const socket = Net.connect({ host: "127.0.0.1", port: portOf(address) })
      socket.write(bytes)
      return watch(socket)
    }),
    ({ socket }) => Effect.sync(() => socket.destroy())
  )

/**
 * Listens on a free port until the scope closes, and returns the address. The server sends nothing by itself,
 * but passes each connection to `onConnection`.
 */
export const serveRaw = (onConnection: (peer: RawPeer) => void) =>
  Effect.gen(function* () {
    const sockets = new Set<Net.Socket>()
    const server = yield* Effect.acquireRelease(
      Effect.callback<Net.Server>((resume) => {
        const server = Net.createServer((socket) => {
          sockets.add(socket)
          onConnection(watch(socket))
        })
        server.listen(0, "127.0.0.1", () => resume(Effect.succeed(server)))
      }),
      (server) =>
        Effect.callback<void>((resume) => {
          for (const socket of sockets) socket.destroy()
          server.close(() => resume(Effect.void))
        })
    )
    const address = server.address()
    return `127.0.0.1:${typeof address === "object" && address !== null ? address.port : 0}`
  })

/**
 * The bytes with which node `b` opens a connection to node `a`: the preamble, which names the protocol and
 * its `version`, and the frame `Hello`. `changed` overrides fields of that frame.
 */
export const encodeHello = (
  changed: Partial<HandshakeFrames.Hello> = {},
  version = Preamble.peerProtocol.version
): Buffer => {
  const frame = HandshakeFrames.Hello.encode({
    clusterName: ClusterName.make("test"),
    groupId: defaultGroup,
    from: b,
    to: a,
    attributes: {},
    introduction: "",
    ...changed
  })
  return Buffer.concat([Preamble.encode({ ...Preamble.peerProtocol, version }), frame])
}

/** Hides the log below the level Error, for a test that provokes warnings. */
export const quietly = Effect.provideService(References.MinimumLogLevel, "Error")

/** The options for a transport that listens on a free port of this host. */
export const anyPort = { listen: "127.0.0.1:0" } as const

/** Encodes a message as a frame, which a raw peer can send after the handshake. */
export const frameOf = (message: RaftMessage): Buffer => {
  const writer = new FrameWriter()
  MessageFrame.encode(writer, message)
  return writer.take()
}

/**
 * The frame `Accept`, with which a listening node answers a valid hello. It does not include the preamble.
 */
export const encodeAccept = (attributes: HandshakeFrames.Attributes): Uint8Array =>
  HandshakeFrames.Accept.encode({ attributes, introduction: "" })
