/**
 * Tests where the details of a SQL state machine's errors go. The application and the log get them. A caller
 * of the HTTP API must learn nothing of the database schema or of a thrown error, and must not be able to put
 * control characters into the log.
 *
 * The node runs without files, and the HTTP client calls the handlers without a network.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as MachineHttp from "@effect-raft/web/MachineHttp"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import { expect, it } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { HttpServer } from "effect/http"
import { HttpApi, HttpApiTest } from "effect/http-api"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as LogCapture from "../../../tests/support/LogCapture.ts"
import * as TestStopwatch from "../../../tests/support/TestStopwatch.ts"

/** An error with private data. No method declares it. */
class Declined extends Schema.TaggedError<Declined>()("Declined", { card: Schema.String }) {}

/**
 * `Add` fails in a different way for each of these texts:
 *
 * - A text that is already there violates the `UNIQUE` constraint, and "secret" violates the `CHECK`.
 * - "admin" makes `allow` throw, because the table `secret_admins` does not exist.
 * - "pay" makes `apply` throw `Declined`.
 */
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

/** Splits the captured messages into lines. A message with a stack trace has several. */
const splitLines = (logs: LogCapture.LogCapture) => logs.lines.flatMap((message) => message.split("\n"))

it.effect("the application learns which constraint was violated, but an HTTP caller only its kind", () =>
  Effect.gen(function* () {
    const { notes } = yield* HttpApiTest.groups(Api, ["notes"])
    const add = (text: string) => notes.Add({ headers: {}, payload: { text } })
    yield* add("a")
    expect(yield* Effect.flip(add("a"))).toMatchObject({ status: 409, message: "Unique constraint violated" })
    expect(yield* Effect.flip(add("secret"))).toMatchObject({
      status: 409,
      message: "Check constraint violated"
    })

    const inProcess = yield* Notes
    expect(yield* Effect.flip(inProcess.Add({ text: "a" }))).toMatchObject({ constraint: "notes.text" })
  }).pipe(Caller.asServer, Effect.provide(layer))
)

it.effect(
  "a full-text search's error is logged with its stack trace, and the input that it quotes is escaped",
  () => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      // Stop the stopwatch for SQL, or the first line could be a warning about a slow statement.
      yield* TestStopwatch.install
      const { notes } = yield* HttpApiTest.groups(Api, ["notes"])
      // FTS5 takes the text before the colon for the name of a column, and quotes it in its error. Unescaped,
      // it would forge a line of the log, and clear the terminal of whoever reads it.
      yield* Effect.flip(notes.Search({ payload: { text: '"a\nforged\u001b[2J": b' } }))
      expect(splitLines(logs)[0]).toContain("a\\nforged\\u001b[2J")
      expect(splitLines(logs).join()).toContain("public-errors.test.ts")
    }).pipe(Caller.asServer, Effect.provide(Layer.provideMerge(layer, logs.layer)))
  }
)

it.effect(
  "an exception in `allow` is logged with its stack trace, and an HTTP caller gets a bare 500",
  () => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      const { notes } = yield* HttpApiTest.groups(Api, ["notes"])
      const error = yield* Effect.flip(notes.Add({ headers: {}, payload: { text: "admin" } }))
      expect(error).toMatchObject({ status: 500, outcome: "none" })
      expect(JSON.stringify(error)).not.toContain("secret_admins")
      expect(splitLines(logs).join()).toMatch(/secret_admins.*public-errors\.test\.ts/)
    }).pipe(Caller.asServer, Effect.provide(Layer.provideMerge(layer, logs.layer)))
  }
)

it.effect(
  "the tag and fields of a thrown error reach the log and the application, but not an HTTP caller",
  () => {
    const logs = LogCapture.make()
    return Effect.gen(function* () {
      const { notes } = yield* HttpApiTest.groups(Api, ["notes"])
      const error = yield* Effect.flip(notes.Add({ headers: {}, payload: { text: "pay" } }))
      expect(JSON.stringify(error)).not.toMatch(/Declined|4111/)
      expect(splitLines(logs).join()).toMatch(/Declined.*4111/)

      const inProcess = yield* Notes
      const errorInProcess = yield* Effect.flip(inProcess.Add({ text: "pay" }))
      expect(errorInProcess.message).toMatch(/Declined.*4111/)
    }).pipe(Caller.asServer, Effect.provide(Layer.provideMerge(layer, logs.layer)))
  }
)
