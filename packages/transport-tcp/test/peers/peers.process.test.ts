/** Connections with peers that misbehave, stop sending, connect twice, restart, or do not run. */
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { frame } from "../../src/internal/frames/FrameWriter.ts"
import * as HandshakeFrames from "../../src/internal/peers/HandshakeFrames.ts"
import * as Preamble from "../../src/internal/frames/Preamble.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as References from "effect/References"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { ReconnectDelays } from "../../src/internal/peers/TcpSettings.ts"
import {
  a,
  accept,
  anyPort,
  b,
  captureLog,
  dialRaw,
  frameOf,
  hello,
  logged,
  message,
  openNode,
  quietly,
  type RawPeer,
  serveRaw
} from "../support/Peers.ts"

describe("peers that misbehave", () => {
  it.live("a frame beyond the limit ends the connection, and the reason is logged", () =>
    Effect.gen(function* () {
      const { layer, lines } = yield* captureLog
      yield* Effect.gen(function* () {
        const site = yield* TcpTransport.make(anyPort)
        const node = yield* openNode(site, a, {})
        const frame = Buffer.from([1, 0, 0, 8, 5, 0, 0, 0])
        const peer = yield* dialRaw(site.address, Buffer.concat([hello(), frame]))
        yield* peer.closed
        assert.strictEqual(yield* Queue.take(node.lost), b)
        yield* logged(
          lines,
          /Closed the connection with b: it sent a frame of 134217729 bytes; at most 134217728/
        )
      }).pipe(Effect.provide(layer))
    })
  )

  it.live("a message beyond the limit is not sent", () =>
    Effect.gen(function* () {
      const site = yield* TcpTransport.make(anyPort)
      const node = yield* openNode(site, a, { b: "127.0.0.1:1" })
      assert.isFalse(
        node.send(b, {
          _tag: "ForwardProposal",
          term: Term.make(1),
          requestId: 1,
          kind: "Command",
          machine: 1,
          payload: new Uint8Array(128 * 1024 * 1024)
        })
      )
      assert.isTrue(node.send(b, message(1)))
    })
  )

  it.live("a forwarded command for a peer that is not connected is refused", () =>
    Effect.gen(function* () {
      const [site, peers] = [yield* TcpTransport.make(anyPort), yield* Scope.make()]
      const other = yield* Scope.provide(TcpTransport.make(anyPort), peers)
      const { received } = yield* Scope.provide(openNode(other, b, {}), peers)
      const node = yield* openNode(site, a, { b: other.address })
      const forward = () =>
        node.send(b, {
          _tag: "ForwardProposal",
          term: Term.make(1),
          requestId: 1,
          kind: "Command",
          machine: 1,
          payload: new Uint8Array(1)
        })
      yield* Effect.repeat(Effect.delay(Effect.sync(forward), 1), {
        until: () => Queue.sizeUnsafe(received) > 0
      })
      yield* Scope.close(peers, Exit.void)
      yield* Queue.take(node.lost)
      assert.isFalse(forward())
    })
  )

  it.effect("a peer that stops sending is disconnected and dialled again", () =>
    Effect.gen(function* () {
      const dialled = yield* Queue.dropping<RawPeer>(10)
      const address = yield* serveRaw((peer) => Queue.offerUnsafe(dialled, peer))
      const site = yield* TcpTransport.make(anyPort)
      const node = yield* openNode(site, a, { b: address })
      const peer = yield* Queue.take(dialled)
      peer.socket.write(Buffer.concat([Preamble.encode(Preamble.peerProtocol), accept({ zone: "1" })]))
      while (node.attributesOf(b)["zone"] === undefined) yield* Effect.yieldNow
      // Four checks without a message from it; the fifth closes the connection.
      yield* TestClock.adjust(4999)
      assert.strictEqual(Queue.sizeUnsafe(node.lost), 0)
      yield* TestClock.adjust(1)
      assert.strictEqual(yield* Queue.take(node.lost), b)
      const received = yield* peer.closed
      assert.isAtLeast(received.byteLength, hello().byteLength + 4 * 8, "it received pings")
      // Not immediately, because the peer has probably ended.
      yield* TestClock.adjust(49)
      assert.strictEqual(Queue.sizeUnsafe(dialled), 0)
      yield* TestClock.adjust(1)
      yield* Queue.take(dialled)
    })
  )

  it.effect("a server that accepts and never answers is disconnected and dialled again", () =>
    Effect.gen(function* () {
      const dialled = yield* Queue.dropping<RawPeer>(10)
      const address = yield* serveRaw((peer) => Queue.offerUnsafe(dialled, peer))
      const site = yield* TcpTransport.make(anyPort)
      const node = yield* openNode(site, a, { b: address })
      const peer = yield* Queue.take(dialled)
      // The hello has arrived: the node is connected and waits for the answer.
      yield* Effect.callback<void>((resume) => {
        if (peer.socket.bytesRead > 0) resume(Effect.void)
        else peer.socket.once("data", () => resume(Effect.void))
      })
      yield* TestClock.adjust(5000)
      yield* peer.closed
      yield* TestClock.adjust(100)
      yield* Queue.take(dialled)
      assert.strictEqual(Queue.sizeUnsafe(node.lost), 0, "a peer that was never connected cannot be lost")
    })
  )

  it.live("a node of a later version is a peer if it answers in this one", () =>
    Effect.gen(function* () {
      const later = { ...Preamble.peerProtocol, version: Preamble.peerProtocol.version + 1 }
      const address = yield* serveRaw(({ socket }) =>
        socket.write(Buffer.concat([Preamble.encode(later), accept({}), frameOf(message(5))]))
      )
      const site = yield* TcpTransport.make(anyPort)
      const node = yield* openNode(site, a, { b: address })
      assert.deepStrictEqual(yield* Queue.take(node.received), message(5))
    })
  )

  it.live("another process at a peer's address is reported as such", () =>
    Effect.gen(function* () {
      const { layer, lines } = yield* captureLog
      const address = yield* serveRaw((peer) => peer.socket.end("HTTP/1.1 400 Bad Request\r\n\r\n"))
      const site = yield* TcpTransport.make(anyPort)
      yield* openNode(site, a, { b: address }).pipe(Effect.provide(layer))
      yield* logged(lines, /Warn: The server that answers for b at 127.* is not a peer: .*an HTTP port/)
    })
  )
})

describe("a node's introduction", () => {
  it.live("reaches the peer if it changes during the handshake, from either end", () =>
    Effect.gen(function* () {
      const [one, other] = [yield* TcpTransport.make(anyPort), yield* TcpTransport.make(anyPort)]
      const open = Effect.fnUntraced(function* (
        site: TcpTransport.TcpTransport,
        nodeId: NodeId,
        peers: Readonly<Record<string, string>>
      ) {
        const received = yield* Queue.unbounded<string>()
        let times = 0
        const handler = {
          onMessage: () => undefined,
          onPeerLost: () => undefined,
          introduce: () => (times++ === 0 ? "before" : "after"),
          onIntroduced: (_peer: NodeId, introduction: string) => {
            Queue.offerUnsafe(received, introduction)
            return undefined
          }
        }
        yield* openNode(site, nodeId, peers, { handler })
        return received
      })
      const listener = yield* open(other, b, {})
      const dialer = yield* open(one, a, { b: other.address })
      for (const received of [listener, dialer])
        assert.deepStrictEqual(
          [yield* Queue.take(received), yield* Queue.take(received)],
          ["before", "after"]
        )
    })
  )
})

describe("two processes with the id of one peer", () => {
  const { Ping, Pong } = HandshakeFrames.frameTypes

  /** A node that refuses a second process while another one is connected, and the first process. */
  const withFirst = Effect.gen(function* () {
    const introduced = yield* Queue.unbounded<string>()
    const site = yield* TcpTransport.make(anyPort)
    let first = ""
    const node = yield* openNode(
      site,
      a,
      {},
      {
        handler: {
          onMessage: () => undefined,
          onPeerLost: () => undefined,
          onIntroduced: (_peer, introduction, isAlsoConnected) => {
            if (isAlsoConnected === true && introduction !== first)
              return { detail: "b runs twice", isTemporary: false }
            first = introduction
            Queue.offerUnsafe(introduced, introduction)
            return undefined
          }
        }
      }
    )
    const peer = yield* dialRaw(site.address, hello({ introduction: "first", attributes: { first: "yes" } }))
    assert.strictEqual(yield* Queue.take(introduced), "first")
    while (node.attributesOf(b)["first"] === undefined) yield* Effect.yieldNow
    const asked = Effect.callback<void>((resume) => {
      peer.socket.on("data", (chunk: Buffer) => {
        if (chunk.includes(frame(Ping))) resume(Effect.void)
      })
    })
    return { site, peer, introduced, asked }
  })

  it.live("the second is refused if the first still answers", () =>
    Effect.gen(function* () {
      const { asked, peer, site } = yield* withFirst
      const second = yield* dialRaw(site.address, hello({ introduction: "second" }))
      yield* asked
      peer.socket.write(frame(Pong))
      assert.include((yield* second.closed).toString("latin1"), "b runs twice")
      assert.isFalse(peer.socket.closed)
    }).pipe(quietly)
  )

  it.live.each([true, false])("a refused node learns whether it is the second: %s", (isSecondProcess) =>
    Effect.gen(function* () {
      const ignore = { onMessage: () => undefined, onPeerLost: () => undefined }
      const site = yield* TcpTransport.make(anyPort)
      const onIntroduced = () => ({ detail: "no", isTemporary: false, isSecondProcess })
      yield* openNode(site, b, {}, { handler: { ...ignore, onIntroduced } })
      const refusals = yield* Queue.unbounded<[string, boolean]>()
      const onRefused = (_peer: NodeId, detail: string, isSecond = false) =>
        void Queue.offerUnsafe(refusals, [detail, isSecond])
      yield* openNode(
        yield* TcpTransport.make(anyPort),
        a,
        { [b]: site.address },
        { handler: { ...ignore, onRefused } }
      )
      assert.deepStrictEqual(yield* Queue.take(refusals), ["no", isSecondProcess])
    }).pipe(quietly)
  )

  it.live("the second is accepted if the first has ended without a sign", () =>
    Effect.gen(function* () {
      const { asked, introduced, peer, site } = yield* withFirst
      yield* dialRaw(site.address, hello({ introduction: "second" }))
      yield* asked
      assert.strictEqual(Queue.sizeUnsafe(introduced), 0)
      peer.socket.destroy()
      assert.strictEqual(yield* Queue.take(introduced), "second")
    }).pipe(quietly)
  )

  it.live("the second is accepted if the first has answered only an earlier ping before it ended", () =>
    Effect.gen(function* () {
      const { asked, introduced, peer, site } = yield* withFirst
      yield* dialRaw(site.address, hello({ introduction: "second" }))
      yield* asked
      const latest = yield* dialRaw(site.address, hello({ introduction: "second" }))
      yield* asked
      peer.socket.end(frame(Pong))
      const refusal = Effect.map(latest.closed, (bytes) => bytes.toString("latin1"))
      assert.strictEqual(yield* Effect.raceFirst(Queue.take(introduced), refusal), "second")
    }).pipe(quietly)
  )
})

describe("two connections with one peer", () => {
  it.live("a refusal is not reported if the peer has connected in the meantime", () =>
    Effect.gen(function* () {
      const dialled = yield* Queue.unbounded<RawPeer>()
      const address = yield* serveRaw((peer) => Queue.offerUnsafe(dialled, peer))
      const events = yield* Queue.unbounded<string>()
      const record = (event: string) => () => void Queue.offerUnsafe(events, event)
      const site = yield* TcpTransport.make(anyPort)
      yield* openNode(
        site,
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
      const outdated = yield* Queue.take(dialled)
      const { socket } = yield* dialRaw(site.address, hello({ introduction: "current" }))
      socket.on("data", (chunk: Buffer) => {
        if (chunk.includes(Buffer.from(HandshakeFrames.ping))) socket.write(HandshakeFrames.pong)
      })
      assert.strictEqual(yield* Queue.take(events), "found")
      outdated.socket.write(Buffer.concat([Preamble.encode(Preamble.peerProtocol), accept({})]))
      yield* outdated.closed
      socket.write(frameOf(message(1)))
      assert.strictEqual(yield* Queue.take(events), "message")
    }).pipe(quietly)
  )

  it.live("messages use the first, and the second when the first breaks", () =>
    Effect.gen(function* () {
      const dialled = yield* Queue.dropping<RawPeer>(10)
      const address = yield* serveRaw((peer) => {
        peer.socket.write(Buffer.concat([Preamble.encode(Preamble.peerProtocol), accept({ first: "yes" })]))
        Queue.offerUnsafe(dialled, peer)
      })
      const site = yield* TcpTransport.make(anyPort)
      const node = yield* openNode(site, a, { b: address })
      const first = yield* Queue.take(dialled)
      while (node.attributesOf(b)["first"] === undefined) yield* Effect.yieldNow
      const spare = yield* dialRaw(site.address, hello({ attributes: { spare: "yes" } }))
      while (node.attributesOf(b)["spare"] === undefined) yield* Effect.yieldNow

      node.send(b, message(1))
      const sentBytes = hello().byteLength + frameOf(message(1)).byteLength
      while (first.socket.bytesRead < sentBytes) yield* Effect.yieldNow
      first.socket.destroy()
      assert.strictEqual(yield* Queue.take(node.lost), b)
      node.send(b, message(2))
      const answerBytes = Preamble.encode(Preamble.peerProtocol).byteLength + accept({}).byteLength
      while (spare.socket.bytesRead < answerBytes + frameOf(message(2)).byteLength) yield* Effect.yieldNow
      spare.socket.destroy()
      assert.include((yield* first.closed).toString("hex"), frameOf(message(1)).toString("hex"))
      assert.include((yield* spare.closed).toString("hex"), frameOf(message(2)).toString("hex"))
    }).pipe(quietly)
  )

  it.live("a removed peer loses the connection that it dialled, without a warning", () =>
    Effect.gen(function* () {
      const site = yield* TcpTransport.make(anyPort)
      const node = yield* openNode(site, a, { b: "127.0.0.1:1" })
      const peer = yield* dialRaw(site.address, Buffer.concat([hello(), frameOf(message(1))]))
      yield* Queue.take(node.received)
      yield* node.setPeers(new Map())
      assert.isFalse(node.send(b, message(2)))
      yield* peer.closed
      assert.strictEqual(Queue.sizeUnsafe(node.lost), 0)
    })
  )
})

describe("a peer's restart", () => {
  it.live("is detected immediately, and messages arrive again afterwards", () =>
    Effect.gen(function* () {
      const site = yield* TcpTransport.make(anyPort)
      const scope = yield* Scope.make()
      const first = yield* TcpTransport.make(anyPort).pipe(Scope.provide(scope))
      const node = yield* openNode(site, a, { b: first.address })
      const before = yield* openNode(first, b, { a: site.address }).pipe(Scope.provide(scope))
      node.send(b, message(1))
      yield* Queue.take(before.received)
      yield* Scope.close(scope, Exit.void)
      assert.strictEqual(yield* Queue.take(node.lost), b)

      const second = yield* TcpTransport.make({ listen: first.address })
      const after = yield* openNode(second, b, { a: site.address })
      while (Queue.sizeUnsafe(after.received) === 0) {
        node.send(b, message(2))
        yield* Effect.sleep(1)
      }
      after.send(a, message(3))
      assert.deepStrictEqual(yield* Queue.take(node.received), message(3))
    }).pipe(quietly)
  )

  it.live("a refused dial after a lost connection reports the peer as lost again", () =>
    Effect.gen(function* () {
      const scope = yield* Scope.make()
      const address = yield* serveRaw(({ socket }) => {
        socket.write(Buffer.concat([Preamble.encode(Preamble.peerProtocol), accept({})]))
        socket.once("data", () => socket.end())
      }).pipe(Scope.provide(scope))
      const site = yield* TcpTransport.make(anyPort)
      const node = yield* openNode(site, a, { b: address })
      assert.strictEqual(yield* Queue.take(node.lost), b)
      yield* Scope.close(scope, Exit.void)
      yield* Queue.clear(node.lost)
      assert.strictEqual(yield* Queue.take(node.lost), b)
    }).pipe(quietly)
  )
})

describe("a peer that does not run", () => {
  it.live("causes a warning with the reason only after a while", () =>
    Effect.gen(function* () {
      const { layer, lines } = yield* captureLog
      yield* Effect.gen(function* () {
        const gone = yield* Effect.scoped(Effect.map(TcpTransport.make(anyPort), ({ address }) => address))
        const site = yield* TcpTransport.make({ ...anyPort, idleTimeout: 50 }).pipe(
          Effect.provideService(ReconnectDelays, { redialMinMillis: 1, redialMaxMillis: 2 })
        )
        yield* openNode(site, a, { b: gone })
        assert.match(yield* Queue.take(lines), /^Debug: No connection with b/)
        yield* logged(lines, /^Warn: No connection with b at 127\.0\.0\.1:\d+: .*ECONNREFUSED/)
      }).pipe(Effect.provide(layer), Effect.provideService(References.MinimumLogLevel, "Debug"))
    })
  )
})
