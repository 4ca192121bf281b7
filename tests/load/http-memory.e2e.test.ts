/** The memory that a node uses for HTTP clients that do not read, or do not finish a request. */
import * as NodeNet from "node:net"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Logger from "effect/Logger"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { ReserveBytes } from "@effect-raft/node/NodeHttp"
import * as Listener from "../../packages/node/test/support/Listener.ts"

const mib = 1024 * 1024
/** More than the system's socket buffers hold for a client that does not read. */
const large = new Uint8Array(16 * mib)
/** An item for which there is always capacity. */
const small = new Uint8Array(10_000)

/** A server with a large and a small answer, and one that never ends. It also accepts uploads. */
const start = Effect.fnUntraced(function* (options: Listener.Options) {
  const server = yield* Listener.make(options)
  const asked = { count: 0, copies: 0 }
  /** Opens when the endless answer has its second item. */
  const isChanged = Latch.makeUnsafe()
  const items = Stream.concat(Stream.succeed(large), Stream.fromEffect(Effect.as(isChanged.await, small)))
  /** Reads a large value as the key-value store does. */
  const copyValue = Effect.gen(function* () {
    const reserve = yield* ReserveBytes
    if (!(yield* reserve(large.byteLength))) return HttpServerResponse.empty({ status: 500 })
    asked.copies += 1
    return HttpServerResponse.uint8Array(large)
  })
  yield* server.serve(
    Effect.flatMap(HttpServerRequest.HttpServerRequest, (request) => {
      asked.count += 1
      if (request.url === "/large") return Effect.succeed(HttpServerResponse.uint8Array(large))
      if (request.url === "/value") return copyValue
      if (request.url === "/watch")
        return Effect.succeed(HttpServerResponse.stream(Stream.concat(items, Stream.never)))
      return Effect.as(request.text, HttpServerResponse.text("small"))
    })
  )
  return { port: server.port, asked, isChanged }
})

/** Sends these bytes and reads nothing. */
const send = (port: number, text: string) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const socket = NodeNet.connect(port, "127.0.0.1")
      socket.on("error", () => undefined).pause()
      socket.write(text)
      return socket
    }),
    (socket) => Effect.sync(() => socket.destroy())
  )

/** Reads until so many bytes have arrived. */
const receive = (socket: NodeNet.Socket, bytes: number) =>
  Effect.callback<void>((resume) => {
    let missingBytes = bytes
    const fail = () => resume(Effect.die(new Error("The connection was closed")))
    if (socket.closed) return fail()
    socket.once("close", fail)
    socket.on("data", (chunk: Buffer) => {
      missingBytes -= chunk.byteLength
      if (missingBytes <= 0) resume(Effect.void)
    })
    socket.resume()
  })

const get = (path: string, headers = "") => `GET ${path} HTTP/1.1\r\nHost: x\r\n${headers}\r\n`

const ask = (port: number, path: string, method = "GET") =>
  Effect.promise(async () => {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { method })
    return { status: response.status, text: await response.text() }
  })

const askUntil = (port: number, path: string, status: number) =>
  Effect.repeat(Effect.delay(ask(port, path), 10), { until: (answer) => answer.status === status })

describe("an HTTP client", () => {
  const upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n"
  it.live.each([
    ["that does not read its answer is disconnected after a timeout", get("/large")],
    ["that does not read and requests a protocol upgrade is disconnected as well", get("/large", upgrade)]
  ])("%s", ([, request]) =>
    Effect.gen(function* () {
      const lines = yield* Queue.unbounded<string>()
      const logger = Logger.make(({ message }) => void Queue.offerUnsafe(lines, String(message)))
      yield* Effect.gen(function* () {
        const { port } = yield* start({ stallTimeoutMillis: 100 })
        yield* send(port, request!)
        assert.match(yield* Queue.take(lines), /it is not reading its response/)
      }).pipe(Effect.provide(Logger.layer([logger])))
    })
  )

  it.live.each(["/large", "/watch"])(
    "that does not read %s occupies the memory for large answers, and is disconnected when other clients need that memory",
    (path) =>
      Effect.gen(function* () {
        const { port } = yield* start({ maxHeldBytes: 20 * mib, stallTimeoutMillis: 20_000 })
        yield* send(port, get(path))
        const refused = yield* askUntil(port, "/large", 503)
        assert.deepInclude(JSON.parse(refused.text), { reason: "Overloaded", outcome: "none" })
        assert.strictEqual((yield* ask(port, "/small")).status, 200)
        yield* askUntil(port, "/large", 200)
      })
  )

  it.live("that reads a watch occupies no memory between two items, and stays connected", () =>
    Effect.gen(function* () {
      const { isChanged, port } = yield* start({ maxHeldBytes: 20 * mib, stallTimeoutMillis: 20_000 })
      const socket = yield* send(port, "POST /watch HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx")
      yield* receive(socket, large.byteLength)
      yield* askUntil(port, "/large", 200)
      isChanged.openUnsafe()
      // The end of the first item may arrive only now.
      yield* receive(socket, small.byteLength / 2)
    })
  )

  it.live("that does not read is disconnected when another client reads a watch and needs the memory", () =>
    Effect.gen(function* () {
      const { port } = yield* start({ maxHeldBytes: 20 * mib })
      const first = yield* send(port, get("/watch"))
      yield* askUntil(port, "/large", 503)
      const second = yield* send(port, get("/watch"))
      yield* receive(second, large.byteLength)
      yield* Effect.callback<void>((resume) => void first.resume().once("close", () => resume(Effect.void)))
    })
  )

  it.live("that does not read gets only as many copies of a large value as there is memory for", () =>
    Effect.gen(function* () {
      const { asked, port } = yield* start({ maxHeldBytes: 40 * mib })
      for (let connection = 0; connection < 30; connection++) yield* send(port, get("/value"))
      const refused = yield* askUntil(port, "/value", 503)
      assert.deepInclude(JSON.parse(refused.text), { reason: "Overloaded", outcome: "none" })
      yield* Effect.repeat(Effect.delay(Effect.void, 10), { until: () => asked.count >= 31 })
      assert.strictEqual(asked.copies, 2)
    })
  )

  it.live(
    "that does not finish its upload occupies the memory for uploads until the client is disconnected",
    () =>
      Effect.gen(function* () {
        const { port } = yield* start({ maxHeldBytes: mib })
        const stalled = yield* send(
          port,
          `PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: ${mib}\r\n\r\nthe beginning`
        )
        const upload = Effect.promise(() =>
          fetch(`http://127.0.0.1:${port}/`, { method: "PUT", body: new Uint8Array(mib / 2) }).then(
            ({ status }) => status
          )
        )
        yield* Effect.repeat(Effect.delay(upload, 10), { until: (status) => status === 503 })
        stalled.destroy()
        yield* Effect.repeat(Effect.delay(upload, 10), { until: (status) => status === 200 })
      })
  )

  it.live.each(["/large", "/value"])(
    "whose write to %s has been handled gets its answer, although another client occupies the memory",
    (path) =>
      Effect.gen(function* () {
        const { port } = yield* start({ maxHeldBytes: 20 * mib })
        const idle = yield* send(port, get("/large"))
        yield* askUntil(port, "/large", 503)
        const { status, text } = yield* ask(port, path, "POST")
        assert.deepStrictEqual([status, text.length], [200, large.byteLength])
        // The limit still holds, at the expense of the client that does not read.
        yield* Effect.callback<void>((resume) => void idle.resume().once("close", () => resume(Effect.void)))
      })
  )
})
