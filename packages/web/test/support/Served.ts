/**
 * A machine of private notes on a real port, and clients that send whatever they are told to. Time is
 * virtual.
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

const salt = Schema.Finite.pipe(Schema.withConstructorDefault(Random.next))
const Add = {
  payload: { text: Schema.String, salt, extra: Schema.optionalKey(Schema.Json) },
  success: Schema.Int
}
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

interface Options extends Partial<MachineWeb.Options> {
  readonly via?: "node" | "client"
  readonly connections?: number
  readonly size?: number
  readonly config?: RaftConfig.RaftConfig
  readonly drainDelay?: number
}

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
  /** A note with this text stays on its way to the node until the test releases it. */
  const heldBack = { text: "held back", arrived: Latch.makeUnsafe(), released: Latch.makeUnsafe() }
  const holdBack = Effect.andThen(heldBack.arrived.open, heldBack.released.await)
  const addUnlessHeld: typeof notes.Add = (payload, ...rest) =>
    Effect.andThen(payload.text === heldBack.text ? holdBack : Effect.void, notes.Add(payload, ...rest))
  const machine = Context.add(via === "node" ? cluster.app(leader) : Context.empty(), Notes, {
    ...notes,
    Add: addUnlessHeld
  })
  const routes = MachineWeb.layer("notes", { commands: { Add }, queries: { Mine } }, Notes, {
    caller: ({ headers }) => Effect.succeed(Caller.web(headers["user"] ?? null)),
    ...options
  })
  const scope = yield* Scope.fork(yield* Effect.scope)
  const context = yield* HttpRouter.serve(routes, { disableLogger: true, disableListenLog: true }).pipe(
    Layer.provideMerge(WebServer.layer({ port: 0, drainDelay, limits: { connections } })),
    Layer.provide(Layer.succeedContext(machine)),
    Layer.buildWithScope(scope)
  )
  const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
  return {
    cluster,
    leader,
    heldBack,
    url,
    stop: Scope.close(scope, Exit.void),
    connect: (headers = {}) => PageSocket.connect(`${url}/notes`, headers),
    get: (path: string, headers = {}) => Effect.promise(() => fetch(url + path, { headers })),
    add: (text: string, more: Record<string, string>) =>
      Effect.promise(async () => {
        const headers = { "content-type": "application/json", ...more }
        const response = await fetch(`${url}/notes/Add`, {
          method: "POST",
          headers,
          body: JSON.stringify({ text })
        })
        return { status: response.status, body: (await response.json()) as unknown }
      })
  }
})
