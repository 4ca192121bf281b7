/**
 * Once a transport or a node has closed, none of its sockets and servers remains, and it delivers no more
 * messages.
 *
 * The sockets are real. A peer that misbehaves is a raw socket that the test drives (`dialRaw`, `serveRaw`).
 * `encodeHello()` is the handshake with which such a socket presents itself to the node `a` as its peer `b`.
 */
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import type { RaftMessage } from "@effect-raft/core/internal/raft/model/RaftMessage"
import { Term } from "@effect-raft/core/internal/raft/model/Term"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import {
  a,
  anyPort,
  b,
  dialRaw,
  frameOf,
  encodeHello,
  numberedMessage,
  openNode,
  serveRaw
} from "../support/Peers.ts"

/** Eight megabytes, more than a socket buffers for a peer that does not read. */
const large: RaftMessage = {
  _tag: "ForwardProposal",
  term: Term.make(1),
  requestId: 1,
  kind: "Command",
  machine: 1,
  payload: new Uint8Array(8 * 1024 * 1024)
}

/** Sockets and servers of this process that are not closed yet. */
const openHandles = () => process.getActiveResourcesInfo().filter((name) => name.startsWith("TCP"))

/** If a socket or server has leaked, this waits until the test times out. */
const awaitNoHandles = Effect.gen(function* () {
  while (openHandles().length > 0) yield* Effect.sleep(10)
})

/**
 * Opens a transport at `listen`, sends to a peer that never reads until no more messages are accepted, and
 * closes the transport. The peer's own socket stays open until the caller's scope closes.
 */
const closeWithUnsentMessages = Effect.fnUntraced(function* (listen: string) {
  const scope = yield* Scope.make()
  const transport = yield* Scope.provide(TcpTransport.make({ listen }), scope)
  const node = yield* Scope.provide(openNode(transport, a, {}), scope)
  const peer = yield* dialRaw(transport.address, encodeHello())
  peer.socket.pause()
  // `send` returns `false` until the peer has connected, and again once the queue for it is full.
  while (!node.send(b, large)) yield* Effect.yieldNow
  while (node.send(b, large)) yield* Effect.yieldNow
  yield* Scope.close(scope, Exit.void)
})

describe("closing a transport", () => {
  it.live("leaves no socket or server open, even with peers that never read", () =>
    Effect.gen(function* () {
      yield* awaitNoHandles
      yield* Effect.gen(function* () {
        // Close two nodes that are connected to each other, and that also dial `c`, which never answers, and
        // `d`, whose port is closed.
        const silentAddress = yield* serveRaw(({ socket }) => socket.pause())
        const freedAddress = yield* Effect.gen(function* () {
          const transportA = yield* TcpTransport.make(anyPort)
          const transportB = yield* TcpTransport.make(anyPort)
          const peers = { a: transportA.address, b: transportB.address, c: silentAddress, d: "127.0.0.1:1" }
          const node = yield* openNode(transportA, a, peers)
          const peer = yield* openNode(transportB, b, peers)
          node.send(b, numberedMessage(1))
          yield* Queue.take(peer.received)
          return transportA.address
        }).pipe(Effect.scoped)

        // The port is free again at once, so another transport can listen there.
        yield* closeWithUnsentMessages(freedAddress)
      }).pipe(Effect.scoped)
      yield* awaitNoHandles
    })
  )

  // The clock stands still, so waiting for the peer or for a timeout would hang this test.
  it.effect("does not wait for a peer that never reads", () => closeWithUnsentMessages(anyPort.listen))
})

describe("closing a node", () => {
  it.live("stops the delivery of messages, even of those that arrived in the same packet", () =>
    Effect.gen(function* () {
      const transport = yield* TcpTransport.make(anyPort)
      const scope = yield* Scope.make()
      const received: Array<RaftMessage> = []
      // The node closes as soon as it receives its first message.
      const handler = {
        onMessage: (_from: NodeId, message: RaftMessage) => {
          received.push(message)
          Effect.runFork(Scope.close(scope, Exit.void))
        },
        onPeerLost: () => {}
      }
      yield* openNode(transport, a, {}, { handler }).pipe(Scope.provide(scope))
      const peer = yield* dialRaw(
        transport.address,
        Buffer.concat([encodeHello(), frameOf(numberedMessage(1)), frameOf(numberedMessage(2))])
      )
      yield* peer.closed
      assert.deepStrictEqual(received, [numberedMessage(1)])
    })
  )
})
