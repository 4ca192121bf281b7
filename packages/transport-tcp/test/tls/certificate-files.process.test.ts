/**
 * Tests how a node treats its own TLS files: it checks them at the start, reloads them while it runs, and
 * warns before a certificate expires.
 *
 * The files, the transport and the sockets are real. `Sites.start` opens a node's transport without Raft, and
 * captures its log. `Authority` is a CA for tests, whose `fromMillis` and `toMillis` are relative to the real
 * time. Tests that wait for a reload use the `TestClock`.
 */
import { assert, describe, it } from "@effect/vitest"
import { Authority, unrelatedKey } from "@effect-raft/test-certificates/Authority"
import type { Files } from "@effect-raft/test-certificates/Authority"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as NodeFs from "node:fs"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import { dialTls } from "../support/DialTls.ts"
import { anyPort, captureLog, awaitLogLine, encodeHello } from "../support/Peers.ts"
import * as Sites from "../support/Sites.ts"

const authority = new Authority()

const hourMillis = 3_600_000
/** How often a node reads its TLS files again. See `Credentials.ts`. */
const reloadMillis = 10_000

/** What a reload may find in a file that is being replaced at that moment. */
const halfWritten = "half a certific"

/** Creates a temporary directory with valid TLS files for node a: `a.crt`, `a.key` and `a.ca.crt`. */
const makeFilesOfA = Effect.map(temporaryDirectory, (directory) => ({
  directory,
  tls: authority.issue(directory, { name: "a" })
}))

/** Starts a transport that must reject these files, and returns the message of its error. */
const rejection = (tls: Files): Effect.Effect<string, never, Scope.Scope> =>
  TcpTransport.make({ ...anyPort, tls }).pipe(
    Effect.flip,
    Effect.map((error) => error.message),
    Effect.orDie
  )

/** Opens a new connection, and returns the serial number of the certificate that the port presents. */
const serialAt = (address: string) =>
  Effect.map(dialTls(address), ({ socket }) => socket.getPeerX509Certificate()?.serialNumber)

describe("at the start", () => {
  it.live("unusable files prevent the start, and the error names the file and its problem", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* makeFilesOfA
      const missing = { ...tls, certFile: `${directory}/nowhere.crt` }
      assert.match(yield* rejection(missing), /nowhere\.crt cannot be read: ENOENT/)

      const keyAsCa = { ...tls, caFile: tls.keyFile }
      assert.match(yield* rejection(keyAsCa), /a\.key contains no certificate in PEM/)

      const certificateAsKey = { ...tls, keyFile: tls.certFile }
      assert.match(yield* rejection(certificateAsKey), /a\.crt contains no private key in PEM/)

      // `unrelatedKey` makes a valid key that belongs to no certificate.
      NodeFs.writeFileSync(tls.keyFile, unrelatedKey())
      assert.match(yield* rejection(tls), /a\.key is not the key of the certificate in .*a\.crt/)

      const expired = authority.issue(directory, { name: "old", fromMillis: -9999, toMillis: -999 })
      assert.match(yield* rejection(expired), /the certificate in .*old\.crt has expired: it was valid until/)
    })
  )

  it.live("on Deno even valid files prevent the start, and the error says why", () =>
    Effect.gen(function* () {
      const { tls } = yield* makeFilesOfA
      // This entry is how the library detects Deno.
      process.versions["deno"] = "2.9.6"
      yield* Effect.addFinalizer(() => Effect.sync(() => delete process.versions["deno"]))
      assert.match(yield* rejection(tls), /Deno, which accepts forged .* Node or Bun/)
    })
  )

  it.live("a certificate for another node prevents the start, and the error names both nodes", () =>
    Effect.gen(function* () {
      const { tls } = yield* makeFilesOfA
      const error = yield* Effect.flip(Sites.start("b", { tls }))
      assert.match(
        error.message,
        /this is node b, but the certificate in .*a\.crt names OU=node, CN=a.* must be b/
      )
    })
  )

  it.live("a certificate for servers only prevents the start", () =>
    Effect.gen(function* () {
      const { directory } = yield* makeFilesOfA
      const tls = authority.issue(directory, { name: "a", usages: ["serverAuth"] })
      const error = yield* Effect.flip(Sites.start("a", { tls }))
      assert.match(
        error.message,
        /a\.crt may not be used for both ends .* must include serverAuth and clientAuth/
      )
    })
  )
})

describe("when the files change", () => {
  it.effect("new connections use the renewed files, but only once they are complete and fit together", () =>
    Effect.gen(function* () {
      const { directory, tls } = yield* makeFilesOfA
      const { address, lines } = yield* Sites.start("a", { tls })
      const originalSerial = yield* serialAt(address)

      // The certificate is only half written.
      NodeFs.writeFileSync(tls.certFile, halfWritten)
      yield* TestClock.adjust(reloadMillis)
      yield* awaitLogLine(
        lines,
        /^Warn: .*a\.crt contains no certificate.*the previous certificate stays in use/
      )
      assert.strictEqual(yield* serialAt(address), originalSerial)

      // The new certificate is complete, but the key does not belong to it.
      NodeFs.writeFileSync(tls.certFile, authority.sign({ name: "a" }))
      NodeFs.writeFileSync(tls.keyFile, unrelatedKey())
      yield* TestClock.adjust(reloadMillis)
      yield* awaitLogLine(lines, /^Warn: .*a\.key is not the key of .*the previous certificate stays in use/)
      assert.strictEqual(yield* serialAt(address), originalSerial)

      // `issue` overwrites all three files with valid ones.
      authority.issue(directory, { name: "a" })
      yield* TestClock.adjust(reloadMillis)
      yield* awaitLogLine(lines, /^Info: New connections use the renewed certificate \(OU=node, CN=a/)
      assert.notStrictEqual(yield* serialAt(address), originalSerial)
    })
  )

  it.effect.each([
    { appended: "a CA", prefix: "" },
    { appended: "a CA after a line of text", prefix: "subject=CN=new\n" },
    { appended: "a CA after a byte order mark", prefix: "\uFEFF" }
  ])("appending $appended to a file without a final line feed makes the node trust both CAs", ({ prefix }) =>
    Effect.gen(function* () {
      const { directory, tls } = yield* makeFilesOfA
      NodeFs.writeFileSync(tls.caFile, authority.pem.trim())
      const { address, lines } = yield* Sites.start("a", { tls })

      const newAuthority = new Authority("new")
      NodeFs.appendFileSync(tls.caFile, prefix + newAuthority.pem)
      yield* TestClock.adjust(reloadMillis)
      yield* awaitLogLine(lines, /^Info: New connections use the renewed certificate/)

      for (const issuer of [authority, newAuthority]) {
        // The caller claims to be node b. The node compares the names only if it trusts the CA.
        const caller = yield* dialTls(address, issuer.issue(directory, { name: "c" }))
        caller.socket.write(encodeHello())
        assert.include((yield* caller.closed).toString("latin1"), "its certificate is not for node b")
      }
    })
  )

  const unsuitableRenewals = [
    {
      name: "for another node",
      certificate: { name: "b" },
      problem:
        /^Error: this is node a, but the certificate in .*a\.crt names OU=node, CN=b.*the previous certificate stays/
    },
    {
      name: "for clients only",
      certificate: { name: "a", usages: ["clientAuth"] },
      problem: /^Error: .*a\.crt may not be used for both ends .*the previous certificate stays/
    }
  ] as const
  for (const { certificate, name, problem } of unsuitableRenewals) {
    it.effect(`a new certificate ${name} is logged as an error, and the previous one stays in use`, () =>
      Effect.gen(function* () {
        const { directory, tls } = yield* makeFilesOfA
        const { address, lines } = yield* Sites.start("a", { tls })
        const originalSerial = yield* serialAt(address)

        NodeFs.writeFileSync(tls.certFile, authority.sign(certificate))
        yield* TestClock.adjust(reloadMillis)
        yield* awaitLogLine(lines, problem)
        assert.strictEqual(yield* serialAt(address), originalSerial)

        // A suitable certificate is still accepted afterwards.
        authority.issue(directory, { name: "a" })
        yield* TestClock.adjust(reloadMillis)
        yield* awaitLogLine(lines, /^Info: New connections use the renewed certificate \(OU=node, CN=a/)
      })
    )
  }

  // A port whose own certificate has no role gives full access to callers without a role. A renewal must not
  // allow that by accident.
  it.effect.each(["node", "writer"])(
    "a certificate without a role does not replace one with the role %s",
    (role) =>
      Effect.gen(function* () {
        const { directory } = yield* makeFilesOfA
        const tls = authority.issue(directory, { name: "a", role })
        const { layer, lines } = yield* captureLog
        // No node is opened on this transport, because a node would not start with the role writer.
        const { address } = yield* Effect.provide(TcpTransport.make({ ...anyPort, tls }), layer)
        const originalSerial = yield* serialAt(address)

        NodeFs.writeFileSync(tls.certFile, authority.sign({ name: "a", role: null }))
        yield* TestClock.adjust(reloadMillis)
        yield* awaitLogLine(lines, /^Error: .*a\.crt has no role.*the previous certificate stays/)
        assert.strictEqual(yield* serialAt(address), originalSerial)
      })
  )
})

// The warnings begin when less than 30 days and less than a third of a certificate's lifetime are left.
describe("when a certificate expires soon", () => {
  it.live.each(["certFile", "caFile"] as const)(
    "an intermediate CA in the %s is named in a warning, and the file's metric shows the time that it has left",
    (fileOption) =>
      Effect.gen(function* () {
        const { tls } = yield* makeFilesOfA
        const file = tls[fileOption]
        // It has an hour left, while the other certificate in the file has a day.
        const intermediate = new Authority("intermediate", authority, {
          fromMillis: -700 * hourMillis,
          toMillis: hourMillis
        })
        NodeFs.appendFileSync(file, intermediate.pem)
        const { lines } = yield* Sites.start("a", { tls })

        const secondsLeft = (yield* Metric.snapshot).find(({ attributes }) => attributes?.["file"] === file)
        assert(secondsLeft?.type === "Gauge")
        assert.isAtMost(Number(secondsLeft.state.value), 3_600)
        yield* awaitLogLine(lines, /^Warn: The certificate in .* is valid until .*CN=intermediate/)
      })
  )

  /** The warning about node a's own certificate. The common name tells it from the one about `a.ca.crt`. */
  const expiryWarning = /^Warn: The certificate in .*a\.crt is valid until .*\(OU=node, CN=a,/

  /**
   * Starts node a with a certificate that has 300 of its 1,000 hours left, and waits for the first warning.
   */
  const startAndAwaitWarning = Effect.gen(function* () {
    const { directory } = yield* makeFilesOfA
    yield* TestClock.setTime(Date.now())
    const tls = authority.issue(directory, {
      name: "a",
      fromMillis: -700 * hourMillis,
      toMillis: 300 * hourMillis
    })
    const { address, lines } = yield* Sites.start("a", { tls })
    yield* awaitLogLine(lines, expiryWarning)
    return { address, directory, lines, tls }
  })

  // The next two tests damage the file to see when a reload is over: it logs "stays in use" after any warning
  // about the expiry.
  it.effect("the warning at the start is repeated on a later day, but not at the next reload", () =>
    Effect.gen(function* () {
      const { lines, tls } = yield* startAndAwaitWarning

      NodeFs.writeFileSync(tls.certFile, halfWritten)
      yield* TestClock.adjust(reloadMillis)
      assert.match(yield* awaitLogLine(lines, /is valid until|stays in use/), /stays in use/)

      // Reading the files takes real time, so we keep advancing the clock until the warning has come.
      yield* Effect.raceFirst(awaitLogLine(lines, expiryWarning), Effect.forever(TestClock.adjust("1 day")))
    })
  )

  it.effect("the warnings end once the certificate is renewed", () =>
    Effect.gen(function* () {
      const { address, directory, lines, tls } = yield* startAndAwaitWarning
      const originalSerial = yield* serialAt(address)

      authority.issue(directory, { name: "a", toMillis: 100 * 24 * hourMillis })
      yield* TestClock.adjust(reloadMillis)
      yield* awaitLogLine(lines, /^Info: New connections use the renewed certificate/)
      assert.notStrictEqual(yield* serialAt(address), originalSerial)

      // Two days later, the next warning about the old certificate would be due.
      NodeFs.writeFileSync(tls.certFile, halfWritten)
      yield* TestClock.adjust("2 days")
      assert.match(
        yield* awaitLogLine(lines, /is valid until .*\(OU=node, CN=a,|stays in use/),
        /stays in use/
      )
    })
  )
})
