/**
 * Tests a web server's HTTP routes and WebSocket as an attacker with an account would use them, and how the
 * server starts and stops.
 *
 * `serve` starts a server on a real port, in front of a test cluster on virtual time. Its state machine keeps
 * private notes: the command `Add` returns the new note's id, from 1, and the query `Mine` lists the caller's
 * notes. A request names its caller in the header `user`. `add` and `get` send HTTP requests. `connect` opens
 * a WebSocket that speaks the protocol of a web page (see `PageSocket`), or fails with the HTTP status.
 * `get("/notes/Mine/changes")` opens an _event stream_, which is a live query over HTTP. With `via`, the web
 * server either runs in a node, or calls the cluster as a remote client.
 */
import * as Caller from "@effect-raft/core/Caller"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Layer } from "effect"
import { once } from "node:events"
import { WebSocket } from "ws"
import * as Fragments from "../src/internal/Fragments.ts"
import * as Rpcs from "../src/internal/Rpcs.ts"
import * as Tokens from "../src/internal/Tokens.ts"
import * as WebServer from "../src/WebServer.ts"
import { serve } from "./support/Served.ts"

// The headers of two users.
const ann = { user: "ann" }
const bob = { user: "bob" }

/** An idempotency key. Every command on a socket needs one. */
const key = "3b0c6c1e-8f0b-4b53-9d0e-6f1d6a2c7e55"

/** The close codes of WebSockets (RFC 6455). `abnormal` means that the connection was simply cut. */
const closeCodes = { abnormal: 1006, invalidText: 1007, messageTooBig: 1009 }

/**
 * Notes that together make an answer of about 30 MiB, because JSON takes six bytes for each of these
 * characters. That is far above a socket's limit of 16 MiB for unsent bytes. The `config` lets the node keep
 * so large an answer for a live query.
 */
const hugeNotes = {
  text: "\u0001".repeat(150_000),
  count: 35,
  config: { maxLiveQueryBytes: "1 GiB" }
} as const

/** The message with which a socket ends a request that has failed with this status. */
const failure = (status: number) => ({ exit: { cause: [{ error: { _tag: "ApiError", status } }] } })
const readText = (response: Response) => Effect.promise(() => response.text())

/** Makes the client stop reading at the next frame that it receives. Resolves when it has stopped. */
const pauseAtNextFrame = (socket: WebSocket) =>
  new Promise<void>((resolve) =>
    socket.once("message", () => {
      socket.pause()
      resolve()
    })
  )

/** Opens a WebSocket with a login token in its subprotocols, as a page does, and closes it again. */
const handshake = Effect.fnUntraced(function* (
  url: string,
  { headers = {}, token }: { token: string; headers?: Record<string, string> }
) {
  const socket = new WebSocket(`${url}/notes`, Tokens.toProtocols(token), { headers })
  yield* Effect.promise(() => once(socket, "open"))
  socket.terminate()
})

describe("who a request acts as", () => {
  it.effect.each(["node", "client"] as const)(
    "a request cannot act as another user, or use a field or method outside the contract (server on a %s)",
    (via) =>
      Effect.gen(function* () {
        const { add, connect, get } = yield* serve({ via })
        yield* add("secret", ann)
        const annsSocket = yield* connect(ann)
        expect(yield* annsSocket.subscribe("Mine")).toMatchObject({ value: ["secret"] })

        // Bob names ann in the headers of a message, and in the field `user`, which the state machine's
        // `Mine` has but the contract lacks.
        const { request, subscribe } = yield* connect(bob)
        expect(yield* subscribe("Mine", { user: "ann" }, { headers: [["user", "ann"]] })).toMatchObject({
          value: []
        })
        expect(yield* readText(yield* get("/notes/Mine?user=ann", bob))).toBe("[]")

        // He tries a command outside the contract, a built-in command of SQL state machines, an internal RPC
        // of the socket, and a property that every object has.
        for (const name of ["Clear", "~SqlWrite", "~refuse", "constructor"])
          expect(yield* request(name, { key, input: {} })).toMatchObject(failure(400))

        // `Add` is only for users who are logged in.
        const anonymous = yield* connect()
        expect(yield* anonymous.request("Add", { key, input: { text: "a" } })).toMatchObject(failure(401))
      })
  )

  it.effect.each(["node", "client"] as const)(
    "an idempotency key holds across HTTP and the socket, for its caller only (server on a %s)",
    (via) =>
      Effect.gen(function* () {
        const { add, connect } = yield* serve({ via })

        // Every retry gets the id of the first note. The header may have the key in quotes.
        for (const header of [key, key, `"${key}"`])
          expect(yield* add("a", { ...ann, "idempotency-key": header })).toEqual({ status: 200, body: 1 })
        const { request } = yield* connect(ann)
        expect(yield* request("Add", { key, input: { text: "a" } })).toMatchObject({ exit: { value: 1 } })

        // The same key with other input is refused, and so is a key that is too long.
        expect((yield* add("b", { ...ann, "idempotency-key": key })).status).toBe(422)
        expect((yield* add("a", { ...ann, "idempotency-key": "k".repeat(1000) })).status).toBe(400)

        // For bob the key is new, so he adds a second note.
        expect(yield* add("a", { ...bob, "idempotency-key": key })).toEqual({ status: 200, body: 2 })
      })
  )

  // A page records in each command who was logged in when it was made. If the login changes before the
  // command is sent, it must not run in the new user's name.
  it.effect(
    "a socket tells its page who the caller is, and refuses a command that names another caller",
    () =>
      Effect.gen(function* () {
        const { connect } = yield* serve()
        const { request } = yield* connect(bob)
        expect(yield* request(Rpcs.hello, {})).toMatchObject({ exit: { value: { caller: "bob" } } })
        const addAs = (caller: string | null) => request("Add", { key, caller, input: { text: "a" } })
        for (const caller of ["ann", null]) expect(yield* addAs(caller)).toMatchObject(failure(401))
        expect(yield* addAs("bob")).toMatchObject({ exit: { value: 1 } })
      })
  )

  it.effect("the option `caller` cannot give a web request the role of a node", () =>
    Effect.gen(function* () {
      const { add } = yield* serve({
        caller: () => Effect.succeed({ kind: "client", id: null, role: "node" })
      })
      // The server keeps only the id, so this is an anonymous web user, whom `Add` refuses.
      expect((yield* add("a", {})).status).toBe(401)
    })
  )

  it.effect.each([
    { allowed: "the default", origin: undefined },
    { allowed: "configured", origin: "https://notes.example" }
  ])("sockets and commands from a foreign origin get 403, if the allowed one is $allowed", ({ origin }) =>
    Effect.gen(function* () {
      const { add, connect, url } = yield* serve({ origins: origin === undefined ? undefined : [origin] })
      // The first only begins like an allowed origin. A browser sends "null" for a sandboxed frame.
      for (const other of ["https://notes.example.evil.example", "null"]) {
        expect(yield* Effect.flip(connect({ origin: other }))).toBe(403)
        expect((yield* add("a", { ...ann, origin: other })).status).toBe(403)
      }
      // The allowed origin can connect. By default, it is the server's own.
      yield* connect({ origin: origin ?? url })
    })
  )

  // A browser cannot set headers on a WebSocket. So a page sends its login token as a subprotocol, and the
  // server copies it into the header `authorization`.
  it.effect(
    "a token in the subprotocols is ignored if there is an authorization header, or if it has a line break",
    () =>
      Effect.gen(function* () {
        const authorizations: Array<string | undefined> = []
        const { url } = yield* serve({
          caller: ({ headers }) =>
            Effect.sync(() => {
              authorizations.push(headers["authorization"])
              return Caller.web(null)
            })
        })
        yield* handshake(url, { token: "admin", headers: { authorization: "Bearer ann" } })
        yield* handshake(url, { token: "a\r\nb" })
        expect(authorizations).toEqual(["Bearer ann", undefined])
      })
  )
})

describe("large and invalid messages", () => {
  it.effect("a large answer is sent to a socket in small fragments", () =>
    Effect.gen(function* () {
      const { add, connect } = yield* serve()
      const text = "x".repeat(500_000)
      yield* add(text, ann)
      const { frames, subscribe } = yield* connect(ann)
      expect(yield* subscribe("Mine")).toMatchObject({ value: [text] })
      // A fragment has 16,384 characters of the message, and a marker.
      expect(Math.max(...frames.map(({ length }) => length))).toBeLessThan(17_000)
    })
  )

  it.effect(
    "one answer arrives whole, although its JSON is larger than a socket's limit for unsent bytes",
    () =>
      Effect.gen(function* () {
        const { add, connect } = yield* serve({ config: hugeNotes.config })
        yield* Effect.replicateEffect(add(hugeNotes.text, ann), hugeNotes.count)
        const { subscribe } = yield* connect(ann)
        expect(yield* subscribe("Mine")).toHaveProperty("value.length", hugeNotes.count)
      })
  )

  // A page's ping would wait behind its own large command, so the page would take the server for dead. The
  // server therefore sends empty fragments as signs of life.
  it.effect("the server sends signs of life while a large command is arriving, but not while it stalls", () =>
    Effect.gen(function* () {
      const { cluster, connect, get } = yield* serve()
      const { frames, send, socket } = yield* connect(ann)
      // By the time that a later HTTP request is answered, both ends have read what was sent on the socket.
      const settle = Effect.flatMap(get("/notes/Mine"), readText)
      /** Sends a part of an unfinished message, if any, lets a second pass, and returns the new frames. */
      const sendForASecond = Effect.fnUntraced(function* (part?: string) {
        if (part !== undefined) socket.send(part, { fin: false })
        yield* Effect.all([settle, cluster.advance("1 second"), settle])
        return frames.splice(0)
      })

      // The command begins, and its text keeps arriving for three seconds.
      yield* sendForASecond(
        `{"_tag":"Request","id":0,"tag":"Add","payload":{"key":"${key}","input":{"text":"`
      )
      for (let second = 0; second < 3; second++)
        expect(yield* sendForASecond("x".repeat(5000))).toEqual([Fragments.empty])

      // It stalls for a second, and is then completed.
      expect(yield* sendForASecond()).toEqual([])
      expect(yield* send('"}}}')).toMatchObject({ exit: { value: 1 } })
    })
  )

  it.effect("an invalid request fails without affecting its socket", () =>
    Effect.gen(function* () {
      const { connect } = yield* serve()
      const { request, send, subscribe } = yield* connect(ann)

      // This input is nested too deeply for the stack, and the next ones violate the Schema.
      const deep = "[".repeat(100_000) + "]".repeat(100_000)
      const payload = `{"key":"${key}","input":{"text":"a","extra":${deep}}}`
      expect(yield* send(`{"_tag":"Request","id":"deep","tag":"Add","payload":${payload}}`)).toMatchObject(
        failure(400)
      )
      for (const input of [{ text: 1 }, null])
        expect(yield* request("Add", { key, input })).toMatchObject(failure(400))

      // A command may have 1 MiB, and a query 16 KiB.
      expect(yield* request("Add", { key, input: { text: "x".repeat(1_100_000) } })).toMatchObject(
        failure(413)
      )
      expect(yield* subscribe("Mine", { text: "x".repeat(20_000) })).toMatchObject(failure(413))

      // A command must have both a string as its key and an input.
      for (const malformed of [null, { key }, { key: 1, input: {} }])
        expect(yield* request("Add", malformed)).toMatchObject(failure(400))

      // The socket still works, and no note was added.
      expect(yield* subscribe("Mine")).toMatchObject({ value: [] })
    })
  )

  it.effect.each([{ binary: false }, { binary: true }])(
    "a frame in ISO-8859-1 closes the socket, and its command does not run: %j",
    (options) =>
      Effect.gen(function* () {
        const { add, connect } = yield* serve()
        const { closed, socket } = yield* connect(ann)
        const request = { _tag: "Request", id: 0, tag: "Add", payload: { key, input: { text: "José" } } }
        socket.send(Buffer.from(JSON.stringify(request), "latin1"), options)
        expect(yield* closed).toBe(closeCodes.invalidText)
        expect((yield* add("the first", ann)).body).toBe(1)
      })
  )

  it.effect("a frame above the limit of 2 MiB closes the socket", () =>
    Effect.gen(function* () {
      const { connect } = yield* serve()
      const { closed, socket } = yield* connect(ann)
      socket.send("x".repeat(2_200_000))
      expect(yield* closed).toBe(closeCodes.messageTooBig)
    })
  )

  it.effect("a socket is cut if its client keeps asking, but does not read a huge answer", () =>
    Effect.gen(function* () {
      const { add, connect, get } = yield* serve({ config: hugeNotes.config })
      // The server sends a socket no more results until it has acknowledged the last ones, so a single answer
      // must exceed the limit for unsent bytes.
      yield* Effect.replicateEffect(add(hugeNotes.text, ann), hugeNotes.count)
      const { closed, socket, startQuery } = yield* connect(ann)

      // The client stops reading at the first fragment of the answer.
      const paused = pauseAtNextFrame(socket)
      startQuery("Mine")
      yield* Effect.promise(() => paused)

      // The server checks the limit when it begins its next message, the pong. By the time that a later HTTP
      // request is answered, it has read the ping.
      socket.send('{"_tag":"Ping"}')
      yield* readText(yield* get("/notes/Mine"))
      socket.resume()
      expect(yield* closed).toBe(closeCodes.abnormal)
    })
  )
})

describe("limits on connections and calls", () => {
  it.effect(
    "sockets are limited for each caller and in total, and a caller's live queries across both transports",
    () =>
      Effect.gen(function* () {
        const limits = { sockets: 3, socketsPerCaller: 2, subscriptionsPerCaller: 2 }
        const { connect, get } = yield* serve({ limits })

        // A caller at its own limit gets 429, and one who meets the total limit gets 503.
        const first = yield* connect(ann)
        const second = yield* connect(ann)
        expect(yield* Effect.flip(connect(ann))).toBe(429)
        yield* connect(bob)
        expect(yield* Effect.flip(connect(bob))).toBe(503)

        // A live query on a socket and an event stream together bring ann to her limit.
        yield* first.subscribe("Mine")
        const events = yield* get("/notes/Mine/changes", ann)
        expect(yield* second.subscribe("Mine")).toMatchObject(failure(429))

        // Ending the first query makes room for another. A socket numbers its requests from 0.
        const firstQueryId = 0
        yield* first.interrupt(firstQueryId)
        expect(yield* second.subscribe("Mine")).toMatchObject({ value: [] })
        expect(events.status).toBe(200)
      })
  )

  it.effect("live queries are limited in total, across both transports", () =>
    Effect.gen(function* () {
      const { connect, get } = yield* serve({ limits: { subscriptions: 2 } })
      const { subscribe } = yield* connect(ann)
      expect(yield* subscribe("Mine")).toMatchObject({ value: [] })
      const events = yield* get("/notes/Mine/changes", bob)

      expect(yield* subscribe("Mine")).toMatchObject(failure(503))
      expect((yield* get("/notes/Mine/changes", bob)).status).toBe(503)
      expect(events.status).toBe(200)
    })
  )

  it.effect("a socket and an event stream end by their maxConnectionAge", () =>
    Effect.gen(function* () {
      const { cluster, connect, get } = yield* serve({ maxConnectionAge: "10 seconds" })
      const { closed, subscribe } = yield* connect(ann)
      const events = yield* get("/notes/Mine/changes", ann)
      // A connection lasts for 90 to 100% of the maximum age.
      yield* cluster.advance("8 seconds")
      expect(yield* subscribe("Mine")).toMatchObject({ value: [] })
      yield* cluster.advance("2 seconds")
      yield* closed
      expect(yield* readText(events)).toContain("has expired")
    })
  )

  it.effect(
    "a server whose node has lost its quorum limits the pending calls, and then closes and refuses sockets",
    () =>
      Effect.gen(function* () {
        const { add, cluster, connect, leader } = yield* serve({ size: 3, limits: { callsPerCaller: 1 } })
        const { closed, send, startRequest } = yield* connect(ann)
        yield* cluster.isolate(leader)

        // Ann's only permitted command cannot be committed. The pong shows that the server has read it.
        startRequest("Add", { key, input: { text: "a" } })
        yield* send('{"_tag":"Ping"}')
        expect((yield* add("b", ann)).status).toBe(429)

        // The node notices that it is out of touch, and its pages must move to another server.
        yield* cluster.advance("10 seconds")
        yield* closed
        expect(yield* Effect.flip(connect(ann))).toBe(503)
      })
  )
})

describe("response headers", () => {
  it.effect("responses forbid caching, and an event stream also forbids buffering by a proxy", () =>
    Effect.gen(function* () {
      const { get } = yield* serve()
      const events = yield* get("/notes/Mine/changes", ann)
      expect(events.headers.get("x-accel-buffering")).toBe("no")
      // The last of these is an error, because that path expects a WebSocket.
      for (const { headers } of [events, yield* get("/notes/Mine"), yield* get("/notes")])
        expect(headers.get("cache-control")).toBe("no-store")
    })
  )

  it.effect("a response announces the default idleTimeout of 620 seconds", () =>
    Effect.gen(function* () {
      const { get } = yield* serve()
      const { headers } = yield* get("/readyz")
      expect(headers.get("keep-alive")).toBe("timeout=620")
    })
  )
})

describe("starting and stopping", () => {
  it.effect("a server that cannot listen names the option and the cause", () =>
    Effect.gen(function* () {
      const { url } = yield* serve({})
      const port = Number(new URL(url).port)
      const failToStart = (host: string) => Effect.flip(Layer.build(WebServer.layer({ host, port })))
      expect((yield* failToStart("127.0.0.1")).message).toMatch(/^port: .*already in use 127.0.0.1/)
      // This address is reserved for documentation, so no host has it.
      expect((yield* failToStart("192.0.2.1")).message).toMatch(/^host: .*an address of this host/)
    })
  )

  it.effect(
    "a stopping server is not ready, keeps serving for drainDelay, ends its streams, and finishes its requests",
    () =>
      Effect.gen(function* () {
        // A request with the header `slow` is held in the option `caller` until the test releases it.
        const arrived = Latch.makeUnsafe()
        const released = Latch.makeUnsafe()
        const hold = Effect.andThen(arrived.open, released.await)
        const { add, cluster, connect, get, stop } = yield* serve({
          drainDelay: 3000,
          caller: ({ headers }) => Effect.as("slow" in headers ? hold : Effect.void, Caller.web("ann"))
        })
        const ready = yield* get("/readyz")
        expect(ready.status).toBe(200)
        const { closed } = yield* connect()
        const events = yield* get("/notes/Mine/changes")

        // During `drainDelay`, the server is not ready, but still accepts a request.
        const stopping = yield* Effect.forkChild(stop)
        expect((yield* get("/readyz")).status).toBe(503)
        const slow = yield* Effect.forkChild(add("a", { slow: "yes" }))
        yield* arrived.await

        // After that, it ends the socket and the event stream.
        yield* cluster.advance("4 seconds")
        yield* closed
        expect(yield* readText(events)).toContain("its server is shutting down")

        // It stops only when the request has been answered.
        expect(stopping.pollUnsafe()).toBeUndefined()
        yield* released.open
        expect(yield* Fiber.join(slow)).toEqual({ status: 200, body: 1 })
        yield* Fiber.join(stopping)
      })
  )
})
