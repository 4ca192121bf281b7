/** The same attacks against each port that speaks HTTP/1. The sockets are real, and time is virtual. */
import * as RaftStorage from "@effect-raft/core/RaftStorage"
import * as RaftTransport from "@effect-raft/core/RaftTransport"
import { EtcdServer } from "@effect-raft/etcd"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { Authority, type Files } from "@effect-raft/test-certificates/Authority"
import { WebServer } from "@effect-raft/web"
import { describe, expect, it } from "@effect/vitest"
import { Context, Deferred, Effect, Layer, Logger } from "effect"
import { HttpServer, HttpServerRequest, HttpServerResponse } from "effect/http"
import * as TestClock from "effect/testing/TestClock"
import { readFileSync } from "node:fs"
import * as Net from "node:net"
import * as Tls from "node:tls"
import * as Listener from "../../packages/node/test/support/Listener.ts"
import { temporaryDirectory } from "../support/Command.ts"

/** Reads the body and answers 200, as the etcd port does for the requests below. */
const app = Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ text }) =>
  Effect.interruptible(Effect.as(text, HttpServerResponse.text("{}")))
)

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

const host = "Host: localhost\r\n"
const closing = `${host}Connection: close\r\n`
const get = (headers: string) => `GET /version HTTP/1.1\r\n${headers}\r\n`

/** A request that lacks only the end of its body: this many spaces. */
const post = (spaces: number, headers = closing) => {
  const body = '{"key":"YQ==","serializable":true}'
  return `POST /v3/kv/range HTTP/1.1\r\n${headers}Content-Length: ${body.length + spaces}\r\n\r\n${body}`
}

const start = Effect.fnUntraced(function* ({ hasTls, listen }: (typeof ports)[number]) {
  const warnings: Array<string> = []
  const logger = Logger.make(({ logLevel, message }) => logLevel !== "Info" && warnings.push(String(message)))
  // Certificates are valid from today.
  yield* TestClock.setTime(Date.now())
  const tls = hasTls
    ? new Authority().issue(yield* temporaryDirectory, { name: "n1", role: "node" })
    : undefined
  const port = yield* Effect.provide(listen(tls), Logger.layer([logger]))

  const open = (): Net.Socket => {
    if (tls === undefined) return Net.connect(port, "127.0.0.1")
    const [cert, key] = [readFileSync(tls.certFile), readFileSync(tls.keyFile)]
    return Tls.connect(port, "127.0.0.1", { cert, key, rejectUnauthorized: false })
  }

  /**
   * Opens a connection and sends `text`. `statuses` waits until the server has closed it, and lists the
   * answers.
   */
  const connect = Effect.fnUntraced(function* (text: string) {
    const socket = open().setNoDelay().setEncoding("latin1")
    yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
    const closed = yield* Deferred.make<void>()
    let received = ""
    socket.on("data", (data: string) => (received += data)).on("error", () => undefined)
    socket.on("close", () => Deferred.doneUnsafe(closed, Effect.void))
    const write = (text: string) =>
      Effect.callback<void>((resume) => void socket.write(text, () => resume(Effect.void)))
    yield* write(text)
    const statuses = Effect.map(Deferred.await(closed), () =>
      Array.from(received.matchAll(/HTTP\/1\.1 (\d+)/g), ([, status]) => Number(status))
    )
    return { write, statuses }
  })
  const ask = (text: string) => Effect.flatMap(connect(text), ({ statuses }) => statuses)
  return { ask, connect, warnings }
})

describe.each(ports)("the $name", (port) => {
  it.effect.each([
    ["an ordinary request", host, 200],
    ["a request without a host", "", 400],
    ["a request with an unknown expectation", `${host}Expect: more\r\n`, 417]
  ] as const)("answers %s, and closes a connection that pipelines too many of them", ([, headers, status]) =>
    Effect.gen(function* () {
      const { ask, warnings } = yield* start(port)
      expect(yield* ask(get(`${headers}Connection: close\r\n`))).toEqual([status])
      expect((yield* ask(get(headers).repeat(17) + get(closing))).length).toBeLessThanOrEqual(1)
      expect(warnings).toEqual([expect.stringContaining("too many pipelined requests")])
    })
  )

  it.effect("answers 16 requests that wait behind another one", () =>
    Effect.gen(function* () {
      const { ask } = yield* start(port)
      expect(yield* ask(get(host).repeat(16) + get(closing))).toEqual(Array(17).fill(200))
    })
  )

  it.effect("refuses headers of more than 16 KiB", () =>
    Effect.gen(function* () {
      const { ask } = yield* start(port)
      const withPadding = (bytes: number) => get(`${closing}Padding: ${"x".repeat(bytes)}\r\n`)
      expect(yield* ask(withPadding(15 * 1024))).toEqual([200])
      // Node closes the connection at once, so its answer may be lost.
      expect([[431], []]).toContainEqual(yield* ask(withPadding(16 * 1024)))
    })
  )

  it.effect("closes a body that stalls or trickles, and receives a slow one that keeps moving", () =>
    Effect.gen(function* () {
      const { ask, connect, warnings } = yield* start(port)
      const stalled = yield* connect(post(100_001) + " ".repeat(100_000))
      const upgrading = yield* connect(post(1, `${host}Connection: upgrade, close\r\nUpgrade: h2c\r\n`))
      const trickling = yield* connect(post(5))
      const slow = yield* connect(post(4 * 6000 + 1))
      for (let step = 0; step < 4; step++) {
        yield* Effect.andThen(trickling.write(" "), slow.write(" ".repeat(6000)))
        // The server has read those bytes by the time it has answered a later connection.
        expect(yield* ask(get(closing))).toEqual([200])
        yield* TestClock.adjust("10 seconds")
      }
      // Each body lacks one more byte, so a connection that is still open gets its answer.
      const statuses = yield* Effect.forEach([stalled, upgrading, trickling, slow], ({ statuses, write }) =>
        Effect.andThen(write(" "), statuses)
      )
      expect(statuses).toEqual([[], [], [], [200]])
      expect(warnings).toEqual([expect.stringContaining("body was arriving too slowly")])
    })
  )
})
