/**
 * Members whose names cannot be resolved. getaddrinfo is replaced by one with two threads, as a process has,
 * in which a call for `dead.test` never returns.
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
import { a, anyPort, b, captureLog, logged, message, openNode, portOf, quietly } from "../support/Peers.ts"

const authority = new Authority()
const hanging = new Set<string>()

beforeEach(() => {
  hanging.clear()
  hanging.add("dead.test")
  let free = 2
  const waiting: Array<() => void> = []
  const getaddrinfo = (host: string, found: (addresses: Array<Dns.LookupAddress>) => void) => {
    const run = () => {
      if (hanging.has(host)) return void (free -= 1)
      found([{ address: "127.0.0.1", family: 4 }])
      if (free > 0) waiting.shift()?.()
    }
    // An IP address needs no lookup.
    if (free > 0 || host === "127.0.0.1") run()
    else waiting.push(run)
  }
  const lookup = (host: string, { all }: Dns.LookupOptions, callback: (...answer: Array<unknown>) => void) =>
    getaddrinfo(host, (found) => {
      if (all === true) callback(null, found)
      else callback(null, found[0]!.address, found[0]!.family)
    })
  const promised = (host: string) => new Promise((resolve) => getaddrinfo(host, resolve))
  vi.spyOn(Dns, "lookup").mockImplementation(lookup as never)
  vi.spyOn(Dns.promises, "lookup").mockImplementation(promised as never)
  return () => vi.restoreAllMocks()
})

describe("a member whose name cannot be resolved", () => {
  it.live("does not delay the reconnection of two others", () =>
    Effect.gen(function* () {
      const { layer, lines } = yield* captureLog
      yield* Effect.gen(function* () {
        const site = yield* TcpTransport.make({
          ...anyPort,
          insecure: true,
          handshakeTimeout: 100
        }).pipe(Effect.provideService(ReconnectDelays, { redialMinMillis: 1, redialMaxMillis: 2 }))
        const first = yield* Scope.make()
        const { address } = yield* Effect.tap(TcpTransport.make(anyPort), (one) => openNode(one, b, {})).pipe(
          Scope.provide(first)
        )
        const node = yield* openNode(site, a, { b: `b.test:${portOf(address)}`, dead: "dead.test:1" })
        // By then the node has dialled the dead member more often than there are threads.
        for (let dials = 0; dials < 3; dials++) yield* logged(lines, /No connection with dead/)
        yield* Scope.close(first, Exit.void)

        const again = yield* Effect.flatMap(TcpTransport.make({ listen: address }), (one) =>
          openNode(one, b, {})
        )
        while (Queue.sizeUnsafe(again.received) === 0) {
          node.send(b, message(1))
          yield* Effect.sleep(1)
        }
      }).pipe(Effect.provide(layer), Effect.provideService(References.MinimumLogLevel, "Debug"))
    })
  )

  it.effect("is reported", () =>
    Effect.gen(function* () {
      const unknown = yield* Effect.forkChild(Effect.flip(Address.lookup("dead.test")), {
        startImmediately: true
      })
      yield* TestClock.adjust(1000)
      assert.include((yield* Fiber.join(unknown)).message, "no name server has answered for dead.test yet")
    })
  )

  it.effect.each(["without certificates", "with certificates"])(
    "is reached at its last known addresses %s",
    (security) =>
      Effect.gen(function* () {
        const files = authority.issue(yield* temporaryDirectory, { name: "a" })
        const options = security === "with certificates" ? { tls: files } : { insecure: true }
        const { address } = yield* TcpTransport.make({ ...anyPort, ...options })
        const host = `${security.replace(" ", "-")}.test`
        const target = yield* Effect.fromResult(Address.parse(`${host}:${portOf(address)}`))
        const dial = SecureSocket.dial(target, yield* makeSecurity(options))
        yield* dial
        hanging.add(host)
        const again = yield* Effect.forkChild(dial, { startImmediately: true })
        yield* TestClock.adjust(300)
        assert.strictEqual((yield* Fiber.join(again)).socket.remotePort, portOf(address))
      }).pipe(quietly)
  )
})
