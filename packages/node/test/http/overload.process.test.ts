/**
 * Tests how the node's HTTP port drops work: requests that have waited too long because the process is short
 * of CPU time, and requests whose client has gone.
 *
 * The server, its sockets and its node are real, but the load is not. The test clock stands still, and a slow
 * handler only moves the server's clock forward, as if it had blocked the process for that long.
 */
import { expect, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as TestClock from "effect/testing/TestClock"
import { once } from "node:events"
import { createConnection } from "node:net"
import * as NodeHttp from "../../src/NodeHttp.ts"
import * as Serving from "../support/Serving.ts"

/** Polls on the real clock, because the sockets are real while the test clock stands still. */
const waitUntil = (holds: () => boolean) =>
  TestClock.withLive(Effect.repeat(Effect.sleep(2), { until: holds }))

/** How long each request to `/slow` seems to block the process: half a second. */
const slowRequestNanos = 500_000_000n

/**
 * Starts a node's server with two more routes. `/slow` takes `slowRequestNanos` on a clock that only the
 * server sees, and the handler of `/wait` runs until it is interrupted.
 */
const start = Effect.gen(function* () {
  const handlers = {
    /** How often the handler of `/slow` has run. */
    slowRuns: 0,
    /** How many handlers of `/wait` are running now. */
    waiting: 0
  }

  // The server's clock is the test clock, plus the time that the requests to `/slow` have taken.
  const testClock = yield* Clock.Clock
  const serverNanos = () =>
    testClock.monotonicTimeNanosUnsafe() + BigInt(handlers.slowRuns) * slowRequestNanos
  const serverClock = Object.assign(Object.create(testClock) as Clock.Clock, {
    monotonicTimeNanosUnsafe: serverNanos,
    monotonicTimeNanos: Effect.sync(serverNanos)
  })

  // The node is built first, so that it keeps the test clock. The connection limit is above what a test
  // opens.
  const node = yield* Layer.build(Serving.layerNode)
  const context = yield* NodeHttp.layer({ listen: "127.0.0.1:0", maxConnections: 200 }).pipe(
    Layer.provide(Layer.succeedContext(Context.add(node, Clock.Clock, serverClock))),
    Layer.build
  )
  const { addRoute, port } = Context.get(context, NodeHttp.Server)
  const slow = Effect.sync(() => {
    handlers.slowRuns++
    return HttpServerResponse.text(`${handlers.slowRuns}`)
  })
  const wait = Effect.acquireUseRelease(
    Effect.sync(() => handlers.waiting++),
    () => Effect.never,
    () => Effect.sync(() => handlers.waiting--)
  )
  yield* addRoute(HttpRouter.route("GET", "/slow", slow), { access: "open" })
  yield* addRoute(HttpRouter.route("GET", "/wait", wait), { access: "open" })

  /**
   * Opens a connection, and waits until the server has answered one request on it. The client's `get` sends a
   * request without waiting, and its `reply` is the raw HTTP that has arrived since the last `get`.
   */
  const connect = Effect.gen(function* () {
    const socket = createConnection(port, "127.0.0.1").setEncoding("utf8")
    yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
    const get = (path: string) => {
      client.reply = ""
      socket.write(`GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`)
    }
    const client = { socket, reply: "", get }
    socket.on("data", (text: string) => {
      client.reply += text
    })
    get("/livez")
    yield* Effect.promise(() => once(socket, "data"))
    return client
  })
  return { handlers, connect }
})

it.effect(
  "requests that have waited too long get a 503 and are not run, but later probes and operators' requests are served",
  () =>
    Effect.gen(function* () {
      const { connect, handlers } = yield* start
      // These requests would take 30 seconds in all, but one is refused when it has waited for 10.
      const slowCount = 60
      // Requests to these paths never wait in a queue.
      const urgentPaths = ["/livez", "/metrics", "/status"]
      const slowClients = yield* Effect.replicateEffect(connect, slowCount)
      const urgentClients = yield* Effect.replicateEffect(connect, urgentPaths.length)

      // Send all requests at once, with the urgent ones last.
      for (const { get } of slowClients) get("/slow")
      for (const [index, path] of urgentPaths.entries()) urgentClients[index]!.get(path)
      yield* waitUntil(() => [...slowClients, ...urgentClients].every(({ reply }) => reply !== ""))

      const refused = slowClients.filter(({ reply }) => reply.startsWith("HTTP/1.1 503"))
      expect(refused[0]!.reply).toMatch(
        /retry-after: 1\r.*"Unavailable".*"outcome":"none","reason":"Overloaded"/s
      )
      expect(handlers.slowRuns).toBe(slowCount - refused.length)
      for (const { reply } of urgentClients) expect(reply).toMatch(/^HTTP\/1.1 200/)
    })
)

it.effect("when a client closes its connection, the handler of its request is interrupted", () =>
  Effect.gen(function* () {
    const { connect, handlers } = yield* start
    const { get, socket } = yield* connect
    get("/wait")
    yield* waitUntil(() => handlers.waiting === 1)

    // If the handler is not interrupted, the test times out.
    socket.destroy()
    yield* waitUntil(() => handlers.waiting === 0)
  })
)
