/** A node checks its certificate files at the start, and uses renewed ones. */
import { assert, describe, it } from "@effect/vitest"
import { Authority, strangeKey } from "@effect-raft/test-certificates/Authority"
import type { Files } from "@effect-raft/test-certificates/Authority"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as NodeFs from "node:fs"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import { dialTls } from "../support/DialTls.ts"
import { anyPort, captureLog, logged } from "../support/Peers.ts"
import * as Sites from "../support/Sites.ts"

const authority = new Authority()

/** Valid files for node a. */
const good = Effect.map(temporaryDirectory, (directory) => ({
  directory,
  tls: authority.issue(directory, { name: "a" })
}))

describe("certificate files", () => {
  const rejection = (tls: Files): Effect.Effect<string, never, Scope.Scope> =>
    TcpTransport.make({ ...anyPort, tls }).pipe(
      Effect.flip,
      Effect.map((error) => error.message),
      Effect.orDie
    )

  it.live("unusable files prevent the start, and the error names them", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* good
      const missing = { ...tls, certFile: `${directory}/nowhere.crt` }
      assert.match(yield* rejection(missing), /nowhere\.crt cannot be read: ENOENT/)
      const noCertificate = { ...tls, caFile: tls.keyFile }
      assert.match(yield* rejection(noCertificate), /a\.key contains no certificate in PEM/)
      const noKey = { ...tls, keyFile: tls.certFile }
      assert.match(yield* rejection(noKey), /a\.crt contains no private key in PEM/)
      NodeFs.writeFileSync(tls.keyFile, strangeKey())
      assert.match(yield* rejection(tls), /a\.key is not the key of the certificate in .*a\.crt/)
      const old = authority.issue(directory, { name: "old", fromMillis: -9999, toMillis: -999 })
      assert.match(yield* rejection(old), /the certificate in .*old\.crt has expired: it was valid until/)
    })
  )

  it.live("on Deno even valid files prevent the start, and the error says why", () =>
    Effect.gen(function* () {
      const { tls } = yield* good
      process.versions["deno"] = "2.9.6"
      yield* Effect.addFinalizer(() => Effect.sync(() => delete process.versions["deno"]))
      assert.match(yield* rejection(tls), /Deno, which accepts forged .* Node or Bun/)
    })
  )

  it.live("a certificate for another node prevents the start, and the error names both nodes", () =>
    Effect.gen(function* () {
      const { tls } = yield* good
      const error = yield* Effect.flip(Sites.start("b", { tls }))
      assert.match(error.message, /this is node b, but the certificate in .*a\.crt names CN=a.* must be b/)
    })
  )

  it.live("a certificate for servers only prevents the start", () =>
    Effect.gen(function* () {
      const { directory } = yield* good
      const tls = authority.issue(directory, { name: "a", usages: ["serverAuth"] })
      const error = yield* Effect.flip(Sites.start("a", { tls }))
      assert.match(
        error.message,
        /a\.crt may not be used for both ends .* must include serverAuth and clientAuth/
      )
    })
  )

  it.effect("new connections use renewed files, unless they do not fit together", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* good
      const one = yield* Sites.start("a", { tls })
      const serialOf = Effect.map(
        dialTls(one.address),
        ({ socket }) => socket.getPeerX509Certificate()?.serialNumber
      )
      const before = yield* serialOf
      NodeFs.writeFileSync(tls.certFile, "half a certific")
      yield* TestClock.adjust(10_000)
      yield* logged(
        one.lines,
        /^Warn: .*a\.crt contains no certificate.*the previous certificate stays in use/
      )
      assert.strictEqual(yield* serialOf, before)
      authority.issue(directory, { name: "a" })
      yield* TestClock.adjust(10_000)
      yield* logged(one.lines, /^Info: New connections use the renewed certificate \(CN=a/)
      assert.notStrictEqual(yield* serialOf, before)
    })
  )

  for (const { name, problem, wanted } of [
    {
      name: "of another node",
      wanted: { name: "b" },
      problem:
        /^Error: this is node a, but the certificate in .*a\.crt names CN=b.*the previous certificate stays/
    },
    {
      name: "for one end of a connection only",
      wanted: { name: "a", usages: ["clientAuth"] },
      problem: /^Error: .*a\.crt may not be used for both ends .*the previous certificate stays/
    }
  ] as const)
    it.effect(`a renewed certificate ${name} is an error, and the previous one stays in use`, () =>
      Effect.gen(function* () {
        const { directory, tls } = yield* good
        const one = yield* Sites.start("a", { tls })
        const serialOf = Effect.map(
          dialTls(one.address),
          ({ socket }) => socket.getPeerX509Certificate()?.serialNumber
        )
        const before = yield* serialOf
        NodeFs.writeFileSync(tls.certFile, authority.sign(wanted))
        yield* TestClock.adjust(10_000)
        yield* logged(one.lines, problem)
        assert.strictEqual(yield* serialOf, before)
        authority.issue(directory, { name: "a" })
        yield* TestClock.adjust(10_000)
        yield* logged(one.lines, /^Info: New connections use the renewed certificate \(CN=a/)
      })
    )

  it.effect.each(["node", "writer"])("a certificate without a role does not replace that of a %s", (role) =>
    Effect.gen(function* () {
      const { directory } = yield* good
      const tls = authority.issue(directory, { name: "a", role })
      const { layer, lines } = yield* captureLog
      yield* Effect.provide(TcpTransport.make({ ...anyPort, tls }), layer)
      NodeFs.writeFileSync(tls.certFile, authority.sign({ name: "a" }))
      yield* TestClock.adjust(10_000)
      yield* logged(lines, /^Error: .*a\.crt has no role.*the previous certificate stays/)
    })
  )

  it.live.each(["certFile", "caFile"] as const)(
    "an intermediate authority in the %s that expires soon is named in a warning and in the metric",
    (name) =>
      Effect.gen(function* () {
        const { tls } = yield* good
        const hour = 3_600_000
        const intermediate = new Authority("intermediate", authority, {
          fromMillis: -700 * hour,
          toMillis: hour
        })
        NodeFs.appendFileSync(tls[name], intermediate.pem)
        const { lines } = yield* Sites.start("a", { tls })
        const metric = (yield* Metric.snapshot).find(({ attributes }) => attributes?.["file"] === tls[name])
        assert(metric?.type === "Gauge")
        assert.isAtMost(Number(metric.state.value), 3_600)
        yield* logged(lines, /^Warn: The certificate in .* is valid until .*CN=intermediate/)
      })
  )

  it.effect(
    "a certificate that expires soon causes a warning at the start, and each day until it is renewed",
    () =>
      Effect.gen(function* () {
        const { directory } = yield* good
        yield* TestClock.setTime(Date.now())
        const hour = 3_600_000
        const tls = authority.issue(directory, { name: "a", fromMillis: -700 * hour, toMillis: 300 * hour })
        const { lines } = yield* Sites.start("a", { tls })
        const warning = /^Warn: The certificate in .*a\.crt is valid until/
        yield* logged(lines, warning)
        NodeFs.writeFileSync(tls.certFile, "half a certific")
        yield* TestClock.adjust("10 seconds")
        assert.match(yield* logged(lines, /is valid until|stays in use/), /stays in use/)
        yield* Effect.raceFirst(logged(lines, warning), Effect.forever(TestClock.adjust("1 day")))
      })
  )
})
