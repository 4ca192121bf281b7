/**
 * Tests how a node's HTTP server limits the memory for clients that do not read their response, or do not
 * finish their request (see `packages/node/src/internal/http/HttpMemory.ts`). The server and the sockets are
 * real, but there is no node behind them: `startServer` supplies the routes.
 *
 * Two options matter. `maxHeldBytes` is the memory for all clients together, and a request that needs more
 * than is left gets 503. A client that reads nothing is disconnected after `stallTimeoutMillis`, or after a
 * tenth of that time if another client needs its memory.
 */
import * as NodeNet from "node:net"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { ReserveBytes } from "@effect-raft/node/NodeHttp"
import * as Listener from "../../packages/node/test/support/Listener.ts"
import * as LogCapture from "../support/LogCapture.ts"

const mebibyte = 1024 * 1024
/** More than the system's socket buffers hold, so the server must keep it for a client that does not read. */
const large = new Uint8Array(16 * mebibyte)
/** So small that the server never refuses it. */
const small = new Uint8Array(10_000)

/** Values for `maxHeldBytes`. */
const roomForOneLarge = 20 * mebibyte
const roomForTwoLarge = 40 * mebibyte

/**
 * Starts a server with these routes, for any method:
 *
 * - `/large` answers with `large`.
 * - `/value` does so too, but reserves the memory before it builds the response, as the key-value store does.
 * - `/watch` is a stream that never ends. It sends `large`, and then `small` once `sendSecondItem` is opened.
 * - Any other path reads the request's body, and answers with a short text.
 */
const startServer = Effect.fnUntraced(function* (options: Listener.Options) {
  const server = yield* Listener.make(options)
  /** How many requests have reached the routes, and how many responses `/value` has built. */
  const counts = { requests: 0, builtValues: 0 }
  const sendSecondItem = Latch.makeUnsafe()
  const items = Stream.concat(
    Stream.succeed(large),
    Stream.fromEffect(Effect.as(sendSecondItem.await, small))
  )
  const buildValue = Effect.gen(function* () {
    const reserve = yield* ReserveBytes
    // After a failed reservation, the server must replace this 500 with its own 503.
    if (!(yield* reserve(large.byteLength))) return HttpServerResponse.empty({ status: 500 })
    counts.builtValues += 1
    return HttpServerResponse.uint8Array(large)
  })
  yield* server.serve(
    Effect.flatMap(HttpServerRequest.HttpServerRequest, (request) => {
      counts.requests += 1
      if (request.url === "/large") return Effect.succeed(HttpServerResponse.uint8Array(large))
      if (request.url === "/value") return buildValue
      if (request.url === "/watch")
        return Effect.succeed(HttpServerResponse.stream(Stream.concat(items, Stream.never)))
      return Effect.as(request.text, HttpServerResponse.text("small"))
    })
  )
  return { port: server.port, counts, sendSecondItem }
})

/** Opens a connection, sends this text, and does not read. Returns the socket. */
const sendWithoutReading = (port: number, text: string) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const socket = NodeNet.connect(port, "127.0.0.1")
      socket.on("error", () => undefined).pause()
      socket.write(text)
      return socket
    }),
    (socket) => Effect.sync(() => socket.destroy())
  )

/**
 * Reads from a socket until this many further bytes have arrived. Fails the test if the socket is closed
 * first.
 */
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

/** Reads from a socket until the server has closed it. A client that does not read would not notice that. */
const readUntilClosed = (socket: NodeNet.Socket) =>
  Effect.callback<void>((resume) => {
    if (socket.closed) return resume(Effect.void)
    socket.resume().once("close", () => resume(Effect.void))
  })

/** Asserts that the server has closed this connection before it had sent the whole of `large`. */
const assertCutOff = Effect.fnUntraced(function* (socket: NodeNet.Socket) {
  yield* readUntilClosed(socket)
  assert.isBelow(socket.bytesRead, large.byteLength)
})

/** The text of a GET request. */
const rawGet = (path: string, headers = "") => `GET ${path} HTTP/1.1\r\nHost: x\r\n${headers}\r\n`

/** Makes a request as a well-behaved client, which reads the whole response. */
const fetchText = (port: number, path: string, method = "GET") =>
  Effect.promise(async () => {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { method })
    return { status: response.status, text: await response.text() }
  })

/** Repeats a GET request until it gets this status, and returns that response. */
const fetchUntilStatus = (port: number, path: string, status: number) =>
  Effect.repeat(Effect.delay(fetchText(port, path), 10), { until: (response) => response.status === status })

describe("an HTTP client", () => {
  const upgradeHeaders = "Connection: Upgrade\r\nUpgrade: websocket\r\n"
  it.live.each([
    ["that does not read its response is disconnected after the stall timeout", rawGet("/large")],
    [
      "that requests a protocol upgrade and does not read is disconnected after the stall timeout",
      rawGet("/large", upgradeHeaders)
    ]
  ])("%s", ([, request]) =>
    Effect.gen(function* () {
      const lines = yield* Queue.unbounded<string>()
      const logs = LogCapture.make({ onEntry: ({ text }) => Queue.offerUnsafe(lines, text) })
      yield* Effect.gen(function* () {
        const { port } = yield* startServer({ stallTimeoutMillis: 100 })
        const stalled = yield* sendWithoutReading(port, request!)
        assert.match(yield* Queue.take(lines), /it is not reading its response/)
        yield* assertCutOff(stalled)
      }).pipe(Effect.provide(logs.layer))
    })
  )

  it.live.each(["/large", "/watch"])(
    "that does not read %s occupies the memory for large responses, and is disconnected when other clients need that memory",
    (path) =>
      Effect.gen(function* () {
        const { port } = yield* startServer({ maxHeldBytes: roomForOneLarge, stallTimeoutMillis: 20_000 })
        const stalled = yield* sendWithoutReading(port, rawGet(path))

        // At first, the server refuses other large responses, but still sends small ones.
        const refused = yield* fetchUntilStatus(port, "/large", 503)
        assert.deepInclude(JSON.parse(refused.text), { reason: "Overloaded", outcome: "none" })
        assert.strictEqual((yield* fetchText(port, "/small")).status, 200)

        // After two seconds, a tenth of the stall timeout, it takes the memory back.
        yield* fetchUntilStatus(port, "/large", 200)
        yield* assertCutOff(stalled)
      })
  )

  it.live("that reads a watch occupies no memory between two items, and stays connected", () =>
    Effect.gen(function* () {
      const { port, sendSecondItem } = yield* startServer({
        maxHeldBytes: roomForOneLarge,
        stallTimeoutMillis: 20_000
      })
      const request = "POST /watch HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx"
      const watcher = yield* sendWithoutReading(port, request)
      yield* receive(watcher, large.byteLength)

      // If the first item still counted, the server could send this response only by disconnecting the
      // watcher.
      yield* fetchUntilStatus(port, "/large", 200)

      // `receive` also counts the headers, so the last bytes of the first item may arrive only now. Half of
      // the second item is more than those, and so proves that this item has been sent.
      sendSecondItem.openUnsafe()
      yield* receive(watcher, small.byteLength / 2)
    })
  )

  it.live("that does not read is disconnected when another client reads a watch and needs the memory", () =>
    Effect.gen(function* () {
      const { port } = yield* startServer({ maxHeldBytes: roomForOneLarge })
      const stalled = yield* sendWithoutReading(port, rawGet("/watch"))
      // The refusal shows that the stalled client now occupies the memory.
      yield* fetchUntilStatus(port, "/large", 503)

      const watcher = yield* sendWithoutReading(port, rawGet("/watch"))
      yield* receive(watcher, large.byteLength)
      yield* readUntilClosed(stalled)
    })
  )

  it.live("that does not read gets only as many copies of a large value as there is memory for", () =>
    Effect.gen(function* () {
      const { counts, port } = yield* startServer({ maxHeldBytes: roomForTwoLarge })
      const stalledConnections = 30
      for (let connection = 0; connection < stalledConnections; connection++)
        yield* sendWithoutReading(port, rawGet("/value"))
      const refused = yield* fetchUntilStatus(port, "/value", 503)
      assert.deepInclude(JSON.parse(refused.text), { reason: "Overloaded", outcome: "none" })

      // Wait until the routes have seen the stalled requests, and the refused one.
      yield* Effect.repeat(Effect.delay(Effect.void, 10), {
        until: () => counts.requests >= stalledConnections + 1
      })
      assert.strictEqual(counts.builtValues, 2)
    })
  )

  it.live("that does not finish its upload occupies the memory for uploads until it disconnects", () =>
    Effect.gen(function* () {
      const { port } = yield* startServer({ maxHeldBytes: mebibyte })
      // This request announces a body that takes all the memory, and sends only a few bytes of it.
      const stalled = yield* sendWithoutReading(
        port,
        `PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: ${mebibyte}\r\n\r\nthe beginning`
      )
      const upload = Effect.promise(() =>
        fetch(`http://127.0.0.1:${port}/`, { method: "PUT", body: new Uint8Array(mebibyte / 2) }).then(
          ({ status }) => status
        )
      )
      yield* Effect.repeat(Effect.delay(upload, 10), { until: (status) => status === 503 })
      stalled.destroy()
      yield* Effect.repeat(Effect.delay(upload, 10), { until: (status) => status === 200 })
    })
  )

  it.live.each(["/large", "/value"])(
    "whose write to %s has been handled gets its response, although another client occupies the memory",
    (path) =>
      Effect.gen(function* () {
        const { port } = yield* startServer({ maxHeldBytes: roomForOneLarge })
        const stalled = yield* sendWithoutReading(port, rawGet("/large"))
        yield* fetchUntilStatus(port, "/large", 503)

        // A 503 would tell the client that its write had no effect, which is false once the handler has run.
        const { status, text } = yield* fetchText(port, path, "POST")
        assert.deepStrictEqual([status, text.length], [200, large.byteLength])

        // The limit still holds, at the expense of the client that does not read.
        yield* readUntilClosed(stalled)
      })
  )
})
