/** gRPC on the wire, with handlers that the tests supply. Timeouts run in virtual time. */
import { makePortQueues, MemoryBudget } from "@effect-raft/transport-tcp/unstable"
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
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
const empty = frame([new Uint8Array()])
const refusal = EtcdError.own("Unauthenticated", "this client is refused")

/** Listens at once, and returns an effect that waits for the event. */
const next = <A = unknown>(emitter: EventEmitter, event: string) => {
  const emitted = new Promise<A>((resolve) => emitter.once(event, resolve))
  return Effect.promise(() => emitted)
}

/** By default a method answers each request with an empty message. */
const serve = Effect.fnUntraced(function* (
  options: { routes?: Partial<Routes>; refusal?: EtcdError.EtcdError; maxBytes?: number } = {}
) {
  const echo = (name: Methods.Name): Route =>
    Methods.any(name).kind === "Unary"
      ? { unary: () => Effect.succeed({}) }
      : { stream: (requests, _, send) => send(Stream.map(requests, () => ({}))) }
  const routes = Record.fromEntries(Methods.names.map((name) => [name, options.routes?.[name] ?? echo(name)]))
  const stopping = yield* Latch.make(false)
  const accept = yield* Grpc.make(routes as Routes, yield* makePortQueues("etcd"), stopping)
  const budget = new MemoryBudget(options.maxBytes ?? 2 ** 28)
  const accounts = Memory.make(budget)
  const server = Net.createServer({ noDelay: true }, (socket) => {
    const share = budget.open(() => socket.destroy())
    accept(socket.once("close", share.end), { openAccount: accounts(share), refusal: options.refusal })
  })
  yield* Effect.addFinalizer(() => Effect.sync(() => server.close()))
  yield* next(server.listen(0, "127.0.0.1"), "listening")
  const dial = Effect.acquireRelease(
    Effect.sync(() =>
      Net.connect((server.address() as Net.AddressInfo).port, "127.0.0.1").on("error", ignore)
    ),
    (socket) => Effect.sync(() => socket.destroy())
  )
  const socket = yield* dial
  const closed = next(socket, "close")
  const session = Http2.connect("http://a", { createConnection: () => socket }).on("error", ignore)
  const settings = yield* next<Http2.Settings>(session, "remoteSettings")

  const open = (name: Methods.Name, headers = {}, signal = new AbortController().signal) => {
    const stream = session.request(
      { ":method": "POST", ":path": Methods.pathOf(name), "content-type": "application/grpc", ...headers },
      { signal }
    )
    const status = new Promise<string>((resolve) => {
      const read = (fields: Http2.IncomingHttpHeaders) => {
        const { "grpc-message": message = "", "grpc-status": code } = fields
        if (code !== undefined) resolve(`${String(code)} ${String(message)}`.trim())
      }
      stream.on("response", read).on("trailers", read).on("error", ignore)
      stream.on("close", () => resolve("reset"))
    })
    return { stream, status: Effect.promise(() => status) }
  }
  const call = (name: Methods.Name, body: Uint8Array = empty, headers = {}) =>
    Effect.suspend(() => {
      const { status, stream } = open(name, headers)
      stream.resume().end(body)
      return Effect.map(status, decodeURIComponent)
    })
  return { call, closed, dial, open, session, settings, stopping }
})

/** A unary method that waits until it is released. */
const makeBlocked = Effect.gen(function* () {
  const [released, interrupted] = [yield* Latch.make(false), yield* Deferred.make<void>()]
  const route: Route = {
    unary: () =>
      Effect.onInterrupt(Effect.as(released.await, {}), () => Deferred.succeed(interrupted, undefined))
  }
  return { route, release: released.open, interrupted: Deferred.await(interrupted) }
})

it.effect("a malformed call gets a status, and its handler does not run", () =>
  Effect.gen(function* () {
    const { call } = yield* serve({ routes: { Put: { unary: () => Effect.die("ran") } } })
    for (const body of [Buffer.alloc(0), empty.subarray(1), Buffer.alloc(6), Buffer.alloc(10)])
      assert.include(yield* call("Put", body), "13 effect-raft: expected exactly one")
    assert.include(yield* call("Watch", Buffer.alloc(6)), "13 effect-raft: the stream ended in the middle")
    assert.include(yield* call("Put", Buffer.from([0, 255, 0, 0, 0])), "8 grpc: received message larger")
    assert.include(yield* call("Put", empty, { "grpc-timeout": "soon" }), "invalid grpc-timeout")
    assert.strictEqual(yield* call("Put", empty, { ":path": "/a/B" }), "12 unknown method /a/B")
    assert.strictEqual(yield* call("Put", empty, { "content-type": "text/plain" }), "reset")
  })
)

it.effect("an error is percent-encoded in the headers, and a bug does not deny an effect", () =>
  Effect.gen(function* () {
    const { call, open } = yield* serve({
      routes: {
        Range: { unary: () => Effect.fail(EtcdError.make("NotFound", "ä%\n\ud800")) },
        Put: { unary: () => Effect.succeed({ header: { revision: "not a number" } }) }
      }
    })
    const headers = yield* next<object>(open("Range").stream.end(empty), "response")
    assert.include(headers, { "grpc-status": "5", "grpc-message": "%C3%A4%25%0A%EF%BF%BD" })
    assert.include(yield* call("Put"), "may have taken effect")
  })
)

it.effect("messages arrive whole and in order, however they are split, also after backpressure", () =>
  Effect.gen(function* () {
    const ids: Array<unknown> = []
    const reading = yield* Latch.make(false)
    const collect = (requests: Stream.Stream<object, EtcdError.EtcdError>) =>
      Effect.andThen(
        reading.await,
        Stream.runForEach(requests, (request) => Effect.sync(() => ids.push("ID" in request && request.ID)))
      )
    const { call, open } = yield* serve({
      routes: { LeaseKeepAlive: { stream: (requests) => Stream.fromEffectDrain(collect(requests)) } }
    })
    const sent = Array.from({ length: 30_000 }, (_, id) => BigInt(id))
    const bytes = frame(sent.map((ID) => Methods.methods.LeaseKeepAlive.request().encode({ ID })))
    const { status, stream } = open("LeaseKeepAlive")
    for (const byte of bytes.subarray(0, 20))
      yield* Effect.callback((resume) => void stream.write(Buffer.of(byte), () => resume(Effect.void)))
    stream.end(bytes.subarray(20))
    yield* Effect.replicateEffect(call("Put"), 20)
    assert.isFalse(stream.writableFinished)
    yield* reading.open
    assert.strictEqual(yield* status, "0")
    assert.deepStrictEqual(ids, sent)
  })
)

it.effect("a call is interrupted at its deadline, however late that is", () =>
  Effect.gen(function* () {
    const { interrupted, route } = yield* makeBlocked
    const { call, open } = yield* serve({ routes: { Lock: route } })
    const [soon, late] = [open("Lock", { "grpc-timeout": "5000m" }), open("Lock", { "grpc-timeout": "70S" })]
    for (const { stream } of [soon, late]) stream.end(empty)
    yield* Effect.replicateEffect(call("Put"), 2)
    yield* TestClock.adjust("5 seconds")
    assert.strictEqual(yield* soon.status, "4 context%20deadline%20exceeded")
    yield* interrupted
    yield* TestClock.adjust("65 seconds")
    assert.strictEqual(yield* late.status, "4 context%20deadline%20exceeded")
  })
)

it.effect("a call whose message does not come ends after a minute, and a silent watch stream stays", () =>
  Effect.gen(function* () {
    const { call, open } = yield* serve()
    const [put, watch] = [open("Put"), open("Watch")]
    const closed = next(put.stream.resume(), "close")
    yield* call("Put")
    yield* TestClock.adjust("1 minute")
    assert.include(decodeURI(yield* put.status), "4 effect-raft: the request was not complete")
    yield* closed
    watch.stream.resume().end(empty)
    assert.strictEqual(yield* watch.status, "0")
  })
)

it.effect("a client may cancel any number of calls, and each is interrupted", () =>
  Effect.gen(function* () {
    const { interrupted, route } = yield* makeBlocked
    const { call, open } = yield* serve({ routes: { Lock: route } })
    for (let round = 0; round < 15; round++) {
      const controllers = Array.from({ length: 100 }, () => new AbortController())
      for (const { signal } of controllers) open("Lock", {}, signal).stream.end(empty)
      assert.deepStrictEqual(yield* Effect.replicateEffect(call("Put"), 2), ["0", "0"])
      for (const controller of controllers) controller.abort()
    }
    yield* interrupted
  })
)

it.effect("headers count towards the memory of a connection, and too large ones are rejected", () =>
  Effect.gen(function* () {
    const { call, closed, open } = yield* serve({ maxBytes: 200_000 })
    yield* call("Put")
    assert.strictEqual(yield* call("Put", empty, { token: "a".repeat(20_000) }), "reset")
    for (let calls = 0; calls < 20; calls++) open("Put", { token: "a".repeat(15_000) })
    yield* closed
  })
)

it.effect("a stranger gets few streams and health checks, and is refused before its message is read", () =>
  Effect.gen(function* () {
    const { call, open, settings } = yield* serve({ refusal })
    assert.strictEqual(settings.maxConcurrentStreams, 8)
    assert.include(decodeURI(yield* open("Put").status), "16 effect-raft: this client is refused")
    assert.strictEqual(yield* call("Check"), "0")
    assert.include(yield* call("Check", frame([new Uint8Array(2000)])), "request is too large")
  })
)

const http2Frame = (type: number, flags: number, stream: number, body: ReadonlyArray<number> = []) => {
  const bytes = Buffer.from([0, 0, 0, type, flags, 0, 0, 0, stream, ...body])
  bytes.writeUIntBE(body.length, 0, 3)
  return bytes
}
const preface = Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), http2Frame(4, 0, 0)])

it.effect("a client that ignores the limit for headers is closed", () =>
  Effect.gen(function* () {
    const socket = yield* (yield* serve({ refusal })).dial
    // In HPACK: POST https://a/, then a header of 4,000 bytes, which is named 14 more times by its index.
    const request = [0x83, 0x87, 0x84, 1, 1, 97]
    const large = [0x40, 1, 120, 127, 161, 30, ...Buffer.alloc(4000, 97), ...Buffer.alloc(14, 0xbe)]
    socket.write(Buffer.concat([preface, http2Frame(1, 4, 1, [...request, ...large])]))
    yield* next(socket.resume(), "close")
  })
)

it.effect("a client that does not answer a ping is closed, and one that answers stays", () =>
  Effect.gen(function* () {
    const { call, dial, session } = yield* serve()
    const silent = yield* dial
    const [closed, pinged] = [next(silent, "close"), next(session, "ping")]
    silent.write(preface)
    yield* next(silent, "data")
    yield* TestClock.adjust("1 minute")
    yield* pinged
    yield* call("Put")
    yield* TestClock.adjust("20 seconds")
    yield* closed
    assert.strictEqual(yield* call("Put"), "0")
  })
)

it.effect("at a shutdown the client gets a GOAWAY, and its open call still gets its response", () =>
  Effect.gen(function* () {
    const { release, route } = yield* makeBlocked
    const { call, closed, open, session, stopping } = yield* serve({ routes: { Txn: route } })
    const [{ status, stream }, goAway] = [open("Txn"), next(session, "goaway")]
    stream.resume().end(empty)
    yield* call("Put")
    yield* stopping.open
    assert.strictEqual(yield* goAway, Http2.constants.NGHTTP2_NO_ERROR)
    yield* release
    assert.strictEqual(yield* status, "0")
    yield* closed
  })
)

it.effect("a client may have many large requests in flight on one connection, but a stranger may not", () =>
  Effect.gen(function* () {
    const [client, stranger] = [yield* serve(), yield* serve({ refusal })]
    for (const { call } of [client, stranger]) yield* call("Put")
    assert.isAbove(client.session.state.remoteWindowSize!, 1_000_000)
    assert.isBelow(stranger.session.state.remoteWindowSize!, 64 * 1024)
  })
)
