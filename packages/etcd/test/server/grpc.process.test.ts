/**
 * The etcd server's implementation of gRPC, as a raw HTTP/2 client sees it over a real socket. There is no
 * node: the tests supply the handler of each method, which is called its _route_. The server's timeouts run
 * on the `TestClock`.
 */
import { makePortQueues, MemoryBudget } from "@effect-raft/transport-tcp/unstable"
import { assert, describe, it } from "@effect/vitest"
import { status as GrpcStatus } from "@grpc/grpc-js"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import * as Record from "effect/Record"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import type { EventEmitter } from "node:events"
import * as Http2 from "node:http2"
import * as Net from "node:net"
import * as EtcdError from "../../src/internal/protocol/EtcdError.ts"
import * as Methods from "../../src/internal/protocol/Methods.ts"
import * as Grpc from "../../src/internal/server/Grpc.ts"
import { frame } from "../../src/internal/server/GrpcMessages.ts"
import type { Route, Routes } from "../../src/internal/server/Handlers.ts"
import * as Memory from "../../src/internal/server/Memory.ts"

const ignore = () => undefined
/**
 * An empty message with gRPC's prefix, which is a compression flag and a length. These are five zero bytes.
 */
const emptyMessage = frame([new Uint8Array()])
/** The error for an unauthenticated client, whose certificate is missing or rejected. */
const refusal = EtcdError.own("Unauthenticated", "this client is refused")
/** The `status` of a call whose stream has closed without a gRPC status. */
const noStatus = "no status"

/** Starts to listen for an event at once, and returns an Effect that waits for it. */
const nextEvent = <A = unknown>(emitter: EventEmitter, event: string) => {
  const emitted = new Promise<A>((resolve) => emitter.once(event, resolve))
  return Effect.promise(() => emitted)
}

/** Writes each byte only when the one before it has been sent, so that they travel separately. */
const writeByteByByte = Effect.fnUntraced(function* (stream: Http2.ClientHttp2Stream, bytes: Uint8Array) {
  for (const byte of bytes)
    yield* Effect.callback((resume) => {
      stream.write(Buffer.of(byte), () => resume(Effect.void))
    })
})

interface ServerOptions {
  /** The routes that differ from `defaultRoute`. */
  readonly routes?: Partial<Routes>
  /** If this is set, all clients count as unauthenticated, and get this error. */
  readonly refusal?: EtcdError.EtcdError
  /** The memory for all connections. A connection that exceeds it is closed. Default: 256 MiB. */
  readonly maxBytes?: number
}

/** Answers each request with an empty message. */
const defaultRoute = (name: Methods.Name): Route =>
  Methods.any(name).kind === "Unary"
    ? { unary: () => Effect.succeed({}) }
    : { stream: (requests, _, send) => send(Stream.map(requests, () => ({}))) }

/** Starts a server on a free port. It begins to shut down when the latch `stopping` opens. */
const startServer = Effect.fnUntraced(function* (options: ServerOptions) {
  const routes = Record.fromEntries(
    Methods.names.map((name) => [name, options.routes?.[name] ?? defaultRoute(name)])
  )
  const stopping = yield* Latch.make(false)
  const accept = yield* Grpc.make(routes as Routes, yield* makePortQueues("etcd"), stopping)
  const budget = new MemoryBudget(options.maxBytes ?? 256 * 1024 * 1024)
  const accounts = Memory.make(budget)
  const server = Net.createServer({ noDelay: true }, (socket) => {
    const share = budget.open(() => socket.destroy())
    accept(socket.once("close", share.end), { openAccount: accounts(share), refusal: options.refusal })
  })
  yield* Effect.addFinalizer(() => Effect.sync(() => server.close()))
  yield* nextEvent(server.listen(0, "127.0.0.1"), "listening")
  return { port: (server.address() as Net.AddressInfo).port, stopping }
})

/** Starts a server, and connects an HTTP/2 client to it. */
const serve = Effect.fnUntraced(function* (options: ServerOptions = {}) {
  const { port, stopping } = yield* startServer(options)
  /** Opens a plain TCP connection to the server. */
  const dial = Effect.acquireRelease(
    Effect.sync(() => Net.connect(port, "127.0.0.1").on("error", ignore)),
    (socket) => Effect.sync(() => socket.destroy())
  )
  const socket = yield* dial
  const closed = nextEvent(socket, "close")
  const session = Http2.connect("http://a", { createConnection: () => socket }).on("error", ignore)
  const settings = yield* nextEvent<Http2.Settings>(session, "remoteSettings")

  /**
   * Begins a call, and sends only its headers. `status` waits for its end, and returns the name of the status
   * code and the message, which is still percent-encoded: "OK", or "NOT_FOUND no%20such%20key".
   */
  const open = (name: Methods.Name, { headers = {}, signal = new AbortController().signal } = {}) => {
    const stream = session.request(
      { ":method": "POST", ":path": Methods.pathOf(name), "content-type": "application/grpc", ...headers },
      { signal }
    )
    const status = new Promise<string>((resolve) => {
      const read = (fields: Http2.IncomingHttpHeaders) => {
        const { "grpc-message": message = "", "grpc-status": code } = fields
        if (code !== undefined) resolve(`${GrpcStatus[Number(code)]} ${String(message)}`.trim())
      }
      stream.on("response", read).on("trailers", read).on("error", ignore)
      stream.on("close", () => resolve(noStatus))
    })
    return { stream, status: Effect.promise(() => status) }
  }
  /** Makes a whole call, and returns its `status` with a decoded message. */
  const call = (name: Methods.Name, body: Uint8Array = emptyMessage, headers = {}) =>
    Effect.suspend(() => {
      const { status, stream } = open(name, { headers })
      stream.resume().end(body)
      return Effect.map(status, decodeURIComponent)
    })
  /**
   * Makes a call of `Put`. Once that is answered, the server has seen what the client sent before it, and the
   * client has acknowledged the server's settings. So the test can go on, for example by moving the clock.
   */
  const roundTrip = call("Put")
  return { call, closed, dial, roundTrip, open, session, settings, stopping }
})

/**
 * A unary route whose calls wait until `release`. Each run of `nextInterruption` waits for one more of them
 * to have been interrupted.
 */
const makeBlockedRoute = Effect.gen(function* () {
  const released = yield* Latch.make(false)
  const interruptions = yield* Queue.unbounded<void>()
  const route: Route = {
    unary: () =>
      Effect.onInterrupt(Effect.as(released.await, {}), () => Queue.offer(interruptions, undefined))
  }
  return { route, release: released.open, nextInterruption: Queue.take(interruptions) }
})

describe("requests", () => {
  /** If this route ran, its call would end with the status for a bug, which no test here expects. */
  const mustNotRun: Route = { unary: () => Effect.die("ran") }

  it.effect("a call with a malformed body is refused, and its handler does not run", () =>
    Effect.gen(function* () {
      const { call } = yield* serve({ routes: { Put: mustNotRun } })
      const noMessage = Buffer.alloc(0)
      const partOfPrefix = emptyMessage.subarray(1)
      const messageAndOneByte = Buffer.concat([emptyMessage, Buffer.of(0)])
      const twoMessages = Buffer.concat([emptyMessage, emptyMessage])
      for (const body of [noMessage, partOfPrefix, messageAndOneByte, twoMessages])
        assert.include(yield* call("Put", body), "INTERNAL effect-raft: expected exactly one")
      assert.include(
        yield* call("Watch", messageAndOneByte),
        "INTERNAL effect-raft: the stream ended in the middle"
      )
      const prefixOfHugeMessage = Buffer.from([0, 255, 0, 0, 0])
      assert.include(
        yield* call("Put", prefixOfHugeMessage),
        "RESOURCE_EXHAUSTED grpc: received message larger"
      )
    })
  )

  it.effect("a call with a malformed header is refused, and its handler does not run", () =>
    Effect.gen(function* () {
      const { call } = yield* serve({ routes: { Put: mustNotRun } })
      assert.include(yield* call("Put", emptyMessage, { "grpc-timeout": "soon" }), "invalid grpc-timeout")
      assert.strictEqual(
        yield* call("Put", emptyMessage, { ":path": "/a/B" }),
        "UNIMPLEMENTED unknown method /a/B"
      )
      // This request is not gRPC at all, so it gets no gRPC status.
      assert.strictEqual(yield* call("Put", emptyMessage, { "content-type": "text/plain" }), noStatus)
    })
  )

  it.effect(
    "the requests of a stream arrive whole and in order, even if they are split or the handler is slow",
    () =>
      Effect.gen(function* () {
        // The handler waits for `mayRead`, and then collects the lease id of each request.
        const receivedIds: Array<unknown> = []
        const mayRead = yield* Latch.make(false)
        const collect = (requests: Stream.Stream<object, EtcdError.EtcdError>) =>
          Effect.andThen(
            mayRead.await,
            Stream.runForEach(requests, (request) =>
              Effect.sync(() => receivedIds.push("ID" in request && request.ID))
            )
          )
        const { open, roundTrip } = yield* serve({
          routes: { LeaseKeepAlive: { stream: (requests) => Stream.fromEffectDrain(collect(requests)) } }
        })

        // Send more requests than the server buffers. The first 20 bytes go one at a time, which splits both
        // prefixes and messages.
        const sentIds = Array.from({ length: 30_000 }, (_, id) => BigInt(id))
        const bytes = frame(sentIds.map((ID) => Methods.methods.LeaseKeepAlive.request().encode({ ID })))
        const { status, stream } = open("LeaseKeepAlive")
        yield* writeByteByByte(stream, bytes.subarray(0, 20))
        stream.end(bytes.subarray(20))

        // Even after 20 round trips, the client could not send everything, because the server has stopped
        // reading.
        yield* Effect.replicateEffect(roundTrip, 20)
        assert.isFalse(stream.writableFinished)

        yield* mayRead.open
        assert.strictEqual(yield* status, "OK")
        assert.deepStrictEqual(receivedIds, sentIds)
      })
  )
})

describe("errors of handlers", () => {
  it.effect("the error of a handler is sent in the response headers, with its message percent-encoded", () =>
    Effect.gen(function* () {
      // The message ends with a lone surrogate, which must become the replacement character U+FFFD.
      const error = EtcdError.make("NotFound", "ä%\n\ud800")
      const { open } = yield* serve({ routes: { Range: { unary: () => Effect.fail(error) } } })
      const headers = yield* nextEvent<object>(open("Range").stream.end(emptyMessage), "response")
      assert.include(headers, {
        "grpc-status": String(GrpcStatus.NOT_FOUND),
        "grpc-message": "%C3%A4%25%0A%EF%BF%BD"
      })
    })
  )

  it.effect(
    "if a bug makes a response impossible to encode, the error says that the call may have taken effect",
    () =>
      Effect.gen(function* () {
        const invalidResponse = { header: { revision: "not a number" } }
        const { call } = yield* serve({ routes: { Put: { unary: () => Effect.succeed(invalidResponse) } } })
        assert.include(yield* call("Put"), "may have taken effect")
      })
  )
})

describe("calls that end early", () => {
  it.effect("a call is interrupted at its deadline, even if that is more than a minute away", () =>
    Effect.gen(function* () {
      const { nextInterruption, route } = yield* makeBlockedRoute
      const { open, roundTrip } = yield* serve({ routes: { Lock: route } })
      // The timeouts are 5 seconds ("m" is milliseconds) and 70 seconds. The latter exceeds the minute in
      // which a client must complete its request, which must not end a call whose request is complete.
      const soon = open("Lock", { headers: { "grpc-timeout": "5000m" } })
      const late = open("Lock", { headers: { "grpc-timeout": "70S" } })
      for (const { stream } of [soon, late]) stream.end(emptyMessage)
      yield* Effect.replicateEffect(roundTrip, 2)

      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(yield* soon.status, "DEADLINE_EXCEEDED context%20deadline%20exceeded")
      yield* nextInterruption

      yield* TestClock.adjust("65 seconds")
      assert.strictEqual(yield* late.status, "DEADLINE_EXCEEDED context%20deadline%20exceeded")
      yield* nextInterruption
    })
  )

  it.effect(
    "a unary call that sends no request ends after a minute, but a watch stream without one stays open",
    () =>
      Effect.gen(function* () {
        const { open, roundTrip } = yield* serve()
        const put = open("Put")
        const watch = open("Watch")
        const putClosed = nextEvent(put.stream.resume(), "close")
        yield* roundTrip

        yield* TestClock.adjust("1 minute")
        assert.include(
          decodeURI(yield* put.status),
          "DEADLINE_EXCEEDED effect-raft: the request was not complete"
        )
        yield* putClosed
        watch.stream.resume().end(emptyMessage)
        assert.strictEqual(yield* watch.status, "OK")
      })
  )

  it.effect("a client can cancel 1,500 calls without losing its connection, and each is interrupted", () =>
    Effect.gen(function* () {
      const { nextInterruption, route } = yield* makeBlockedRoute
      const { open, roundTrip } = yield* serve({ routes: { Lock: route } })
      // By default, Node closes a connection after a burst of 1,000 cancellations.
      const rounds = 15
      const callsPerRound = 100
      for (let round = 0; round < rounds; round++) {
        const controllers = Array.from({ length: callsPerRound }, () => new AbortController())
        for (const { signal } of controllers) open("Lock", { signal }).stream.end(emptyMessage)
        // The round trips also show that the connection still works.
        assert.deepStrictEqual(yield* Effect.replicateEffect(roundTrip, 2), ["OK", "OK"])
        for (const controller of controllers) controller.abort()
      }
      yield* Effect.replicateEffect(nextInterruption, rounds * callsPerRound)
    })
  )

  it.effect("at a shutdown the client gets a GOAWAY, and its open call still gets its response", () =>
    Effect.gen(function* () {
      const { release, route } = yield* makeBlockedRoute
      const { closed, open, roundTrip, session, stopping } = yield* serve({ routes: { Txn: route } })
      const { status, stream } = open("Txn")
      const goAway = nextEvent(session, "goaway")
      stream.resume().end(emptyMessage)
      yield* roundTrip

      yield* stopping.open
      assert.strictEqual(yield* goAway, Http2.constants.NGHTTP2_NO_ERROR)

      // The connection closes after its last call.
      yield* release
      assert.strictEqual(yield* status, "OK")
      yield* closed
    })
  )
})

describe("limits", () => {
  it.effect("a call whose headers exceed the limit of 16 KiB ends without a status", () =>
    Effect.gen(function* () {
      const { call, roundTrip } = yield* serve({ maxBytes: 200_000 })
      // The limit for headers applies once the client has acknowledged it.
      yield* roundTrip
      assert.strictEqual(yield* call("Put", emptyMessage, { token: "a".repeat(20_000) }), noStatus)
    })
  )

  it.effect("a connection is closed if the headers of its open calls exceed the memory limit", () =>
    Effect.gen(function* () {
      const { closed, open, roundTrip } = yield* serve({ maxBytes: 200_000 })
      // The limit for headers applies once the client has acknowledged it.
      yield* roundTrip
      // Each call is within the limit for headers, but together they have 300,000 bytes.
      for (let calls = 0; calls < 20; calls++) open("Put", { headers: { token: "a".repeat(15_000) } })
      yield* closed
    })
  )

  it.effect(
    "an unauthenticated client gets only eight streams and small health checks, and other calls fail at once",
    () =>
      Effect.gen(function* () {
        const { call, open, settings } = yield* serve({ refusal })
        assert.strictEqual(settings.maxConcurrentStreams, 8)
        // This call never sends its request, so the refusal does not wait for that.
        assert.include(
          decodeURI(yield* open("Put").status),
          "UNAUTHENTICATED effect-raft: this client is refused"
        )
        // `Check` is gRPC's health check. Its request may have 1 KiB.
        assert.strictEqual(yield* call("Check"), "OK")
        assert.include(yield* call("Check", frame([new Uint8Array(2000)])), "request is too large")
      })
  )

  it.effect(
    "a client gets a large flow-control window for its connection, unless it is unauthenticated",
    () =>
      Effect.gen(function* () {
        // The window is how much a client may send before it has to wait. HTTP/2's default is just below 64
        // KiB, with which large requests would arrive only one or two at a time. The server raises it to 1
        // MiB.
        const authenticated = yield* serve()
        const unauthenticated = yield* serve({ refusal })
        // After a round trip, each client knows its window.
        yield* authenticated.roundTrip
        yield* unauthenticated.roundTrip
        assert.isAbove(authenticated.session.state.remoteWindowSize!, 1_000_000)
        assert.isBelow(unauthenticated.session.state.remoteWindowSize!, 64 * 1024)
      })
  )
})

// These tests write HTTP/2 by hand, because Node's client would follow the protocol.
describe("clients that break the rules of HTTP/2", () => {
  const frameTypes = { headers: 1, settings: 4 }
  const endHeadersFlag = 4

  /** An HTTP/2 frame. By default, it is empty, and belongs to the connection and not to a stream. */
  const http2Frame = ({
    type,
    flags = 0,
    streamId = 0,
    body = []
  }: {
    type: number
    flags?: number
    streamId?: number
    body?: ReadonlyArray<number>
  }) => {
    const length = Buffer.alloc(3)
    length.writeUIntBE(body.length, 0, length.byteLength)
    const stream = Buffer.alloc(4)
    stream.writeUInt32BE(streamId)
    return Buffer.from([...length, type, flags, ...stream, ...body])
  }

  /** What a client must send first on an HTTP/2 connection. */
  const preface = Buffer.concat([
    Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
    http2Frame({ type: frameTypes.settings })
  ])

  it.effect("a client that sends too large headers without acknowledging the server's limits is closed", () =>
    Effect.gen(function* () {
      const { dial } = yield* serve({ refusal })
      const socket = yield* dial
      // The headers are in HPACK, the compression of HTTP/2. They decompress to 60 kB, and an unauthenticated
      // client may send 4 KiB. First come the headers of `POST https://a/`.
      const requestLine = [0x83, 0x87, 0x84, 1, 1, 97]
      // Then the header "x", which the server is told to remember. `127, 161, 30` is the length of its value.
      const largeHeader = [0x40, 1, 120, 127, 161, 30, ...Buffer.alloc(4000, "a")]
      // Each of these bytes repeats the remembered header.
      const repetitions = Buffer.alloc(14, 0xbe)
      const headers = [...requestLine, ...largeHeader, ...repetitions]
      const request = http2Frame({
        type: frameTypes.headers,
        flags: endHeadersFlag,
        streamId: 1,
        body: headers
      })
      socket.write(Buffer.concat([preface, request]))
      yield* nextEvent(socket.resume(), "close")
    })
  )

  it.effect("a client that does not answer a ping is closed, and one that answers stays connected", () =>
    Effect.gen(function* () {
      // `session` answers pings by itself. `silent` begins HTTP/2, and then sends nothing more.
      const { call, dial, roundTrip, session } = yield* serve()
      const silent = yield* dial
      const silentClosed = nextEvent(silent, "close")
      const pinged = nextEvent(session, "ping")
      silent.write(preface)
      yield* nextEvent(silent, "data")

      // The server pings after a minute. The round trip makes sure that it has got the answer of `session`.
      yield* TestClock.adjust("1 minute")
      yield* pinged
      yield* roundTrip

      // It waits 20 seconds for an answer.
      yield* TestClock.adjust("20 seconds")
      yield* silentClosed
      assert.strictEqual(yield* call("Put"), "OK")
    })
  )
})
