/**
 * `EtcdClient` sends a call again only if the server says that no handler has seen it. Otherwise a write
 * could take effect twice. The client is real, and the server is a bare HTTP/2 server that each test
 * disturbs.
 */
import { assert, it } from "@effect/vitest"
import { status as GrpcStatus } from "@grpc/grpc-js"
import * as Effect from "effect/Effect"
import * as Http2 from "node:http2"
import type { AddressInfo, Socket } from "node:net"
import * as EtcdClient from "../src/EtcdClient.ts"

/** Answers a gRPC call with an empty message and the status OK. */
const answer = (stream: Http2.ServerHttp2Stream): void => {
  stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true })
  stream.once("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }))
  // An empty message consists only of its prefix, which is five zero bytes.
  stream.resume().end(new Uint8Array(5))
}

/** Larger than the 1 MiB up to which grpc-js by default keeps a request for a retry. */
const largeValueBytes = 1_200_000

/**
 * Starts a server and a client, and makes a first call, so that the connection is open. At the second call,
 * the server runs `disturb` instead of answering. It answers all later calls.
 *
 * `put` makes another call. `calls` and `connections` return how many the server has seen.
 */
const connect = Effect.fnUntraced(function* (disturb: (session: Http2.Http2Session, socket: Socket) => void) {
  const sockets: Array<Socket> = []
  let calls = 0
  const server = Http2.createServer()
    .on("connection", (socket: Socket) => sockets.push(socket))
    .on("stream", (stream: Http2.ServerHttp2Stream) => {
      stream.on("error", () => undefined)
      calls += 1
      if (calls === 2) disturb(stream.session!, sockets[0]!)
      else answer(stream)
    })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => {
      server.listen(0, "127.0.0.1", () => resume(Effect.void))
    }),
    () =>
      Effect.callback<void>((resume) => {
        for (const socket of sockets) socket.destroy()
        server.close(() => resume(Effect.void))
      })
  )
  const { port } = server.address() as AddressInfo
  const etcd = yield* EtcdClient.make({ endpoint: `127.0.0.1:${port}`, timeout: "1 minute" })
  const put = etcd.call("Put", { key: Uint8Array.of(1), value: new Uint8Array(largeValueBytes) })
  yield* put
  return { etcd, put, calls: () => calls, connections: () => sockets.length }
})

it.live(
  "a call is sent again on a new connection if a GOAWAY says that the server has not processed it",
  () =>
    Effect.gen(function* () {
      // A GOAWAY names the last stream that the server has processed. Here that is the first call.
      const firstStreamId = 1
      const { calls, connections, put } = yield* connect((session) =>
        session.goaway(Http2.constants.NGHTTP2_NO_ERROR, firstStreamId)
      )
      yield* put
      // The server has seen the first call, the disturbed one, and its repetition.
      assert.strictEqual(calls(), 3)
      assert.strictEqual(connections(), 2)
    })
)

it.live("a call with a header that HTTP/2 forbids dies, and opens no further connection", () =>
  Effect.gen(function* () {
    const { connections, etcd } = yield* connect(() => undefined)
    // If this reached grpc-js, it would fail before it was sent, and grpc-js would repeat it without end.
    const call = etcd.call("Put", { key: Uint8Array.of(1) }, { connection: "close" })
    const defectText = yield* Effect.catchDefect(Effect.as(call, ""), (defect) =>
      Effect.succeed(String(defect))
    )
    assert.include(defectText, "forbids the header connection")
    assert.strictEqual(connections(), 1)
  })
)

// These two methods of a socket close it normally and with a TCP reset. A killed server can cause either.
it.live.each(["destroy", "resetAndDestroy"] as const)(
  "a call whose connection ends without a GOAWAY fails, and is not sent again: %s",
  (closeMethod) =>
    Effect.gen(function* () {
      const { calls, put } = yield* connect((_, socket) => socket[closeMethod]())
      assert.strictEqual((yield* Effect.flip(put)).code, GrpcStatus.UNAVAILABLE)
      assert.strictEqual(calls(), 2)
    })
)
