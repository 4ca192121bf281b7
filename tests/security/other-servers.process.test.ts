/**
 * Tests who calls a state machine with rules from the routes of servers that are not ours: Express, and
 * Effect's own HTTP server. The servers listen on real ports, and the state machine runs in memory.
 */
import { Caller, type RaftError, StateMachine } from "@effect-raft/core"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import { expect, it } from "@effect/vitest"
import { Cache, Context, Effect, Layer, ManagedRuntime, Schema } from "effect"
import { HttpRouter, HttpServer, HttpServerResponse } from "effect/http"
import express from "express"
import { createServer, type Server } from "node:http"
import type { AddressInfo } from "node:net"
import * as Http from "../support/Http.ts"
import * as LogCapture from "../support/LogCapture.ts"

const secret = "Ann's note"

class Notes extends StateMachine.Service<Notes>()("test/Notes", {
  state: Schema.String,
  initial: secret,
  commands: {},
  queries: {
    Read: { success: Schema.String, allow: (_state, _payload, { id }) => id === "ann", read: (note) => note }
  }
}) {}

const read = Notes.use((notes) => notes.Read())

/** Returns the text of a success, and otherwise the status. */
const get = (url: string) =>
  Effect.map(Http.request("GET", url), ({ status, text }) => (status === 200 ? text : status))

/** Serves each effect at its path with Express, as the guide to embedding does. Returns the server's URL. */
const serveWithExpress = Effect.fnUntraced(function* (
  routes: Record<string, Effect.Effect<string, unknown, Notes>>
) {
  const runtime = ManagedRuntime.make(Layer.merge(Notes.layerMemory, LogCapture.make().layer))
  yield* Effect.addFinalizer(() => runtime.disposeEffect)
  // In the environment "test", Express doesn't print the errors that it answers with 500.
  const app = express().set("env", "test")
  for (const [path, route] of Object.entries(routes))
    app.get(path, async (_request, response) => void response.send(await runtime.runPromise(route)))
  const server = yield* Effect.acquireRelease(
    Effect.callback<Server>((resume) => {
      const listening = app.listen(0, "127.0.0.1", () => resume(Effect.succeed(listening)))
    }),
    (listening) => Effect.promise(() => listening[Symbol.asyncDispose]())
  )
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
})

it.live("a route of Express is refused unless it names the user or calls as the server", () =>
  Effect.gen(function* () {
    const url = yield* serveWithExpress({
      "/nobody": read,
      "/ann": Effect.provideService(read, Caller.Current, Caller.web("ann")),
      "/server": Caller.asServer(read)
    })
    expect(yield* get(`${url}/nobody`)).toBe(500)
    expect(yield* get(`${url}/ann`)).toBe(secret)
    expect(yield* get(`${url}/server`)).toBe(secret)
  })
)

it.live("a cache that one request of Express has made as the server lends no rights to a later one", () =>
  Effect.gen(function* () {
    let cache: Cache.Cache<string, string, RaftError.RaftError>
    const makeCache = Effect.map(Cache.make({ capacity: 1, lookup: (_: string) => read }), (made) => {
      cache = made
      return "made"
    })
    const url = yield* serveWithExpress({
      "/login": Caller.asServer(makeCache),
      "/note": Effect.suspend(() => Cache.get(cache, "note"))
    })
    expect(yield* get(`${url}/login`)).toBe("made")
    expect(yield* get(`${url}/note`)).toBe(500)
  })
)

it.live(
  "a route of Effect's server is refused and named in the log, even in a program that is the server",
  () =>
    Effect.gen(function* () {
      const logs = LogCapture.make()
      const route = Effect.map(read, HttpServerResponse.text)
      const routes = Layer.merge(
        HttpRouter.add("GET", "/notes/:id", route),
        HttpRouter.add("GET", "/mine", route)
      )
      const context = yield* HttpRouter.serve(routes, { disableLogger: true }).pipe(
        Layer.provideMerge(NodeHttpServer.layer(createServer, { host: "127.0.0.1", port: 0 })),
        Layer.provide([Notes.layerMemory, logs.layer]),
        Layer.build
      )
      const url = HttpServer.formatAddress(Context.get(context, HttpServer.HttpServer).address)
      for (const path of ["/notes/1", "/notes/2", "/mine"]) expect(yield* get(url + path)).toBe(500)

      // Each route gets one line a minute, whatever its parameters are.
      const named = logs.linesAt("Error").flatMap((line) => /^In (.*?): test\/Notes/.exec(line)?.[1] ?? [])
      expect(named).toEqual(["GET /notes/:id", "GET /mine"])
    }).pipe(Caller.asServer)
)
