import * as Caller from "@effect-raft/core/Caller"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as MachineHttp from "@effect-raft/web/MachineHttp"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import { assert, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { HttpServer } from "effect/http"
import { HttpApi, HttpApiTest } from "effect/http-api"

class Name extends Schema.Class<Name>("Name")({ first: Schema.String, last: Schema.String }) {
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
    const { people } = yield* Effect.provide(HttpApiTest.groups(Api, ["people"]), handlers)
    const local = yield* People
    const [ada, alan] = [
      { first: "Ada", last: "Lovelace" },
      { first: "Alan", last: "Turing" }
    ] as const
    yield* local.Add(new Name(ada))
    yield* people.Add({ headers: {}, payload: alan })
    assert.isTrue(yield* people.Has({ payload: ada }))
    assert.isTrue(yield* local.Has(alan))
    assert.isFalse(yield* local.Has({ ...ada, last: "Byron" }))
  }).pipe(Effect.provide([People.layerMemory, HttpServer.layerServices]))
)
