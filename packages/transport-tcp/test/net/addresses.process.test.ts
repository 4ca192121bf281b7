/** Valid and invalid addresses, and the errors for the invalid ones. */
import { assert, describe, it } from "@effect/vitest"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { a, b, message, portOf, openNode, anyPort } from "../support/Peers.ts"
import { makeServer } from "../support/ClientLayers.ts"

describe("addresses", () => {
  it.live("a port in use is reported with an explanation", () =>
    Effect.gen(function* () {
      const first = yield* TcpTransport.make(anyPort)
      const error = yield* Effect.flip(TcpTransport.make({ listen: first.address }))
      assert.strictEqual(error._tag === "TransportError" && error.reason._tag, "ListenFailed")
      assert.include(error.message, `Cannot listen for peers at ${first.address}: the address is in use`)
    })
  )

  it.live("invalid addresses are reported with an explanation", () =>
    Effect.gen(function* () {
      const listen = yield* Effect.flip(TcpTransport.make({ listen: "7001" }))
      assert.match(listen.message, /Cannot listen for peers at 7001: expected host:port/)
      const bare = yield* Effect.flip(TcpTransport.make({ listen: "::1:7001" }))
      assert.match(bare.message, /IPv6 addresses must be bracketed/)
      const site = yield* TcpTransport.make(anyPort)
      const peer = yield* Effect.flip(openNode(site, a, { b: "nowhere" }))
      assert.match(peer.message, /Invalid address "nowhere" of node b: expected host:port/)
      const node = yield* openNode(site, a, {})
      const changed = yield* Effect.flip(node.setPeers(new Map([[b, "b:99999"]])))
      assert.match(changed.message, /port must be an integer from 0 through 65535/)
    })
  )

  it.live("those that stand for every address of a machine are not given to other nodes and clients", () =>
    Effect.gen(function* () {
      const node = yield* openNode(yield* TcpTransport.make(anyPort), a, {})
      for (const address of ["0.0.0.0:7001", "[::]:7001"])
        assert.include(node.validateAddress(address), "is a wildcard address")
      assert.isUndefined(node.validateAddress("127.0.0.1:7001"))
      const listen = { listen: "0.0.0.0:0", insecure: true }
      assert.isNull((yield* makeServer(listen)).listener.address)
      const named = yield* makeServer({ ...listen, address: "db-1:7201" })
      assert.strictEqual(named.listener.address, "db-1:7201")
    })
  )

  it.live("a host name and an IPv6 address work too", () =>
    Effect.gen(function* () {
      for (const listen of ["localhost:0", "[::1]:0"]) {
        const one = yield* TcpTransport.make({ listen })
        const other = yield* TcpTransport.make({ listen })
        assert.isAbove(portOf(one.address), 0)
        const node = yield* openNode(one, a, {})
        const peer = yield* openNode(other, b, { a: one.address })
        peer.send(a, message(1))
        assert.deepStrictEqual(yield* Queue.take(node.received), message(1))
      }
    })
  )
})
