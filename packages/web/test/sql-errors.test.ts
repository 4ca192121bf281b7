/**
 * Tests what is special about serving a SQL state machine over HTTP: the statuses of its errors, and its
 * built-in methods. The handlers and the database are real, but the requests don't go through a network.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as MachineHttp from "@effect-raft/web/MachineHttp"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { HttpServer } from "effect/http"
import { HttpApi, HttpApiTest } from "effect/http-api"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"

/**
 * `Add` stores a file of 300 kB. For the name "large", it also writes 5 MB, which is more than one command
 * may.
 */
class Files extends SqlMachine.Service<Files>()("test/Files", {
  migrations: ["CREATE TABLE files (name TEXT PRIMARY KEY, bytes BLOB)"],
  commands: {
    Add: {
      payload: { name: Schema.String },
      allow: () => true,
      apply: (sql, { name }) => {
        sql.run`INSERT INTO files VALUES (${name}, zeroblob(300000))`
        if (name === "large") sql.run`UPDATE files SET bytes = ${new Uint8Array(5_000_000)}`
      }
    }
  }
}) {}

const contract = { commands: { Add: { payload: { name: Schema.String } } } }

const Api = HttpApi.make("test").add(MachineHttp.group("files", contract))

/** Starts a node whose quota is full after one file. `files` is an HTTP client for it. */
const start = Effect.gen(function* () {
  const cluster = yield* RaftTest.make(Files, { size: 1, config: { diskQuotaBytes: "250 KiB" } })
  const handlers = yield* Layer.build(
    Layer.provide(
      MachineWeb.layerGroup(Api, "files", contract, Files, {
        caller: () => Effect.succeed(Caller.web(null))
      }),
      Layer.succeed(Files, cluster.client(Files))
    )
  )
  const { files } = yield* Effect.provide(HttpApiTest.groups(Api, ["files"]), handlers)
  return { cluster, files }
})

it.effect("a command that writes too much gets 400, and so does its retry with the same key", () =>
  Effect.gen(function* () {
    const { files } = yield* start
    const headers = { "idempotency-key": crypto.randomUUID() }
    for (let attempt = 0; attempt < 2; attempt++) {
      const error = yield* Effect.flip(files.Add({ headers, payload: { name: "large" } }))
      assert.include(error, { status: 400, outcome: "none" })
    }
    // The failed attempts have not used up the quota.
    yield* files.Add({ headers: {}, payload: { name: "a" } })
  }).pipe(Effect.provide(HttpServer.layerServices))
)

it.effect("a command that violates a constraint gets 409, and one that exceeds the quota gets 507", () =>
  Effect.gen(function* () {
    const { cluster, files } = yield* start
    yield* files.Add({ headers: {}, payload: { name: "a" } })
    yield* cluster.advance("1 second")

    const duplicateName = { payload: { name: "a" }, status: 409 }
    const secondFile = { payload: { name: "b" }, status: 507 }
    for (const { payload, status } of [duplicateName, secondFile]) {
      const response = yield* files.Add({ headers: {}, payload, responseMode: "response-only" })
      assert.strictEqual(response.status, status)
      // The typed client can decode a response with this status.
      const error = yield* Effect.flip(files.Add({ headers: {}, payload }))
      assert.strictEqual(error._tag, "ApiError")
    }
  }).pipe(Effect.provide(HttpServer.layerServices))
)

it.effect("a contract that names the built-in methods for an operator's SQL is refused at the start", () =>
  Effect.gen(function* () {
    // The internal definition also has the built-in methods, such as `~SqlWrite` and `~SqlRead`.
    const { commands, queries = {} } = Files.internals.machine.definition
    for (const contractWithBuiltIns of [{ commands }, { queries }]) {
      const handlers = MachineWeb.layerGroup(Api, "files", contractWithBuiltIns, Files, {
        caller: () => Effect.die("unused")
      })
      const error = yield* Effect.flip(Layer.build(handlers))
      assert.match(error.message, /~Sql\w+ is not among/)
    }
  }).pipe(Effect.provide(Files.layerMemory))
)
