/**
 * Tests that one client cannot take the web server away from others, whether with unfinished uploads, floods
 * of frames, unread answers, slow logins or idle connections.
 *
 * `serve` starts a real `WebServer` in front of a state machine that keeps notes for each user, with the
 * command `Add` and the query `Mine`. The header `user` names the caller. The sockets are real, but time is
 * virtual, and passes only in `cluster.advance`.
 */
import * as Caller from "@effect-raft/core/Caller"
import { fromReason, NoLeader } from "@effect-raft/core/RaftError"
import { expect, it } from "@effect/vitest"
import { Deferred, Effect, Fiber, Logger, Metric } from "effect"
import * as TestClock from "effect/testing/TestClock"
import { createConnection } from "node:net"
import * as Rpcs from "@effect-raft/web/internal/Rpcs"
import { serve } from "../../packages/web/test/support/Served.ts"
import * as LogCapture from "../support/LogCapture.ts"

/** The headers of the honest user. */
const ann = { user: "ann" }

/**
 * Several notes of this size make an answer that exceeds the kernel's buffers if its client does not read.
 */
const largeNote = "x".repeat(1_000_000)

/** The sockets are real, so this waits while the virtual time stands still. */
const waitUntil = (holds: () => boolean) =>
  TestClock.withLive(Effect.repeat(Effect.sleep(5), { until: holds }))

/** Like `serve`, but it also records the server's warnings and metrics, and can send unfinished uploads. */
const start = Effect.fnUntraced(function* (options?: Parameters<typeof serve>[0]) {
  const logs = LogCapture.make()
  const warnings = () => logs.linesAt("Warn", "Error", "Fatal")
  const withRegistry = Effect.provideService(Metric.MetricRegistry, new Map())
  const served = yield* serve(options).pipe(
    Effect.provideService(Logger.CurrentLoggers, new Set([logs.logger])),
    withRegistry
  )

  /** Reads the counter of the refusals that this limit has caused. */
  const refusals = (limit: string) =>
    Effect.map(
      withRegistry(Metric.snapshot),
      (all) => all.find(({ attributes }) => attributes?.["limit"] === limit)?.state
    )

  /**
   * Begins a POST of `Add` for a note of this length, and stops before the note's first character. `send`
   * continues the body, which must end with `"}`. `status` waits for the HTTP status, or returns "closed".
   */
  const upload = Effect.fnUntraced(function* (user: string, length: number) {
    const socket = createConnection({
      port: Number(new URL(served.url).port),
      host: "127.0.0.1",
      noDelay: true
    })
    yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
    const status = yield* Deferred.make<string>()
    const end = (text: string) => Deferred.doneUnsafe(status, Effect.succeed(text))
    // An answer begins like "HTTP/1.1 200".
    socket.on("data", (data) => end(data.toString().slice(9, 12)))
    for (const event of ["error", "close"]) socket.on(event, () => end("closed"))
    /**
     * Writes the text, and then makes another request. Once that is answered, the server has read the text.
     */
    const send = (text: string) =>
      Effect.andThen(
        Effect.callback<void>((resume) => {
          socket.write(text, () => resume(Effect.void))
        }),
        served.get("/none")
      )
    const bodyBytes = length + '{"text":""}'.length
    const headers = `Host: notes\r\nUser: ${user}\r\nContent-Type: application/json\r\nContent-Length: ${bodyBytes}`
    yield* send(`POST /notes/Add HTTP/1.1\r\n${headers}\r\n\r\n{"text":"`)
    return { send, status: Deferred.await(status) }
  })
  return { ...served, refusals, upload, warnings }
})

it.effect(
  "an unfinished upload counts only the bytes that have arrived, only against its own caller, and only until it ends",
  () =>
    Effect.gen(function* () {
      const { add, refusals, upload } = yield* start({
        limits: { calls: 2, uploadBytes: 200_000, uploadBytesPerCaller: 30_000 }
      })
      // Only a body of more than 16 KiB counts towards the limits on uploads.
      const text = "x".repeat(20_000)

      // These uploads announce more bytes than the limits allow, and outnumber `calls`. But they send almost
      // nothing, so they block nobody.
      for (const user of ["eve", "mallory", "trudy"]) yield* upload(user, 1_000_000)
      expect((yield* add(text, { user: "eve" })).status).toBe(200)

      // Two uploads that lack only their end exceed Eve's limit. She is refused, and Ann is not.
      const held = yield* Effect.replicateEffect(upload("eve", text.length), 2)
      for (const { send } of held) yield* send(text)
      expect((yield* add(text, { user: "eve" })).status).toBe(429)
      expect(yield* refusals("uploadBytesPerCaller")).toMatchObject({ count: 1 })
      expect((yield* add(text, ann)).status).toBe(200)

      // Once they have ended, Eve may upload again.
      for (const { send, status } of held) yield* Effect.andThen(send('"}'), status)
      expect((yield* add(text, { user: "eve" })).status).toBe(200)
    })
)

it.effect(
  "an invalid frame closes its socket before a later command runs, and many such sockets cause one warning",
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
      // `Add` returns the id of the new note, so 1 shows that none of the sockets has added one.
      expect((yield* add("the first", ann)).body).toBe(1)
      expect(yield* refusals("badFrame")).toMatchObject({ count: frames.length })
      expect(warnings()).toEqual([expect.stringContaining("invalid frame")])
    })
)

it.effect.each(["messages", "control frames"])(
  "a socket that sends a flood of %s is not read until the next second, while other sockets are",
  (kind) =>
    Effect.gen(function* () {
      const { cluster, connect, warnings } = yield* start()
      const { send, socket } = yield* connect()
      const honest = yield* connect(ann)

      // A socket may send 1,000 frames a second, so the ping behind this flood must wait.
      for (let count = 0; count < 1200; count++)
        if (kind === "messages") socket.send('{"_tag":"Ack","requestId":0}')
        else socket.pong()
      const ping = yield* Effect.forkChild(send('{"_tag":"Ping"}'))
      yield* waitUntil(() => warnings().length > 0)
      expect(yield* honest.subscribe("Mine")).toMatchObject({ value: [] })
      expect(ping.pollUnsafe()).toBeUndefined()
      expect(warnings()).toEqual([expect.stringContaining("throttled a socket")])

      yield* cluster.advance("1 second")
      expect(yield* Fiber.join(ping)).toEqual({ _tag: "Pong" })
    })
)

// No limit on calls covers these two requests: the greeting of a page, and one for a method that does not
// exist.
it.effect.each([Rpcs.hello, "Unknown"])(
  "the server stops reading a socket that keeps requesting %s without reading the replies, until it reads them",
  (tag) =>
    Effect.gen(function* () {
      const { add, connect, get } = yield* serve()
      yield* Effect.replicateEffect(add(largeNote, ann), 7)
      const countNotes = Effect.flatMap(get("/notes/Mine", ann), (response) =>
        Effect.promise(async () => ((await response.json()) as Array<string>).length)
      )

      // The client stops reading within the 7 MB answer of a live query, so all later replies must wait.
      const { next, socket, startQuery, startRequest } = yield* connect(ann)
      socket.once("message", () => socket.pause())
      startQuery("Mine")
      yield* waitUntil(() => socket.isPaused)

      // The server stops reading once 16 replies wait, so it does not get as far as the command. Asking five
      // times gives it the time to run that command if it had.
      for (let count = 0; count < 200; count++) startRequest(tag, {})
      const addId = startRequest("Add", { key: "key", input: { text: "a" } })
      expect(yield* Effect.replicateEffect(countNotes, 5)).toEqual([7, 7, 7, 7, 7])

      // When the client reads again, the command runs.
      socket.resume()
      yield* next(addId)
      expect(yield* countNotes).toBe(8)
    })
)

/** A _lookup_ is one run of the option `caller`, which finds out who has sent a request. */
const maxRunningLookups = 256

it.effect("a login lookup that fails or hangs gives a 503, and at most 256 lookups run at a time", () =>
  Effect.gen(function* () {
    // The lookup of an anonymous request hangs. These count how many were requested, and how many started.
    let arrived = 0
    let running = 0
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

    // More requests arrive than may be looked up at a time.
    const requestCount = maxRunningLookups + 4
    const hanging = yield* Effect.forkChild(
      Effect.replicateEffect(add("a", {}), requestCount, { concurrency: "unbounded" })
    )
    yield* waitUntil(() => arrived === requestCount && running >= maxRunningLookups)
    expect(running).toBe(maxRunningLookups)

    // They all time out, and Ann gets through again. The failure and the timeouts share one warning.
    yield* cluster.advance("5 seconds")
    expect(new Set((yield* Fiber.join(hanging)).map(({ status }) => status))).toEqual(new Set([503]))
    expect((yield* add("a", ann)).status).toBe(200)
    expect(warnings()).toHaveLength(1)
  })
)

it.effect(
  "at the connection limit, new connections evict idle sockets and stalled uploads, but no live query and no running upload",
  () =>
    Effect.gen(function* () {
      const { cluster, connect, get, upload, url, warnings } = yield* start({ connections: 10 })

      // Three connections are in use: `subscribed`, `events` and `running`. Two are not: `idle` and
      // `stalled`.
      const subscribed = yield* connect(ann)
      const idle = yield* connect(ann)
      const stalled = yield* upload("eve", 1)
      yield* subscribed.subscribe("Mine")
      const events = (yield* get("/notes/Mine/changes", ann)).body!.getReader()
      const nextEvent = Effect.promise(async () => new TextDecoder().decode((await events.read()).value))
      yield* nextEvent
      // An upload counts as stalled once it is a second behind.
      yield* cluster.advance("2 seconds")
      const running = yield* upload("ann", 1)

      // Of 30 new connections, at most seven fit beside the three that are in use.
      const silent = Array.from({ length: 30 }, () =>
        createConnection(Number(new URL(url).port), "127.0.0.1")
      )
      yield* waitUntil(() => silent.filter(({ closed }) => !closed).length <= 7)
      yield* idle.closed
      expect(yield* stalled.status).toBe("closed")

      // Those three still work.
      yield* running.send('a"}')
      expect(yield* running.status).toBe("200")
      expect(yield* nextEvent).toBe('data: ["a"]\n\n')
      expect(yield* subscribed.send('{"_tag":"Ping"}')).toEqual({ _tag: "Pong" })
      expect(warnings()).toEqual([expect.stringContaining("limits.connections")])
    })
)

it.effect(
  "anonymous event streams and sockets are refused before they take all connections, so a user can still connect",
  () =>
    Effect.gen(function* () {
      // Streams and sockets may take eight of nine connections, and anonymous callers half of those.
      const { connect, get } = yield* start({ connections: 9 })
      const responses = yield* Effect.replicateEffect(get("/notes/Mine/changes"), 5)
      expect(yield* Effect.flip(connect())).toBe(429)
      yield* connect(ann)
      expect(responses.map(({ status }) => status)).toEqual([200, 200, 200, 200, 429])
    })
)

// Parts of raw requests. `upgradeHeaders` ask for a WebSocket, which these routes do not offer.
const getMine = "GET /notes/Mine HTTP/1.1\r\nHost: notes\r\nUser: ann\r\n"
const postAdd = "POST /notes/Add HTTP/1.1\r\nHost: notes\r\nContent-Type: application/json\r\n"
const upgradeHeaders = "Connection: upgrade\r\nUpgrade: websocket\r\n"

for (const [what, text] of Object.entries({
  "does not read its answer": `${getMine}\r\n`,
  "asks for an upgrade and does not read its answer": `${getMine}${upgradeHeaders}\r\n`,
  "asks for an upgrade and stalls its upload": `${postAdd}${upgradeHeaders}Content-Length: 9\r\n\r\n{`,
  "pipelines an upgrade": `${getMine.replace("Mine", "Mine/changes")}\r\n${getMine}${upgradeHeaders}\r\n`
}))
  it.effect(`a client that ${what} cannot keep the server's only connection from others`, () =>
    Effect.gen(function* () {
      const { add, cluster, get, url } = yield* start({ connections: 1 })
      // Make the answer of `Mine` large. These requests close their connections, so the only one is free
      // again.
      yield* Effect.replicateEffect(add(largeNote, { ...ann, connection: "close" }), 8)
      const socket = createConnection(Number(new URL(url).port), "127.0.0.1")
      yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
      socket.on("error", () => socket.destroy())
      yield* Effect.callback<void>((resume) => {
        socket.write(text, () => resume(Effect.void))
      })

      // Let 10 virtual seconds pass. In the real pause before each step, the server handles its network
      // events.
      for (let step = 0; step < 20; step++) {
        yield* waitUntil(() => true)
        yield* cluster.advance("500 millis")
      }

      // Any answer shows that another client has got the connection.
      expect((yield* get("/none")).status).toBe(404)
    })
  )
