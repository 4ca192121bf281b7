/**
 * Tests that an open TLS connection is closed once the other end's certificate is no longer trusted. An end
 * checks that after each reload of its own TLS files.
 *
 * The tests use `SecureSocket` over real sockets, which is how both nodes and native clients connect. The
 * _checking_ end is the one under test, and the _other_ end has the certificate that loses its trust. Expiry
 * is judged by the `TestClock`.
 */
import * as NodeFs from "node:fs"
import * as Net from "node:net"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import type { TlsFiles } from "../../src/internal/tls/CredentialFiles.ts"
import { ReloadRequested } from "../../src/internal/tls/Credentials.ts"
import { makeSecurity } from "../../src/internal/tls/Security.ts"
import * as SecureSocket from "../../src/internal/tls/SecureSocket.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Host from "effect/net/Host"
import * as Result from "effect/Result"
import * as TestClock from "effect/testing/TestClock"

const hourMillis = 3_600_000
/** The CA that the checking end trusts at first. */
const root = new Authority()

/**
 * How many reloads a test requests. A few must leave a trusted connection open. The large number is only a
 * limit for a slow host, because the requests end as soon as the connection is closed.
 */
const fewReloads = 10
const manyReloads = 2_000

/** Listens on a free port. `firstSocket` waits for the first connection. */
const listen = Effect.gen(function* () {
  const firstSocket = Deferred.makeUnsafe<Net.Socket>()
  const server = yield* Effect.acquireRelease(
    Effect.callback<Net.Server>((resume) => {
      const server = Net.createServer((socket) => Deferred.doneUnsafe(firstSocket, Effect.succeed(socket)))
      server.listen(0, "127.0.0.1", () => resume(Effect.succeed(server)))
    }),
    (server) => Effect.sync(() => server.close())
  )
  const target = Result.getOrThrow(
    Host.hostPortFromString(`127.0.0.1:${(server.address() as Net.AddressInfo).port}`)
  )
  return { target, firstSocket: Deferred.await(firstSocket) }
})

/** Opens a connection on which the checking end is the one named by `end`, and the other has `otherFiles`. */
const connect = Effect.fnUntraced(function* (end: "accepting" | "dialling", otherFiles: TlsFiles) {
  // The dates in the certificates are relative to the real time.
  yield* TestClock.setTime(Date.now())
  const ownFiles = root.issue(yield* temporaryDirectory, { name: "own" })
  const reloadRequested = Latch.makeUnsafe()
  const checking = yield* Effect.provideService(
    makeSecurity({ tls: ownFiles }),
    ReloadRequested,
    reloadRequested.await
  )
  const other = yield* makeSecurity({ tls: otherFiles })

  const { firstSocket, target } = yield* listen
  const isAccepting = end === "accepting"
  const [accepted, dialled] = yield* Effect.all(
    [
      Effect.flatMap(firstSocket, (socket) => SecureSocket.accept(socket, isAccepting ? checking : other)),
      SecureSocket.dial(target, isAccepting ? other : checking)
    ],
    { concurrency: 2 }
  )
  const { proof, socket } = isAccepting ? accepted : dialled
  assert.isUndefined(proof.authorizationError)

  /**
   * Requests a reload, and repeats that up to `times` times, 5 ms of real time apart. Returns whether the
   * checking end has closed the connection.
   */
  const isClosedByReload = (times: number) =>
    TestClock.withLive(Effect.sleep(5)).pipe(
      Effect.andThen(reloadRequested.release),
      Effect.map(() => socket.destroyed),
      Effect.repeat({ until: (isClosed) => isClosed, times })
    )
  return { isClosedByReload, ownFiles }
})

describe.each(["accepting", "dialling"] as const)("the %s end closes an open connection", (end) => {
  // In both cases, one certificate of the other end's chain expires in an hour.
  const expiries = [
    { expiring: "the other end's certificate", issuer: root, toMillis: hourMillis },
    {
      expiring: "the other end's intermediate CA",
      issuer: new Authority("intermediate", root, { toMillis: hourMillis }),
      toMillis: 9 * hourMillis
    }
  ]
  for (const { expiring, issuer, toMillis } of expiries) {
    it.effect(`when ${expiring} has expired, and not before`, () =>
      Effect.gen(function* () {
        const otherFiles = issuer.issue(yield* temporaryDirectory, { name: "other", toMillis })
        const { isClosedByReload } = yield* connect(end, otherFiles)
        assert.isFalse(yield* isClosedByReload(fewReloads))

        yield* TestClock.adjust(2 * hourMillis)
        assert.isTrue(yield* isClosedByReload(manyReloads))
      })
    )
  }

  it.effect(
    "when the other end's root CA is removed from the CA file, but not when a second CA is added",
    () =>
      Effect.gen(function* () {
        const intermediate = new Authority("intermediate", root)
        const otherFiles = intermediate.issue(yield* temporaryDirectory, { name: "other" })
        const { isClosedByReload, ownFiles } = yield* connect(end, otherFiles)
        const nextRoot = new Authority("next authority")

        // The checking end trusts both root CAs.
        NodeFs.appendFileSync(ownFiles.caFile, nextRoot.pem)
        assert.isFalse(yield* isClosedByReload(fewReloads))

        // It trusts only the new one.
        NodeFs.writeFileSync(ownFiles.caFile, nextRoot.pem)
        assert.isTrue(yield* isClosedByReload(manyReloads))
      })
  )
})
