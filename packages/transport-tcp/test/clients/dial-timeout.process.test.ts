/**
 * Tests a client's _dial timeout_, which limits only how long it waits for a host to accept the TCP
 * connection. It must not cut short the handshake that follows, for which a busy node may need longer.
 *
 * The transport is real, and time is a `TestClock`. Each test runs with and without TLS.
 */
import { once } from "node:events"
import * as Net from "node:net"
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as TcpClientTransport from "../../src/TcpClientTransport.ts"
import { machineName, nodeHandshake } from "../support/SilentNode.ts"

const dialTimeoutMillis = 2000

const handler = { onAnswers: constVoid, onLost: constVoid }

/** Starts to connect to a local port. The returned fiber succeeds with the error if the attempt fails. */
const startDial = (port: number) =>
  RaftClientTransport.use(({ connect }) =>
    connect({ ...nodeHandshake, endpoint: `127.0.0.1:${port}`, machineName, handler, dialTimeoutMillis })
  ).pipe(Effect.flip, Effect.forkChild({ startImmediately: true }))

/** A transport with a certificate from a new CA. No test gets far enough to verify a certificate. */
const layerTls = Layer.unwrap(
  Effect.map(temporaryDirectory, (directory) =>
    TcpClientTransport.layer({ tls: new Authority().issue(directory, { name: "a" }) })
  )
)

describe.each<[string, Layer.Layer<RaftClientTransport, unknown>]>([
  ["without TLS", TcpClientTransport.layer()],
  ["with TLS", layerTls]
])("%s", (_, layer) => {
  it.effect("a dial that no host answers fails exactly at the dial timeout", () =>
    Effect.gen(function* () {
      // Loopback always answers, so this socket only pretends to send its SYN.
      const lostSyn = vi.spyOn(Net.Socket.prototype, "connect").mockImplementation(function (
        this: Net.Socket
      ) {
        return Object.assign(this, { connecting: true })
      })
      yield* Effect.addFinalizer(() => Effect.sync(() => lostSyn.mockRestore()))

      const dialing = yield* startDial(1)
      yield* TestClock.adjust(dialTimeoutMillis - 1)
      assert.isUndefined(dialing.pollUnsafe(), "the client is still waiting")
      yield* TestClock.adjust(1)
      assert.include((yield* Fiber.join(dialing)).message, `did not answer within ${dialTimeoutMillis} ms`)
    }).pipe(Effect.provide(layer))
  )

  it.effect("once the host has accepted the connection, the handshake may outlast the dial timeout", () =>
    Effect.gen(function* () {
      // This server accepts the connection, but never answers the first bytes of the handshake.
      const handshakeBegun = yield* Latch.make()
      const server = Net.createServer((socket) => socket.on("data", () => handshakeBegun.openUnsafe()))
      yield* Effect.addFinalizer(() => Effect.promise(() => once(server.close(), "close")))
      yield* Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening"))

      const dialing = yield* startDial((server.address() as Net.AddressInfo).port)
      yield* handshakeBegun.await
      yield* TestClock.adjust(4 * dialTimeoutMillis)
      assert.isUndefined(dialing.pollUnsafe(), "the client is still waiting")
    }).pipe(Effect.provide(layer))
  )
})
