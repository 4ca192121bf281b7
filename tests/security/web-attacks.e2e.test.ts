/**
 * Eve has an account, and attacks Ann and the server: in a node's process, and behind `layerClient` over TCP.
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
const allow = (sql: SqlMachine.ReadSql, _: unknown, { id }: Caller.Caller) => readNote(sql, id) !== undefined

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

const start = Effect.fnUntraced(function* (
  via: string,
  limits: MachineWeb.Limits = {},
  replaced: Partial<Notes["Service"]> = {}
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
  yield* notes.Put({ text: "" })
  const routes = MachineWeb.layer("notes", contract, Notes, {
    limits,
    caller: ({ headers }) => Effect.succeed(Caller.web(decodeURIComponent(headers["user"]!)))
  })
  const context = yield* HttpRouter.serve(routes, { disableLogger: true, disableListenLog: true }).pipe(
    Layer.provideMerge(WebServer.layer({ port: 0, drainDelay: 0, limits: { bufferedBytes: 500_000 } })),
    Layer.provide(Layer.succeed(Notes, { ...notes, ...replaced })),
    Layer.build
  )
  const url = `${HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)}/notes`

  const http = (user: string, path: string, input?: object, key = "key") =>
    Effect.promise(async () => {
      const headers = { user, "content-type": "application/json", "idempotency-key": key }
      const response = await fetch(`${url}/${path}`, {
        headers,
        ...(input && { method: "POST", body: JSON.stringify(input) })
      })
      return `${response.status} ${await response.text()}`
    })

  const connect = (user: string) => PageSocket.connect(url, { user })

  /** Sends all of Eve's requests at once, on one connection. */
  const pipeline = Effect.fnUntraced(function* (path: string, count: number) {
    const socket = createConnection(Number(new URL(url).port), "127.0.0.1")
    yield* Effect.addFinalizer(() => Effect.sync(() => socket.destroy()))
    let text = ""
    socket
      .on("data", (data) => (text += data.toString()))
      .on("error", ({ message }) => (text += message))
      .on("close", () => (text += "closed"))
    socket.write(`GET /notes/${path} HTTP/1.1\r\nHost: notes\r\nUser: eve\r\n\r\n`.repeat(count))
    return Effect.sync(() => text)
  })
  return { http, connect, pipeline }
})

const toText = Effect.map((received: unknown) => JSON.stringify(received))
const refusal = (status: number) => ({ exit: { cause: [{ error: { status } }] } })

const awaitMatch = <E>(read: Effect.Effect<string, E>, pattern: RegExp) =>
  Effect.timeout(
    Effect.repeat(read, { schedule: Schedule.spaced(20), until: (text) => pattern.test(text) }),
    "5 seconds"
  )

describe.each(["node", "layerClient"])("through %s", (via) => {
  it.live("Eve neither reads nor changes Ann's note, and her logout ends her streams only", () =>
    Effect.gen(function* () {
      const { connect, http, pipeline } = yield* start(via)
      const [ann, eve] = [yield* connect("ann"), yield* connect("eve")]
      expect(yield* ann.subscribe("Mine")).toMatchObject({ value: "secret" })
      expect(yield* eve.subscribe("Mine")).toMatchObject({ value: "own" })
      expect(yield* ann.subscribe("Of", { user: "ann" })).toMatchObject({ value: "secret" })
      expect(yield* eve.subscribe("Of", { user: "ann" })).toMatchObject({ error: { status: 403 } })
      for (const answer of [yield* toText(eve.subscribe("Broken")), yield* http("eve", "Broken")]) {
        expect(answer).toContain(":500")
        expect(answer).not.toContain("secret")
      }

      const input = { text: "secret" }
      expect(yield* http("ann", "Put", input)).toBe('200 "web ann"')
      for (const id of [
        "",
        "\uFEFFann",
        "ann\0",
        "Ann",
        'ann"]',
        "~as~\u0003\0ann",
        "n1",
        "ann".padEnd(300)
      ]) {
        expect(yield* http(encodeURIComponent(id), "Put", input)).toMatch(/^40[13]/)
        expect(yield* http(encodeURIComponent(id), "Mine")).toMatch(/^40[13]/)
      }
      const claims = { _tag: "~SqlWrite", "~caller": { kind: "operator", id: "ann" } }
      const forged = { ...input, ...claims, ["__proto__"]: claims }
      expect(yield* http("eve", "Put", forged)).toBe('200 "web eve"')

      const events = yield* pipeline("Mine/changes", 1)
      yield* awaitMatch(events, /data:/)
      expect(yield* eve.request("LogOut", { key: "out", input: forged })).toMatchObject({
        exit: { value: "web eve" }
      })
      yield* awaitMatch(events, /:403/)
      // Her note has changed before the logout.
      yield* awaitMatch(toText(eve.next(0)), /:403/)
      // A known key skips `allow`, but only for its own call.
      expect(yield* http("eve", "Put", { text: "again" })).toContain('"outcome":"none"')

      expect(yield* http("ann", "Mine")).toBe('200 "secret"')
      yield* http("ann", "Put", { text: "later" }, "second")
      expect(yield* ann.next(0)).toMatchObject({ value: "later" })
    })
  )

  it.live("all the live queries that Eve may have leave capacity for Ann's", () =>
    Effect.gen(function* () {
      const { connect } = yield* start(via)
      const eve = yield* connect("eve")
      const ids = Array.from({ length: 1024 }, () => eve.startQuery("Mine"))
      for (const id of ids) expect(yield* eve.next(id)).toMatchObject({ value: "own" })
      expect(yield* eve.subscribe("Mine")).toMatchObject(refusal(429))
      expect(yield* (yield* connect("ann")).subscribe("Mine")).toMatchObject({ value: "secret" })
    })
  )
})

it.live("large inputs count by their size", () =>
  Effect.gen(function* () {
    const { connect, http } = yield* start(
      "node",
      { callsPerCaller: 4, subscriptionsPerCaller: 4 },
      { Put: () => Effect.never }
    )
    const eve = yield* connect("eve")
    eve.startRequest("Put", { key: "key", input: { text: "x".repeat(300_000) } })
    expect(yield* eve.subscribe("Mine", { padding: "x".repeat(5000) })).toMatchObject({ value: "own" })
    expect(yield* eve.subscribe("Mine")).toMatchObject(refusal(429))
    expect(yield* http("eve", "Put", { text: "" })).toMatch(/^429/)
  })
)

it.live("pipelined event streams hold no subscriptions after their connection has closed", () =>
  Effect.gen(function* () {
    const { connect, pipeline } = yield* start("node", { subscriptionsPerCaller: 2 })
    yield* Effect.scoped(Effect.flatMap(pipeline("Mine/changes", 5), (events) => awaitMatch(events, /data:/)))
    const eve = yield* connect("eve")
    for (let count = 0; count < 2; count++) yield* awaitMatch(toText(eve.subscribe("Mine")), /"own"/)
  })
)

it.live("unfinished messages and unread answers close the connections that hold the most", () =>
  Effect.gen(function* () {
    const { connect, http } = yield* start("node")
    const [ann, writer, reader] = [yield* connect("ann"), yield* connect("eve"), yield* connect("eve")]
    const text = "x".repeat(1_000_000)
    writer.socket.send(text, { fin: false })
    yield* writer.closed

    yield* http("eve", "Put", { text })
    reader.socket.pause()
    for (let count = 0; count < 15; count++) reader.startQuery("Mine")
    // Without reading, only a write notices the end. This one also asks for the next state.
    const probe = Effect.sync(() => {
      reader.socket.send(PageSocket.acknowledgeStates)
      return reader.socket.readyState === WebSocket.OPEN ? "open" : "closed"
    })
    yield* awaitMatch(probe, /closed/)
    expect(yield* ann.subscribe("Mine")).toMatchObject({ value: "secret" })
  })
)
