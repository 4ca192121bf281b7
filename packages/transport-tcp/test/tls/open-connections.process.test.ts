/**
 * Certificates that become invalid while a connection is open. Nodes and native clients connect through
 * `SecureSocket`.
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
const root = new Authority()

/** A connection between a checking end with a certificate of `root`, and another end with these files. */
const connect = Effect.fnUntraced(function* (end: "accepting" | "dialling", other: TlsFiles) {
  yield* TestClock.setTime(Date.now())
  const own = root.issue(yield* temporaryDirectory, { name: "own" })
  const requested = Latch.makeUnsafe()
  const checking = yield* Effect.provideService(makeSecurity({ tls: own }), ReloadRequested, requested.await)
  const checked = yield* makeSecurity({ tls: other })
  const raw = Deferred.makeUnsafe<Net.Socket>()
  const server = yield* Effect.acquireRelease(
    Effect.callback<Net.Server>((resume) => {
      const server = Net.createServer((socket) => Deferred.doneUnsafe(raw, Effect.succeed(socket)))
      server.listen(0, "127.0.0.1", () => resume(Effect.succeed(server)))
    }),
    (server) => Effect.sync(() => server.close())
  )
  const target = Result.getOrThrow(
    Host.hostPortFromString(`127.0.0.1:${(server.address() as Net.AddressInfo).port}`)
  )
  const isAccepting = end === "accepting"
  const [accepted, dialled] = yield* Effect.all(
    [
      Effect.flatMap(Deferred.await(raw), (socket) =>
        SecureSocket.accept(socket, isAccepting ? checking : checked)
      ),
      SecureSocket.dial(target, isAccepting ? checked : checking)
    ],
    { concurrency: 2 }
  )
  const { proof, socket } = isAccepting ? accepted : dialled
  assert.isUndefined(proof.authorizationError)
  /**
   * Requests reloads for a moment of real time, and returns whether the checking end has closed the
   * connection.
   */
  const isClosedByReload = (times: number) =>
    TestClock.withLive(Effect.sleep(5)).pipe(
      Effect.andThen(requested.release),
      Effect.map(() => socket.destroyed),
      Effect.repeat({ until: (isClosed) => isClosed, times })
    )
  return { isClosedByReload, own }
})

describe.each(["accepting", "dialling"] as const)("the %s end closes an open connection", (end) => {
  it.effect.each([
    ["the other's certificate", root, hourMillis],
    [
      "an intermediate authority",
      new Authority("intermediate", root, { toMillis: hourMillis }),
      9 * hourMillis
    ]
  ] as const)("when %s expires, and not before", ([, signer, toMillis]) =>
    Effect.gen(function* () {
      const other = signer.issue(yield* temporaryDirectory, { name: "other", toMillis })
      const { isClosedByReload } = yield* connect(end, other)
      assert.isFalse(yield* isClosedByReload(10))
      yield* TestClock.adjust(2 * hourMillis)
      assert.isTrue(yield* isClosedByReload(2_000))
    })
  )

  it.effect(
    "when a requested reload finds that the other's authority was removed, not when one was added",
    () =>
      Effect.gen(function* () {
        const intermediate = new Authority("intermediate", root)
        const { isClosedByReload, own } = yield* connect(
          end,
          intermediate.issue(yield* temporaryDirectory, { name: "other" })
        )
        const { pem } = new Authority("next authority")
        NodeFs.appendFileSync(own.caFile, pem)
        assert.isFalse(yield* isClosedByReload(10))
        NodeFs.writeFileSync(own.caFile, pem)
        assert.isTrue(yield* isClosedByReload(2_000))
      })
  )
})
