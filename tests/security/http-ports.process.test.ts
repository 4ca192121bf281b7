/**
 * Runs the same attacks against each port that speaks HTTP/1: too many pipelined requests, huge headers, and
 * bodies that arrive too slowly. The servers and sockets are real, and time is virtual. The requests are raw
 * text, because an HTTP client would not send them.
 *
 * The ports get their limits from `HttpRequests.ts` and `HttpUploads.ts` in `transport-tcp`.
 */
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import { EtcdServer } from "@effect-raft/etcd"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { Authority, type Files } from "@effect-raft/test-certificates/Authority"
import { WebServer } from "@effect-raft/web"
import { describe, expect, it } from "@effect/vitest"
import { Context, Deferred, Effect, Layer } from "effect"
import { HttpServer, HttpServerRequest, HttpServerResponse } from "effect/http"
import * as TestClock from "effect/testing/TestClock"
import { readFileSync } from "node:fs"
import * as Net from "node:net"
import * as Tls from "node:tls"
import * as Listener from "../../packages/node/test/support/Listener.ts"
import { temporaryDirectory } from "../support/Command.ts"
import * as LogCapture from "../support/LogCapture.ts"

/** How many requests may wait behind the one that a connection is answering. */
const maxPipelinedRequests = 16

/**
 * The handler of the web port and the admin port. It reads the body and answers 200, as the etcd port does
 * for the requests below.
 */
const app = Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ text }) =>
  Effect.interruptible(Effect.as(text, HttpServerResponse.text("{}")))
)

// Each of these three starts a server, and returns its port.

const startWeb = Effect.fnUntraced(function* () {
  const context = yield* Layer.build(WebServer.layer({ port: 0, drainDelay: 0 }))
  const server = Context.get(context, HttpServer.HttpServer)
  yield* server.serve(app)
  return Number(new URL(HttpServer.formatAddress(server.address)).port)
})

const startAdmin = Effect.fnUntraced(function* (tls?: Files) {
  const { port, serve } = yield* Listener.make({ ...(tls && { tls }) })
  yield* serve(app)
  return port
})

const startEtcd = Effect.fnUntraced(function* () {
  const context = yield* EtcdServer.layer({ listen: "127.0.0.1:0" }).pipe(
    Layer.provide(Kv.layer),
    Layer.provide(KvMachine.layer({ nodeId: "n1", members: { n1: "memory:1" } })),
    Layer.provide([RaftTransport.layerMemory, RaftStorage.layerMemory]),
    Layer.build
  )
  return Context.get(context, EtcdServer.EtcdServer).port
})

const ports = [
  { name: "web port", listen: startWeb, hasTls: false },
  { name: "admin port", listen: startAdmin, hasTls: false },
  { name: "admin port with TLS", listen: startAdmin, hasTls: true },
  { name: "etcd port", listen: startEtcd, hasTls: false }
]

const hostHeader = "Host: localhost\r\n"

/** The headers of a request after which the server closes the connection. */
const closingHeaders = `${hostHeader}Connection: close\r\n`

/** The text of a GET. Its path, like that of `unfinishedPost`, is one that the etcd port serves. */
const get = (headers: string) => `GET /version HTTP/1.1\r\n${headers}\r\n`

/**
 * The text of a POST whose body still lacks `missingBytes`. The JSON in it is complete, so a test finishes
 * the body by sending spaces.
 */
const unfinishedPost = (missingBytes: number, headers = closingHeaders) => {
  const body = '{"key":"YQ==","serializable":true}'
  return `POST /v3/kv/range HTTP/1.1\r\n${headers}Content-Length: ${body.length + missingBytes}\r\n\r\n${body}`
}

/** Starts the server of one port, and returns functions that talk to it and read its log. */
const start = Effect.fnUntraced(function* ({ hasTls, listen }: (typeof ports)[number]) {
  const logs = LogCapture.make()
  // The virtual clock starts in 1970, when the certificate would not be valid yet.
  yield* TestClock.setTime(Date.now())
  const tls = hasTls
    ? new Authority().issue(yield* temporaryDirectory, { name: "n1", role: "node" })
    : undefined
  const port = yield* Effect.provide(listen(tls), logs.layer)

  const open = (): Net.Socket => {
    if (tls === undefined) return Net.connect(port, "127.0.0.1")
    const cert = readFileSync(tls.certFile)
    const key = readFileSync(tls.keyFile)
    return Tls.connect(port, "127.0.0.1", { cert, key, rejectUnauthorized: false })
  }

  /**
   * Opens a connection and sends `text`. `statuses` waits until the server has closed it, and returns the
   * status of each answer.
   */
  const connect = Effect.fnUntraced(function* (text: string) {
    const socket = open().setNoDelay().setEncoding("latin1")
    yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
    const closed = yield* Deferred.make<void>()
    let received = ""
    socket.on("data", (data: string) => {
      received += data
    })
    socket.on("error", () => undefined)
    socket.on("close", () => Deferred.doneUnsafe(closed, Effect.void))
    const write = (text: string) =>
      Effect.callback<void>((resume) => {
        socket.write(text, () => resume(Effect.void))
      })
    yield* write(text)
    const statuses = Effect.map(Deferred.await(closed), () =>
      Array.from(received.matchAll(/HTTP\/1\.1 (\d+)/g), ([, status]) => Number(status))
    )
    /** Waits for the first answer, and returns the text that has arrived by then. */
    const awaitAnswer = Effect.callback<string>((resume) => {
      if (received !== "") resume(Effect.succeed(received))
      else socket.once("data", () => resume(Effect.succeed(received)))
    })
    return { write, statuses, awaitAnswer }
  })

  /** Sends `text` on a new connection, and returns the statuses once the server has closed it. */
  const ask = (text: string) => Effect.flatMap(connect(text), ({ statuses }) => statuses)
  const warnings = () => logs.linesAt("Warn", "Error", "Fatal")
  return { ask, connect, warnings }
})

describe.each(ports)("the $name", (port) => {
  // Java's client offers `h2c` with every request, and Apache's offers TLS.
  it.effect.each(["h2c", "TLS/1.2", "websocket"])(
    "ignores a POST's offer to upgrade to %s, and keeps the connection",
    (protocol) =>
      Effect.gen(function* () {
        const { connect } = yield* start(port)
        const offer = unfinishedPost(0, `${hostHeader}Connection: Upgrade\r\nUpgrade: ${protocol}\r\n`)
        const { awaitAnswer, statuses, write } = yield* connect(offer)
        yield* awaitAnswer
        yield* write(get(closingHeaders))
        expect(yield* statuses).toEqual([200, 200])
      })
  )

  it.effect.each(["h2c", "websocket"])(
    "keeps the connection of a GET that gets no upgrade to %s, or says that it closes",
    (protocol) =>
      Effect.gen(function* () {
        const { connect } = yield* start(port)
        const offer = get(`${hostHeader}Connection: Upgrade\r\nUpgrade: ${protocol}\r\n`)
        const { awaitAnswer, statuses, write } = yield* connect(offer)
        // Only the web port has WebSockets, and Node does not return such a connection to HTTP.
        const closes = protocol === "websocket" && port.listen === startWeb
        expect(/^connection: close/im.test(yield* awaitAnswer)).toBe(closes)
        if (!closes) yield* write(get(closingHeaders))
        expect(yield* statuses).toEqual(closes ? [200] : [200, 200])
      })
  )

  it.effect.each([
    { request: "an ordinary request", headers: hostHeader, status: 200 },
    { request: "a request without a host", headers: "", status: 400 },
    {
      request: "a request with an unknown expectation",
      headers: `${hostHeader}Expect: more\r\n`,
      status: 417
    }
  ])("answers $request, and closes a connection that pipelines too many of them", ({ headers, status }) =>
    Effect.gen(function* () {
      const { ask, warnings } = yield* start(port)
      expect(yield* ask(get(`${headers}Connection: close\r\n`))).toEqual([status])

      // One request too many waits behind the first, which may or may not be answered before the close.
      const statuses = yield* ask(get(headers).repeat(maxPipelinedRequests + 1) + get(closingHeaders))
      expect(statuses.length).toBeLessThanOrEqual(1)
      expect(warnings()).toEqual([expect.stringContaining("too many pipelined requests")])
    })
  )

  it.effect(`answers ${maxPipelinedRequests} pipelined requests that wait behind another one`, () =>
    Effect.gen(function* () {
      const { ask } = yield* start(port)
      const statuses = yield* ask(get(hostHeader).repeat(maxPipelinedRequests) + get(closingHeaders))
      expect(statuses).toEqual(Array(maxPipelinedRequests + 1).fill(200))
    })
  )

  it.effect("refuses headers of more than 16 KiB", () =>
    Effect.gen(function* () {
      const { ask } = yield* start(port)
      const withPadding = (bytes: number) => get(`${closingHeaders}Padding: ${"x".repeat(bytes)}\r\n`)
      expect(yield* ask(withPadding(15 * 1024))).toEqual([200])
      // Node closes the connection at once, so its answer may be lost.
      expect(yield* ask(withPadding(16 * 1024))).toBeOneOf([[431], []])
    })
  )

  it.effect(
    "closes a connection whose body stalls or trickles, but receives a slow body at a steady rate",
    () =>
      Effect.gen(function* () {
        const { ask, connect, warnings } = yield* start(port)

        // A body may pause for 20 seconds, and must average 500 bytes a second. The test takes four steps of
        // 10 seconds, so only `slow`, with 600 bytes a second, is fast enough.
        const steps = 4
        const slowBytesPerStep = 6000
        // A fast beginning must not earn a longer pause.
        const burstBytes = 100_000
        const stalled = yield* connect(unfinishedPost(burstBytes + 1) + " ".repeat(burstBytes))
        // Asking for an upgrade must not exempt a request from the limit.
        const upgrading = yield* connect(
          unfinishedPost(1, `${hostHeader}Connection: upgrade, close\r\nUpgrade: websocket\r\n`)
        )
        const trickling = yield* connect(unfinishedPost(steps + 1))
        const slow = yield* connect(unfinishedPost(steps * slowBytesPerStep + 1))

        for (let step = 0; step < steps; step++) {
          yield* trickling.write(" ")
          yield* slow.write(" ".repeat(slowBytesPerStep))
          // The server has read those bytes by the time it has answered a later connection.
          expect(yield* ask(get(closingHeaders))).toEqual([200])
          yield* TestClock.adjust("10 seconds")
        }

        // Each body lacks one more byte, so a connection that is still open gets its answer.
        const sendLastByte = ({ statuses, write }: typeof slow) => Effect.andThen(write(" "), statuses)
        expect(yield* sendLastByte(stalled)).toEqual([])
        expect(yield* sendLastByte(upgrading)).toEqual([])
        expect(yield* sendLastByte(trickling)).toEqual([])
        expect(yield* sendLastByte(slow)).toEqual([200])
        expect(warnings()).toEqual([expect.stringContaining("body was arriving too slowly")])
      })
  )
})

it.effect("the web port closes the connection of a WebSocket handshake whose body stalls", () =>
  Effect.gen(function* () {
    const { ask, connect } = yield* start(ports[0]!)
    const headers = `${hostHeader}Connection: Upgrade\r\nUpgrade: websocket\r\nContent-Length: 1\r\n`
    const { statuses, write } = yield* connect(get(headers))
    // The server has read those headers by the time it has answered a later connection.
    expect(yield* ask(get(closingHeaders))).toEqual([200])
    yield* TestClock.adjust("40 seconds")
    yield* write(" ")
    expect(yield* statuses).toEqual([])
  })
)
