/**
 * Shared by the tests of the transport: nodes that record what they receive, readable logs, and raw sockets
 * for an end that misbehaves.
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
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Queue from "effect/Queue"
import * as References from "effect/References"

export const a = NodeId.make("a")
export const b = NodeId.make("b")

export const message = (round: number): RaftMessage => ({
  _tag: "AppendEntriesAccepted",
  term: Term.make(1),
  wallMillis: 0,
  matchIndex: LogIndex.make(0),
  appliedIndex: LogIndex.make(0),
  isFull: false,
  round
})

export const portOf = (address: string): number => Number(address.slice(address.lastIndexOf(":") + 1))

/** Opens a node and records the calls of its handler. */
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

/** Queues log lines instead of printing them. */
export const captureLog = Effect.map(Queue.dropping<string>(1000), (lines) => ({
  lines,
  layer: Logger.layer([
    Logger.make(({ logLevel, message }) => Queue.offerUnsafe(lines, `${logLevel}: ${String(message)}`))
  ])
}))

/** Waits for a log line that matches. */
export const logged = (lines: Queue.Queue<string>, pattern: RegExp) =>
  Effect.repeat(Queue.take(lines), { until: (line) => pattern.test(line) })

export interface RawPeer {
  readonly socket: Net.Socket
  /** All received bytes, once the other end has closed. */
  readonly closed: Effect.Effect<Buffer>
}

const watch = (socket: Net.Socket): RawPeer => {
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

/** Connects a raw socket to a port and sends `bytes`. */
export const dialRaw = (address: string, bytes: Uint8Array) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const socket = Net.connect({ host: "127.0.0.1", port: portOf(address) })
      socket.write(bytes)
      return watch(socket)
    }),
    ({ socket }) => Effect.sync(() => socket.destroy())
  )

/** A raw server. `onConnection` receives each socket. */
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

export const hello = (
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

export const quietly = Effect.provideService(References.MinimumLogLevel, "Error")

export const anyPort = { listen: "127.0.0.1:0" } as const

export const frameOf = (message: RaftMessage): Buffer => {
  const writer = new FrameWriter()
  MessageFrame.encode(writer, message)
  return writer.take()
}

export const accept = (attributes: HandshakeFrames.Attributes): Uint8Array =>
  HandshakeFrames.Accept.encode({ attributes, introduction: "" })
