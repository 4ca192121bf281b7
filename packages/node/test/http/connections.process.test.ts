/** HTTP connections that are idle, and connections above the limit of a node. */
import * as NodeHttp from "node:http"
import * as NodeNet from "node:net"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { Server } from "../../src/NodeHttp.ts"
import * as Serving from "../support/Serving.ts"

/** The port of a node's server. */
const start = (options: Parameters<typeof Serving.layer>[0]) =>
  Effect.map(Layer.build(Serving.layer(options)), (context) => Context.get(context, Server).port)

const ask = (port: number, agent: NodeHttp.Agent | false = false, path = "/status") =>
  Effect.callback<{
    readonly status: number | undefined
    readonly headers: NodeHttp.IncomingHttpHeaders
    readonly text: string
  }>((resume) => {
    const request = NodeHttp.get({ host: "127.0.0.1", port, agent, path }, (response) => {
      let text = ""
      response.setEncoding("utf8").on("data", (part: string) => (text += part))
      response.on("end", () =>
        resume(Effect.succeed({ status: response.statusCode, headers: response.headers, text }))
      )
    })
    request.on("error", (error) => resume(Effect.die(error)))
  })

/** A connection without requests. */
const connect = (port: number) =>
  Effect.acquireRelease(
    Effect.callback<NodeNet.Socket>((resume) => {
      const socket = NodeNet.connect(port, "127.0.0.1", () => resume(Effect.succeed(socket)))
      socket.on("error", () => undefined)
    }),
    (socket) => Effect.sync(() => socket.destroy())
  )

const keepAlive = Effect.acquireRelease(
  Effect.sync(() => new NodeHttp.Agent({ keepAlive: true, maxSockets: 1 })),
  (agent) => Effect.sync(() => agent.destroy())
)

describe("a connection between two requests", () => {
  it.live("stays open longer than the idle timeout of a load balancer", () =>
    Effect.gen(function* () {
      const { headers } = yield* ask(yield* start({}), yield* keepAlive)
      assert.strictEqual(headers["keep-alive"], "timeout=75")
    })
  )

  it.live("stays open for keepAliveTimeout", () =>
    Effect.gen(function* () {
      const { headers } = yield* ask(yield* start({ keepAliveTimeout: "620 seconds" }), yield* keepAlive)
      assert.strictEqual(headers["keep-alive"], "timeout=620")
    })
  )
})

describe("as many idle connections as the limit allows", () => {
  it.live("do not affect an open connection, and the next client is refused with the reason", () =>
    Effect.gen(function* () {
      const port = yield* start({ maxConnections: 8 })
      const agent = yield* keepAlive
      assert.strictEqual((yield* ask(port, agent)).status, 200)
      const idle = yield* Effect.forEach(Array.from({ length: 7 }), () => connect(port))
      const refused = yield* ask(port)
      assert.deepStrictEqual([refused.status, refused.headers.connection], [503, "close"])
      assert.match(refused.text, /serves 8 HTTP connections at a time, and all are in use.*ulimit -n/)
      assert.deepInclude(JSON.parse(refused.text), { error: "Unavailable", outcome: "none" })
      assert.strictEqual((yield* ask(port, agent)).status, 200)
      for (const socket of idle) socket.destroy()
      yield* Effect.repeat(ask(port), { until: ({ status }) => status === 200 })
    })
  )

  it.effect("lose the one that has been idle longest to a new client, after five seconds", () =>
    Effect.gen(function* () {
      const port = yield* start({ maxConnections: 2 })
      const agent = yield* keepAlive
      const live = (agent?: NodeHttp.Agent) => ask(port, agent, "/livez")
      yield* live(agent)
      const idlest = yield* connect(port)
      // Its answer shows that the connection before it was accepted.
      assert.strictEqual((yield* ask(port)).status, 503)
      yield* TestClock.adjust("1 second")
      yield* live(agent)
      yield* TestClock.adjust("6 seconds")
      const closed = new Promise((resolve) => idlest.once("close", resolve))
      assert.strictEqual((yield* ask(port)).status, 200)
      yield* Effect.promise(() => closed)
    })
  )

  it.live("do not keep the node from answering its probes", () =>
    Effect.gen(function* () {
      const port = yield* start({ maxConnections: 8 })
      yield* Effect.forEach(Array.from({ length: 8 }), () => connect(port))
      const agent = yield* keepAlive
      for (const path of ["/livez", "/readyz"])
        assert.strictEqual((yield* ask(port, agent, path)).status, 200, path)
      assert.strictEqual((yield* ask(port, agent)).status, 503)
    })
  )
})
