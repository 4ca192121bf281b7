/**
 * How the etcd server protects its node from clients that send too little or too much, or that don't read.
 * Each test starts a real node. Well-behaved clients use `EtcdClient`, and the others use raw sockets.
 *
 * The _gateway_ is etcd's JSON API over HTTP/1, which shares the port with gRPC. The _memory limit_ is the
 * option `maxHeldBytes`, which covers the requests and unread responses of all clients. When a third of it is
 * in use, watches, large ranges and large transactions wait. When it is exceeded, the server closes the
 * connection that holds the most.
 */
import { Authority } from "@effect-raft/test-certificates/Authority"
import { assert, describe, it } from "@effect/vitest"
import { status as GrpcStatus } from "@grpc/grpc-js"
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
/** The same key as the gateway takes it. */
const keyInBase64 = btoa("a")
/** Options for a server whose memory limit is exceeded by 21 copies of `value`. */
const smallMemory = { maxHeldBytes: "2 MiB" } as const
const value = new Uint8Array(100_000)
/**
 * 50,000 protobuf fields of two bytes each, where the server allows 16,384. Each is the integer 0 with the
 * field number 15, which the requests don't have. So no check after the decoding would count them.
 */
const unknownFields = Buffer.alloc(100_000, Buffer.from([0x78, 0]))
const ignore = () => undefined

/** Opens a TCP connection to the server, which lasts at most until the test ends. */
const connect = (url: string) =>
  Effect.acquireRelease(
    Effect.sync(() => Net.connect(Number(new URL(url).port), "127.0.0.1").on("error", ignore)),
    (socket) => Effect.sync(() => socket.destroy())
  )

/** The text of an HTTP/1 request to the gateway. */
const rawPost = (path: string, body: string) =>
  `POST /v3/${path} HTTP/1.1\r\nHost: a\r\nContent-Length: ${body.length}\r\n\r\n${body}`

/** Sends a request to the gateway, and returns the body of the response. */
const postToGateway = (url: string, path: string, body: string) =>
  Effect.promise(async () => (await fetch(`${url}/v3/${path}`, { method: "POST", body })).text())

/** Waits for the next bytes that arrive on a socket, and returns them as text. */
const nextText = (socket: Net.Socket) => Effect.promise(async () => String(await once(socket, "data")))

/**
 * Puts gRPC's prefix before a message: one byte that says whether it is compressed, and four for its length.
 * A `length` above the real one makes the message incomplete.
 */
const frameOf = (message: Uint8Array, { isCompressed = false, length = message.byteLength } = {}) => {
  const frame = Buffer.concat([Buffer.alloc(5), message])
  frame.writeUInt8(Number(isCompressed), 0)
  frame.writeUInt32BE(length, 1)
  return frame
}

/**
 * Connects a gRPC client that can send any bytes, and never reads a response message. It returns:
 *
 * - `open`, which begins a call, and returns its HTTP/2 stream.
 * - `rejection`, which makes a call that the server should refuse, and returns the message of the error.
 * - `closed`, which waits until the connection has closed.
 */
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

describe("requests that are expensive to decode", () => {
  it.live("gRPC requests that are malformed or expensive to decode are refused", () =>
    Effect.gen(function* () {
      const { url } = yield* Nodes.startOne()
      const { rejection } = yield* rawClient(url)
      const manyFields = frameOf(unknownFields)
      assert.include(yield* rejection("Txn", manyFields), "too many operations")
      // A request on a stream may have only 16 KiB.
      assert.include(yield* rejection("Watch", manyFields), "request is too large")
      // Field 1 announces 9 bytes, but none follow.
      const truncatedField = frameOf(Buffer.from([0x0a, 9]))
      assert.include(yield* rejection("Put", truncatedField), "invalid request")
      const compressed = frameOf(gzipSync(new Uint8Array(1_000_000)), { isCompressed: true })
      assert.include(yield* rejection("Put", compressed, { "grpc-encoding": "gzip" }), "turn compression off")
    })
  )

  it.live("a request that hides its many fields behind a protobuf group is refused", () =>
    Effect.gen(function* () {
      const { url } = yield* Nodes.startOne()
      const { rejection } = yield* rawClient(url)
      // A group is an obsolete form of a nested message, which the decoder skips. The server counts the
      // fields before it decodes. If it took this group's field 2 for an operation of the transaction, it
      // would find a field of 4 GiB in there, and skip the rest of the request without counting.
      const group = Buffer.concat([
        Buffer.from("7b", "hex"), // The start of the group.
        Buffer.from("1206", "hex"), // Field 2, with the next 6 bytes.
        Buffer.from("7affffffff0f", "hex"), // Field 15, which claims to have 4 GiB.
        Buffer.from("7c", "hex") // The end of the group.
      ])
      const request = frameOf(Buffer.concat([group, unknownFields]))
      assert.include(yield* rejection("Txn", request), "too many operations")
    })
  )

  it.live("JSON requests that are expensive to decode are refused", () =>
    Effect.gen(function* () {
      const { url } = yield* Nodes.startOne()
      const manyObjects = `{"x":[${"{},".repeat(100_000)}0]}`
      assert.include(yield* postToGateway(url, "kv/txn", manyObjects), "too many operations")
      const hugeInteger = `{"lease":${"9".repeat(100_000)}}`
      assert.include(yield* postToGateway(url, "kv/put", hugeInteger), "a 64-bit integer")
      const manyLines = `{}${"\n".repeat(500_000)}x`
      assert.include(yield* postToGateway(url, "watch", manyLines), `"code":${GrpcStatus.INVALID_ARGUMENT}`)
    })
  )

  it.live(
    "a transaction with the most operations that the store allows is not refused for its many fields",
    () =>
      Effect.gen(function* () {
        const { etcd } = yield* Nodes.startOne()
        const sortAscending = 1
        // 16 nested transactions with 63 ranges each make 16 + 16 * 63 = 1,024 operations, which is the
        // limit.
        const range = {
          key: bytes("a".repeat(100)),
          range_end: bytes("b"),
          limit: 1,
          sort_order: sortAscending,
          keys_only: true
        }
        const rangeOperation = { request: { _tag: "request_range", value: range } } as const
        const ranges = Array.from({ length: 63 }, () => rangeOperation)
        const nestedTxn = { request: { _tag: "request_txn", value: { success: ranges } } } as const
        const success = Array.from({ length: 16 }, () => nestedTxn)
        assert.isTrue((yield* etcd.call("Txn", { success })).succeeded)
      })
  )
})

describe("the memory limit", () => {
  it.live(
    "a client whose unfinished requests or unread responses fill the memory is closed, and others are served",
    () =>
      Effect.gen(function* () {
        const { etcd, url } = yield* Nodes.startOne({ server: smallMemory })
        yield* etcd.call("Put", { key, value })
        const [writer, reader] = yield* Effect.all([rawClient(url), rawClient(url)])

        // One client announces 30 requests of 200 kB, and sends only half of each. That makes 3 MB.
        for (let call = 0; call < 30; call++) writer.open("Put").write(frameOf(value, { length: 200_000 }))
        yield* writer.closed

        // Another asks for 6 MB of responses, and reads none.
        const range = frameOf(Methods.methods.Range.request().encode({ key }))
        for (let call = 0; call < 60; call++) reader.open("Range").end(range)
        yield* reader.closed

        // A normal client reads 2.5 MB. That is above the limit too, so each call must release its memory.
        for (let call = 0; call < 25; call++) {
          const { kvs } = yield* etcd.call("Range", { key })
          assert.strictEqual(kvs[0]?.value.byteLength, value.byteLength)
        }
      })
  )

  it.live("an event reaches all watch streams, although its copies together exceed the memory limit", () =>
    Effect.gen(function* () {
      const { etcd, kv } = yield* Nodes.startOne({ server: smallMemory })
      // The 50 copies take 5 MB. Unless the watches wait for memory, the server closes their connection.
      const streams = yield* Effect.forEach(Array.from({ length: 50 }), () =>
        Effect.tap(Nodes.openWatchStream(etcd), ({ create }) => create({ key }))
      )
      const received = yield* Effect.forkChild(Effect.forEach(streams, ({ next }) => next))
      const revision = yield* kv.put("a", value)
      for (const { events } of yield* Fiber.join(received))
        assert.strictEqual(events[0]?.kv?.mod_revision, revision)
    })
  )

  it.live(
    "concurrent transactions all succeed, although their results together exceed the memory limit",
    () =>
      Effect.gen(function* () {
        const { etcd, kv } = yield* Nodes.startOne({ server: smallMemory })
        for (const name of ["a1", "a2", "a3"]) yield* kv.put(name, value)
        const success = [
          { request: { _tag: "request_put", value: { key: bytes("b") } } },
          { request: { _tag: "request_range", value: { key, range_end: bytes("b") } } }
        ] as const
        // Each result has 300 kB, so 20 have 6 MB. Unless they wait for each other, the server closes the
        // connection.
        const done = yield* Effect.replicateEffect(etcd.call("Txn", { success }), 20, { concurrency: 20 })
        for (const { responses } of done)
          assert.deepNestedInclude(responses[1], { "response.value.count": 3 })
      })
  )
})

describe("large ranges", () => {
  it.live("concurrent large ranges each return all their entries", () =>
    Effect.gen(function* () {
      const { etcd, kv } = yield* Nodes.startOne()
      // Together, these exceed the store's page of 4 MiB. The server reads only one such range at a time.
      for (const name of ["a1", "a2", "a3"]) yield* kv.put(name, new Uint8Array(1_450_000))
      const range = etcd.call("Range", { key, range_end: bytes("b") })
      const found = yield* Effect.all([range, range, range], { concurrency: 3 })
      assert.deepStrictEqual(
        found.map(({ kvs }) => kvs.length),
        [3, 3, 3]
      )
    })
  )

  it.live(
    "a large range ends early if it has a limit, and otherwise may use up to half of the memory limit",
    () =>
      Effect.gen(function* () {
        const { etcd, kv, url } = yield* Nodes.startOne({ server: { maxHeldBytes: "24 MiB" } })
        // The keys are a0 to ad. Each value is 1 MB, and repeats the last character of its key.
        const valueBytes = 1_000_000
        const names = Array.from({ length: 14 }, (_, index) => `a${index.toString(16)}`)
        for (const name of names) yield* kv.put(name, new Uint8Array(valueBytes).fill(name.charCodeAt(1)))
        const nameOfValue = (stored: Uint8Array) => `a${String.fromCharCode(stored[valueBytes - 1]!)}`
        const all = { key, range_end: bytes("b") }

        // With a limit, the range ends once it has an eighth of the memory, 3 MiB. The store's first page of
        // four entries already has that much.
        const page = yield* etcd.call("Range", { ...all, limit: 10_000 })
        assert.lengthOf(page.kvs, 4)
        assert.include(page, { more: true, count: 14 })

        // Without a limit, 14 MB are too much.
        assert.include((yield* Effect.flip(etcd.call("Range", all))).message, "would exceed 12 MiB")

        // The 11 keys before "ab" fit. Three such ranges together exceed the memory, so they must wait for
        // each other.
        const firstEleven = names.slice(0, 11)
        const range = etcd.call("Range", { key, range_end: bytes("ab") })
        const results = yield* Effect.all([range, range, range], { concurrency: 3 })
        for (const { count, header, kvs, more } of results) {
          assert.strictEqual(count, 11)
          assert.isFalse(more)
          assert.strictEqual(header?.revision, page.header?.revision)
          assert.deepStrictEqual(
            kvs.map((entry) => nameOfValue(entry.value)),
            firstEleven
          )
        }

        // The gateway returns the same 11 keys.
        const body = JSON.stringify({ key: keyInBase64, range_end: btoa("ab") })
        const json = JSON.parse(yield* postToGateway(url, "kv/range", body)) as {
          count: string
          kvs: Array<{ key: string }>
        }
        assert.strictEqual(json.count, "11")
        assert.deepStrictEqual(
          json.kvs.map((entry) => atob(entry.key)),
          firstEleven
        )
      })
  )
})

describe("connections", () => {
  it.live(
    "a connection that sends one byte first is served, and one that ends after one byte is closed",
    () =>
      Effect.gen(function* () {
        // The server needs three bytes to tell HTTP/2, which begins with "PRI", from HTTP/1.
        const { url } = yield* Nodes.startOne()
        const [slow, short] = yield* Effect.all([connect(url), connect(url)])
        short.end("P")
        slow.write("G")
        yield* Effect.promise(() => once(short.resume(), "close"))
        slow.write("ET /version HTTP/1.1\r\nHost: a\r\n\r\n")
        assert.include(yield* nextText(slow), "200 OK")
      })
  )

  it.live(
    "a gateway call ends with its connection, and waiting calls and unread responses do not block a shutdown",
    () =>
      Effect.gen(function* () {
        const { etcd, kv, stop, url } = yield* Nodes.startOne()
        const [leaving, waiting, stalled] = yield* Effect.all([connect(url), connect(url), connect(url)])
        // The holder of the lock "a" and each waiter have one key below "a/".
        const untilKeys = (count: number) =>
          Effect.repeat(kv.range({ prefix: "a/" }), {
            until: (found) => found.count === count,
            schedule: Schedule.spaced("5 millis")
          })

        // Two calls of the gateway wait for a lock. One loses its connection, and its key disappears.
        yield* etcd.call("Lock", { name: key })
        for (const socket of [leaving, waiting])
          socket.write(rawPost("lock/lock", JSON.stringify({ name: keyInBase64 })))
        yield* untilKeys(3)
        leaving.destroy()
        yield* untilKeys(2)

        // A third client asks for 12 MB, which its connection cannot buffer, and reads nothing. Its buffers
        // are full by the time that another client has read as much.
        yield* kv.put("a", new Uint8Array(1_000_000))
        stalled.write(rawPost("kv/range", JSON.stringify({ key: keyInBase64 })).repeat(12))
        yield* Effect.replicateEffect(etcd.call("Range", { key }), 12)

        // The node stops nevertheless, and tells the call that still waits for the lock.
        yield* stop
        assert.include(yield* nextText(waiting), "etcdserver: server stopped")
      })
  )

  it.live(
    "at the connection limit, unauthenticated and silent connections are closed, and clients are not",
    () =>
      Effect.gen(function* () {
        const ca = new Authority()
        const directory = yield* temporaryDirectory
        const tlsOf = (name: string) => ca.issue(directory, { name, role: "node" })
        const { url } = yield* Nodes.startOne({ tlsOf, server: { maxConnections: 4 } })
        const connectClient = EtcdClient.make({ endpoint: url, tls: tlsOf("client") })

        // The oldest connection belongs to a client with a watch.
        const watches = yield* Nodes.openWatchStream(yield* connectClient)
        yield* watches.create({ key })

        // Exceed the limit with two connections that have no certificate, and four that send nothing.
        for (let unauthenticated = 0; unauthenticated < 2; unauthenticated++) {
          const session = Http2.connect(url, { rejectUnauthorized: false }).on("error", ignore)
          yield* Effect.promise(() => once(session, "remoteSettings"))
        }
        for (let silent = 0; silent < 4; silent++) {
          const socket = yield* connect(url)
          yield* Effect.promise(() => once(socket, "connect"))
        }

        // Three more clients get the other three connections, and the first client still receives events.
        for (let clients = 0; clients < 3; clients++) {
          const client = yield* connectClient
          yield* client.call("Put", { key })
        }
        assert.isNotEmpty((yield* watches.next).events)
      })
  )
})
