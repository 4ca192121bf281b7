/** The node's HTTP port in a saturated process. */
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

/** The sockets are real, so this waits while the virtual time stands still. */
const waitUntil = (holds: () => boolean) =>
  TestClock.withLive(Effect.repeat(Effect.sleep(2), { until: holds }))

/** `/slow` takes half a second on a clock that only the server sees, and `/wait` never ends. */
const start = Effect.gen(function* () {
  const seen = { slow: 0, waiting: 0 }
  const still = yield* Clock.Clock
  const nanos = () => still.monotonicTimeNanosUnsafe() + BigInt(seen.slow) * 500_000_000n
  const clock = Object.assign(Object.create(still) as Clock.Clock, {
    monotonicTimeNanosUnsafe: nanos,
    monotonicTimeNanos: Effect.sync(nanos)
  })
  const context = yield* NodeHttp.layer({ listen: "127.0.0.1:0", maxConnections: 200 }).pipe(
    Layer.provide(
      Layer.succeedContext(Context.add(yield* Layer.build(Serving.layerNode), Clock.Clock, clock))
    ),
    Layer.build
  )
  const { addRoute, port } = Context.get(context, NodeHttp.Server)
  const slow = Effect.sync(() => HttpServerResponse.text(`${++seen.slow}`))
  const wait = Effect.acquireUseRelease(
    Effect.sync(() => seen.waiting++),
    () => Effect.never,
    () => Effect.sync(() => seen.waiting--)
  )
  yield* addRoute(HttpRouter.route("GET", "/slow", slow), { access: "open" })
  yield* addRoute(HttpRouter.route("GET", "/wait", wait), { access: "open" })

  /** A connection that the server has accepted and answered once. */
  const connect = Effect.gen(function* () {
    const socket = createConnection(port, "127.0.0.1").setEncoding("utf8")
    yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
    const get = (path: string) => {
      client.reply = ""
      socket.write(`GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`)
    }
    const client = { socket, reply: "", get }
    socket.on("data", (text: string) => (client.reply += text))
    get("/livez")
    yield* Effect.promise(() => once(socket, "data"))
    return client
  })
  return { seen, connect }
})

it.effect(
  "requests that have waited too long get a 503 without effect, and probes and operators behind them do not",
  () =>
    Effect.gen(function* () {
      const { connect, seen } = yield* start
      const clients = yield* Effect.replicateEffect(connect, 60)
      const urgent = yield* Effect.replicateEffect(connect, 3)
      for (const { get } of clients) get("/slow")
      for (const [at, path] of ["/livez", "/metrics", "/status"].entries()) urgent[at]!.get(path)
      yield* waitUntil(() => [...clients, ...urgent].every(({ reply }) => reply !== ""))
      const refused = clients.filter(({ reply }) => reply.startsWith("HTTP/1.1 503"))
      expect(refused[0]!.reply).toMatch(
        /retry-after: 1\r.*"Unavailable".*"outcome":"none","reason":"Overloaded"/s
      )
      expect(seen.slow).toBe(60 - refused.length)
      for (const { reply } of urgent) expect(reply).toMatch(/^HTTP\/1.1 200/)
    })
)

it.effect("a client that hangs up interrupts its request", () =>
  Effect.gen(function* () {
    const { connect, seen } = yield* start
    const { get, socket } = yield* connect
    get("/wait")
    yield* waitUntil(() => seen.waiting === 1)
    socket.destroy()
    yield* waitUntil(() => seen.waiting === 0)
  })
)
