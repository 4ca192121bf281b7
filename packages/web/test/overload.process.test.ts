/**
 * The web port of a saturated process. Each login and each call takes a millisecond of a clock that only they
 * move.
 */
import * as Caller from "@effect-raft/core/Caller"
import { fromReason, Overloaded, type RaftError } from "@effect-raft/core/RaftError"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { expect, it } from "@effect/vitest"
import { Clock, Context, Effect, Layer, Logger, Metric, Schema } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import * as TestClock from "effect/testing/TestClock"
import { once } from "node:events"
import { createConnection } from "node:net"
import { WebSocket } from "ws"
import * as MachineWeb from "../src/MachineWeb.ts"
import * as WebServer from "../src/WebServer.ts"

const allow = () => true
class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { allow, apply: (state) => ({ state }) } },
  queries: { Get: { allow, success: Schema.Int, read: (state) => state } }
}) {}

/** The sockets are real, so this waits while the virtual time stands still. */
const waitUntil = (holds: () => boolean) =>
  TestClock.withLive(Effect.repeat(Effect.sleep(2), { until: holds }))

const start = Effect.fnUntraced(function* (
  add: Effect.Effect<void, RaftError>,
  limits: MachineWeb.Limits = {}
) {
  const seen = {
    busyMillis: 0,
    costMillis: 1,
    logins: 0,
    calls: 0,
    interrupted: 0,
    warnings: [] as Array<string>
  }
  const still = yield* Clock.Clock
  const nanos = () => still.monotonicTimeNanosUnsafe() + BigInt(seen.busyMillis) * 1_000_000n
  const clock = Object.assign(Object.create(still) as Clock.Clock, {
    monotonicTimeNanosUnsafe: nanos,
    monotonicTimeNanos: Effect.sync(nanos)
  })
  const Add = () =>
    Effect.suspend(() => {
      seen.calls++
      seen.busyMillis += seen.costMillis
      return Effect.onInterrupt(add, () => Effect.sync(() => seen.interrupted++))
    })
  const routes = MachineWeb.layer(
    "app",
    { commands: { Add: {} }, queries: { Get: { success: Schema.Int } } },
    Counter,
    {
      limits,
      caller: ({ headers }) => {
        seen.logins++
        seen.busyMillis += seen.costMillis
        return Effect.succeed(Caller.web(headers["user"]!))
      }
    }
  )
  const withRegistry = Effect.provideService(Metric.MetricRegistry, new Map())
  const logger = Logger.make(({ message }) => seen.warnings.push(String(message)))
  const context = yield* HttpRouter.serve(routes, { disableLogger: true, disableListenLog: true }).pipe(
    Layer.provideMerge(
      WebServer.layer({ port: 0, drainDelay: 0, drainTimeout: 0, limits: { connections: 1000 } })
    ),
    Layer.provide(Layer.succeed(Counter, { Add, Get: () => Effect.succeed(0) } as never)),
    Layer.build,
    Effect.provideService(Clock.Clock, clock),
    Effect.provideService(Logger.CurrentLoggers, new Set([logger])),
    withRegistry
  )
  const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)

  /**
   * A connection that the server has accepted and answered once. `send` does not wait, so that many requests
   * arrive in one tick.
   */
  const connect = Effect.fnUntraced(function* (user: string) {
    const socket = createConnection(Number(new URL(url).port), "127.0.0.1").setEncoding("utf8")
    yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
    const client = {
      socket,
      reply: "",
      send: (line = "POST /app/Add") => {
        client.reply = ""
        socket.write(
          `${line} HTTP/1.1\r\nHost: a\r\nUser: ${user}\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}`
        )
      },
      status: () => Number(client.reply.slice(9, 12))
    }
    socket.on("data", (text: string) => (client.reply += text))
    client.send("GET /readyz")
    yield* Effect.promise(() => once(socket, "data"))
    return client
  })

  const openSocket = Effect.fnUntraced(function* () {
    const socket = new WebSocket(`${url}/app`, { headers: { user: "ann" } })
    yield* Effect.addFinalizer(() => Effect.sync(() => socket.terminate()))
    const replies: Array<string> = []
    socket.on("message", (data: Buffer) => replies.push(data.toString()))
    yield* Effect.promise(() => once(socket, "open"))
    return {
      socket,
      replies,
      add: (id: number) =>
        socket.send(JSON.stringify({ _tag: "Request", id, tag: "Add", payload: { key: "k", input: {} } })),
      cancel: (requestId: number) => socket.send(JSON.stringify({ _tag: "Interrupt", requestId }))
    }
  })
  const shed = Effect.map(withRegistry(Metric.snapshot), (all) =>
    all.find(({ id }) => id === "shed_requests_total")
  )
  const connectMany = (length: number, user: (at: number) => string) =>
    Effect.forEach(Array.from({ length }), (_, at) => connect(user(at)))
  return { seen, url, connect, connectMany, openSocket, shed }
})

it.effect("500 requests of different users that connect at once are all answered", () =>
  Effect.gen(function* () {
    const { url } = yield* start(Effect.void)
    const get = async (_: unknown, at: number) =>
      (await fetch(`${url}/app/Get`, { headers: { user: `${at}` } })).status
    expect(new Set(yield* Effect.promise(() => Promise.all(Array.from({ length: 500 }, get))))).toEqual(
      new Set([200])
    )
  })
)

it.effect.each([";", "#"])("a query cannot pass the queue as an event stream with %s in its path", (mark) =>
  Effect.gen(function* () {
    const { connectMany, seen } = yield* start(Effect.void)
    const clients = yield* connectMany(100, String)
    seen.costMillis = 500
    for (const { send } of clients) send(`GET /app/Get${mark}/changes`)
    yield* waitUntil(() => clients.every(({ reply }) => reply !== ""))
    expect(new Set(clients.map(({ status }) => status()))).toEqual(new Set([200, 503]))
  })
)

it.effect(
  "requests that have waited too long get a 503 before their login, and a probe behind them gets 200",
  () =>
    Effect.gen(function* () {
      const { connect, connectMany, seen, shed } = yield* start(Effect.void)
      const [clients, probe] = [yield* connectMany(100, String), yield* connect("proxy")]
      seen.costMillis = 500
      for (const { send } of clients) send()
      probe.send("GET /readyz")
      yield* waitUntil(() => [...clients, probe].every(({ reply }) => reply !== ""))
      const refused = clients.filter(({ status }) => status() === 503)
      expect([probe.status(), seen.logins]).toEqual([200, 100 - refused.length])
      expect(refused[0]!.reply).toMatch(
        /retry-after: 1\r.*"_tag":"ApiError","status":503,"outcome":"none".*"isOverloaded":true/s
      )
      expect(yield* shed).toMatchObject({ attributes: { port: "web" }, state: { count: refused.length } })
      expect(seen.warnings).toEqual([expect.stringContaining("The web port is shedding writes")])
    })
)

it.effect(
  "the requests of clients that have hung up are not run, whether their connections are old or new",
  () =>
    Effect.gen(function* () {
      const { connect, connectMany, seen, url } = yield* start(Effect.void)
      for (const { send, socket } of yield* connectMany(100, String)) {
        send()
        socket.end()
      }
      const fresh = Array.from({ length: 100 }, () =>
        createConnection(Number(new URL(url).port), "127.0.0.1")
          .resume()
          .end("GET /app/Get HTTP/1.1\r\nHost: a\r\nUser: a\r\n\r\n")
      )
      yield* waitUntil(() => fresh.every(({ closed }) => closed))
      const last = yield* connect("last")
      last.send()
      yield* waitUntil(() => last.status() === 204)
      expect(seen.logins).toBeLessThan(30)
    })
)

it.effect(
  "a caller that hangs up, cancels or closes its socket interrupts its command, which counts for another second",
  () =>
    Effect.gen(function* () {
      const { connect, openSocket, seen } = yield* start(Effect.never, { callsPerCaller: 3 })
      const [client, page, next] = [yield* connect("ann"), yield* openSocket(), yield* connect("ann")]
      client.send()
      for (const id of [1, 2]) page.add(id)
      yield* waitUntil(() => seen.calls === 3)
      const leaves = [() => client.socket.destroy(), () => page.cancel(1), () => page.socket.terminate()]
      for (const [at, leave] of leaves.entries()) {
        leave()
        yield* waitUntil(() => seen.interrupted === at + 1)
      }
      next.send()
      yield* waitUntil(() => next.status() === 429)
      yield* TestClock.adjust("1 second")
      next.send()
      yield* waitUntil(() => seen.calls === 4)
    })
)

it.effect("commands that wait, up to the limit, leave capacity for queries", () =>
  Effect.gen(function* () {
    const { connect, connectMany, seen } = yield* start(Effect.never, { calls: 2 })
    for (const { send } of yield* connectMany(2, String)) send()
    yield* waitUntil(() => seen.calls === 2)
    const client = yield* connect("0")
    client.send()
    yield* waitUntil(() => client.status() === 503)
    client.send("GET /app/Get")
    yield* waitUntil(() => client.reply !== "")
    expect(client.status()).toBe(200)
  })
)

it.effect("a refusal of the node says that the server is overloaded, and when to retry", () =>
  Effect.gen(function* () {
    const { connect } = yield* start(Effect.fail(fromReason(new Overloaded({ bound: "maxCalls", limit: 1 }))))
    const client = yield* connect("ann")
    client.send()
    yield* waitUntil(() => client.reply.endsWith("}"))
    expect(client.reply).toMatch(/^HTTP\/1.1 503.*retry-after: 1\r.*"isOverloaded":true/s)
  })
)

it.effect(
  "the commands of a socket wait too: a cancelled one never runs, and an overdue one is refused",
  () =>
    Effect.gen(function* () {
      const { openSocket, seen } = yield* start(Effect.void)
      const { add, cancel, replies } = yield* openSocket()
      const last = yield* openSocket()
      for (let id = 0; id < 200; id++) add(id)
      cancel(199)
      add(200)
      yield* waitUntil(() => replies.some((reply) => reply.includes('"requestId":200')))
      expect(seen.calls).toBe(200)

      seen.costMillis = 500
      for (let id = 0; id < 200; id++) last.add(id)
      yield* waitUntil(() => last.replies.length === 200)
      const refused = last.replies.filter((reply) => reply.includes('"isOverloaded":true'))
      expect(refused.length).toBeGreaterThan(0)
      expect(seen.calls).toBe(400 - refused.length)
    })
)

it.effect.each([
  { title: "is refused, and they are not", others: 20, isLimited: true },
  { title: "is served if there are none", others: 0, isLimited: false }
])("a user who sends far more than the others to a saturated server $title", ({ isLimited, others }) =>
  Effect.gen(function* () {
    const { connectMany, seen } = yield* start(Effect.void)
    seen.costMillis = 5
    const clients = yield* connectMany(300, (at) => (at % 15 === 0 && at / 15 < others ? `${at}` : "eve"))
    const honest = clients.filter((_, at) => at % 15 === 0 && at / 15 < others)
    for (const { send } of clients) send()
    yield* waitUntil(() => clients.every(({ reply }) => reply !== ""))
    expect(clients.filter(({ status }) => status() === 429).length > 150).toBe(isLimited)
    expect(seen.warnings.join().includes('far more calls than the others: "eve"')).toBe(isLimited)
    expect(honest.every(({ status }) => status() === 204)).toBe(true)
  })
)
