/**
 * How a `Listener` copes when many clients arrive at once, as they do after a failover, or when its own
 * process stalls. It spreads TLS handshakes over several _ticks_ (iterations of the event loop), so that they
 * don't hold up heartbeats. It also makes them cheaper by sharing its parsed certificates, but must never let
 * a client resume a TLS session, because the client's certificate would not be checked again.
 *
 * Sockets and TLS are real. Spies on Node's own classes show what the listener does with them.
 */
import { readFileSync } from "node:fs"
import * as Net from "node:net"
import { Duplex } from "node:stream"
import * as Tls from "node:tls"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { afterEach, assert, describe, it, vi } from "@effect/vitest"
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

afterEach(() => {
  vi.restoreAllMocks()
})

/** Blocks the whole thread, so that no timer can fire. */
const blockThread = (millis: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, millis)

/**
 * Lets ticks pass until the condition holds, and returns the most by which `count` has grown in one of them.
 */
const measureLargestGrowth = Effect.fnUntraced(function* ({
  count,
  until
}: {
  readonly count: () => number
  readonly until: () => boolean
}) {
  let largest = 0
  while (!until()) {
    const before = count()
    // This waits for the next tick.
    yield* Effect.yieldNow
    largest = Math.max(largest, count() - before)
  }
  return largest
})

/**
 * Returns a function that counts the handshakes that have begun since this call. A handshake begins when its
 * socket is passed to a TLS server, as a "connection" event.
 */
const spyOnBegunHandshakes = () => {
  const { mock } = vi.spyOn(Tls.Server.prototype, "emit")
  // TLS servers inherit `emit`, so the spy may also see the calls of other emitters.
  return () =>
    mock.calls.filter(([event], call) => event === "connection" && mock.instances[call] instanceof Tls.Server)
      .length
}

/** Runs an Effect with a clock whose monotonic time is `aheadMillis()` ahead of the real one. */
const withClockAhead = (aheadMillis: () => number) =>
  Effect.updateService(Clock.Clock, (realClock) => {
    // The new clock inherits all other methods from the real one.
    const clock = Object.create(realClock) as Clock.Clock
    const monotonicTimeNanosUnsafe = () =>
      realClock.monotonicTimeNanosUnsafe() + BigInt(aheadMillis()) * 1_000_000n
    return Object.assign(clock, { monotonicTimeNanosUnsafe })
  })

/**
 * Connects a client that does the first half of a TLS handshake, and then holds back all that it writes: the
 * second half, followed by a greeting. `finish` sends those bytes.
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
  return { finish: () => raw.uncork() }
})

describe("when many clients arrive at once", () => {
  it.live("the port's TCP backlog has room for `maxConnections` clients to connect at once", () =>
    Effect.gen(function* () {
      const listen = vi.spyOn(Net.Server.prototype, "listen")
      yield* Listener.make(options)
      assert.propertyVal(listen.mock.lastCall![0], "backlog", options.maxConnections)
    })
  )

  it.live("TLS handshakes that begin together are spread over ticks of the event loop", () =>
    Effect.gen(function* () {
      // In each tick, the listener begins handshakes for a millisecond. Here each handshake advances its
      // clock by that much, so that even a fast host begins about one per tick. The bound leaves a margin for
      // that, and is far below the number of callers, which would all begin in one tick if they were not
      // spread.
      const callerCount = 60
      const maxBegunPerTick = 5
      const tls = yield* issueCertificate
      const countBegun = spyOnBegunHandshakes()
      const { address } = yield* Listener.make({ ...options, tls }).pipe(withClockAhead(countBegun))

      // The callers connect, but send nothing yet. No handshake begins before its first byte arrives.
      const callers = yield* Effect.replicateEffect(dialRaw(address, Buffer.alloc(0)), callerCount)
      // One more caller does not use TLS, and is disconnected. By then the listener has accepted the others.
      const plainCaller = yield* dialRaw(address, Buffer.from("plain"))
      yield* plainCaller.closed
      assert.strictEqual(countBegun(), 0)

      // All callers send the first byte of a TLS handshake at once.
      for (const { socket } of callers) socket.write(Uint8Array.of(tlsClientHello))
      const mostBegunInOneTick = yield* measureLargestGrowth({
        count: countBegun,
        until: () => countBegun() >= callerCount
      })
      assert.isAtMost(mostBegunInOneTick, maxBegunPerTick)
    })
  )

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

      // Two groups of clients stop halfway through their handshakes. Each is several times what a tick
      // allows.
      const groupSize = 5 * maxEndsPerTick
      const stallGroup = Effect.replicateEffect(stallHalfway(port, context), groupSize)
      yield* stallGroup
      const laterGroup = yield* stallGroup
      assert.strictEqual(accepted, 0)

      // The later group finishes at once, while the earlier one stays stalled.
      for (const client of laterGroup) client.finish()
      const mostEndedInOneTick = yield* measureLargestGrowth({
        count: () => accepted,
        until: () => greeted === groupSize
      })
      assert.isAtMost(mostEndedInOneTick, maxEndsPerTick)
    })
  )
})

describe("when the node stalls", () => {
  it.live("a handshake survives a stall of the node that is longer than its time limit", () =>
    Effect.gen(function* () {
      const timeoutMillis = 100
      const stallMillis = 150
      // This stands in for a handshake that needs two more ticks after the stall.
      const twoSteps = Effect.andThen(Effect.sleep(1), Effect.sleep(1))
      const handshake = yield* Effect.forkChild(Handshake.timeout(timeoutMillis)(twoSteps), {
        startImmediately: true
      })
      blockThread(stallMillis)
      // This fails if the handshake has timed out.
      yield* Fiber.join(handshake)
    })
  )
})

describe("when a client tries to resume a TLS session", () => {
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
      vi.spyOn(Tls.TLSSocket.prototype, "isSessionReused").mockReturnValue(true)

      // `toArray` reads until the listener closes the connection.
      yield* Effect.ignore(
        Effect.tryPromise(() => Tls.connect({ host: "127.0.0.1", port, rejectUnauthorized: false }).toArray())
      )
      assert.strictEqual(served, 0)
    })
  )
})
