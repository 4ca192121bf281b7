/** `EtcdClient` sends a call again only if the server says that no handler has seen it. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Http2 from "node:http2"
import type { AddressInfo, Socket } from "node:net"
import * as EtcdClient from "../src/EtcdClient.ts"

const answer = (stream: Http2.ServerHttp2Stream): void => {
  stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true })
  stream.once("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }))
  // The frame of an empty message.
  stream.resume().end(new Uint8Array(5))
}

/** A client that has made one call. Its server disturbs the second one, and answers all others. */
const connect = Effect.fnUntraced(function* (disturb: (session: Http2.Http2Session, socket: Socket) => void) {
  const sockets: Array<Socket> = []
  let calls = 0
  const server = Http2.createServer()
    .on("connection", (socket: Socket) => sockets.push(socket))
    .on("stream", (stream: Http2.ServerHttp2Stream) => {
      stream.on("error", () => undefined)
      if (++calls === 2) disturb(stream.session!, sockets[0]!)
      else answer(stream)
    })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void))),
    () =>
      Effect.callback<void>((resume) => {
        for (const socket of sockets) socket.destroy()
        server.close(() => resume(Effect.void))
      })
  )
  const { port } = server.address() as AddressInfo
  const etcd = yield* EtcdClient.make({ endpoint: `127.0.0.1:${port}`, timeout: "1 minute" })
  const put = etcd.call("Put", { key: Uint8Array.of(1), value: new Uint8Array(1_200_000) })
  yield* put
  return { etcd, put, calls: () => calls, connections: () => sockets.length }
})

it.live("a call that crosses a GOAWAY is sent again on a new connection", () =>
  Effect.gen(function* () {
    const firstStreamId = 1
    const { calls, connections, put } = yield* connect((session) =>
      session.goaway(Http2.constants.NGHTTP2_NO_ERROR, firstStreamId)
    )
    yield* put
    assert.deepStrictEqual([calls(), connections()], [3, 2])
  })
)

it.live("a call with a header that HTTP/2 forbids is refused, and opens no connection", () =>
  Effect.gen(function* () {
    const { connections, etcd } = yield* connect(() => undefined)
    const call = etcd.call("Put", { key: Uint8Array.of(1) }, { connection: "close" })
    assert.include(
      yield* Effect.catchDefect(Effect.as(call, ""), (defect) => Effect.succeed(String(defect))),
      "forbids the header connection"
    )
    assert.strictEqual(connections(), 1)
  })
)

it.live.each(["destroy", "resetAndDestroy"] as const)(
  "a call whose connection ends as after kill -9 fails, and is not sent again: %s",
  (end) =>
    Effect.gen(function* () {
      const { calls, put } = yield* connect((_, socket) => socket[end]())
      assert.strictEqual((yield* Effect.flip(put)).code, 14)
      assert.strictEqual(calls(), 2)
    })
)
