import * as MachineApi from "@effect-raft/core/MachineApi"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { HttpServer } from "effect/http"
import { HttpApi, HttpApiTest } from "effect/http-api"
import * as SqlMachine from "../../src/SqlMachine.ts"

class Files extends SqlMachine.Service<Files>()("test/Files", {
  migrations: ["CREATE TABLE files (name TEXT PRIMARY KEY, bytes BLOB)"],
  commands: {
    Add: {
      payload: { name: Schema.String },
      apply: (sql, { name }) => {
        sql.run`INSERT INTO files VALUES (${name}, zeroblob(300000))`
      }
    }
  }
}) {}

const Api = HttpApi.make("test").add(MachineApi.group("files", Files, ["Add"]))

it.effect("over HTTP, a violated constraint is 409 and a full quota 507", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(Files, { size: 1, config: { diskQuotaBytes: "250 KiB" } })
    const handlers = yield* Layer.build(
      Layer.provide(MachineApi.layer(Api, "files", Files), Layer.succeed(Files, cluster.client(Files)))
    )
    const { files } = yield* Effect.provide(HttpApiTest.groups(Api, ["files"]), handlers)
    yield* files.Add({ payload: { name: "a" } })
    yield* cluster.advance("1 second")
    for (const [name, status, tag] of [
      ["a", 409, "ConstraintViolated"],
      ["b", 507, "ApiError"]
    ] as const) {
      const payload = { name }
      assert.strictEqual((yield* files.Add({ payload, responseMode: "response-only" })).status, status)
      assert.strictEqual((yield* Effect.flip(files.Add({ payload })))._tag, tag)
    }
  }).pipe(Effect.provide(HttpServer.layerServices))
)
