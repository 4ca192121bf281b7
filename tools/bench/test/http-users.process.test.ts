/** The published goodput over HTTP is what these users count, so they are tested against Node's server. */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { once } from "node:events"
import { createServer, type IncomingMessage, type RequestListener } from "node:http"
import type { AddressInfo } from "node:net"
import { json } from "node:stream/consumers"
import * as HttpUsers from "../src/overload/HttpUsers.ts"

const start = Effect.fnUntraced(function* (listener?: RequestListener) {
  const server = createServer(listener)
  yield* Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening"))
  yield* Effect.addFinalizer(() => Effect.sync(() => server.close().closeAllConnections()))
  const post = yield* HttpUsers.make(`127.0.0.1:${(server.address() as AddressInfo).port}`)
  return { server, post }
})

it.live("only the status 200 is an answer, and each response frees its connection for the next user", () =>
  Effect.gen(function* () {
    const sockets = new Set<unknown>()
    const { post } = yield* start((request, response) => {
      sockets.add(request.socket)
      response.statusCode = Number(request.url!.slice(1))
      // So large a body arrives in several chunks.
      response.end("ä".repeat(100_000))
    })
    const outcomes = yield* Effect.forEach([200, 429, 503, 404, 504, 200], (status) =>
      Effect.match(post(`/${status}`, "ann", {}), {
        onSuccess: () => "answered",
        onFailure: ({ outcome }) => outcome
      })
    )
    expect(outcomes).toEqual(["answered", "refused", "refused", "failed", "failed", "answered"])
    expect(sockets.size).toBe(1)
  })
)

it.live("a user sends its name and payload, and closes the connection to give up", () =>
  Effect.gen(function* () {
    const { post, server } = yield* start()
    const arrival = once(server, "request")
    const call = yield* Effect.forkChild(post("/", "ann", { note: "ä" }))
    const [request] = (yield* Effect.promise(() => arrival)) as [IncomingMessage]
    const closed = once(request.socket, "close")
    expect(request.headers["user"]).toBe("ann")
    expect(yield* Effect.promise(() => json(request))).toEqual({ note: "ä" })
    yield* Fiber.interrupt(call)
    yield* Effect.promise(() => closed)
  })
)

it.live("a response that is cut off, or has no length, is a failure", () =>
  Effect.gen(function* () {
    const { post } = yield* start((request, response) => {
      if (request.url === "/cut") request.socket.end("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n1")
      else response.writeHead(200).end()
    })
    for (const path of ["/cut", "/chunked"])
      expect(yield* Effect.flip(post(path, "ann", {}))).toMatchObject({ outcome: "failed" })
  })
)
