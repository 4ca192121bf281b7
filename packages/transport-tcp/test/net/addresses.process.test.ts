/**
 * Which addresses the transport accepts, and how it explains the ones that it rejects. The tests use real
 * ports on this host. `openNode(transport, id, peers)` opens a node at a transport, and gives it the
 * addresses of its peers.
 */
import { assert, describe, it } from "@effect/vitest"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { a, b, numberedMessage, portOf, openNode, anyPort } from "../support/Peers.ts"
import { makeServer } from "../support/ClientLayers.ts"

describe("addresses", () => {
  it.live("listening at a port that is in use fails, and the error says why", () =>
    Effect.gen(function* () {
      const first = yield* TcpTransport.make(anyPort)
      const error = yield* Effect.flip(TcpTransport.make({ listen: first.address }))
      assert.strictEqual(error._tag === "TransportError" && error.reason._tag, "ListenFailed")
      assert.include(error.message, `Cannot listen for peers at ${first.address}: the address is in use`)
    })
  )

  it.live("listening at a malformed address fails, and the error says what is expected", () =>
    Effect.gen(function* () {
      const withoutHost = yield* Effect.flip(TcpTransport.make({ listen: "7001" }))
      assert.match(withoutHost.message, /Cannot listen for peers at 7001: expected host:port/)
      const withoutBrackets = yield* Effect.flip(TcpTransport.make({ listen: "::1:7001" }))
      assert.match(withoutBrackets.message, /IPv6 addresses must be bracketed/)
    })
  )

  it.live("a malformed address of a peer is rejected, both when a node opens and when its peers change", () =>
    Effect.gen(function* () {
      const transport = yield* TcpTransport.make(anyPort)
      const openError = yield* Effect.flip(openNode(transport, a, { b: "nowhere" }))
      assert.match(openError.message, /Invalid address "nowhere" of node b: expected host:port/)
      const node = yield* openNode(transport, a, {})
      const changeError = yield* Effect.flip(node.setPeers(new Map([[b, "b:99999"]])))
      assert.match(changeError.message, /port must be an integer from 0 through 65535/)
    })
  )

  it.live("a wildcard address is not valid as the address of a peer", () =>
    Effect.gen(function* () {
      const node = yield* openNode(yield* TcpTransport.make(anyPort), a, {})
      for (const address of ["0.0.0.0:7001", "[::]:7001"])
        assert.include(node.validateAddress(address), "is a wildcard address")
      assert.isUndefined(node.validateAddress("127.0.0.1:7001"))
    })
  )

  it.live("a server for clients at a wildcard address advertises no address, unless it is given one", () =>
    Effect.gen(function* () {
      const listen = { listen: "0.0.0.0:0", insecure: true }
      const unnamed = yield* makeServer(listen)
      assert.isNull(unnamed.listener.address)
      const named = yield* makeServer({ ...listen, address: "db-1:7201" })
      assert.strictEqual(named.listener.address, "db-1:7201")
    })
  )

  it.live("a node that listens at a host name or an IPv6 address receives messages there", () =>
    Effect.gen(function* () {
      for (const listen of ["localhost:0", "[::1]:0"]) {
        const transportA = yield* TcpTransport.make({ listen })
        const transportB = yield* TcpTransport.make({ listen })
        assert.isAbove(portOf(transportA.address), 0)
        const node = yield* openNode(transportA, a, {})
        const peer = yield* openNode(transportB, b, { a: transportA.address })
        peer.send(a, numberedMessage(1))
        assert.deepStrictEqual(yield* Queue.take(node.received), numberedMessage(1))
      }
    })
  )
})
