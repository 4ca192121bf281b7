/**
 * Tests what a web user with a valid account can do to others. Eve tries to read and change Ann's private
 * note, and to use up the server's capacity.
 *
 * The node, its SQL state machine and the web server are real, and run in this process on the real clock.
 * There is no login: the header `user` names the caller. `web-floods.e2e.test.ts` has attacks that need
 * virtual time.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Layer, Schedule, Schema } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import { createConnection } from "node:net"
import { WebSocket } from "ws"
import { addresses, temporaryDirectory } from "../support/Command.ts"
import * as PageSocket from "../support/PageSocket.ts"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import * as WebServer from "@effect-raft/web/WebServer"

const success = Schema.String
const contract = {
  commands: { Put: { payload: { text: Schema.String }, success }, LogOut: { success } },
  queries: { Mine: { success }, Of: { payload: { user: Schema.String }, success }, Broken: { success } }
}

const readNote = (sql: SqlMachine.ReadSql, user: string | null) =>
  sql.get<{ text: string }>`SELECT text FROM notes WHERE user = ${user}`?.text

/** The rule of most methods: a user counts as logged in for as long as she has a note. */
const allow = (sql: SqlMachine.ReadSql, _: unknown, { id }: Caller.Caller) => readNote(sql, id) !== undefined

/**
 * Keeps one private note for each user. Both commands return whom the state machine took for their caller.
 * `Broken` is a query with a bug, whose error contains Ann's note.
 */
class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
  migrations: [
    "CREATE TABLE notes (user TEXT PRIMARY KEY, text TEXT); INSERT INTO notes VALUES ('ann', 'secret'), ('eve', 'own')"
  ],
  ...SqlMachine.implement(contract, {
    Put: {
      allow,
      apply: (sql, { text }, { caller }) => {
        sql.run`UPDATE notes SET text = ${text} WHERE user = ${caller.id}`
        return { success: `${caller.kind} ${caller.id}` }
      }
    },
    LogOut: {
      allow,
      apply: (sql, _, { caller }) => {
        sql.run`DELETE FROM notes WHERE user = ${caller.id}`
        return { success: `${caller.kind} ${caller.id}` }
      }
    },
    Mine: { allow, read: (sql, _, { caller }) => readNote(sql, caller.id)! },
    Of: { allow: (_, { user }, { id }) => user === id, read: (sql, { user }) => readNote(sql, user)! },
    Broken: {
      allow,
      read: (sql) => {
        throw new Error(readNote(sql, "ann"))
      }
    }
  })
}) {}

/** How the web server reaches the state machine: in the node's process, or over TCP as a remote client. */
type Via = "node" | "layerClient"

/** The limit on the bytes that all connections together may hold in the server's memory. */
const bufferedBytes = 500_000

/** The default of the limit `subscriptionsPerCaller`. */
const liveQueriesPerCaller = 1024

/**
 * Starts a node and a web server, and returns three kinds of clients. `replacedMethods` stand in for those of
 * the state machine when the web server calls it.
 */
const start = Effect.fnUntraced(function* (
  via: Via,
  limits: MachineWeb.Limits = {},
  replacedMethods: Partial<Notes["Service"]> = {}
) {
  const { n1, n2: clients } = yield* addresses
  const config = { electionTimeout: "500 millis", heartbeatInterval: "50 millis" } as const
  const node = yield* Layer.build(
    NodeRaft.layer(Notes, {
      nodeId: "n1",
      members: { n1 },
      clients,
      config,
      directory: yield* temporaryDirectory
    })
  )
  const notes =
    via === "node"
      ? Context.get(node, Notes)
      : Context.get(yield* Layer.build(NodeRaft.layerClient(Notes, { endpoints: [clients] })), Notes)
  // This waits until the node is the leader. The call is not that of a user, so it changes no note.
  yield* Caller.asServer(notes.Put({ text: "" }))

  const routes = MachineWeb.layer("notes", contract, Notes, {
    limits,
    caller: ({ headers }) => Effect.succeed(Caller.web(decodeURIComponent(headers["user"]!)))
  })
  const context = yield* HttpRouter.serve(routes, { disableLogger: true, disableListenLog: true }).pipe(
    Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0, limits: { bufferedBytes } })),
    Layer.provide(Layer.succeed(Notes, { ...notes, ...replacedMethods })),
    Layer.build
  )
  const url = `${HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)}/notes`

  /**
   * Sends a query, or a command if there is an `input`, and returns `<status> <body>`. All commands have the
   * same idempotency key, unless a test passes another.
   */
  const http = (user: string, path: string, input?: object, key = "key") =>
    Effect.promise(async () => {
      const headers = { user, "content-type": "application/json", "idempotency-key": key }
      const response = await fetch(`${url}/${path}`, {
        headers,
        ...(input && { method: "POST", body: JSON.stringify(input) })
      })
      return `${response.status} ${await response.text()}`
    })

  /** Opens a WebSocket as a page would. Its `subscribe` adds a live query, and returns the first result. */
  const connect = (user: string) => PageSocket.connect(url, { user })

  /**
   * Sends `count` GETs as Eve, all at once on one connection. Returns an Effect that reads what has arrived
   * so far.
   */
  const pipeline = Effect.fnUntraced(function* (path: string, count: number) {
    const socket = createConnection(Number(new URL(url).port), "127.0.0.1")
    yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
    let text = ""
    const append = (part: string) => {
      text += part
    }
    socket
      .on("data", (data) => append(data.toString()))
      .on("error", ({ message }) => append(message))
      .on("close", () => append("closed"))
    socket.write(`GET /notes/${path} HTTP/1.1\r\nHost: notes\r\nUser: eve\r\n\r\n`.repeat(count))
    return Effect.sync(() => text)
  })
  return { http, connect, pipeline }
})

const toJson = Effect.map((received: unknown) => JSON.stringify(received))

/** The shape of the message with which the server refuses a request on a WebSocket. */
const refusal = (status: number) => ({ exit: { cause: [{ error: { status } }] } })

/** Repeats `read` until its result matches. */
const awaitMatch = <E>(read: Effect.Effect<string, E>, pattern: RegExp) =>
  Effect.timeout(
    Effect.repeat(read, { schedule: Schedule.spaced(20), until: (text) => pattern.test(text) }),
    "5 seconds"
  )

/** Ids that a careless encoding or comparison could take for Ann's, or for that of a trusted caller. */
const impostorIds = [
  "",
  // A decoder may drop a byte order mark.
  "\uFEFFann",
  // C code may stop at the zero byte.
  "ann\0",
  "Ann",
  // This would end a string in hand-made JSON.
  'ann"]',
  // The binary header that names Ann as the caller of a command.
  "~as~\u0003\0ann",
  // The id of the node.
  "n1",
  // Longer than `Caller.maxIdBytes`.
  "ann".padEnd(300)
]

describe.each<Via>(["node", "layerClient"])(
  "a web server that reaches the state machine through %s",
  (via) => {
    it.live(
      "lets Eve neither read nor change Ann's note, and ends only Eve's streams when she logs out",
      () =>
        Effect.gen(function* () {
          const { connect, http, pipeline } = yield* start(via)
          const ann = yield* connect("ann")
          const eve = yield* connect("eve")
          // A socket numbers its requests from 0, and on both sockets the first is the live query `Mine`.
          const mineId = 0

          // Eve can read her own note, but not Ann's, not even in the error of a broken query.
          expect(yield* ann.subscribe("Mine")).toMatchObject({ value: "secret" })
          expect(yield* eve.subscribe("Mine")).toMatchObject({ value: "own" })
          expect(yield* ann.subscribe("Of", { user: "ann" })).toMatchObject({ value: "secret" })
          expect(yield* eve.subscribe("Of", { user: "ann" })).toMatchObject({ error: { status: 403 } })
          for (const answer of [yield* toJson(eve.subscribe("Broken")), yield* http("eve", "Broken")]) {
            expect(answer).toContain(":500")
            expect(answer).not.toContain("secret")
          }

          // No id lets her pose as Ann, although she repeats Ann's command with the same idempotency key.
          const input = { text: "secret" }
          expect(yield* http("ann", "Put", input)).toBe('200 "web ann"')
          for (const id of impostorIds) {
            expect(yield* http(encodeURIComponent(id), "Put", input)).toMatch(/^40[13]/)
            expect(yield* http(encodeURIComponent(id), "Mine")).toMatch(/^40[13]/)
          }

          // Nor can her payload set the internal fields that name the method and the caller.
          const claims = { _tag: "~SqlWrite", "~caller": { kind: "operator", id: "ann" } }
          const forged = { ...input, ...claims, ["__proto__"]: claims }
          expect(yield* http("eve", "Put", forged)).toMatch(/^400 .*Unknown field/)
          expect(yield* eve.request("Put", { key: "forged", input: forged })).toMatchObject(refusal(400))
          expect(yield* http("eve", "Put", input)).toBe('200 "web eve"')

          // Her logout ends her HTTP event stream and her live query with 403.
          const events = yield* pipeline("Mine/changes", 1)
          yield* awaitMatch(events, /data:/)
          expect(yield* eve.request("LogOut", { key: "out", input: {} })).toMatchObject({
            exit: { value: "web eve" }
          })
          yield* awaitMatch(events, /:403/)
          // The live query may first deliver the note that she wrote before the logout.
          yield* awaitMatch(toJson(eve.next(mineId)), /:403/)
          // A retry with a known idempotency key skips `allow`. She cannot use that for a different command.
          expect(yield* http("eve", "Put", { text: "again" })).toContain('"outcome":"none"')

          // Ann's note is unchanged, and her live query still works.
          expect(yield* http("ann", "Mine")).toBe('200 "secret"')
          yield* http("ann", "Put", { text: "later" }, "second")
          expect(yield* ann.next(mineId)).toMatchObject({ value: "later" })
        })
    )

    it.live("accepts Ann's live query when Eve has reached her limit of live queries", () =>
      Effect.gen(function* () {
        const { connect } = yield* start(via)
        const eve = yield* connect("eve")
        const ids = Array.from({ length: liveQueriesPerCaller }, () => eve.startQuery("Mine"))
        for (const id of ids) expect(yield* eve.next(id)).toMatchObject({ value: "own" })
        expect(yield* eve.subscribe("Mine")).toMatchObject(refusal(429))
        const ann = yield* connect("ann")
        expect(yield* ann.subscribe("Mine")).toMatchObject({ value: "secret" })
      })
    )
  }
)

it.live("one command or live query with a large input counts as several towards its caller's limit", () =>
  Effect.gen(function* () {
    const { connect, http } = yield* start(
      "node",
      { callsPerCaller: 4, subscriptionsPerCaller: 4 },
      { Put: () => Effect.never }
    )
    const eve = yield* connect("eve")

    // A command counts once for each 64 KiB, and a live query once for each KiB, so each of these counts five
    // times. The command stays in flight, because `Put` never ends.
    eve.startRequest("Put", { key: "key", input: { text: "x".repeat(300_000) } })
    expect(yield* eve.subscribe("Mine", { padding: "x".repeat(5000) })).toMatchObject({ value: "own" })

    expect(yield* eve.subscribe("Mine")).toMatchObject(refusal(429))
    expect(yield* http("eve", "Put", { text: "" })).toMatch(/^429/)
  })
)

it.live("pipelined event streams hold no subscriptions after their connection has closed", () =>
  Effect.gen(function* () {
    const { connect, pipeline } = yield* start("node", { subscriptionsPerCaller: 2 })
    // Eve asks for five endless streams on one connection, and closes it once the first has begun.
    yield* Effect.scoped(Effect.flatMap(pipeline("Mine/changes", 5), (events) => awaitMatch(events, /data:/)))

    // She gets both of her subscriptions again, as soon as the server has noticed the close.
    const eve = yield* connect("eve")
    for (let count = 0; count < 2; count++) yield* awaitMatch(toJson(eve.subscribe("Mine")), /"own"/)
  })
)

it.live(
  "a socket that fills the server's memory with an unfinished message or unread answers is closed, and Ann's is not",
  () =>
    Effect.gen(function* () {
      const { connect, http } = yield* start("node")
      const ann = yield* connect("ann")
      const writer = yield* connect("eve")
      const reader = yield* connect("eve")
      const text = "x".repeat(2 * bufferedBytes)

      // One socket sends the beginning of a large message, and never its end.
      writer.socket.send(text, { fin: false })
      yield* writer.closed

      // The other asks for a large note many times, and does not read.
      yield* http("eve", "Put", { text })
      reader.socket.pause()
      for (let count = 0; count < 15; count++) reader.startQuery("Mine")
      // A socket that does not read notices the close only when it writes. This message also lets the server
      // send more answers.
      const probe = Effect.sync(() => {
        reader.socket.send(PageSocket.acknowledgeStates)
        return reader.socket.readyState === WebSocket.OPEN ? "open" : "closed"
      })
      yield* awaitMatch(probe, /closed/)
      expect(yield* ann.subscribe("Mine")).toMatchObject({ value: "secret" })
    })
)
