/**
 * Dialling a host name with `SecureSocket.dial`: the name's addresses are tried in turn, and TLS sends the
 * name to the server (SNI). The DNS lookup is mocked. Sockets and TLS are real, unless a test says
 * otherwise.
 */
import Dns from "node:dns"
import { once } from "node:events"
import { readFileSync } from "node:fs"
import * as Net from "node:net"
import * as Tls from "node:tls"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { afterEach, assert, describe, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { constVoid } from "effect/Function"
import * as Latch from "effect/Latch"
import * as TestClock from "effect/testing/TestClock"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as Address from "../../src/internal/net/Address.ts"
import { makeSecurity } from "../../src/internal/tls/Security.ts"
import * as SecureSocket from "../../src/internal/tls/SecureSocket.ts"

const authority = new Authority()
const issueCertificate = Effect.map(temporaryDirectory, (directory) =>
  authority.issue(directory, { name: "a" })
)

/** TCP can't connect to a multicast address, and the kernel says so at once. */
const unroutable = "224.0.0.1"

/** The time that the last address of a host gets to accept the connection. */
const connectTimeoutMillis = 100

afterEach(() => {
  vi.restoreAllMocks()
})

/** Dials `endpoint` (`host:port`), while DNS resolves every host name to `addresses`. */
const dial = Effect.fnUntraced(function* (
  endpoint: string,
  addresses: ReadonlyArray<string>,
  usesTls = true
) {
  vi.spyOn(Dns.promises, "lookup").mockResolvedValue(
    addresses.map((address) => ({ address, family: 4 })) as never
  )
  const security = yield* makeSecurity(usesTls ? { tls: yield* issueCertificate } : { insecure: true })
  const target = yield* Effect.orDie(Effect.fromResult(Address.parse(endpoint)))
  return yield* SecureSocket.dial(target, security, connectTimeoutMillis)
})

// SNI allows neither a trailing dot nor an IP address.
it.effect.each([
  { host: "n1.test", expected: ["n1.test"] },
  { host: "n1.test.", expected: ["n1.test"] },
  { host: "127.0.0.1", expected: [] }
])("a TLS dial to $host sends the server names $expected", ({ expected, host }) =>
  Effect.gen(function* () {
    const { certFile, keyFile } = yield* issueCertificate
    const names: Array<string> = []
    const server = Tls.createServer({
      cert: readFileSync(certFile),
      key: readFileSync(keyFile),
      SNICallback: (name, proceed) => {
        names.push(name)
        proceed(null)
      }
    }).on("secureConnection", (socket) => socket.on("error", constVoid).resume())
    yield* Effect.addFinalizer(() => Effect.promise(() => once(server.close(), "close")))
    yield* Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening"))
    const { port } = server.address() as Net.AddressInfo

    // A host name's first address fails, so Node must send the name on its second attempt too.
    yield* dial(`${host}:${port}`, [unroutable, "127.0.0.1"])
    assert.deepStrictEqual(names, expected)
  })
)

describe.each([false, true])("with TLS: %s", (usesTls) => {
  it.effect.each([{ addresses: [unroutable] }, { addresses: [unroutable, "127.0.0.1"] }])(
    "a dial that fails at $addresses gives the reason for each address",
    ({ addresses }) =>
      Effect.gen(function* () {
        // Nothing listens at port 1.
        const { message } = yield* Effect.flip(dial("failing.test:1", addresses, usesTls))
        for (const address of addresses) assert.match(message, new RegExp(`connect E[A-Z]+ ${address}:1`))
      })
  )

  it.effect("a dial to silent addresses lasts until the last one has had the whole timeout", () =>
    Effect.gen(function* () {
      const hasBegun = yield* Latch.make()
      // Loopback always answers, so this socket only pretends to send its SYN.
      vi.spyOn(Net.Socket.prototype, "connect").mockImplementation(function (this: Net.Socket) {
        setImmediate(() => hasBegun.openUnsafe())
        return Object.assign(this, { connecting: true })
      })
      const dialling = yield* dial("silent.test:1", ["10.0.0.1", "10.0.0.2", "10.0.0.3"], usesTls).pipe(
        Effect.flip,
        Effect.forkChild
      )
      yield* hasBegun.await

      // Node gives each of the first two addresses a fixed time before it tries the next.
      const totalMillis = 2 * Net.getDefaultAutoSelectFamilyAttemptTimeout() + connectTimeoutMillis
      yield* TestClock.adjust(totalMillis - 1)
      assert.isUndefined(dialling.pollUnsafe())
      yield* TestClock.adjust(totalMillis)
      assert.include((yield* Fiber.join(dialling)).message, `did not answer within ${totalMillis} ms`)
    })
  )
})

// Older versions of Node crash if a dial fails while `tls.connect` is still setting up its socket.
it("`lookupFrom` answers asynchronously, although it already has the addresses", async () => {
  const callback = vi.fn<() => void>()
  Address.lookupFrom([{ address: unroutable, family: 4 }])("n1.test", { all: true }, callback)
  assert.lengthOf(callback.mock.calls, 0)
  await vi.waitFor(() => assert.lengthOf(callback.mock.calls, 1))
})
