/**
 * The schema does not reach the callers of an HTTP API, and their control characters do not reach the log.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as MachineHttp from "@effect-raft/web/MachineHttp"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import { expect, it } from "@effect/vitest"
import { Effect, Layer, Logger, Schema } from "effect"
import { HttpServer } from "effect/http"
import { HttpApi, HttpApiTest } from "effect/http-api"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as TestStopwatch from "../../../tests/support/TestStopwatch.ts"

class Declined extends Schema.TaggedError<Declined>()("Declined", { card: Schema.String }) {}

class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
  migrations: [
    "CREATE TABLE notes (text UNIQUE CHECK (text <> 'secret')); CREATE VIRTUAL TABLE words USING fts5(text)"
  ],
  commands: {
    Add: {
      payload: { text: Schema.String },
      allow: (sql, { text }) => text !== "admin" || sql.get`SELECT 1 FROM secret_admins` !== undefined,
      apply: (sql, { text }) => {
        if (text === "pay") throw new Declined({ card: "4111" })
        sql.run`INSERT INTO notes VALUES (${text})`
      }
    }
  },
  queries: {
    Search: {
      payload: { text: Schema.String },
      success: Schema.Int,
      allow: () => true,
      read: (sql, { text }) => sql.all`SELECT text FROM words WHERE words MATCH ${text}`.length
    }
  }
}) {}

const contract = {
  commands: { Add: { payload: { text: Schema.String } } },
  queries: { Search: { payload: { text: Schema.String }, success: Schema.Int } }
}

const Api = HttpApi.make("test").add(MachineHttp.group("notes", contract))
const layer = Layer.merge(
  Layer.provideMerge(
    MachineWeb.layerGroup(Api, "notes", contract, Notes, { caller: () => Effect.succeed(Caller.web(null)) }),
    Notes.layerMemory
  ),
  HttpServer.layerServices
)
const logTo = (lines: Array<string>) =>
  Logger.layer([Logger.make(({ message }) => void lines.push(...String(message).split("\n")))])

it.effect("a violated constraint is named to the application, but not over HTTP", () =>
  Effect.gen(function* () {
    const { notes } = yield* HttpApiTest.groups(Api, ["notes"])
    const add = (text: string) => notes.Add({ headers: {}, payload: { text } })
    yield* add("a")
    expect(yield* Effect.flip(add("a"))).toMatchObject({ status: 409, message: "Unique constraint violated" })
    expect(yield* Effect.flip(add("secret"))).toMatchObject({
      status: 409,
      message: "Check constraint violated"
    })
    expect(yield* Effect.flip((yield* Notes).Add({ text: "a" }))).toMatchObject({ constraint: "notes.text" })
  }).pipe(Effect.provide(layer))
)

it.effect("an error of FTS5 that quotes the search is logged escaped, with the line of the query", () => {
  const lines: Array<string> = []
  return Effect.gen(function* () {
    // Otherwise the first line could be a warning about a slow statement.
    yield* TestStopwatch.install
    const { notes } = yield* HttpApiTest.groups(Api, ["notes"])
    yield* Effect.flip(notes.Search({ payload: { text: '"a\nforged\u001b[2J": b' } }))
    expect(lines[0]).toContain("a\\nforged\\u001b[2J")
    expect(lines.join()).toContain("public-errors.test.ts")
  }).pipe(Effect.provide(Layer.provideMerge(layer, logTo(lines))))
})

it.effect("what allow throws is logged with its line, and not sent", () => {
  const lines: Array<string> = []
  return Effect.gen(function* () {
    const { notes } = yield* HttpApiTest.groups(Api, ["notes"])
    const error = yield* Effect.flip(notes.Add({ headers: {}, payload: { text: "admin" } }))
    expect(error).toMatchObject({ status: 500, outcome: "none" })
    expect(JSON.stringify(error)).not.toContain("secret_admins")
    expect(lines.join()).toMatch(/secret_admins.*public-errors\.test\.ts/)
  }).pipe(Effect.provide(Layer.provideMerge(layer, logTo(lines))))
})

it.effect("a thrown tagged error is described to the log and the application, but not over HTTP", () => {
  const lines: Array<string> = []
  return Effect.gen(function* () {
    const { notes } = yield* HttpApiTest.groups(Api, ["notes"])
    const error = yield* Effect.flip(notes.Add({ headers: {}, payload: { text: "pay" } }))
    expect(JSON.stringify(error)).not.toMatch(/Declined|4111/)
    expect(lines.join()).toMatch(/Declined.*4111/)
    expect((yield* Effect.flip((yield* Notes).Add({ text: "pay" }))).message).toMatch(/Declined.*4111/)
  }).pipe(Effect.provide(Layer.provideMerge(layer, logTo(lines))))
})
