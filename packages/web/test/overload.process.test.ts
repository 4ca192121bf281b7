/**
 * Tests a web server that gets more requests than its process can handle. Requests then wait in the queues of
 * the web port, which refuse, or _shed_, those that have waited too long.
 *
 * The server and its connections are real, but the state machine is a stub, and the load is simulated.
 * Virtual time stands still, and each call of `Add` and each _login_ (a run of the option `caller`) moves the
 * server's monotonic clock on, as if it had used that much CPU time.
 */
import * as Caller from "@effect-raft/core/Caller"
import { fromReason, Overloaded, type RaftError } from "@effect-raft/core/RaftError"
import * as StateMachine from "@effect-raft/core/StateMachine"
import { describe, expect, it } from "@effect/vitest"
import { Clock, Context, Effect, Layer, Logger, Metric, Schema, Stream } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import * as TestClock from "effect/testing/TestClock"
import { once } from "node:events"
import { createConnection } from "node:net"
import { WebSocket } from "ws"
import * as LogCapture from "../../../tests/support/LogCapture.ts"
import * as MachineWeb from "../src/MachineWeb.ts"
import * as WebServer from "../src/WebServer.ts"

const allow = () => true
/** Only its definition is used. `start` provides a stub as its service. */
class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { allow, apply: (state) => ({ state }) } },
  queries: { Get: { allow, success: Schema.Int, read: (state) => state } }
}) {}

/** Polls in real time, because the sockets are real. If `holds` never holds, the test times out. */
const waitUntil = (holds: () => boolean) =>
  TestClock.withLive(Effect.repeat(Effect.sleep(2), { until: holds }))

/** A different user for each index. */
const distinctUser = (index: number) => `${index}`

/** With this cost for each login and call, most of a burst of requests would wait for many seconds. */
const crushingCostMillis = 500

/** Returns a clock whose monotonic time is ahead of the test's by the CPU time that the server has "used". */
const makeSimulatedCpu = Effect.gen(function* () {
  const testClock = yield* Clock.Clock
  let busyMillis = 0
  const cpu = {
    /** What each login and each call of `Add` costs. A test may raise it. */
    costMillis: 1,
    /** Moves the clock on by that cost. */
    work: () => {
      busyMillis += cpu.costMillis
    }
  }
  const nanos = () => testClock.monotonicTimeNanosUnsafe() + BigInt(busyMillis) * 1_000_000n
  const clock = Object.assign(Object.create(testClock) as Clock.Clock, {
    monotonicTimeNanosUnsafe: nanos,
    monotonicTimeNanos: Effect.sync(nanos)
  })
  return { clock, cpu }
})

/**
 * Opens an HTTP connection, and waits until the server has accepted it and answered one request. The client's
 * `send` does not wait, so that many requests can arrive in one tick of the event loop.
 */
const connectTo = Effect.fnUntraced(function* (url: string, user: string) {
  const socket = createConnection(Number(new URL(url).port), "127.0.0.1").setEncoding("utf8")
  yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
  const client = {
    socket,
    /** The raw response to the latest request, as far as it has arrived. */
    reply: "",
    send: (methodAndPath = "POST /app/Add") => {
      client.reply = ""
      socket.write(
        `${methodAndPath} HTTP/1.1\r\nHost: a\r\nUser: ${user}\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}`
      )
    },
    /** The three digits after "HTTP/1.1 ", or 0 if there is no response yet. */
    status: () => Number(client.reply.slice(9, 12))
  }
  socket.on("data", (text: string) => {
    client.reply += text
  })
  client.send("GET /readyz")
  yield* Effect.promise(() => once(socket, "data"))
  return client
})

/** Opens a WebSocket for a user, or a visitor. `add` and `cancel` do not wait for a reply. */
const openSocketTo = Effect.fnUntraced(function* (url: string, user?: string) {
  const socket = new WebSocket(`${url}/app`, { headers: user === undefined ? {} : { user } })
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

/** Waits until each of these HTTP clients has got a response to its latest request. */
const awaitResponses = (clients: ReadonlyArray<{ readonly reply: string }>) =>
  waitUntil(() => clients.every((client) => client.reply !== ""))

/** Starts a server whose command `Add` runs `add`. A request names its user in the header `User`. */
const start = Effect.fnUntraced(function* (
  add: Effect.Effect<void, RaftError>,
  limits: MachineWeb.Limits = {}
) {
  const { clock, cpu } = yield* makeSimulatedCpu
  /** How many logins there were, and how many calls of `Add` have begun and have been interrupted. */
  const counts = { logins: 0, calls: 0, interrupted: 0 }
  const countInterruption = Effect.sync(() => {
    counts.interrupted++
  })
  const Add = () =>
    Effect.suspend(() => {
      counts.calls++
      cpu.work()
      return Effect.onInterrupt(add, () => countInterruption)
    })
  // The stub has only what these tests make the routes call.
  // The web port knows a query by its member `changes`.
  const Get = Object.assign(() => Effect.succeed(0), { changes: () => Stream.never })
  const stub = { Add, Get } as unknown as Counter["Service"]
  const routes = MachineWeb.layer(
    "app",
    { commands: { Add: {} }, queries: { Get: { success: Schema.Int } } },
    Counter,
    {
      limits,
      caller: ({ headers }) => {
        counts.logins++
        cpu.work()
        return Effect.succeed(Caller.web(headers["user"] ?? null))
      }
    }
  )
  const withRegistry = Effect.provideService(Metric.MetricRegistry, new Map())
  const logs = LogCapture.make()
  const context = yield* HttpRouter.serve(routes, { disableLogger: true, disableListenLog: true }).pipe(
    Layer.provideMerge(
      WebServer.layer({ port: 0, drainDelay: 0, drainTimeout: 0, limits: { connections: 1000 } })
    ),
    Layer.provide(Layer.succeed(Counter, stub)),
    Layer.build,
    Effect.provideService(Clock.Clock, clock),
    Effect.provideService(Logger.CurrentLoggers, new Set([logs.logger])),
    withRegistry
  )
  const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)

  const shedMetric = Effect.map(withRegistry(Metric.snapshot), (metrics) =>
    metrics.find(({ id }) => id === "shed_requests_total")
  )
  const connect = (user: string) => connectTo(url, user)
  const openSocket = (user?: string) => openSocketTo(url, user)
  const connectMany = (length: number, userOf: (index: number) => string) =>
    Effect.forEach(Array.from({ length }), (_, index) => connect(userOf(index)))
  return { counts, cpu, logs, url, connect, connectMany, openSocket, shedMetric }
})

describe("the queue of the web port", () => {
  it.effect("when 500 different users connect at once, all their queries succeed", () =>
    Effect.gen(function* () {
      const { url } = yield* start(Effect.void)
      const getStatus = async (index: number) => {
        const response = await fetch(`${url}/app/Get`, { headers: { user: distinctUser(index) } })
        return response.status
      }
      const statuses = yield* Effect.promise(() =>
        Promise.all(Array.from({ length: 500 }, (_, index) => getStatus(index)))
      )
      expect(new Set(statuses)).toEqual(new Set([200]))
    })
  )

  // Requests for event streams, whose paths end with `/changes`, bypass the queue. But the router ends a path
  // at either of these characters, so to it these requests are ordinary queries.
  it.effect.each([";", "#"])(
    "a query cannot bypass the queue by appending %s/changes to its path",
    (separator) =>
      Effect.gen(function* () {
        const { connectMany, cpu } = yield* start(Effect.void)
        const clients = yield* connectMany(100, distinctUser)
        cpu.costMillis = crushingCostMillis
        for (const { send } of clients) send(`GET /app/Get${separator}/changes`)
        yield* awaitResponses(clients)
        // The 503s show that the requests have waited in the queue.
        expect(new Set(clients.map(({ status }) => status()))).toEqual(new Set([200, 503]))
      })
  )

  it.effect(
    "requests that have waited too long get 503 without a login, but a readiness probe behind them gets 200",
    () =>
      Effect.gen(function* () {
        const { connect, connectMany, counts, cpu, logs, shedMetric } = yield* start(Effect.void)
        const clients = yield* connectMany(100, distinctUser)
        const probe = yield* connect("proxy")

        cpu.costMillis = crushingCostMillis
        for (const { send } of clients) send()
        probe.send("GET /readyz")
        yield* awaitResponses([...clients, probe])

        const refused = clients.filter(({ status }) => status() === 503)
        expect(probe.status()).toBe(200)
        expect(counts.logins).toBe(clients.length - refused.length)
        expect(refused[0]!.reply).toMatch(
          /retry-after: 1\r.*"_tag":"ApiError","status":503,"outcome":"none".*"isOverloaded":true/s
        )
        expect(yield* shedMetric).toMatchObject({
          attributes: { port: "web" },
          state: { count: refused.length }
        })
        expect(logs.lines).toEqual([expect.stringContaining("The web port is shedding writes")])
      })
  )

  it.effect(
    "most requests of clients that have hung up are never run, whether their connections are old or new",
    () =>
      Effect.gen(function* () {
        const { connect, connectMany, counts, url } = yield* start(Effect.void)

        // These clients send a request on a connection that the server has already accepted, and hang up.
        for (const { send, socket } of yield* connectMany(100, distinctUser)) {
          send()
          socket.end()
        }

        // These connect, send and hang up in one go.
        const newSockets = Array.from({ length: 100 }, () =>
          createConnection(Number(new URL(url).port), "127.0.0.1")
            .resume()
            .end("GET /app/Get HTTP/1.1\r\nHost: a\r\nUser: a\r\n\r\n")
        )
        yield* waitUntil(() => newSockets.every(({ closed }) => closed))

        // Wait for a later command, so that the server has dealt with the earlier requests.
        const last = yield* connect("last")
        last.send()
        yield* awaitResponses([last])
        expect(last.status()).toBe(204)
        // Of the 200 requests, a few may start before the server notices that their clients are gone.
        expect(counts.logins).toBeLessThan(30)
      })
  )

  it.effect(
    "a WebSocket's commands are queued too: a cancelled one never runs, and an overdue one is refused",
    () =>
      Effect.gen(function* () {
        const { counts, cpu, openSocket } = yield* start(Effect.void)
        // These are visitors, because the simulated load would outlast a login's lease, and with virtual time
        // standing still, nothing renews it.
        const first = yield* openSocket()

        const second = yield* openSocket()

        const burst = 200

        // The last command of a burst is cancelled while it waits. The reply to one more shows that the queue
        // is empty.
        for (let id = 0; id < burst; id++) first.add(id)
        first.cancel(burst - 1)
        const extraId = burst
        first.add(extraId)
        yield* waitUntil(() => first.replies.some((reply) => reply.includes(`"requestId":${extraId}`)))
        // The extra command has run, and the cancelled one has not.
        expect(counts.calls).toBe(burst)

        // In a burst of slow commands, some wait too long. Exactly the others run.
        cpu.costMillis = crushingCostMillis
        for (let id = 0; id < burst; id++) second.add(id)
        yield* waitUntil(() => second.replies.length === burst)
        const refused = second.replies.filter((reply) => reply.includes('"isOverloaded":true'))
        expect(refused.length).toBeGreaterThan(0)
        expect(counts.calls).toBe(2 * burst - refused.length)
      })
  )
})

describe("limits on pending commands", () => {
  it.effect(
    "an abandoned command is interrupted, but counts towards its caller's limit for another second",
    () =>
      Effect.gen(function* () {
        const { connect, counts, openSocket } = yield* start(Effect.never, { callsPerCaller: 3 })
        const client = yield* connect("ann")
        const page = yield* openSocket("ann")
        const laterClient = yield* connect("ann")

        // Ann reaches her limit with three commands that never end.
        client.send()
        for (const id of [1, 2]) page.add(id)
        yield* waitUntil(() => counts.calls === 3)

        // She abandons each in a different way.
        client.socket.destroy()
        yield* waitUntil(() => counts.interrupted === 1)
        page.cancel(1)
        yield* waitUntil(() => counts.interrupted === 2)
        page.socket.terminate()
        yield* waitUntil(() => counts.interrupted === 3)

        // Her next command is refused, because the abandoned ones still count.
        laterClient.send()
        yield* awaitResponses([laterClient])
        expect(laterClient.status()).toBe(429)

        // A second later, her fourth call of `Add` begins.
        yield* TestClock.adjust("1 second")
        laterClient.send()
        yield* waitUntil(() => counts.calls === 4)
      })
  )

  it.effect(
    "when pending commands have reached the limit `calls`, another gets 503, but a query succeeds",
    () =>
      Effect.gen(function* () {
        const { connect, connectMany, counts } = yield* start(Effect.never, { calls: 2 })
        for (const { send } of yield* connectMany(2, distinctUser)) send()
        yield* waitUntil(() => counts.calls === 2)
        const client = yield* connect(distinctUser(0))
        client.send()
        yield* awaitResponses([client])
        expect(client.status()).toBe(503)
        client.send("GET /app/Get")
        yield* awaitResponses([client])
        expect(client.status()).toBe(200)
      })
  )

  it.effect("if the node is overloaded, the caller gets a 503 that says so, and when to retry", () =>
    Effect.gen(function* () {
      const overloaded = fromReason(new Overloaded({ bound: "maxCalls", limit: 1 }))
      const { connect } = yield* start(Effect.fail(overloaded))
      const client = yield* connect("ann")
      client.send()
      yield* waitUntil(() => client.reply.endsWith("}"))
      expect(client.reply).toMatch(/^HTTP\/1.1 503.*retry-after: 1\r.*"isOverloaded":true/s)
    })
  )
})

describe("a user who floods a saturated server", () => {
  /**
   * Saturates a server with 300 commands at once, and waits for the responses. Those whose index `isHonest`
   * each come from a different user, and all others from eve.
   */
  const flood = Effect.fnUntraced(function* ({
    isHonest
  }: {
    readonly isHonest: (index: number) => boolean
  }) {
    const { connectMany, cpu, logs } = yield* start(Effect.void)
    // The commands alone then take 1.5 seconds. The queue counts as saturated after a wait of 250 ms.
    cpu.costMillis = 5
    const clients = yield* connectMany(300, (index) => (isHonest(index) ? distinctUser(index) : "eve"))
    for (const { send } of clients) send()
    yield* awaitResponses(clients)
    return { statuses: clients.map(({ status }) => status()), log: logs.lines.join() }
  })

  const warningAboutEve = 'far more calls than the others: "eve"'

  it.effect("mostly gets 429, and the other users are served", () =>
    Effect.gen(function* () {
      // Twenty honest users are spread among eve's 280 commands.
      const isHonest = (index: number) => index % 15 === 0
      const { log, statuses } = yield* flood({ isHonest })
      // More than half of all 300 commands are refused.
      expect(statuses.filter((status) => status === 429).length).toBeGreaterThan(150)
      expect(log).toContain(warningAboutEve)
      expect(new Set(statuses.filter((_, index) => isHonest(index)))).toEqual(new Set([204]))
    })
  )

  it.effect("gets no 429 if there are no other users", () =>
    Effect.gen(function* () {
      const { log, statuses } = yield* flood({ isHonest: () => false })
      expect(statuses).not.toContain(429)
      expect(statuses).toContain(204)
      expect(log).not.toContain(warningAboutEve)
    })
  )
})
