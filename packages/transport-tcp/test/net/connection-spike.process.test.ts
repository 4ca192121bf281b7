/**
 * How a `Listener` copes when many clients arrive at once, as they do after a failover, or when its own
 * process stalls. It spreads TLS handshakes over several _ticks_ (iterations of the event loop), so that they
 * don't hold up heartbeats. It also makes them cheaper by sharing its parsed certificates, but must never let
 * a client resume a TLS session, because the client's certificate would not be checked again.
 *
 * Sockets and TLS are real. Spies on Node's own classes show what the listener does with them, and
 * `Effect.yieldNow` waits for the next tick.
 */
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
import { tlsClientHello } from "../../src/internal/frames/Preamble.ts"
import * as Handshake from "../../src/internal/net/Handshake.ts"
import * as Listener from "../../src/internal/net/Listener.ts"
import { maxEndsPerTick } from "../../src/internal/tls/HandshakePacer.ts"
import { dialRaw } from "../support/Peers.ts"

/** The limits are so high that no connection in these tests is closed because of them. */
const options = {
  connectionsFrom: "clients",
  listen: "127.0.0.1:0",
  handshakeTimeoutMillis: 60_000,
  maxConnections: 3000
} as const

/** Creates the files of a certificate for the node `a`, signed by a new CA. */
const issueCertificate = Effect.map(temporaryDirectory, (directory) =>
  new Authority().issue(directory, { name: "a" })
)

it.live("the port's TCP backlog has room for `maxConnections` clients to connect at once", () =>
  Effect.gen(function* () {
    const listen = vi.spyOn(Net.Server.prototype, "listen")
    yield* Effect.addFinalizer(() => Effect.sync(() => listen.mockRestore()))
    yield* Listener.make(options)
    assert.propertyVal(listen.mock.lastCall![0], "backlog", options.maxConnections)
  })
)

// Deno resumes sessions whatever the options say, and then reports even an untrusted certificate as valid.
it.live("a connection whose TLS session the runtime has resumed is closed before it is served", () =>
  Effect.gen(function* () {
    const tls = yield* issueCertificate
    const { port, serve } = yield* Listener.make({ ...options, tls })
    let served = 0
    yield* serve(() =>
      Effect.sync(() => {
        served += 1
      })
    )
    const isReused = vi.spyOn(Tls.TLSSocket.prototype, "isSessionReused").mockReturnValue(true)
    yield* Effect.addFinalizer(() => Effect.sync(() => isReused.mockRestore()))

    // `toArray` reads until the listener closes the connection.
    yield* Effect.ignore(
      Effect.tryPromise(() => Tls.connect({ host: "127.0.0.1", port, rejectUnauthorized: false }).toArray())
    )
    assert.strictEqual(served, 0)
  })
)

it.live("a handshake survives a stall of the node that is longer than its time limit", () =>
  Effect.gen(function* () {
    const timeoutMillis = 100
    const stallMillis = 150
    // This stands in for a handshake that needs two more ticks after the stall.
    const twoSteps = Effect.andThen(Effect.sleep(1), Effect.sleep(1))
    const handshake = yield* Effect.forkChild(Handshake.timeout(timeoutMillis)(twoSteps), {
      startImmediately: true
    })
    // Block the whole thread, so that no timer can fire.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, stallMillis)
    // This fails if the handshake has timed out.
    yield* Fiber.join(handshake)
  })
)

it.live("TLS handshakes that begin together are spread over ticks of the event loop", () =>
  Effect.gen(function* () {
    const tls = yield* issueCertificate
    // A handshake begins when its socket is passed to a TLS server, so this spy can count them.
    const emit = vi.spyOn(Tls.Server.prototype, "emit")
    yield* Effect.addFinalizer(() => Effect.sync(() => emit.mockRestore()))
    const countStarted = () =>
      emit.mock.instances.filter(
        (server, call) => server instanceof Tls.Server && emit.mock.calls[call]![0] === "connection"
      ).length
    // In each tick, the listener begins handshakes for a millisecond, and a fast host could begin most of
    // these in that time. So each handshake adds a millisecond to the listener's clock, which uses up the
    // tick's time on any host.
    const withSlowHandshakes = Effect.updateService(Clock.Clock, (clock): Clock.Clock =>
      Object.assign(Object.create(clock) as Clock.Clock, {
        monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + BigInt(countStarted()) * 1_000_000n
      })
    )
    const { address } = yield* withSlowHandshakes(Listener.make({ ...options, tls }))

    // Connect many callers that send nothing yet. No handshake begins before its first byte arrives.
    const callers = yield* Effect.replicateEffect(dialRaw(address, Buffer.alloc(0)), 60)
    // One more caller does not use TLS, and is disconnected. By then the listener has accepted the others.
    yield* Effect.flatMap(dialRaw(address, Buffer.from("plain")), ({ closed }) => closed)
    assert.strictEqual(countStarted(), 0)

    // All callers send the first byte of a TLS handshake at once. Each tick may begin only a few handshakes.
    for (const { socket } of callers) socket.write(Uint8Array.of(tlsClientHello))
    while (countStarted() < callers.length) {
      const before = countStarted()
      yield* Effect.yieldNow
      assert.isBelow(countStarted() - before, callers.length / 10)
    }
  })
)

/**
 * Connects a client that does the first half of a TLS handshake, and then holds back all that it writes: the
 * second half, followed by a greeting. Returns a function that sends those bytes.
 */
const stallHalfway = Effect.fnUntraced(function* (port: number, secureContext: Tls.SecureContext) {
  const raw = Net.connect({ host: "127.0.0.1", port, noDelay: true })
  // TLS writes to this stream instead of directly to `raw`, so that corking `raw` holds its bytes back.
  const wire = new Duplex({
    read: () => {},
    write: (bytes: Buffer, _, done) => {
      raw.write(bytes)
      done()
    }
  })
  // The server's first answer ends the first half.
  raw.once("data", () => raw.cork())
  raw.on("data", (bytes) => wire.push(bytes))
  const socket = Tls.connect({ socket: wire, secureContext, rejectUnauthorized: false })
  yield* Effect.addFinalizer(() => Effect.sync(() => [socket, raw].forEach((each) => each.destroy())))
  yield* Effect.promise(() => new Promise((written) => socket.write("hello", written)))
  return () => raw.uncork()
})

it.live("TLS handshakes that end together are spread over ticks, and stalled ones don't block them", () =>
  Effect.gen(function* () {
    const tls = yield* issueCertificate
    const { port, serve } = yield* Listener.make({ ...options, tls })
    let accepted = 0
    let greeted = 0
    yield* serve(({ socket }) => {
      accepted += 1
      socket.once("data", () => {
        greeted += 1
      })
      return Effect.never
    })
    const context = Tls.createSecureContext({
      cert: readFileSync(tls.certFile),
      key: readFileSync(tls.keyFile)
    })

    // All clients stop halfway through their handshakes.
    const finishers = yield* Effect.replicateEffect(stallHalfway(port, context), 80)
    assert.strictEqual(accepted, 0)

    // The later half of them finish at once, while the earlier half stay stalled.
    const finishing = finishers.slice(40)
    for (const finish of finishing) finish()
    const checkOneTick = Effect.gen(function* () {
      const before = accepted
      yield* Effect.yieldNow
      assert.isAtMost(accepted - before, maxEndsPerTick)
    })
    yield* Effect.repeat(checkOneTick, { until: () => greeted === finishing.length })
  })
)

it.live("handshakes share the parsed certificates, but a client can't resume an earlier TLS session", () =>
  Effect.gen(function* () {
    const tls = yield* issueCertificate
    const { port, serve } = yield* Listener.make({ ...options, tls })
    // The server tells each client the name in that client's certificate.
    yield* serve(({ proof, socket }) =>
      Effect.andThen(
        Effect.sync(() => socket.write(proof.caller.id ?? "nobody")),
        Effect.never
      )
    )
    const parseCertificates = vi.spyOn(Tls.Server.prototype, "setSecureContext")
    yield* Effect.addFinalizer(() => Effect.sync(() => parseCertificates.mockRestore()))
    /** The last session that the server has issued. The next connection tries to resume it. */
    let session: Buffer | undefined
    const askName = (certificate: Tls.ConnectionOptions) =>
      Effect.promise(async () => {
        const socket = Tls.connect({
          host: "127.0.0.1",
          port,
          rejectUnauthorized: false,
          session,
          ...certificate
        })
        socket.on("session", (issued: Buffer) => {
          session = issued
        })
        return String(await socket.take(1).toArray())
      })

    // The first client has a certificate, and is given a session.
    assert.strictEqual(
      yield* askName({ cert: readFileSync(tls.certFile), key: readFileSync(tls.keyFile) }),
      "a"
    )
    assert.isDefined(session)

    // The second has only that session. If it could resume it, the server would take it for `a`.
    assert.strictEqual(yield* askName({}), "nobody")
    assert.lengthOf(parseCertificates.mock.calls, 1)
  })
)
