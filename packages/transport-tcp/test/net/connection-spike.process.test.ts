/** A listener at which many clients arrive at once, or whose own process is slow. */
import * as Net from "node:net"
import * as Tls from "node:tls"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Handshake from "../../src/internal/net/Handshake.ts"
import * as Listener from "../../src/internal/net/Listener.ts"
import { dialRaw } from "../support/Peers.ts"

const options = {
  connectionsFrom: "clients",
  listen: "127.0.0.1:0",
  handshakeTimeoutMillis: 60_000,
  maxConnections: 3000
} as const

it.live("the backlog follows maxConnections", () =>
  Effect.gen(function* () {
    const listen = vi.spyOn(Net.Server.prototype, "listen")
    yield* Effect.addFinalizer(() => Effect.sync(() => listen.mockRestore()))
    yield* Listener.make(options)
    assert.propertyVal(listen.mock.lastCall![0], "backlog", 3000)
  })
)

// Deno resumes sessions whatever the options say, and then reports even an untrusted certificate as valid.
it.live("a session that the runtime has resumed anyway is closed before it is served", () =>
  Effect.gen(function* () {
    const tls = new Authority().issue(yield* temporaryDirectory, { name: "a" })
    const { port, serve } = yield* Listener.make({ ...options, tls })
    let served = 0
    yield* serve(() => Effect.sync(() => void (served += 1)))
    const isReused = vi.spyOn(Tls.TLSSocket.prototype, "isSessionReused").mockReturnValue(true)
    yield* Effect.addFinalizer(() => Effect.sync(() => isReused.mockRestore()))
    yield* Effect.ignore(
      Effect.tryPromise(() => Tls.connect({ host: "127.0.0.1", port, rejectUnauthorized: false }).toArray())
    )
    assert.strictEqual(served, 0)
  })
)

it.live("a handshake survives a stall of the node that is longer than its time limit", () =>
  Effect.gen(function* () {
    const twoSteps = Effect.andThen(Effect.sleep(1), Effect.sleep(1))
    const handshake = yield* Effect.forkChild(Handshake.timeout(100)(twoSteps), { startImmediately: true })
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 150)
    yield* Fiber.join(handshake)
  })
)

it.live("TLS handshakes that begin together are spread over turns of the event loop", () =>
  Effect.gen(function* () {
    const tls = new Authority().issue(yield* temporaryDirectory, { name: "a" })
    const { address } = yield* Listener.make({ ...options, tls })
    const callers = yield* Effect.replicateEffect(dialRaw(address, Buffer.alloc(0)), 60)
    // This caller is refused, so the others were accepted before.
    yield* Effect.flatMap(dialRaw(address, Buffer.from("plain")), ({ closed }) => closed)
    const started = vi.spyOn(Tls.Server.prototype, "setSecureContext")
    yield* Effect.addFinalizer(() => Effect.sync(() => started.mockRestore()))
    for (const { socket } of callers) socket.write(Uint8Array.of(0x16))
    while (started.mock.calls.length < callers.length) {
      const before = started.mock.calls.length
      yield* Effect.yieldNow
      assert.isBelow(started.mock.calls.length - before, callers.length / 2)
    }
  })
)
