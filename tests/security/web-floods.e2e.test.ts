/** Unfinished uploads, floods of frames and slow logins take nothing from other callers. */
import * as Caller from "@effect-raft/core/Caller"
import { fromReason, NoLeader } from "@effect-raft/core/RaftError"
import { expect, it } from "@effect/vitest"
import { Deferred, Effect, Fiber, Logger, Metric } from "effect"
import * as TestClock from "effect/testing/TestClock"
import { createConnection } from "node:net"
import * as Rpcs from "@effect-raft/web/internal/Rpcs"
import { serve } from "../../packages/web/test/support/Served.ts"

const ann = { user: "ann" }

/** The sockets are real, so this waits while the virtual time stands still. */
const waitUntil = (holds: () => boolean) =>
  TestClock.withLive(Effect.repeat(Effect.sleep(5), { until: holds }))

const start = Effect.fnUntraced(function* (options?: Parameters<typeof serve>[0]) {
  const warnings: Array<string> = []
  const logger = Logger.make(({ logLevel, message }) => logLevel !== "Info" && warnings.push(String(message)))
  const withRegistry = Effect.provideService(Metric.MetricRegistry, new Map())
  const served = yield* serve(options).pipe(
    Effect.provideService(Logger.CurrentLoggers, new Set([logger])),
    withRegistry
  )
  const refusals = (limit: string) =>
    Effect.map(
      withRegistry(Metric.snapshot),
      (all) => all.find(({ attributes }) => attributes?.["limit"] === limit)?.state
    )

  /** Sends the headers and the beginning of a command whose text has this length. */
  const upload = Effect.fnUntraced(function* (user: string, length: number) {
    const socket = createConnection({
      port: Number(new URL(served.url).port),
      host: "127.0.0.1",
      noDelay: true
    })
    yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
    const status = yield* Deferred.make<string>()
    const end = (text: string) => Deferred.doneUnsafe(status, Effect.succeed(text))
    socket.on("data", (data) => end(data.toString().slice(9, 12)))
    for (const event of ["error", "close"]) socket.on(event, () => end("closed"))
    /** The server has read the text by the time it has answered a later request. */
    const send = (text: string) =>
      Effect.andThen(
        Effect.callback<void>((resume) => void socket.write(text, () => resume(Effect.void))),
        served.get("/none")
      )
    const headers = `Host: notes\r\nUser: ${user}\r\nContent-Type: application/json\r\nContent-Length: ${length + 11}`
    yield* send(`POST /notes/Add HTTP/1.1\r\n${headers}\r\n\r\n{"text":"`)
    return { send, status: Deferred.await(status) }
  })
  return { ...served, refusals, upload, warnings }
})

it.effect("an upload takes only the bytes that have arrived, from its own caller, until it ends", () =>
  Effect.gen(function* () {
    const { add, refusals, upload } = yield* start({
      limits: { calls: 2, uploadBytes: 200_000, uploadBytesPerCaller: 30_000 }
    })
    const text = "x".repeat(20_000)
    for (const user of ["eve", "mallory", "trudy"]) yield* upload(user, 1_000_000)
    expect((yield* add(text, { user: "eve" })).status).toBe(200)

    const held = yield* Effect.replicateEffect(upload("eve", text.length), 2)
    for (const { send } of held) yield* send(text)
    expect((yield* add(text, { user: "eve" })).status).toBe(429)
    expect(yield* refusals("uploadBytesPerCaller")).toMatchObject({ count: 1 })
    expect((yield* add(text, ann)).status).toBe(200)
    for (const { send, status } of held) yield* Effect.andThen(send('"}'), status)
    expect((yield* add(text, { user: "eve" })).status).toBe(200)
  })
)

it.effect(
  "a socket is closed at its first bad frame, runs no later one, and leaves one line in the log",
  () =>
    Effect.gen(function* () {
      const { add, connect, refusals, warnings } = yield* start()
      const frames = ["", "x", "null", "[]", '{"_tag":"Request"}', "[".repeat(100_000), Uint8Array.of(255)]
      for (const frame of frames) {
        const { closed, socket } = yield* connect(ann)
        socket.send(frame)
        socket.send(
          JSON.stringify({ _tag: "Request", id: 0, tag: "Add", payload: { key: "a", input: { text: "a" } } })
        )
        yield* closed
      }
      expect((yield* add("the first", ann)).body).toBe(1)
      expect(yield* refusals("badFrame")).toMatchObject({ count: frames.length })
      expect(warnings).toEqual([expect.stringContaining("invalid frame")])
    })
)

it.effect.each(["messages", "control frames"])(
  "a socket with a flood of %s waits for the next second, and others do not",
  (kind) =>
    Effect.gen(function* () {
      const { cluster, connect, warnings } = yield* start()
      const [{ send, socket }, honest] = [yield* connect(), yield* connect(ann)]
      for (let count = 0; count < 1200; count++)
        if (kind === "messages") socket.send('{"_tag":"Ack","requestId":0}')
        else socket.pong()
      const last = yield* Effect.forkChild(send('{"_tag":"Ping"}'))
      yield* waitUntil(() => warnings.length > 0)
      expect(yield* honest.subscribe("Mine")).toMatchObject({ value: [] })
      expect([last.pollUnsafe(), warnings]).toEqual([
        undefined,
        [expect.stringContaining("throttled a socket")]
      ])
      yield* cluster.advance("1 second")
      expect(yield* Fiber.join(last)).toEqual({ _tag: "Pong" })
    })
)

it.effect.each([Rpcs.hello, "Unknown"])(
  "a client that asks for %s and reads no replies is not read either, until it does",
  (tag) =>
    Effect.gen(function* () {
      const { add, connect, get } = yield* serve()
      // More than the kernel buffers, so that all later replies wait.
      yield* Effect.replicateEffect(add("x".repeat(1_000_000), ann), 7)
      const countNotes = Effect.flatMap(get("/notes/Mine", ann), (response) =>
        Effect.promise(async () => ((await response.json()) as Array<string>).length)
      )
      const { next, socket, startQuery, startRequest } = yield* connect(ann)
      socket.once("message", () => socket.pause())
      startQuery("Mine")
      yield* waitUntil(() => socket.isPaused)

      for (let count = 0; count < 200; count++) startRequest(tag, {})
      const last = startRequest("Add", { key: "key", input: { text: "a" } })
      expect(yield* Effect.replicateEffect(countNotes, 5)).toEqual([7, 7, 7, 7, 7])
      socket.resume()
      yield* next(last)
      expect(yield* countNotes).toBe(8)
    })
)

it.effect("a login that cannot be looked up is a 503, and only so many lookups run at a time", () =>
  Effect.gen(function* () {
    let [arrived, running] = [0, 0]
    const { add, cluster, warnings } = yield* start({
      caller: ({ headers: { user } }) => {
        if (user === "ann") return Effect.sync(() => Caller.web(user))
        if (user === "failing") return Effect.fail(fromReason(new NoLeader({ waitedMillis: 1 })))
        arrived++
        return Effect.andThen(
          Effect.sync(() => running++),
          Effect.never
        )
      }
    })
    expect(yield* add("a", { user: "failing" })).toMatchObject({ status: 503, body: { outcome: "none" } })
    const hanging = yield* Effect.forkChild(
      Effect.replicateEffect(add("a", {}), 260, { concurrency: "unbounded" })
    )
    yield* waitUntil(() => arrived === 260 && running >= 256)
    expect(running).toBe(256)
    yield* cluster.advance("5 seconds")
    expect(new Set((yield* Fiber.join(hanging)).map(({ status }) => status))).toEqual(new Set([503]))
    expect((yield* add("a", ann)).status).toBe(200)
    expect(warnings).toHaveLength(1)
  })
)

it.effect(
  "new connections displace idle sockets and stalled uploads, but no subscriber and no running upload",
  () =>
    Effect.gen(function* () {
      const { cluster, connect, get, upload, url, warnings } = yield* start({ connections: 10 })
      const [subscribed, idle, stalled] = [yield* connect(ann), yield* connect(ann), yield* upload("eve", 1)]
      yield* subscribed.subscribe("Mine")
      const events = (yield* get("/notes/Mine/changes", ann)).body!.getReader()
      const nextEvent = Effect.promise(async () => new TextDecoder().decode((await events.read()).value))
      yield* Effect.andThen(nextEvent, cluster.advance("2 seconds"))
      const running = yield* upload("ann", 1)

      const silent = Array.from({ length: 30 }, () =>
        createConnection(Number(new URL(url).port), "127.0.0.1")
      )
      yield* waitUntil(() => silent.filter(({ closed }) => !closed).length <= 7)
      yield* idle.closed
      expect(yield* stalled.status).toBe("closed")
      yield* running.send('a"}')
      expect([yield* running.status, yield* nextEvent]).toEqual(["200", 'data: ["a"]\n\n'])
      expect(yield* subscribed.send('{"_tag":"Ping"}')).toEqual({ _tag: "Pong" })
      expect(warnings).toEqual([expect.stringContaining("limits.connections")])
    })
)

it.effect("anonymous subscribers leave connections for others", () =>
  Effect.gen(function* () {
    const { connect, get } = yield* start({ connections: 9 })
    const responses = yield* Effect.replicateEffect(get("/notes/Mine/changes"), 5)
    expect(yield* Effect.flip(connect())).toBe(429)
    yield* connect(ann)
    expect(responses.map(({ status }) => status)).toEqual([200, 200, 200, 200, 429])
  })
)

const getMine = "GET /notes/Mine HTTP/1.1\r\nHost: notes\r\nUser: ann\r\n"
const postAdd = "POST /notes/Add HTTP/1.1\r\nHost: notes\r\nContent-Type: application/json\r\n"
const h2c = "Connection: upgrade\r\nUpgrade: h2c\r\n"

for (const [what, text] of Object.entries({
  "does not read its answer": `${getMine}\r\n`,
  "asks for an upgrade and does not read its answer": `${getMine}${h2c}\r\n`,
  "asks for an upgrade and stalls its upload": `${postAdd}${h2c}Content-Length: 9\r\n\r\n{`,
  "pipelines an upgrade": `${getMine.replace("Mine", "Mine/changes")}\r\n${getMine}${h2c}\r\n`
}))
  it.effect(`a client that ${what} does not keep the last connection`, () =>
    Effect.gen(function* () {
      const { add, cluster, get, url } = yield* start({ connections: 1 })
      yield* Effect.replicateEffect(add("x".repeat(1_000_000), { ...ann, connection: "close" }), 8)
      const socket = createConnection(Number(new URL(url).port), "127.0.0.1")
      yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
      socket.on("error", () => socket.destroy())
      yield* Effect.callback<void>((resume) => void socket.write(text, () => resume(Effect.void)))
      // The server handles its network events between the steps.
      for (let step = 0; step < 20; step++)
        yield* Effect.andThen(
          waitUntil(() => true),
          cluster.advance("500 millis")
        )
      expect((yield* get("/none")).status).toBe(404)
    })
  )
