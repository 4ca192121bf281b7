/** A listener at which many clients arrive at once, or whose own process is slow. */
import { readFileSync } from "node:fs"
import * as Net from "node:net"
import { Duplex } from "node:stream"
import * as Tls from "node:tls"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, it, vi } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Handshake from "../../src/internal/net/Handshake.ts"
import * as Listener from "../../src/internal/net/Listener.ts"
import { maxEndsPerTick } from "../../src/internal/tls/HandshakePacer.ts"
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

it.live("TLS handshakes that begin together are spread over ticks of the event loop", () =>
  Effect.gen(function* () {
    const tls = new Authority().issue(yield* temporaryDirectory, { name: "a" })
    // A handshake begins when its socket is passed to a TLS server, so this spy can count them.
    const emit = vi.spyOn(Tls.Server.prototype, "emit")
    yield* Effect.addFinalizer(() => Effect.sync(() => emit.mockRestore()))
    const countStarted = () =>
      emit.mock.instances.filter(
        (server, at) => server instanceof Tls.Server && emit.mock.calls[at]![0] === "connection"
      ).length
    // A time slice is measured by the clock, and a fast host can begin most of these handshakes in one. So
    // each handshake adds a millisecond to the listener's clock, which uses up a slice on any host.
    const withSlowHandshakes = Effect.updateService(Clock.Clock, (clock): Clock.Clock =>
      Object.assign(Object.create(clock) as Clock.Clock, {
        monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + BigInt(countStarted()) * 1_000_000n
      })
    )
    const { address } = yield* withSlowHandshakes(Listener.make({ ...options, tls }))
    const callers = yield* Effect.replicateEffect(dialRaw(address, Buffer.alloc(0)), 60)
    // This caller is refused, so the others were accepted before.
    yield* Effect.flatMap(dialRaw(address, Buffer.from("plain")), ({ closed }) => closed)
    assert.strictEqual(countStarted(), 0)

    for (const { socket } of callers) socket.write(Uint8Array.of(0x16))
    while (countStarted() < callers.length) {
      const before = countStarted()
      yield* Effect.yieldNow
      assert.isBelow(countStarted() - before, callers.length / 10)
    }
  })
)

/** Does the first half of a handshake. Returns a function that sends the second half, and a greeting. */
const stallHalfway = Effect.fnUntraced(function* (port: number, secureContext: Tls.SecureContext) {
  const raw = Net.connect({ host: "127.0.0.1", port, noDelay: true })
  const wire = new Duplex({
    read: () => {},
    write: (bytes: Buffer, _, done) => {
      raw.write(bytes)
      done()
    }
  })
  raw.once("data", () => raw.cork()).on("data", (bytes) => wire.push(bytes))
  const socket = Tls.connect({ socket: wire, secureContext, rejectUnauthorized: false })
  yield* Effect.addFinalizer(() => Effect.sync(() => [socket, raw].forEach((each) => each.destroy())))
  yield* Effect.promise(() => new Promise((written) => socket.write("hello", written)))
  return () => raw.uncork()
})

it.live("TLS handshakes that end together are spread over ticks too, and stalled ones keep nobody out", () =>
  Effect.gen(function* () {
    const tls = new Authority().issue(yield* temporaryDirectory, { name: "a" })
    const { port, serve } = yield* Listener.make({ ...options, tls })
    let [accepted, greeted] = [0, 0]
    yield* serve(({ socket }) => {
      accepted += 1
      socket.once("data", () => (greeted += 1))
      return Effect.never
    })
    const context = Tls.createSecureContext({
      cert: readFileSync(tls.certFile),
      key: readFileSync(tls.keyFile)
    })
    const stalled = yield* Effect.replicateEffect(stallHalfway(port, context), 80)
    assert.strictEqual(accepted, 0)
    for (const finish of stalled.slice(40)) finish()
    const tick = Effect.gen(function* () {
      const before = accepted
      yield* Effect.yieldNow
      assert.isAtMost(accepted - before, maxEndsPerTick)
    })
    yield* Effect.repeat(tick, { until: () => greeted === 40 })
  })
)

it.live("handshakes share one parsed context, but a client can't resume a session", () =>
  Effect.gen(function* () {
    const tls = new Authority().issue(yield* temporaryDirectory, { name: "a" })
    const { port, serve } = yield* Listener.make({ ...options, tls })
    yield* serve(({ proof, socket }) =>
      Effect.andThen(
        Effect.sync(() => socket.write(proof.caller.id ?? "nobody")),
        Effect.never
      )
    )
    const parse = vi.spyOn(Tls.Server.prototype, "setSecureContext")
    yield* Effect.addFinalizer(() => Effect.sync(() => parse.mockRestore()))
    let session: Buffer | undefined
    const askName = (own: Tls.ConnectionOptions) =>
      Effect.promise(async () => {
        const socket = Tls.connect({ host: "127.0.0.1", port, rejectUnauthorized: false, session, ...own })
        socket.on("session", (given: Buffer) => (session = given))
        return String(await socket.take(1).toArray())
      })
    assert.strictEqual(
      yield* askName({ cert: readFileSync(tls.certFile), key: readFileSync(tls.keyFile) }),
      "a"
    )
    assert.isDefined(session)
    assert.strictEqual(yield* askName({}), "nobody")
    assert.lengthOf(parse.mock.calls, 1)
  })
)
