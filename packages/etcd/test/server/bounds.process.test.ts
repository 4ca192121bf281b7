/** Clients that send too little or too much, or do not read. */
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import { once } from "node:events"
import * as Http2 from "node:http2"
import * as Net from "node:net"
import { gzipSync } from "node:zlib"
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as EtcdClient from "../../src/EtcdClient.ts"
import * as Methods from "../../src/internal/protocol/Methods.ts"
import * as Nodes from "../support/Nodes.ts"
import { bytes } from "../support/Nodes.ts"

const key = bytes("a")
const server = { maxHeldBytes: "2 MiB" } as const
const value = new Uint8Array(100_000)
const ignore = () => undefined

const connect = (url: string) =>
  Effect.acquireRelease(
    Effect.sync(() => Net.connect(Number(new URL(url).port), "127.0.0.1").on("error", ignore)),
    (socket) => Effect.sync(() => socket.destroy())
  )

const rawPost = (path: string, body: string) =>
  `POST /v3/${path} HTTP/1.1\r\nHost: a\r\nContent-Length: ${body.length}\r\n\r\n${body}`

const frameOf = (message: Uint8Array, { isCompressed = false, length = message.byteLength } = {}) => {
  const frame = Buffer.concat([Buffer.alloc(5, Number(isCompressed)), message])
  frame.writeUInt32BE(length, 1)
  return frame
}

/** A gRPC client that reads no messages. */
const rawClient = Effect.fnUntraced(function* (url: string) {
  const socket = yield* connect(url)
  const session = Http2.connect(url, { createConnection: () => socket }).on("error", ignore)
  const closed = new Promise((resolve) => socket.once("close", resolve))
  const open = (name: Methods.Name, headers = {}) =>
    session
      .request({
        ":method": "POST",
        ":path": Methods.pathOf(name),
        "content-type": "application/grpc",
        ...headers
      })
      .on("error", ignore)
  const rejection = (name: Methods.Name, frame: Buffer, headers = {}) =>
    Effect.callback<string>((resume) => {
      open(name, headers)
        .once("response", (response) => resume(Effect.succeed(decodeURI(String(response["grpc-message"])))))
        .end(frame)
    })
  return { open, rejection, closed: Effect.promise(() => closed) }
})

it.live("a connection may send its first bytes one by one, or end after one", () =>
  Effect.gen(function* () {
    const { url } = yield* Nodes.one()
    const [slow, short] = yield* Effect.all([connect(url), connect(url)])
    short.end("P")
    slow.write("G")
    yield* Effect.promise(() => once(short.resume(), "close"))
    slow.write("ET /version HTTP/1.1\r\nHost: a\r\n\r\n")
    assert.include(String(yield* Effect.promise(() => once(slow, "data"))), "200 OK")
  })
)

it.live("requests that would take long to decode are refused, and the largest transaction is not", () =>
  Effect.gen(function* () {
    const { etcd, url } = yield* Nodes.one()
    const { rejection } = yield* rawClient(url)
    // Unknown fields, which no later check would count.
    const fields = frameOf(Buffer.alloc(100_000, Buffer.from([0x78, 0])))
    assert.include(yield* rejection("Txn", fields), "too many operations")
    assert.include(yield* rejection("Watch", fields), "request is too large")
    assert.include(yield* rejection("Put", frameOf(Buffer.from([0x0a, 9]))), "invalid request")
    const compressed = frameOf(gzipSync(new Uint8Array(1_000_000)), { isCompressed: true })
    assert.include(yield* rejection("Put", compressed, { "grpc-encoding": "gzip" }), "turn compression off")

    const post = (path: string, body: string) =>
      Effect.promise(async () => (await fetch(`${url}/v3/${path}`, { method: "POST", body })).text())
    assert.include(yield* post("kv/txn", `{"x":[${"{},".repeat(100_000)}0]}`), "too many operations")
    assert.include(yield* post("kv/put", `{"lease":${"9".repeat(100_000)}}`), "a 64-bit integer")
    assert.include(yield* post("watch", `{}${"\n".repeat(500_000)}x`), '"code":3')

    const range = {
      key: bytes("a".repeat(100)),
      range_end: bytes("b"),
      limit: 1,
      sort_order: 1,
      keys_only: true
    }
    const ranges = Array.from(
      { length: 63 },
      () => ({ request: { _tag: "request_range", value: range } }) as const
    )
    const success = Array.from(
      { length: 16 },
      () => ({ request: { _tag: "request_txn", value: { success: ranges } } }) as const
    )
    assert.isTrue((yield* etcd.call("Txn", { success })).succeeded)
  })
)

it.live("a request that hides its many fields behind a protobuf group is refused", () =>
  Effect.gen(function* () {
    const { url } = yield* Nodes.one()
    const { rejection } = yield* rawClient(url)
    // The decoder skips this group. If its field 2 is read as an operation of the transaction instead, that
    // operation has a field of 4 GiB, which seems to cover the rest of the request.
    const group = Buffer.from("7b12067affffffff0f7c", "hex")
    const unknownFields = Buffer.alloc(100_000, Buffer.from([0x78, 0]))
    const request = frameOf(Buffer.concat([group, unknownFields]))
    assert.include(yield* rejection("Txn", request), "too many operations")
  })
)

it.live("a client that does not finish its requests, or does not read, is closed; others are served", () =>
  Effect.gen(function* () {
    const { etcd, url } = yield* Nodes.one({ server })
    yield* etcd.call("Put", { key, value })

    const [writer, reader] = yield* Effect.all([rawClient(url), rawClient(url)])
    for (let call = 0; call < 30; call++) writer.open("Put").write(frameOf(value, { length: 200_000 }))
    yield* writer.closed
    const range = frameOf(Methods.methods.Range.request().encode({ key }))
    for (let call = 0; call < 60; call++) reader.open("Range").end(range)
    yield* reader.closed

    // More than the limit in all, so memory is given back.
    for (let call = 0; call < 25; call++) yield* etcd.call("Range", { key })
  })
)

it.live("large ranges that wait for their turn are complete", () =>
  Effect.gen(function* () {
    const { etcd, kv } = yield* Nodes.one()
    for (const name of ["a1", "a2", "a3"]) yield* kv.put(name, new Uint8Array(1_450_000))
    const range = etcd.call("Range", { key, range_end: bytes("b") })
    const found = yield* Effect.all([range, range, range], { concurrency: 3 })
    assert.deepStrictEqual(
      found.map(({ kvs }) => kvs.length),
      [3, 3, 3]
    )
  })
)

it.live("watches wait for memory, so that an event for many streams closes no connection", () =>
  Effect.gen(function* () {
    const { etcd, kv } = yield* Nodes.one({ server })
    const streams = yield* Effect.forEach(Array.from({ length: 50 }), () =>
      Effect.tap(Nodes.watchStream(etcd), ({ create }) => create({ key }))
    )
    const received = yield* Effect.forkChild(Effect.forEach(streams, ({ next }) => next))
    const revision = yield* kv.put("a", value)
    for (const { events } of yield* Fiber.join(received))
      assert.strictEqual(events[0]?.kv?.mod_revision, revision)
  })
)

it.live(
  "a call of the gateway ends with its connection, and neither it nor an unread response holds up the shutdown",
  () =>
    Effect.gen(function* () {
      const { etcd, kv, stop, url } = yield* Nodes.one()
      const [leaving, waiting, stalled] = yield* Effect.all([connect(url), connect(url), connect(url)])
      const untilKeys = (count: number) =>
        Effect.repeat(kv.range({ prefix: "a/" }), {
          until: (found) => found.count === count,
          schedule: Schedule.spaced("5 millis")
        })
      yield* etcd.call("Lock", { name: key })
      for (const socket of [leaving, waiting]) socket.write(rawPost("lock/lock", '{"name":"YQ=="}'))
      yield* untilKeys(3)
      leaving.destroy()
      yield* untilKeys(2)

      yield* kv.put("a", new Uint8Array(1_000_000))
      // More than the buffers of the connection take. They are full by the time that another client has read
      // as much.
      stalled.write(rawPost("kv/range", '{"key":"YQ=="}').repeat(12))
      yield* Effect.replicateEffect(etcd.call("Range", { key }), 12)
      yield* stop
      assert.include(String(yield* Effect.promise(() => once(waiting, "data"))), "etcdserver: server stopped")
    })
)

it.live("a large range is cut short if it has a limit, and otherwise complete up to half of the memory", () =>
  Effect.gen(function* () {
    const { etcd, kv, url } = yield* Nodes.one({ server: { maxHeldBytes: "24 MiB" } })
    const names = Array.from({ length: 14 }, (_, at) => `a${at.toString(16)}`)
    for (const name of names) yield* kv.put(name, new Uint8Array(1_000_000).fill(name.charCodeAt(1)))
    const all = { key, range_end: bytes("b") }

    const page = yield* etcd.call("Range", { ...all, limit: 10_000 })
    assert.deepStrictEqual([page.kvs.length, page.more, page.count], [4, true, 14])
    assert.include((yield* Effect.flip(etcd.call("Range", all))).message, "would exceed 12 MiB")

    // Together they exceed the memory, so they must wait for each other.
    const range = etcd.call("Range", { key, range_end: bytes("ab") })
    for (const { count, header, kvs, more } of yield* Effect.all([range, range, range], { concurrency: 3 })) {
      assert.deepStrictEqual([count, more, header?.revision], [11, false, page.header?.revision])
      assert.deepStrictEqual(
        kvs.map((entry) => `a${String.fromCharCode(entry.value[999_999]!)}`),
        names.slice(0, 11)
      )
    }
    const body = JSON.stringify({ key: btoa("a"), range_end: btoa("ab") })
    const response = yield* Effect.promise(() => fetch(`${url}/v3/kv/range`, { method: "POST", body }))
    const json = (yield* Effect.promise(() => response.json())) as {
      count: string
      kvs: Array<{ key: string }>
    }
    assert.deepStrictEqual([json.count, json.kvs.map(({ key }) => atob(key))], ["11", names.slice(0, 11)])
  })
)

it.live("strangers and silent connections give up their places to new clients, and clients keep theirs", () =>
  Effect.gen(function* () {
    const [authority, directory] = [new Authority(), yield* temporaryDirectory]
    const tlsOf = (name: string) => authority.issue(directory, { name, role: "node" })
    const { url } = yield* Nodes.one({ tlsOf, server: { maxConnections: 4 } })
    const connectClient = EtcdClient.make({ endpoint: url, tls: tlsOf("client") })
    const watches = yield* Nodes.watchStream(yield* connectClient)
    yield* watches.create({ key })

    for (let strangers = 0; strangers < 2; strangers++) {
      const session = Http2.connect(url, { rejectUnauthorized: false }).on("error", ignore)
      yield* Effect.promise(() => once(session, "remoteSettings"))
    }
    for (let silent = 0; silent < 4; silent++) {
      const socket = yield* connect(url)
      yield* Effect.promise(() => once(socket, "connect"))
    }
    for (let clients = 0; clients < 3; clients++) yield* (yield* connectClient).call("Put", { key })
    assert.isNotEmpty((yield* watches.next).events)
  })
)

it.live("transactions whose results together exceed the memory wait for each other", () =>
  Effect.gen(function* () {
    const { etcd, kv } = yield* Nodes.one({ server })
    for (const name of ["a1", "a2", "a3"]) yield* kv.put(name, value)
    const success = [
      { request: { _tag: "request_put", value: { key: bytes("b") } } },
      { request: { _tag: "request_range", value: { key, range_end: bytes("b") } } }
    ] as const
    const done = yield* Effect.replicateEffect(etcd.call("Txn", { success }), 20, { concurrency: 20 })
    for (const { responses } of done) assert.deepNestedInclude(responses[1], { "response.value.count": 3 })
  })
)
