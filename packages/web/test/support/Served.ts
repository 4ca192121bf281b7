/** A machine of private notes on a real port, and clients that send whatever they are told to. Time is virtual. */
import * as Caller from "@effect-raft/core/Caller"
import type * as RaftConfig from "@effect-raft/core/RaftConfig"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { Context, Deferred, Effect, Exit, Layer, Queue, Random, Schema, Scope } from "effect"
import { HttpRouter, HttpServer } from "effect/http"
import { WebSocket } from "ws"
import * as Fragments from "../../src/internal/Fragments.ts"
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

/** Fails with the status of a refused upgrade. */
const connect = Effect.fnUntraced(function* (url: string, headers: Record<string, string>) {
  const messages = yield* Queue.unbounded<unknown>()
  const opened = yield* Deferred.make<void, number>()
  const closed = yield* Deferred.make<number>()
  const frames: Array<string> = []
  const join = Fragments.makeJoiner()
  const socket = new WebSocket(url, { headers })
  yield* Effect.addFinalizer(() => Effect.sync(() => socket.terminate()))
  socket
    .on("open", () => Deferred.doneUnsafe(opened, Effect.void))
    .on("error", ({ message }) => Deferred.doneUnsafe(opened, Effect.fail(Number(message.slice(-3)))))
    .on("close", (code) => Deferred.doneUnsafe(closed, Effect.succeed(code)))
    .on("message", (data: Buffer) => {
      frames.push(data.toString())
      const message = join(data.toString())
      if (message !== undefined) Queue.offerUnsafe(messages, JSON.parse(message))
    })
  yield* Deferred.await(opened)
  const send = (text: string) =>
    Effect.andThen(
      Effect.sync(() => socket.send(text)),
      Queue.take(messages)
    )
  let id = 0
  const request = (tag: string, payload: unknown, more = {}) =>
    send(JSON.stringify({ _tag: "Request", id: id++, tag, payload, headers: [], ...more }))
  return { socket, frames, send, request, closed: Deferred.await(closed) }
})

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
  const machine: Context.Context<Notes> =
    via === "node" ? cluster.app(leader) : Context.make(Notes, cluster.remote(Notes, leader))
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
    url,
    stop: Scope.close(scope, Exit.void),
    connect: (headers = {}) => connect(`${url}/notes`, headers),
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
