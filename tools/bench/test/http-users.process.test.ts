/**
 * Tests `HttpUsers`, the minimal HTTP client with which the scenario `overload` simulates users, against a
 * real server of `node:http`. The published figures for HTTP depend on which responses this client counts as
 * answers.
 */
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { once } from "node:events"
import { createServer, type IncomingMessage, type RequestListener } from "node:http"
import type { AddressInfo } from "node:net"
import { json } from "node:stream/consumers"
import * as HttpUsers from "../src/overload/HttpUsers.ts"

/**
 * Starts a server that lives as long as the test. `post(path, user, payload)` is the client under test.
 * Without a `listener`, the server never responds.
 */
const startServer = Effect.fnUntraced(function* (listener?: RequestListener) {
  const server = createServer(listener)
  yield* Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening"))
  yield* Effect.addFinalizer(() => Effect.sync(() => server.close().closeAllConnections()))
  const post = yield* HttpUsers.make(`127.0.0.1:${(server.address() as AddressInfo).port}`)
  return { server, post }
})

it.live(
  "200 counts as answered, 429 and 503 as refused, other statuses as failed, and all reuse the connection",
  () =>
    Effect.gen(function* () {
      const sockets = new Set<unknown>()
      // The server responds with the status that the path names.
      const { post } = yield* startServer((request, response) => {
        sockets.add(request.socket)
        response.statusCode = Number(request.url!.slice(1))
        // This body arrives in several chunks, and has more bytes than characters.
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

it.live("a request carries the user's name and payload, and interrupting it closes its connection", () =>
  Effect.gen(function* () {
    const { post, server } = yield* startServer()
    const arrival = once(server, "request")
    const call = yield* Effect.forkChild(post("/", "ann", { note: "ä" }))
    const [request] = (yield* Effect.promise(() => arrival)) as [IncomingMessage]
    const closed = once(request.socket, "close")

    expect(request.headers["user"]).toBe("ann")
    expect(yield* Effect.promise(() => json(request))).toEqual({ note: "ä" })

    // The user gives up. If the connection stayed open, the test would time out here.
    yield* Fiber.interrupt(call)
    yield* Effect.promise(() => closed)
  })
)

it.live("a response that is cut off, or has no content-length, counts as failed", () =>
  Effect.gen(function* () {
    const { post } = yield* startServer((request, response) => {
      if (request.url === "/cut") {
        // It announces two bytes, but closes the connection after one.
        request.socket.end("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n1")
      } else {
        // After an explicit `writeHead` without a length, Node uses the chunked encoding.
        response.writeHead(200).end()
      }
    })
    for (const path of ["/cut", "/chunked"]) {
      expect(yield* Effect.flip(post(path, "ann", {}))).toMatchObject({ outcome: "failed" })
    }
  })
)
