/**
 * The fixture for tests of the web server. `serve` starts a real `WebServer` on a real port, in front of a
 * `RaftTest` cluster whose state machine keeps private notes for each user. The cluster and the server run on
 * virtual time.
 *
 * The clients are not real pages. They send whatever a test tells them to, over HTTP or a WebSocket. There is
 * no login: a request names its user in the header `user`, and is anonymous without it.
 */
import * as Caller from "@effect-raft/core/Caller"
import type * as RaftConfig from "@effect-raft/core/RaftConfig"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { Context, Effect, Exit, Latch, Layer, Random, Schema, Scope } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import * as PageSocket from "../../../../tests/support/PageSocket.ts"
import * as MachineWeb from "../../src/MachineWeb.ts"
import * as WebServer from "../../src/WebServer.ts"

/** A field whose default differs each time. A retry must be recognised although it gets another value. */
const salt = Schema.Finite.pipe(Schema.withConstructorDefault(Random.next))

/** Adds a note, and returns its id. `extra` is ignored; it lets a test send arbitrary JSON. */
const Add = {
  payload: { text: Schema.String, salt, extra: Schema.optionalKey(Schema.Json) },
  success: Schema.Int
}

/** The texts of the caller's notes. */
const Mine = { success: Schema.Array(Schema.String) }

class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
  migrations: ["CREATE TABLE notes (id INTEGER PRIMARY KEY, user TEXT, text TEXT)"],
  commands: {
    Add: {
      ...Add,
      allow: (_sql, _payload, { id }) => id !== null,
      apply: (sql, { text }, { caller }) => ({
        success: sql.get<{
          id: number
        }>`INSERT INTO notes (user, text) VALUES (${caller.id}, ${text}) RETURNING id`!.id
      })
    },
    // The contract lacks this command, so the web must not be able to call it, although `allow` would let it.
    Clear: {
      allow: () => true,
      apply: (sql) => {
        sql.run`DELETE FROM notes`
      }
    }
  },
  queries: {
    Mine: {
      ...Mine,
      // The contract lacks this field, so the web must not be able to set it.
      payload: { user: Schema.optionalKey(Schema.String) },
      allow: () => true,
      read: (sql, { user }, { caller }) =>
        sql.all<{ text: string }>`SELECT text FROM notes WHERE user = ${user ?? caller.id}`.map(
          ({ text }) => text
        )
    }
  }
}) {}

/** Options that are not listed here go to `MachineWeb.layer`. */
interface Options extends Partial<MachineWeb.Options> {
  /** How the server reaches the leader: from inside that node (the default), or through a remote client. */
  readonly via?: "node" | "client"
  /** The server's limit on open connections. */
  readonly connections?: number
  /** The number of nodes. Default: 1. */
  readonly size?: number
  readonly config?: RaftConfig.RaftConfig
  /** For how many milliseconds the server keeps serving after `stop`. Default: 0. */
  readonly drainDelay?: number
}

/** Starts the cluster and the server, which serves the notes at `/notes`. Both stop when the Scope closes. */
export const serve = Effect.fnUntraced(function* ({
  config = {},
  connections = 1000,
  drainDelay = 0,
  size = 1,
  via = "node",
  ...options
}: Options = {}) {
  const cluster = yield* RaftTest.make(Notes, { size, config, app: Layer.empty })
  const leader = yield* cluster.awaitLeader()
  yield* cluster.at(Notes, leader).Clear()
  const notes = via === "node" ? Context.get(cluster.app(leader), Notes) : cluster.remote(Notes, leader)

  /**
   * Lets a test keep a command in flight. When the server passes on a note with this `text`, `arrived` opens,
   * and the note does not reach the node until the test opens `released`.
   */
  const heldBack = { text: "held back", arrived: Latch.makeUnsafe(), released: Latch.makeUnsafe() }
  const holdBack = Effect.andThen(heldBack.arrived.open, heldBack.released.await)
  const addUnlessHeld: typeof notes.Add = (payload, ...rest) =>
    Effect.andThen(payload.text === heldBack.text ? holdBack : Effect.void, notes.Add(payload, ...rest))
  const nodeServices = via === "node" ? cluster.app(leader) : Context.empty()
  const services = Context.add(nodeServices, Notes, { ...notes, Add: addUnlessHeld })

  const routes = MachineWeb.layer("notes", { commands: { Add }, queries: { Mine } }, Notes, {
    caller: ({ headers }) => Effect.succeed(Caller.web(headers["user"] ?? null)),
    ...options
  })
  const serverScope = yield* Scope.fork(yield* Effect.scope)
  const context = yield* HttpRouter.serve(routes, { disableLogger: true, disableListenLog: true }).pipe(
    Layer.provideMerge(WebServer.layer({ port: 0, drainDelay, limits: { connections } })),
    Layer.provide(Layer.succeedContext(services)),
    Layer.buildWithScope(serverScope)
  )
  const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
  return {
    cluster,
    leader,
    heldBack,
    url,
    /** Shuts the web server down. The cluster keeps running. */
    stop: Scope.close(serverScope, Exit.void),
    /** Opens a WebSocket that speaks the protocol of a page. */
    connect: (headers = {}) => PageSocket.connect(`${url}/notes`, headers),
    get: (path: string, headers = {}) => Effect.promise(() => fetch(url + path, { headers })),
    /** Calls `Add` over HTTP. */
    add: (text: string, extraHeaders: Record<string, string>) =>
      Effect.promise(async () => {
        const headers = { "content-type": "application/json", ...extraHeaders }
        const response = await fetch(`${url}/notes/Add`, {
          method: "POST",
          headers,
          body: JSON.stringify({ text })
        })
        return { status: response.status, body: (await response.json()) as unknown }
      })
  }
})
