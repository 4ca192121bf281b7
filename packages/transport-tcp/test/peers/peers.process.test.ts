/**
 * How a node's connections behave with peers that misbehave, stop sending, connect twice, restart, or do not
 * run.
 *
 * The sockets are real. `openNode` opens a node's endpoint without Raft, and queues the messages that it gets
 * in `received`, and the peers that it reports as lost in `lost`. Usually `a` is the node under test, and the
 * test plays its peer `b` on a raw socket, with `dialRaw` or `serveRaw`.
 *
 * In the handshake, the dialling end sends a _hello_, and the listening end accepts or refuses it. Each end
 * includes its _attributes_, which are arbitrary pairs of strings, and its _introduction_, a description of
 * itself from which the other node's handler decides whether to accept it.
 */
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { frameHeaderBytes } from "../../src/internal/frames/FrameWriter.ts"
import * as HandshakeFrames from "../../src/internal/peers/HandshakeFrames.ts"
import * as Preamble from "../../src/internal/frames/Preamble.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as References from "effect/References"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import { maxFrameBytes, ReconnectDelays } from "../../src/internal/peers/TcpSettings.ts"
import {
  a,
  encodeAccept,
  anyPort,
  b,
  captureLog,
  dialRaw,
  frameOf,
  encodeHello,
  awaitLogLine,
  numberedMessage,
  openNode,
  quietly,
  type RawPeer,
  serveRaw
} from "../support/Peers.ts"

/** The defaults of the transport's options `idleTimeout` and `handshakeTimeout`. */
const idleTimeoutMillis = 5000
const handshakeTimeoutMillis = 5000

/** Nothing listens at port 1. */
const closedPort = "127.0.0.1:1"

/** What a listening peer sends to accept a hello: its protocol version, and the frame `Accept`. */
const acceptance = (attributes: HandshakeFrames.Attributes = {}) =>
  Buffer.concat([Preamble.encode(Preamble.peerProtocol), encodeAccept(attributes)])

/** Waits until the node has accepted the handshake in which `b` has sent this attribute. */
const awaitHandshake = Effect.fnUntraced(function* (
  node: { readonly attributesOf: (peer: NodeId) => HandshakeFrames.Attributes },
  attribute: string
) {
  while (node.attributesOf(b)[attribute] === undefined) yield* Effect.yieldNow
})

/** The message with which a follower forwards a command to the leader. */
const forwardedCommand = (payload: Uint8Array): RaftMessage => ({
  _tag: "ForwardProposal",
  term: Term.make(1),
  requestId: 1,
  kind: "Command",
  machine: 1,
  payload
})

/** The header of a frame that announces a body of `bodyBytes`, without that body. */
const frameHeader = ({ bodyBytes, type }: { readonly type: number; readonly bodyBytes: number }): Buffer => {
  const header = Buffer.alloc(frameHeaderBytes)
  header.writeUInt32LE(bodyBytes)
  header.writeUInt16LE(type, Uint32Array.BYTES_PER_ELEMENT)
  return header
}

/** Runs `body` with a queue that gets each line that is logged, in the form "Warn: the text". */
const withLog = <A, E, R>(body: (lines: Queue.Queue<string>) => Effect.Effect<A, E, R>) =>
  Effect.flatMap(captureLog, ({ layer, lines }) => Effect.provide(body(lines), layer))

/** Waits until a raw peer has received that many bytes in all. */
const awaitBytes = Effect.fnUntraced(function* ({ socket }: RawPeer, byteCount: number) {
  while (socket.bytesRead < byteCount) yield* Effect.yieldNow
})

/** Waits until a raw peer has received anything. */
const awaitFirstBytes = ({ socket }: RawPeer) =>
  Effect.callback<void>((resume) => {
    if (socket.bytesRead > 0) resume(Effect.void)
    else socket.once("data", () => resume(Effect.void))
  })

/** Makes a raw peer answer each ping, as a live node does. */
const answerPings = (socket: RawPeer["socket"]) => {
  socket.on("data", (chunk: Buffer) => {
    if (chunk.includes(Buffer.from(HandshakeFrames.ping))) socket.write(HandshakeFrames.pong)
  })
}

/** Opens the node `a`, which dials a raw server as its peer `b`. `dialled` gets each of these connections. */
const openDiallingNode = Effect.gen(function* () {
  const dialled = yield* Queue.dropping<RawPeer>(10)
  const address = yield* serveRaw((peer) => Queue.offerUnsafe(dialled, peer))
  const transport = yield* TcpTransport.make(anyPort)
  const node = yield* openNode(transport, a, { b: address })
  return { node, dialled }
})

describe("peers that misbehave", () => {
  it.live("receiving a frame above the size limit ends the connection, and the reason is logged", () =>
    withLog((lines) =>
      Effect.gen(function* () {
        const transport = yield* TcpTransport.make(anyPort)
        const node = yield* openNode(transport, a, {})
        // The type doesn't matter, because the node checks the size first.
        const header = frameHeader({ type: 5, bodyBytes: maxFrameBytes + 1 })
        const peer = yield* dialRaw(transport.address, Buffer.concat([encodeHello(), header]))
        yield* peer.closed
        assert.strictEqual(yield* Queue.take(node.lost), b)
        yield* awaitLogLine(
          lines,
          /Closed the connection with b: it sent a frame of 134217729 bytes; at most 134217728/
        )
      })
    )
  )

  it.effect("a peer that stops sending is disconnected and dialled again", () =>
    Effect.gen(function* () {
      const { dialled, node } = yield* openDiallingNode
      const peer = yield* Queue.take(dialled)
      peer.socket.write(acceptance({ zone: "1" }))
      yield* awaitHandshake(node, "zone")

      // The peer sends nothing more. The node sends a keep-alive, which is only a header, after each of the
      // first four seconds, and closes the connection after the fifth.
      yield* TestClock.adjust(idleTimeoutMillis - 1)
      assert.strictEqual(Queue.sizeUnsafe(node.lost), 0)
      yield* TestClock.adjust(1)
      assert.strictEqual(yield* Queue.take(node.lost), b)
      const received = yield* peer.closed
      assert.isAtLeast(
        received.byteLength,
        encodeHello().byteLength + 4 * frameHeaderBytes,
        "it received keep-alives"
      )

      // The node waits 50 ms before it dials again, because the peer's process has probably just ended.
      yield* TestClock.adjust(49)
      assert.strictEqual(Queue.sizeUnsafe(dialled), 0)
      yield* TestClock.adjust(1)
      yield* Queue.take(dialled)
    })
  )

  it.effect("a server that accepts and never answers is disconnected and dialled again", () =>
    Effect.gen(function* () {
      const { dialled, node } = yield* openDiallingNode
      const peer = yield* Queue.take(dialled)
      // Wait for the node's hello, which shows that it is connected and waits for the answer.
      yield* awaitFirstBytes(peer)
      yield* TestClock.adjust(handshakeTimeoutMillis)
      yield* peer.closed
      // This covers the delay after a first failed dial, which is about 20 ms.
      yield* TestClock.adjust(100)
      yield* Queue.take(dialled)
      assert.strictEqual(Queue.sizeUnsafe(node.lost), 0, "a peer that was never connected cannot be lost")
    })
  )

  it.live(
    "a peer that announces a later protocol version is accepted if it answers with frames of this one",
    () =>
      Effect.gen(function* () {
        const later = { ...Preamble.peerProtocol, version: Preamble.peerProtocol.version + 1 }
        const address = yield* serveRaw(({ socket }) =>
          socket.write(Buffer.concat([Preamble.encode(later), encodeAccept({}), frameOf(numberedMessage(5))]))
        )
        const transport = yield* TcpTransport.make(anyPort)
        const node = yield* openNode(transport, a, { b: address })
        assert.deepStrictEqual(yield* Queue.take(node.received), numberedMessage(5))
      })
  )

  it.live("an HTTP server at a peer's address causes a warning that it is not a peer", () =>
    Effect.gen(function* () {
      const { layer, lines } = yield* captureLog
      const address = yield* serveRaw((peer) => peer.socket.end("HTTP/1.1 400 Bad Request\r\n\r\n"))
      const transport = yield* TcpTransport.make(anyPort)
      yield* openNode(transport, a, { b: address }).pipe(Effect.provide(layer))
      yield* awaitLogLine(lines, /Warn: The server that answers for b at 127.* is not a peer: .*an HTTP port/)
    })
  )
})

describe("messages that a node declines to send", () => {
  it.live("a message above the size limit is not sent", () =>
    Effect.gen(function* () {
      const transport = yield* TcpTransport.make(anyPort)
      const node = yield* openNode(transport, a, { b: closedPort })
      // The other fields of a message take it over the limit.
      const payload = new Uint8Array(maxFrameBytes)
      assert.isFalse(node.send(b, forwardedCommand(payload)))
      // Unlike a forwarded command, these two may wait for a connection, so only their size decides.
      assert.isFalse(node.send(b, { _tag: "ApplicationMessage", term: Term.make(1), payload }))
      assert.isTrue(node.send(b, numberedMessage(1)))
    })
  )

  // If the command were queued and dropped later, its sender could not know that it had no effect.
  it.live("a forwarded command for a peer that is not connected is refused", () =>
    Effect.gen(function* () {
      const transport = yield* TcpTransport.make(anyPort)
      const scopeOfB = yield* Scope.make()
      const transportB = yield* Scope.provide(TcpTransport.make(anyPort), scopeOfB)
      const { received } = yield* Scope.provide(openNode(transportB, b, {}), scopeOfB)
      const node = yield* openNode(transport, a, { b: transportB.address })
      const forward = () => node.send(b, forwardedCommand(new Uint8Array(1)))

      // Once the nodes have connected, a forwarded command arrives.
      yield* Effect.repeat(Effect.delay(Effect.sync(forward), 1), {
        until: () => Queue.sizeUnsafe(received) > 0
      })

      // After the peer has stopped, it is refused.
      yield* Scope.close(scopeOfB, Exit.void)
      yield* Queue.take(node.lost)
      assert.isFalse(forward())
    })
  )
})

describe("two connections with one peer", () => {
  it.live("a dial that ends in a refusal is not reported if the peer has connected in the meantime", () =>
    Effect.gen(function* () {
      const dialled = yield* Queue.unbounded<RawPeer>()
      const address = yield* serveRaw((peer) => Queue.offerUnsafe(dialled, peer))
      const events = yield* Queue.unbounded<string>()
      const record = (event: string) => () => {
        Queue.offerUnsafe(events, event)
      }
      const transport = yield* TcpTransport.make(anyPort)
      yield* openNode(
        transport,
        a,
        { b: address },
        {
          handler: {
            onMessage: record("message"),
            onPeerLost: record("lost"),
            onPeerFound: record("found"),
            onRefused: record("refused"),
            onIntroduced: (_peer, introduction) =>
              introduction === "current" ? undefined : { detail: "b runs twice", isTemporary: false }
          }
        }
      )

      // The node's dial reaches an outdated process of `b`, which does not answer yet. Meanwhile the current
      // process connects. It answers pings, so the node will find that it is alive.
      const outdated = yield* Queue.take(dialled)
      const { socket } = yield* dialRaw(transport.address, encodeHello({ introduction: "current" }))
      answerPings(socket)
      assert.strictEqual(yield* Queue.take(events), "found")

      // The outdated process answers with a different introduction, so the node refuses it.
      outdated.socket.write(acceptance())
      yield* outdated.closed

      // The next event is this message, so no "refused" has come before it.
      socket.write(frameOf(numberedMessage(1)))
      assert.strictEqual(yield* Queue.take(events), "message")
    }).pipe(quietly)
  )

  it.live("messages are sent on the older connection, and on the newer one once the older has broken", () =>
    Effect.gen(function* () {
      const dialled = yield* Queue.dropping<RawPeer>(10)
      const address = yield* serveRaw((peer) => {
        peer.socket.write(acceptance({ first: "yes" }))
        Queue.offerUnsafe(dialled, peer)
      })
      const transport = yield* TcpTransport.make(anyPort)
      const node = yield* openNode(transport, a, { b: address })

      // The node dials the first connection, and then the peer dials a spare one.
      const first = yield* Queue.take(dialled)
      yield* awaitHandshake(node, "first")
      const spare = yield* dialRaw(transport.address, encodeHello({ attributes: { spare: "yes" } }))
      yield* awaitHandshake(node, "spare")

      // Send a message, and wait for its bytes on the first connection.
      node.send(b, numberedMessage(1))
      yield* awaitBytes(first, encodeHello().byteLength + frameOf(numberedMessage(1)).byteLength)

      // Break that connection, and wait for the next message on the spare one.
      first.socket.destroy()
      assert.strictEqual(yield* Queue.take(node.lost), b)
      node.send(b, numberedMessage(2))
      yield* awaitBytes(spare, acceptance().byteLength + frameOf(numberedMessage(2)).byteLength)

      // `closed` yields all the bytes that a socket has received.
      spare.socket.destroy()
      assert.include((yield* first.closed).toString("hex"), frameOf(numberedMessage(1)).toString("hex"))
      assert.include((yield* spare.closed).toString("hex"), frameOf(numberedMessage(2)).toString("hex"))
    }).pipe(quietly)
  )
})

describe("a peer that is removed", () => {
  it.live("loses the connection that it dialled, without a warning", () => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      const transport = yield* TcpTransport.make(anyPort)
      const node = yield* openNode(transport, a, { b: closedPort })
      const peer = yield* dialRaw(
        transport.address,
        Buffer.concat([encodeHello(), frameOf(numberedMessage(1))])
      )
      yield* Queue.take(node.received)
      yield* node.setPeers(new Map())
      assert.isFalse(node.send(b, numberedMessage(2)))
      yield* peer.closed
      assert.strictEqual(Queue.sizeUnsafe(node.lost), 0)
      assert.deepStrictEqual(logs.linesAt("Warn"), [])
    }).pipe(Effect.provide(logs.layer))
  })
})

describe("a peer's restart", () => {
  /** Connects the nodes `a` and `b`, stops `b`, and waits until `a` reports it as lost. */
  const connectAndStopPeer = Effect.gen(function* () {
    const transport = yield* TcpTransport.make(anyPort)
    const scopeOfB = yield* Scope.make()
    const transportB = yield* TcpTransport.make(anyPort).pipe(Scope.provide(scopeOfB))
    const node = yield* openNode(transport, a, { b: transportB.address })
    const peer = yield* openNode(transportB, b, { a: transport.address }).pipe(Scope.provide(scopeOfB))
    node.send(b, numberedMessage(1))
    yield* Queue.take(peer.received)
    yield* Scope.close(scopeOfB, Exit.void)
    assert.strictEqual(yield* Queue.take(node.lost), b)
    return { node, addressA: transport.address, addressB: transportB.address }
  })

  // The clock stands still, so waiting for the idle timeout would hang this test.
  it.effect("is detected as soon as the peer stops", () => quietly(connectAndStopPeer))

  it.live("is followed by a new connection, on which messages arrive in both directions", () =>
    Effect.gen(function* () {
      const { addressA, addressB, node } = yield* connectAndStopPeer
      const restarted = yield* openNode(yield* TcpTransport.make({ listen: addressB }), b, { a: addressA })
      // A message can be dropped until the nodes have reconnected, so it is sent repeatedly.
      while (Queue.sizeUnsafe(restarted.received) === 0) {
        node.send(b, numberedMessage(2))
        yield* Effect.sleep(1)
      }
      restarted.send(a, numberedMessage(3))
      assert.deepStrictEqual(yield* Queue.take(node.received), numberedMessage(3))
    }).pipe(quietly)
  )

  // A closed port shows that the peer's process has exited, which the broken connection alone does not.
  it.live("is reported as a loss again when a dial then finds the peer's port closed", () =>
    Effect.gen(function* () {
      const scope = yield* Scope.make()
      // The peer accepts each handshake, and closes the connection at once.
      const address = yield* serveRaw(({ socket }) => {
        socket.write(acceptance())
        socket.once("data", () => socket.end())
      }).pipe(Scope.provide(scope))
      const transport = yield* TcpTransport.make(anyPort)
      const node = yield* openNode(transport, a, { b: address })
      assert.strictEqual(yield* Queue.take(node.lost), b)

      // Close the peer's port, and forget the losses that have been reported so far.
      yield* Scope.close(scope, Exit.void)
      yield* Queue.clear(node.lost)
      assert.strictEqual(yield* Queue.take(node.lost), b)
    }).pipe(quietly)
  )
})

describe("a peer that does not run", () => {
  it.live("is logged at the debug level at first, and later as a warning with the reason", () =>
    Effect.gen(function* () {
      const { layer, lines } = yield* captureLog
      yield* Effect.gen(function* () {
        const unusedAddress = yield* Effect.scoped(
          Effect.map(TcpTransport.make(anyPort), ({ address }) => address)
        )
        // The warning comes with the first dial that fails after `idleTimeout` has passed.
        const transport = yield* TcpTransport.make({ ...anyPort, idleTimeout: 50 }).pipe(
          Effect.provideService(ReconnectDelays, { redialMinMillis: 1, redialMaxMillis: 2 })
        )
        yield* openNode(transport, a, { b: unusedAddress })
        assert.match(yield* Queue.take(lines), /^Debug: No connection with b/)
        yield* awaitLogLine(lines, /^Warn: No connection with b at 127\.0\.0\.1:\d+: .*ECONNREFUSED/)
      }).pipe(Effect.provide(layer), Effect.provideService(References.MinimumLogLevel, "Debug"))
    })
  )
})
