import * as Caller from "@effect-raft/core/Caller"
import * as MachineHttp from "@effect-raft/web/MachineHttp"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { HttpServer } from "effect/http"
import { HttpApi, HttpApiTest } from "effect/http-api"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"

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

it.effect("over HTTP, a violated constraint is 409, a command over a limit 400, and a full quota 507", () =>
  Effect.gen(function* () {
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
    const headers = { "idempotency-key": crypto.randomUUID() }
    for (let attempt = 0; attempt < 2; attempt++)
      assert.include(yield* Effect.flip(files.Add({ headers, payload: { name: "large" } })), {
        status: 400,
        outcome: "none"
      })
    yield* files.Add({ headers: {}, payload: { name: "a" } })
    yield* cluster.advance("1 second")
    for (const [name, status] of [
      ["a", 409],
      ["b", 507]
    ] as const) {
      const payload = { name }
      assert.strictEqual(
        (yield* files.Add({ headers: {}, payload, responseMode: "response-only" })).status,
        status
      )
      assert.strictEqual((yield* Effect.flip(files.Add({ headers: {}, payload })))._tag, "ApiError")
    }
  }).pipe(Effect.provide(HttpServer.layerServices))
)

it.effect("the operator's SQL methods cannot be served", () =>
  Effect.gen(function* () {
    const { commands, queries = {} } = Files.internals.machine.definition
    for (const builtIns of [{ commands }, { queries }]) {
      const handlers = MachineWeb.layerGroup(Api, "files", builtIns, Files, {
        caller: () => Effect.die("unused")
      })
      assert.match((yield* Effect.flip(Layer.build(handlers))).message, /~Sql\w+ is not among/)
    }
  }).pipe(Effect.provide(Files.layerMemory))
)
