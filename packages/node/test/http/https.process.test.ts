/**
 * HTTPS for clients with a certificate: which clients are served, and the errors that refused clients get and
 * the log has.
 */
import * as NodeFs from "node:fs"
import * as Http from "node:http"
import * as NodeHttps from "node:https"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import { connect as connectTls, TLSSocket } from "node:tls"
import { Authority, type Files, type Wanted } from "@effect-raft/test-certificates/Authority"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Queue from "effect/Queue"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as TestClock from "effect/testing/TestClock"
import * as NodeHttp from "../../src/NodeHttp.ts"
import * as Listener from "../support/Listener.ts"

const authority = new Authority()
const hourMillis = 3_600_000

/** A server that answers "welcome", what it logs, and certificates for its clients. */
const start = Effect.gen(function* () {
  const directory = yield* Effect.acquireRelease(
    Effect.sync(() => NodeFs.mkdtempSync(NodePath.join(NodeOs.tmpdir(), "effect-raft-https-"))),
    (directory) => Effect.sync(() => NodeFs.rmSync(directory, { recursive: true }))
  )
  const lines = yield* Queue.dropping<string>(1000)
  const log = Logger.layer([
    Logger.make(({ logLevel, message }) => Queue.offerUnsafe(lines, `${logLevel}: ${String(message)}`))
  ])
  const issue = (wanted: Wanted, signer = authority) => signer.issue(directory, wanted)
  const files = issue({ name: "n1" })
  const server = yield* Effect.provide(Listener.make({ tls: files }), log)
  let served = 0
  yield* server
    .serve(
      Effect.sync(() => {
        served++
        return HttpServerResponse.text("welcome")
      })
    )
    .pipe(Effect.provide(log))
  const logged = (pattern: RegExp) =>
    Effect.repeat(Queue.take(lines), { until: (line) => pattern.test(line) })
  return { issue, logged, port: server.port, served: () => served }
})

interface Answer {
  readonly status: number | undefined
  readonly text: string
  /** The serial number of the server's certificate. */
  readonly serial?: string | undefined
}

/** One request over a connection of its own. */
const ask = (
  port: number,
  files: Files | undefined,
  { request = NodeHttps.get } = {}
): Effect.Effect<Answer> =>
  Effect.callback((resume) => {
    const certificate = files && {
      cert: NodeFs.readFileSync(files.certFile),
      key: NodeFs.readFileSync(files.keyFile)
    }
    const asked = request(
      { host: "127.0.0.1", port, agent: false, rejectUnauthorized: false, ...certificate },
      (response) => {
        const { socket } = response
        const serial = socket instanceof TLSSocket ? socket.getPeerX509Certificate()?.serialNumber : undefined
        let text = ""
        response.setEncoding("utf8").on("data", (part: string) => (text += part))
        response.on("end", () => resume(Effect.succeed({ status: response.statusCode, text, serial })))
      }
    )
    asked.on("error", (error) => resume(Effect.succeed({ status: undefined, text: error.message })))
    return Effect.sync(() => asked.destroy())
  })

describe("an HTTPS server", () => {
  it.live("serves a client with a certificate of the authority", () =>
    Effect.gen(function* () {
      const { issue, port, served } = yield* start
      const { status, text } = yield* ask(port, issue({ name: "client" }))
      assert.deepStrictEqual([status, text, served()], [200, "welcome", 1])
    })
  )

  const refused = [
    { name: "no certificate", wanted: undefined, reason: /it presented no certificate/ },
    {
      name: "an expired certificate",
      wanted: { name: "late", fromMillis: -2 * hourMillis, toMillis: -hourMillis },
      reason: /CN=late.* has expired/
    },
    {
      name: "a certificate of another authority",
      wanted: { name: "stranger" },
      signer: new Authority("another authority"),
      reason: /CN=stranger.* signed by an authority that this end does not trust: CN=another authority/
    }
  ]
  for (const { name, reason, signer, wanted } of refused) {
    it.live(`answers a client with ${name} with the reason, logs it, and does not run its request`, () =>
      Effect.gen(function* () {
        const { issue, logged, port, served } = yield* start
        const { status, text } = yield* ask(port, wanted && issue(wanted, signer))
        assert.strictEqual(status, 403)
        assert.match(text, /"error":"ClientRefused".*"outcome":"none"/)
        assert.match(text, reason)
        assert.match(yield* logged(/^Warn: Refused a client at 127\.0\.0\.1: /), reason)
        assert.strictEqual(served(), 0)
      })
    )
  }

  it.live("closes a connection in plain text, and logs why", () =>
    Effect.gen(function* () {
      const { logged, port, served } = yield* start
      assert.isUndefined((yield* ask(port, undefined, { request: Http.get })).status)
      yield* logged(/^Warn: No TLS connection with .*: it uses http: on an https: port/)
      assert.strictEqual(served(), 0)
    })
  )

  it.live("checks the certificate of each connection, also of a client that resumes an earlier one", () =>
    Effect.gen(function* () {
      const { issue, port } = yield* start
      const files = issue({ name: "client" })
      const certificate = {
        cert: NodeFs.readFileSync(files.certFile),
        key: NodeFs.readFileSync(files.keyFile)
      }
      const connect = (session?: Buffer) =>
        Effect.callback<{ readonly isResumed: boolean; readonly session: Buffer }>((resume) => {
          const options = { host: "127.0.0.1", port, rejectUnauthorized: false, ...certificate }
          const socket = connectTls({ ...options, ...(session === undefined ? {} : { session }) })
          socket.once("session", (session: Buffer) => {
            resume(Effect.succeed({ isResumed: socket.isSessionReused(), session }))
            socket.destroy()
          })
        })
      const { session } = yield* connect()
      assert.isFalse((yield* connect(session)).isResumed)
    })
  )

  it.effect("closes an open connection when the client's certificate expires", () =>
    Effect.gen(function* () {
      yield* TestClock.setTime(Date.now())
      const { issue, port } = yield* start
      const files = issue({ name: "client", toMillis: hourMillis })
      const certificate = {
        cert: NodeFs.readFileSync(files.certFile),
        key: NodeFs.readFileSync(files.keyFile)
      }
      const socket = connectTls({ host: "127.0.0.1", port, rejectUnauthorized: false, ...certificate })
      yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
      socket.write("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
      yield* Effect.callback<void>(
        (resume) => void socket.on("error", () => undefined).once("data", () => resume(Effect.void))
      )
      yield* TestClock.adjust(2 * hourMillis)
      // Sooner than the timeouts of an idle connection.
      yield* Effect.repeat(Effect.andThen(TestClock.withLive(Effect.sleep(5)), TestClock.adjust(10_000)), {
        until: () => socket.destroyed,
        times: 2_000
      })
      assert.isTrue(socket.destroyed)
    })
  )

  it.effect("uses a renewed certificate for new connections", () =>
    Effect.gen(function* () {
      const { issue, logged, port } = yield* start
      const client = issue({ name: "client" })
      const { serial } = yield* ask(port, client)
      issue({ name: "n1" })
      yield* TestClock.adjust(10_000)
      yield* logged(/^Info: New connections use the renewed certificate \(CN=n1/)
      const after = yield* ask(port, client)
      assert.strictEqual(after.status, 200)
      assert.notStrictEqual(after.serial, serial)
      assert.strictEqual((yield* ask(port, undefined)).status, 403)
    })
  )

  it.effect("serves a running client again after its expired certificate was renewed", () =>
    Effect.gen(function* () {
      const { issue, port } = yield* start
      const expired = issue({ name: "client", fromMillis: -2 * hourMillis, toMillis: -hourMillis })
      const client = yield* Layer.build(NodeHttp.layerClient(expired))
      const status = HttpClient.get(`https://127.0.0.1:${port}`).pipe(
        Effect.flatMap((response) => Effect.as(response.text, response.status)),
        Effect.provideContext(client)
      )
      assert.strictEqual(yield* status, 403)
      issue({ name: "client" })
      yield* Effect.repeat(Effect.andThen(TestClock.adjust(10_000), status), {
        until: (status) => status === 200
      })
    })
  )
})
