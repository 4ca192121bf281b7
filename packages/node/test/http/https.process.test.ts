/**
 * Tests the node's HTTP port with TLS, where each client needs a certificate: which clients are served, what
 * a refused client is told, what is logged, and what happens when a certificate expires or is renewed.
 *
 * The sockets, TLS and the certificate files are real. There is no Raft node behind the port, but only a
 * handler that answers "welcome". Tests with `it.effect` advance the test clock to make the server or the
 * client read its certificate files again.
 */
import * as NodeFs from "node:fs"
import * as Http from "node:http"
import * as NodeHttps from "node:https"
import { connect as connectTls, TLSSocket } from "node:tls"
import { Authority, type Files, type CertificateOptions } from "@effect-raft/test-certificates/Authority"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as TestClock from "effect/testing/TestClock"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as NodeHttp from "../../src/NodeHttp.ts"
import * as Listener from "../support/Listener.ts"

/** The certificate authority (CA) that the server trusts. */
const authority = new Authority()
const hourMillis = 3_600_000

/** How often a server or a client reads its certificate files again (see `Credentials.ts`). */
const reloadMillis = 10_000

/** The validity of a certificate that expired an hour ago. */
const expiredValidity = { fromMillis: -2 * hourMillis, toMillis: -hourMillis }

/** Starts an HTTPS server with a certificate for "n1". It answers each request with "welcome". */
const start = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  /** Writes a certificate's files. Issuing the same name again replaces them, as a renewal does. */
  const issue = (wanted: CertificateOptions, signer = authority) => signer.issue(directory, wanted)

  const lines = yield* Queue.dropping<string>(1000)
  const logs = LogCapture.make({
    onEntry: ({ level, text }) => Queue.offerUnsafe(lines, `${level}: ${text}`)
  })
  /** Waits for the server's next log line that matches, and returns it as "Level: text". */
  const awaitLogLine = (pattern: RegExp) =>
    Effect.repeat(Queue.take(lines), { until: (line) => pattern.test(line) })

  let servedCount = 0
  const welcome = Effect.sync(() => {
    servedCount++
    return HttpServerResponse.text("welcome")
  })
  const server = yield* Effect.provide(Listener.make({ tls: issue({ name: "n1" }) }), logs.layer)
  yield* Effect.provide(server.serve(welcome), logs.layer)
  return {
    issue,
    awaitLogLine,
    port: server.port,
    /** How many requests have reached the handler. */
    servedCount: () => servedCount
  }
})

/**
 * The options of a client that presents the certificate in `files`, or none. It does not check the server's
 * certificate, so every refusal comes from the server.
 */
const clientOptions = (port: number, files: Files | undefined) => {
  const certificate = files && {
    cert: NodeFs.readFileSync(files.certFile),
    key: NodeFs.readFileSync(files.keyFile)
  }
  return { host: "127.0.0.1", port, rejectUnauthorized: false, ...certificate }
}

interface Answer {
  /** `undefined` if the connection has failed. `text` is then the message of its error. */
  readonly status: number | undefined
  readonly text: string
  /** The serial number of the server's certificate. */
  readonly serial?: string | undefined
}

/**
 * Sends a GET over a new connection. With `get: Http.get` it uses no TLS, and with `session` it offers to
 * resume that TLS session.
 */
const ask = (
  port: number,
  files: Files | undefined,
  { get = NodeHttps.get, session }: { readonly get?: typeof NodeHttps.get; readonly session?: Buffer } = {}
): Effect.Effect<Answer> =>
  Effect.callback((resume) => {
    const options = { ...clientOptions(port, files), agent: false, session }
    const request = get(options, (response) => {
      const { socket } = response
      const serial = socket instanceof TLSSocket ? socket.getPeerX509Certificate()?.serialNumber : undefined
      let text = ""
      response.setEncoding("utf8").on("data", (part: string) => {
        text += part
      })
      response.on("end", () => resume(Effect.succeed({ status: response.statusCode, text, serial })))
    })
    request.on("error", (error) => resume(Effect.succeed({ status: undefined, text: error.message })))
    return Effect.sync(() => request.destroy())
  })

describe("an HTTPS server", () => {
  it.live("serves a client whose certificate is signed by the trusted CA", () =>
    Effect.gen(function* () {
      const { issue, port, servedCount } = yield* start
      const { status, text } = yield* ask(port, issue({ name: "client" }))
      assert.deepStrictEqual([status, text, servedCount()], [200, "welcome", 1])
    })
  )

  const refusedClients = [
    { name: "no certificate", wanted: undefined, reason: /it presented no certificate/ },
    {
      name: "an expired certificate",
      wanted: { name: "late", ...expiredValidity },
      reason: /CN=late.* has expired/
    },
    {
      name: "a certificate from another CA",
      wanted: { name: "stranger" },
      signer: new Authority("another authority"),
      reason: /CN=stranger.* signed by an authority that this end does not trust: CN=another authority/
    }
  ]
  for (const { name, reason, signer, wanted } of refusedClients) {
    it.live(`refuses a client with ${name} without running its request, and tells it and the log why`, () =>
      Effect.gen(function* () {
        const { awaitLogLine, issue, port, servedCount } = yield* start
        const { status, text } = yield* ask(port, wanted && issue(wanted, signer))
        assert.strictEqual(status, 403)
        assert.match(text, /"error":"ClientRefused".*"outcome":"none"/)
        assert.match(text, reason)
        assert.match(yield* awaitLogLine(/^Warn: Refused a client at 127\.0\.0\.1: /), reason)
        assert.strictEqual(servedCount(), 0)
      })
    )
  }

  it.live("closes the connection of a client that sends plain HTTP, and logs why", () =>
    Effect.gen(function* () {
      const { awaitLogLine, port, servedCount } = yield* start
      const { status } = yield* ask(port, undefined, { get: Http.get })
      assert.isUndefined(status)
      yield* awaitLogLine(/^Warn: No TLS connection with .*: it uses http: on an https: port/)
      assert.strictEqual(servedCount(), 0)
    })
  )

  it.live("does not resume a TLS session, so a client must present its certificate on each connection", () =>
    Effect.gen(function* () {
      const { issue, port } = yield* start
      const options = clientOptions(port, issue({ name: "client" }))
      /** Makes a handshake with the certificate, and offers to resume the `earlier` session, if any. */
      const handshake = (earlier?: Buffer) =>
        Effect.callback<{ readonly isResumed: boolean; readonly session: Buffer }>((resume) => {
          const socket = connectTls({ ...options, session: earlier })
          socket.once("session", (session: Buffer) => {
            resume(Effect.succeed({ isResumed: socket.isSessionReused(), session }))
            socket.destroy()
          })
        })
      const { session } = yield* handshake()

      const withoutCertificate = yield* ask(port, undefined, { session })
      assert.strictEqual(withoutCertificate.status, 403)
      const withCertificate = yield* handshake(session)
      assert.isFalse(withCertificate.isResumed)
    })
  )

  it.effect("closes an open connection when the client's certificate expires", () =>
    Effect.gen(function* () {
      // Certificates have real dates, but the test clock would start in 1970.
      yield* TestClock.setTime(Date.now())
      const { issue, port } = yield* start

      // Connect with a certificate that is valid for another hour, and wait for the answer to one request.
      const socket = connectTls(clientOptions(port, issue({ name: "client", toMillis: hourMillis })))
      yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
      socket.write("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
      yield* Effect.callback<void>((resume) => {
        socket.on("error", () => undefined)
        socket.once("data", () => resume(Effect.void))
      })

      // The server looks for expired certificates after each reload of its files. Reading them takes real
      // time, so we let both clocks run. We give up after about ten real seconds, long before the server
      // would close the connection for being idle.
      yield* TestClock.adjust(2 * hourMillis)
      const triggerReload = Effect.andThen(
        TestClock.withLive(Effect.sleep(5)),
        TestClock.adjust(reloadMillis)
      )
      yield* Effect.repeat(triggerReload, { until: () => socket.destroyed, times: 2_000 })
      assert.isTrue(socket.destroyed)
    })
  )

  it.effect("presents its renewed certificate on new connections, and still requires one from clients", () =>
    Effect.gen(function* () {
      const { awaitLogLine, issue, port } = yield* start
      const client = issue({ name: "client" })
      const before = yield* ask(port, client)

      // Renew the server's certificate, and let the server reload its files.
      issue({ name: "n1" })
      yield* TestClock.adjust(reloadMillis)
      yield* awaitLogLine(/^Info: New connections use the renewed certificate \(OU=node, CN=n1/)

      const after = yield* ask(port, client)
      assert.strictEqual(after.status, 200)
      assert.notStrictEqual(after.serial, before.serial)
      assert.strictEqual((yield* ask(port, undefined)).status, 403)
    })
  )

  it.effect("serves a running `NodeHttp.layerClient` once its expired certificate has been renewed", () =>
    Effect.gen(function* () {
      const { issue, port } = yield* start
      const client = yield* Layer.build(NodeHttp.layerClient(issue({ name: "client", ...expiredValidity })))
      /** Sends a request, reads the whole response, and returns its status. */
      const requestStatus = HttpClient.get(`https://127.0.0.1:${port}`).pipe(
        Effect.flatMap((response) => Effect.as(response.text, response.status)),
        Effect.provideContext(client)
      )
      assert.strictEqual(yield* requestStatus, 403)

      // Renew the client's certificate. If the client is never served, the test times out.
      issue({ name: "client" })
      yield* Effect.repeat(Effect.andThen(TestClock.adjust(reloadMillis), requestStatus), {
        until: (status) => status === 200
      })
    })
  )
})
