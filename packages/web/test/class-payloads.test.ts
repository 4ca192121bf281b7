/**
 * Tests a contract whose payload is a `Schema.Class`. The handlers of a SQL state machine must get an
 * instance of that class, with its getters, even if the caller has passed a plain object or JSON. The node
 * runs without files, and the HTTP client calls the handlers without a network.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as MachineHttp from "@effect-raft/web/MachineHttp"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import { assert, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { HttpServer } from "effect/http"
import { HttpApi, HttpApiTest } from "effect/http-api"

class Name extends Schema.Class<Name>("Name")({ first: Schema.String, last: Schema.String }) {
  /** The handlers use only this getter, so they fail if they get a plain object. */
  get full() {
    return `${this.first} ${this.last}`
  }
}

const contract = {
  commands: { Add: { payload: Name } },
  queries: { Has: { payload: Name, success: Schema.Boolean } }
}

class People extends SqlMachine.Service<People>()("test/People", {
  migrations: ["CREATE TABLE people (name TEXT PRIMARY KEY)"],
  ...SqlMachine.implement(contract, {
    Add: {
      allow: (_sql, { full }) => full.length > 1,
      apply: (sql, { full }) => {
        sql.run`INSERT INTO people VALUES (${full})`
      }
    },
    Has: {
      allow: () => true,
      read: (sql, { full }) => sql.all`SELECT 1 FROM people WHERE name = ${full}`.length > 0
    }
  })
}) {}

const Api = HttpApi.make("test").add(MachineHttp.group("people", contract))

it.effect("a SQL machine whose contract has a class as a payload works in process and over HTTP", () =>
  Effect.gen(function* () {
    const handlers = yield* Layer.build(
      MachineWeb.layerGroup(Api, "people", contract, People, {
        caller: () => Effect.succeed(Caller.web(null))
      })
    )
    const { people: overHttp } = yield* Effect.provide(HttpApiTest.groups(Api, ["people"]), handlers)
    const inProcess = yield* People
    const ada = { first: "Ada", last: "Lovelace" }
    const alan = { first: "Alan", last: "Turing" }

    yield* inProcess.Add(new Name(ada))
    yield* overHttp.Add({ headers: {}, payload: alan })

    assert.isTrue(yield* overHttp.Has({ payload: ada }))
    assert.isTrue(yield* inProcess.Has(alan))
    assert.isFalse(yield* inProcess.Has({ ...ada, last: "Byron" }))
  }).pipe(Caller.asServer, Effect.provide([People.layerMemory, HttpServer.layerServices]))
)
