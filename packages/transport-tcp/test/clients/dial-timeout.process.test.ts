/** A client gives up a dial that no host has answered, but not a handshake that a node has accepted. */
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
import { machineName, welcome } from "../support/SilentNode.ts"

const handler = { onAnswers: constVoid, onLost: constVoid }
const dial = (port: number) =>
  RaftClientTransport.use(({ connect }) =>
    connect({ ...welcome, endpoint: `127.0.0.1:${port}`, machineName, handler, dialTimeoutMillis: 2000 })
  ).pipe(Effect.flip, Effect.forkChild({ startImmediately: true }))

const layerTls = Layer.unwrap(
  Effect.map(temporaryDirectory, (directory) =>
    TcpClientTransport.layer({ tls: new Authority().issue(directory, { name: "a" }) })
  )
)

describe.each<[string, Layer.Layer<RaftClientTransport, unknown>]>([
  ["without TLS", TcpClientTransport.layer()],
  ["with TLS", layerTls]
])("%s", (_, layer) => {
  it.effect("a dial that no host answers fails after its timeout", () =>
    Effect.gen(function* () {
      // Loopback always answers, so this socket only pretends to send its SYN.
      const lostSyn = vi.spyOn(Net.Socket.prototype, "connect").mockImplementation(function (
        this: Net.Socket
      ) {
        return Object.assign(this, { connecting: true })
      })
      yield* Effect.addFinalizer(() => Effect.sync(() => lostSyn.mockRestore()))
      const dialling = yield* dial(1)
      yield* TestClock.adjust(1999)
      assert.isUndefined(dialling.pollUnsafe())
      yield* TestClock.adjust(1)
      assert.include((yield* Fiber.join(dialling)).message, "did not answer within 2000 ms")
    }).pipe(Effect.provide(layer))
  )

  it.effect("an accepted handshake outlasts that timeout", () =>
    Effect.gen(function* () {
      const hasBegun = yield* Latch.make()
      const server = Net.createServer((socket) => socket.on("data", () => hasBegun.openUnsafe()))
      yield* Effect.addFinalizer(() => Effect.promise(() => once(server.close(), "close")))
      yield* Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening"))
      const dialling = yield* dial((server.address() as Net.AddressInfo).port)
      yield* hasBegun.await
      yield* TestClock.adjust(8000)
      assert.isUndefined(dialling.pollUnsafe())
    }).pipe(Effect.provide(layer))
  )
})
