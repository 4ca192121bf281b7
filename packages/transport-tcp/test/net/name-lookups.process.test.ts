/**
 * What happens when the name server does not answer for a member's host name.
 *
 * Node resolves names with getaddrinfo, for which a process has two threads, and a call cannot be cancelled.
 * These tests replace it with a fake that has the same limit. The fake resolves each name to 127.0.0.1,
 * except for those in `hangingHosts`. The sockets are real.
 */
import Dns from "node:dns"
import { Authority } from "@effect-raft/test-certificates/Authority"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Address from "../../src/internal/net/Address.ts"
import { ReconnectDelays } from "../../src/internal/peers/TcpSettings.ts"
import { makeSecurity } from "../../src/internal/tls/Security.ts"
import * as SecureSocket from "../../src/internal/tls/SecureSocket.ts"
import { assert, beforeEach, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import * as References from "effect/References"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import {
  a,
  anyPort,
  b,
  captureLog,
  awaitLogLine,
  numberedMessage,
  openNode,
  portOf,
  quietly
} from "../support/Peers.ts"

const authority = new Authority()

/** A lookup of one of these names never returns, and occupies its thread for the rest of the test. */
const hangingHosts = new Set<string>()

beforeEach(() => {
  hangingHosts.clear()
  hangingHosts.add("dead.test")
  let freeThreads = 2
  const getaddrinfo = (host: string, onFound: (addresses: Array<Dns.LookupAddress>) => void) => {
    // An IP address needs no thread. A name waits for one, and forever, because none is ever released.
    if (freeThreads === 0 && host !== "127.0.0.1") return
    if (hangingHosts.has(host)) freeThreads -= 1
    else onFound([{ address: "127.0.0.1", family: 4 }])
  }
  // Both of Node's APIs, with a callback and with a promise, use the same threads.
  const lookup = (host: string, { all }: Dns.LookupOptions, callback: (...answer: Array<unknown>) => void) =>
    getaddrinfo(host, (found) => {
      if (all === true) callback(null, found)
      else callback(null, found[0]!.address, found[0]!.family)
    })
  const lookupAsPromise = (host: string) => new Promise((resolve) => getaddrinfo(host, resolve))
  vi.spyOn(Dns, "lookup").mockImplementation(lookup as never)
  vi.spyOn(Dns.promises, "lookup").mockImplementation(lookupAsPromise as never)
  return () => vi.restoreAllMocks()
})

describe("a member whose name cannot be resolved", () => {
  it.live("does not keep two other members from reconnecting", () =>
    Effect.gen(function* () {
      const { layer, lines } = yield* captureLog
      yield* Effect.gen(function* () {
        // `a` redials quickly. Its dials time out before a slow lookup falls back to the last known
        // addresses, so it can reach `b` only while a thread is free.
        const transportA = yield* TcpTransport.make({
          ...anyPort,
          insecure: true,
          handshakeTimeout: 100
        }).pipe(Effect.provideService(ReconnectDelays, { redialMinMillis: 1, redialMaxMillis: 2 }))
        const scopeOfB = yield* Scope.make()
        const transportB = yield* Scope.provide(TcpTransport.make(anyPort), scopeOfB)
        yield* Scope.provide(openNode(transportB, b, {}), scopeOfB)
        const peers = { b: `b.test:${portOf(transportB.address)}`, dead: "dead.test:1" }
        const node = yield* openNode(transportA, a, peers)

        // Wait until the log shows that `a` has dialled the dead member more often than there are threads.
        for (let dials = 0; dials < 3; dials++) yield* awaitLogLine(lines, /No connection with dead/)

        // Restart `b`. It does not know the address of `a`, so `a` must look it up and dial it.
        yield* Scope.close(scopeOfB, Exit.void)
        const restarted = yield* openNode(yield* TcpTransport.make({ listen: transportB.address }), b, {})
        while (Queue.sizeUnsafe(restarted.received) === 0) {
          node.send(b, numberedMessage(1))
          yield* Effect.sleep(1)
        }
      }).pipe(Effect.provide(layer), Effect.provideService(References.MinimumLogLevel, "Debug"))
    })
  )

  it.effect("makes a lookup fail after a second, with an error that names the host", () =>
    Effect.gen(function* () {
      const lookup = yield* Effect.forkChild(Effect.flip(Address.lookup("dead.test")), {
        startImmediately: true
      })
      yield* TestClock.adjust(1000)
      assert.include((yield* Fiber.join(lookup)).message, "no name server has answered for dead.test yet")
    })
  )

  it.effect.each(["without certificates", "with certificates"])(
    "is reached at its last known addresses %s",
    (security) =>
      Effect.gen(function* () {
        const files = authority.issue(yield* temporaryDirectory, { name: "a" })
        const options = security === "with certificates" ? { tls: files } : { insecure: true }
        const { address } = yield* TcpTransport.make({ ...anyPort, ...options })
        // The process remembers the addresses of each name, so each case needs a name of its own.
        const host = `${security.replace(" ", "-")}.test`
        const target = yield* Effect.fromResult(Address.parse(`${host}:${portOf(address)}`))
        const dial = SecureSocket.dial(target, yield* makeSecurity(options))

        // The first dial looks the name up.
        yield* dial

        // The lookup of the second hangs. After 300 ms, the dial uses the addresses that the first has found.
        hangingHosts.add(host)
        const secondDial = yield* Effect.forkChild(dial, { startImmediately: true })
        yield* TestClock.adjust(300)
        assert.strictEqual((yield* Fiber.join(secondDial)).socket.remotePort, portOf(address))
      }).pipe(quietly)
  )
})
