/**
 * Tests how a node's HTTP server treats idle connections, and connections above its limit `maxConnections`.
 * The server and the sockets are real, and the node is a cluster of one in memory.
 */
import * as NodeHttp from "node:http"
import * as NodeNet from "node:net"
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { Server } from "../../src/NodeHttp.ts"
import * as Serving from "../support/Serving.ts"

/** Starts a node with these options for its HTTP server, and returns the server's port. */
const start = (options: Parameters<typeof Serving.layer>[0]) =>
  Effect.map(Layer.build(Serving.layer(options)), (context) => Context.get(context, Server).port)

/** Sends a GET request and reads the response. Without an `agent`, it uses a new connection and closes it. */
const get = (port: number, agent: NodeHttp.Agent | false = false, path = "/status") =>
  Effect.callback<{
    readonly status: number | undefined
    readonly headers: NodeHttp.IncomingHttpHeaders
    readonly text: string
  }>((resume) => {
    const request = NodeHttp.get({ host: "127.0.0.1", port, agent, path }, (response) => {
      let text = ""
      response.setEncoding("utf8").on("data", (part: string) => {
        text += part
      })
      response.on("end", () =>
        resume(Effect.succeed({ status: response.statusCode, headers: response.headers, text }))
      )
    })
    request.on("error", (error) => resume(Effect.die(error)))
  })

/** Opens a connection that sends nothing, and so only takes up a place at the server. */
const openIdleConnection = (port: number) =>
  Effect.acquireRelease(
    Effect.callback<NodeNet.Socket>((resume) => {
      const socket = NodeNet.connect(port, "127.0.0.1", () => resume(Effect.succeed(socket)))
      socket.on("error", () => undefined)
    }),
    (socket) => Effect.sync(() => socket.destroy())
  )

/** Makes an agent that sends all its requests over one connection, and keeps that open between them. */
const makeKeepAliveAgent = Effect.acquireRelease(
  Effect.sync(() => new NodeHttp.Agent({ keepAlive: true, maxSockets: 1 })),
  (agent) => Effect.sync(() => agent.destroy())
)

describe("the time for which the server offers to keep an idle connection open", () => {
  it.live("is 75 seconds by default, to outlast a load balancer's idle timeout", () =>
    Effect.gen(function* () {
      const port = yield* start({})
      const { headers } = yield* get(port, yield* makeKeepAliveAgent)
      assert.strictEqual(headers["keep-alive"], "timeout=75")
    })
  )

  it.live("is set by the option keepAliveTimeout", () =>
    Effect.gen(function* () {
      const port = yield* start({ keepAliveTimeout: "620 seconds" })
      const { headers } = yield* get(port, yield* makeKeepAliveAgent)
      assert.strictEqual(headers["keep-alive"], "timeout=620")
    })
  )
})

describe("when idle connections have used up the limit", () => {
  it.live("a new client is refused with the reason, and an open connection is still served", () =>
    Effect.gen(function* () {
      // The agent's connection and seven idle ones use up the limit.
      const port = yield* start({ maxConnections: 8 })
      const agent = yield* makeKeepAliveAgent
      assert.strictEqual((yield* get(port, agent)).status, 200)
      const idle = yield* Effect.forEach(Array.from({ length: 7 }), () => openIdleConnection(port))

      const refused = yield* get(port)
      assert.deepStrictEqual([refused.status, refused.headers.connection], [503, "close"])
      assert.match(refused.text, /serves 8 HTTP connections at a time, and all are in use.*ulimit -n/)
      assert.deepInclude(JSON.parse(refused.text), { error: "Unavailable", outcome: "none" })
      assert.strictEqual((yield* get(port, agent)).status, 200)

      // New clients are served again once the server has noticed that the idle connections are closed.
      for (const socket of idle) socket.destroy()
      yield* Effect.repeat(get(port), { until: ({ status }) => status === 200 })
    })
  )

  it.effect(
    "the one that has been idle longest is closed for a new client, but not if it was just opened",
    () =>
      Effect.gen(function* () {
        const port = yield* start({ maxConnections: 2 })
        const agent = yield* makeKeepAliveAgent
        const useAgentConnection = get(port, agent, "/livez")
        yield* useAgentConnection
        const longestIdle = yield* openIdleConnection(port)
        // A connection is closed for a new client only after 5 idle seconds, and the test's clock stands
        // still. This refusal also shows that the server has accepted `longestIdle` before we advance the
        // clock.
        assert.strictEqual((yield* get(port)).status, 503)

        // After this, the agent's connection, which is the older one, has been idle for 6 seconds, and the
        // other for 7.
        yield* TestClock.adjust("1 second")
        yield* useAgentConnection
        yield* TestClock.adjust("6 seconds")

        const closed = new Promise((resolve) => longestIdle.once("close", resolve))
        assert.strictEqual((yield* get(port)).status, 200)
        yield* Effect.promise(() => closed)
      })
  )

  it.live("a new connection still gets answers to the probes /livez and /readyz, but not to /status", () =>
    Effect.gen(function* () {
      const port = yield* start({ maxConnections: 8 })
      yield* Effect.forEach(Array.from({ length: 8 }), () => openIdleConnection(port))
      const agent = yield* makeKeepAliveAgent
      for (const path of ["/livez", "/readyz"])
        assert.strictEqual((yield* get(port, agent, path)).status, 200, path)
      assert.strictEqual((yield* get(port, agent)).status, 503)
    })
  )
})
