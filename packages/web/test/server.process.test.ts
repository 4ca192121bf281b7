/** HTTP and the socket as an attacker with an account would use them, and the drain. */
import * as Caller from "@effect-raft/core/Caller"
import { expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Layer } from "effect"
import * as Fragments from "../src/internal/Fragments.ts"
import * as Rpcs from "../src/internal/Rpcs.ts"
import * as WebServer from "../src/WebServer.ts"
import { serve } from "./support/Served.ts"
import { once } from "node:events"
import { WebSocket } from "ws"
import * as Tokens from "../src/internal/Tokens.ts"

const [ann, bob] = [{ user: "ann" }, { user: "bob" }]
const key = "3b0c6c1e-8f0b-4b53-9d0e-6f1d6a2c7e55"
const failure = (status: number) => ({ exit: { cause: [{ error: { _tag: "ApiError", status } }] } })
const readText = (response: Response) => Effect.promise(() => response.text())

it.effect.each(["node", "client"] as const)(
  "a message cannot change its socket's caller, or reach beyond the contract: %s",
  (via) =>
    Effect.gen(function* () {
      const { add, connect, get } = yield* serve({ via })
      yield* add("secret", ann)
      expect(yield* (yield* connect(ann)).subscribe("Mine")).toMatchObject({ value: ["secret"] })
      const { request, subscribe } = yield* connect(bob)
      expect(yield* subscribe("Mine", ann, { headers: [["user", "ann"]] })).toMatchObject({ value: [] })
      expect(yield* readText(yield* get("/notes/Mine?user=ann", bob))).toBe("[]")
      for (const name of ["Clear", "~SqlWrite", "~refuse", "constructor"])
        expect(yield* request(name, { key, input: {} })).toMatchObject(failure(400))
      expect(yield* (yield* connect()).request("Add", { key, input: { text: "a" } })).toMatchObject(
        failure(401)
      )
    })
)

it.effect.each(["node", "client"] as const)(
  "an idempotency key holds across HTTP and the socket, for its caller only: %s",
  (via) =>
    Effect.gen(function* () {
      const { add, connect } = yield* serve({ via })
      for (const each of [key, key, `"${key}"`])
        expect(yield* add("a", { ...ann, "idempotency-key": each })).toEqual({ status: 200, body: 1 })
      const { request } = yield* connect(ann)
      expect(yield* request("Add", { key, input: { text: "a" } })).toMatchObject({ exit: { value: 1 } })
      expect((yield* add("b", { ...ann, "idempotency-key": key })).status).toBe(422)
      expect((yield* add("a", { ...ann, "idempotency-key": "k".repeat(1000) })).status).toBe(400)
      expect(yield* add("a", { ...bob, "idempotency-key": key })).toEqual({ status: 200, body: 2 })
    })
)

it.effect("a socket names its caller, and refuses a command that was made under any other", () =>
  Effect.gen(function* () {
    const { request } = yield* (yield* serve()).connect(bob)
    expect(yield* request(Rpcs.hello, {})).toMatchObject({ exit: { value: { caller: "bob" } } })
    const add = (caller: string | null) => request("Add", { key, caller, input: { text: "a" } })
    for (const caller of ["ann", null]) expect(yield* add(caller)).toMatchObject(failure(401))
    expect(yield* add("bob")).toMatchObject({ exit: { value: 1 } })
  })
)

it.effect("a page sees a large answer arrive in fragments", () =>
  Effect.gen(function* () {
    const { add, connect } = yield* serve()
    const text = "x".repeat(500_000)
    yield* add(text, ann)
    const { frames, subscribe } = yield* connect(ann)
    expect(yield* subscribe("Mine")).toMatchObject({ value: [text] })
    expect(Math.max(...frames.map(({ length }) => length))).toBeLessThan(17_000)
  })
)

it.effect(
  "one answer arrives whole, although its JSON is larger than a socket's limit for unsent bytes",
  () =>
    Effect.gen(function* () {
      const { add, connect } = yield* serve({ config: { maxLiveQueryBytes: "1 GiB" } })
      // JSON takes six bytes for each of these characters.
      const text = "\u0001".repeat(150_000)
      yield* Effect.replicateEffect(add(text, ann), 35)
      expect(yield* (yield* connect(ann)).subscribe("Mine")).toHaveProperty("value.length", 35)
    })
)

it.effect("a page hears from the server while its large command arrives, and not while it stalls", () =>
  Effect.gen(function* () {
    const { cluster, connect, get } = yield* serve()
    const { frames, send, socket } = yield* connect(ann)
    // The server has read what was sent, and the client its reaction, by the time that a later request is
    // answered.
    const settle = Effect.flatMap(get("/notes/Mine"), readText)
    const sendForASecond = Effect.fnUntraced(function* (part?: string) {
      if (part !== undefined) socket.send(part, { fin: false })
      yield* Effect.all([settle, cluster.advance("1 second"), settle])
      return frames.splice(0)
    })
    yield* sendForASecond(`{"_tag":"Request","id":0,"tag":"Add","payload":{"key":"${key}","input":{"text":"`)
    for (let second = 0; second < 3; second++)
      expect(yield* sendForASecond("x".repeat(5000))).toEqual([Fragments.empty])
    expect(yield* sendForASecond()).toEqual([])
    expect(yield* send('"}}}')).toMatchObject({ exit: { value: 1 } })
  })
)

it.effect("the option caller cannot make an operator", () =>
  Effect.gen(function* () {
    const { add } = yield* serve({ caller: () => Effect.succeed({ kind: "client", id: null, role: "node" }) })
    expect((yield* add("a", {})).status).toBe(401)
  })
)

it.effect.each([undefined, "https://notes.example"])(
  "another origin is refused, with %s as the allowed one",
  (origin) =>
    Effect.gen(function* () {
      const { add, connect, url } = yield* serve({ origins: origin === undefined ? undefined : [origin] })
      for (const other of ["https://notes.example.evil.example", "null"]) {
        expect(yield* Effect.flip(connect({ origin: other }))).toBe(403)
        expect((yield* add("a", { ...ann, origin: other })).status).toBe(403)
      }
      yield* connect({ origin: origin ?? url })
    })
)

it.effect("invalid input fails alone, but an oversized frame closes the socket", () =>
  Effect.gen(function* () {
    const { closed, request, send, socket, subscribe } = yield* (yield* serve()).connect(ann)
    const deep = "[".repeat(100_000) + "]".repeat(100_000)
    const payload = `{"key":"${key}","input":{"text":"a","extra":${deep}}}`
    expect(yield* send(`{"_tag":"Request","id":"deep","tag":"Add","payload":${payload}}`)).toMatchObject(
      failure(400)
    )
    for (const input of [{ text: 1 }, null])
      expect(yield* request("Add", { key, input })).toMatchObject(failure(400))
    expect(yield* request("Add", { key, input: { text: "x".repeat(1_100_000) } })).toMatchObject(failure(413))
    expect(yield* subscribe("Mine", { text: "x".repeat(20_000) })).toMatchObject(failure(413))
    for (const unkeyed of [null, { key }, { key: 1, input: {} }])
      expect(yield* request("Add", unkeyed)).toMatchObject(failure(400))
    expect(yield* subscribe("Mine")).toMatchObject({ value: [] })
    socket.send("x".repeat(2_200_000))
    expect(yield* closed).toBe(1009)
  })
)

it.effect("sockets and live queries are limited for each caller and in all, over both transports", () =>
  Effect.gen(function* () {
    const limits = { sockets: 3, socketsPerCaller: 2, subscriptionsPerCaller: 2 }
    const { connect, get } = yield* serve({ limits })
    const [first, second] = [yield* connect(ann), yield* connect(ann)]
    expect(yield* Effect.flip(connect(ann))).toBe(429)
    yield* connect(bob)
    expect(yield* Effect.flip(connect(bob))).toBe(503)

    yield* first.subscribe("Mine")
    const events = yield* get("/notes/Mine/changes", ann)
    expect(yield* second.subscribe("Mine")).toMatchObject(failure(429))
    yield* first.interrupt(0)
    expect(yield* second.subscribe("Mine")).toMatchObject({ value: [] })
    expect(events.status).toBe(200)
  })
)

it.effect("a client that asks and never reads is disconnected", () =>
  Effect.gen(function* () {
    const { add, connect, get } = yield* serve({ config: { maxLiveQueryBytes: "1 GiB" } })
    // A socket is sent one state at a time, so this one must exceed the limit for unsent bytes by itself.
    yield* Effect.replicateEffect(add("\u0001".repeat(150_000), ann), 35)
    const { closed, socket, startQuery } = yield* connect(ann)
    const paused = new Promise((resolve) => socket.once("message", () => resolve(socket.pause())))
    startQuery("Mine")
    yield* Effect.promise(() => paused)
    socket.send('{"_tag":"Ping"}')
    yield* readText(yield* get("/notes/Mine"))
    socket.resume()
    expect(yield* closed).toBe(1006)
  })
)

it.effect("a socket and a stream expire, and no response may be cached or buffered", () =>
  Effect.gen(function* () {
    const { cluster, connect, get } = yield* serve({ maxConnectionAge: "10 seconds" })
    const { closed, subscribe } = yield* connect(ann)
    const events = yield* get("/notes/Mine/changes", ann)
    expect(events.headers.get("x-accel-buffering")).toBe("no")
    for (const { headers } of [events, yield* get("/notes/Mine"), yield* get("/notes")])
      expect(headers.get("cache-control")).toBe("no-store")
    yield* cluster.advance("8 seconds")
    expect(yield* subscribe("Mine")).toMatchObject({ value: [] })
    yield* cluster.advance("2 seconds")
    yield* closed
    expect(yield* readText(events)).toContain("has expired")
  })
)

it.effect("a node without a quorum limits the calls that wait, and sends its pages away", () =>
  Effect.gen(function* () {
    const { add, cluster, connect, leader } = yield* serve({ size: 3, limits: { callsPerCaller: 1 } })
    const { closed, send, startRequest } = yield* connect(ann)
    yield* cluster.isolate(leader)
    startRequest("Add", { key, input: { text: "a" } })
    yield* send('{"_tag":"Ping"}')
    expect((yield* add("b", ann)).status).toBe(429)
    yield* cluster.advance("10 seconds")
    yield* closed
    expect(yield* Effect.flip(connect(ann))).toBe(503)
  })
)

it.effect("a server that stops turns unready, serves on, ends its streams, and finishes its requests", () =>
  Effect.gen(function* () {
    const [arrived, released] = [Latch.makeUnsafe(), Latch.makeUnsafe()]
    const wait = Effect.andThen(arrived.open, released.await)
    const { add, cluster, connect, get, stop } = yield* serve({
      drainDelay: 3000,
      caller: ({ headers }) => Effect.as("slow" in headers ? wait : Effect.void, Caller.web("ann"))
    })
    const ready = yield* get("/readyz")
    expect([ready.status, ready.headers.get("keep-alive")]).toEqual([200, "timeout=620"])
    const [{ closed }, events] = [yield* connect(), yield* get("/notes/Mine/changes")]
    const stopping = yield* Effect.forkChild(stop)
    expect((yield* get("/readyz")).status).toBe(503)
    const slow = yield* Effect.forkChild(add("a", { slow: "yes" }))
    yield* arrived.await
    yield* cluster.advance("4 seconds")
    yield* closed
    expect(yield* readText(events)).toContain("its server is shutting down")
    expect(stopping.pollUnsafe()).toBeUndefined()
    yield* released.open
    expect(yield* Fiber.join(slow)).toEqual({ status: 200, body: 1 })
    yield* Fiber.join(stopping)
  })
)

it.effect("a server that cannot listen names the option and the cause", () =>
  Effect.gen(function* () {
    const port = Number(new URL((yield* serve({})).url).port)
    const start = (host: string) => Effect.flip(Layer.build(WebServer.layer({ host, port })))
    expect((yield* start("127.0.0.1")).message).toMatch(/^port: .*already in use 127.0.0.1/)
    // This address is reserved for documentation.
    expect((yield* start("192.0.2.1")).message).toMatch(/^host: .*an address of this host/)
  })
)

it.effect("a token in the subprotocols replaces no header, and has only what a header could have", () =>
  Effect.gen(function* () {
    const seen: Array<string | undefined> = []
    const { url } = yield* serve({
      caller: ({ headers }) => Effect.sync(() => (seen.push(headers["authorization"]), Caller.web(null)))
    })
    for (const [token, headers] of [
      ["admin", { authorization: "Bearer ann" }],
      ["a\r\nb", {}]
    ] as const) {
      const socket = new WebSocket(`${url}/notes`, Tokens.toProtocols(token), { headers })
      yield* Effect.promise(() => once(socket, "open"))
      socket.terminate()
    }
    expect(seen).toEqual(["Bearer ann", undefined])
  })
)
