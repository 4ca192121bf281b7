/**
 * An answer that stays in its process is copied instead of encoded. Its caller must not notice the
 * difference.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import * as MachineHttp from "@effect-raft/web/MachineHttp"
import * as MachineWeb from "@effect-raft/web/MachineWeb"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Logger, Schema, SchemaTransformation } from "effect"
import { HttpServer } from "effect/http"
import { HttpApi, HttpApiTest } from "effect/http-api"

const User = Schema.Struct({ id: Schema.Int, tags: Schema.Array(Schema.String) })
class Point extends Schema.Class<Point>("Point")({ x: Schema.Int }) {}
class Missing extends Schema.TaggedError<Missing>()("Missing", {}) {}
const Lowercase = Schema.String.pipe(Schema.decode(SchemaTransformation.toLowerCase().flip()))

const user = { id: 1, tags: ["a"], password: "secret" }

const samples: Record<string, readonly [Schema.Codec<unknown, unknown>, unknown]> = {
  "a list of structs": [Schema.Array(User), [user]],
  "a record of unions": [Schema.Record(Schema.String, Schema.NullOr(User)), { a: user, b: null }],
  "a tuple": [Schema.Tuple([Schema.BigInt, User]), [1n, user]],
  "bytes in a struct": [Schema.Struct({ a: Schema.Uint8Array }), { a: Uint8Array.of(1) }],
  "a date in a union": [Schema.NullOr(Schema.Date), new Date(5)],
  "a class in a list": [Schema.Array(Point), [new Point({ x: 1 })]],
  "a record of unknown values": [Schema.Record(Schema.String, Schema.Unknown), { a: { b: [1] } }],
  "a struct without fields": [Schema.Struct({}), {}],
  "an undefined field": [Schema.Struct({ a: Schema.optional(Schema.Int) }), { a: undefined }],
  "half of a surrogate pair": [User, { id: 1, tags: ["\ud83d"] }],
  "half of a surrogate pair in a key": [Schema.Record(Schema.String, Schema.Int), { "\ud83d": 1 }],
  "a negative zero": [Schema.Array(Schema.Finite), [-0]],
  "undefined beside null": [Schema.Array(Schema.NullishOr(Schema.Int)), [null, undefined]],
  "a union that is ambiguous in JSON": [Schema.Union([Schema.String, Schema.BigInt]), "1"],
  "a transformation": [Lowercase, "ABC"],
  "a field named error": [Schema.Struct({ error: Schema.String }), { error: "none" }]
}

const listObjects = (value: unknown): ReadonlyArray<object> =>
  typeof value === "object" && value !== null ? [value, ...Object.values(value).flatMap(listObjects)] : []

const makeQuery = (success: Schema.Codec<unknown, unknown>, answer: unknown) => ({
  payload: { text: Schema.optionalKey(Schema.String) },
  success,
  error: Missing,
  allow: () => true,
  read: () => answer
})
type Query = ReturnType<typeof makeQuery>

const inMemory = (Get: Query) => {
  class Answers extends StateMachine.Service<Answers>()("test/Answers", {
    state: Schema.Int,
    initial: 0,
    commands: { Do: { apply: (state) => ({ state }) } },
    queries: { Get }
  }) {}
  return Answers
}

const inSqlite = (Get: Query) =>
  SqlMachine.Service()("test/Answers", {
    migrations: ["CREATE TABLE t (a)"],
    commands: { Do: { apply: () => {} } },
    queries: { Get }
  }) as unknown as ReturnType<typeof inMemory>

describe.each([
  ["in memory", inMemory],
  ["in SQLite", inSqlite]
])("the answer of a machine %s", (_, define) => {
  const ask = (query: Query, text = "") => {
    const Answers = define(query)
    return Effect.provide(
      Answers.use(({ Get }) => Get({ text })),
      Answers.layerMemory
    )
  }

  const askOverHttp = Effect.fnUntraced(
    function* (query: Query) {
      const Answers = define(query)
      // This contract lets everything pass, so only the machine's Schema protects the answer.
      const contract = { queries: { Get: { success: Schema.Unknown } } }
      const Api = HttpApi.make("test").add(MachineHttp.group("answers", contract))
      const Handlers = MachineWeb.layerGroup(Api, "answers", contract, Answers, {
        caller: () => Effect.succeed(Caller.web(null))
      })
      const handlers = yield* Layer.build(Layer.provide(Handlers, Answers.layerMemory))
      const { answers } = yield* Effect.provide(HttpApiTest.groups(Api, ["answers"]), handlers)
      const response = yield* answers.Get({ responseMode: "response-only" })
      return { status: response.status, text: yield* response.text }
    },
    Effect.provide([HttpServer.layerServices, Logger.layer([])])
  )

  for (const [title, [success, value]] of Object.entries(samples))
    it.effect(`with ${title} equals a remote client's, and shares no object with the handler's`, () =>
      Effect.gen(function* () {
        const query = makeQuery(success, value)
        const { decodeAnswer, encodeAnswer } = define(query).internals.machine
        const answer = yield* ask(query)
        assert.deepStrictEqual(answer, decodeAnswer("Get", encodeAnswer("Get", value)).value)
        assert.isEmpty(listObjects(answer).filter((object) => listObjects(value).includes(object)))
      })
    )

  it.effect("passes its Schema only once if it is plain data", () =>
    Effect.gen(function* () {
      let checks = 0
      yield* ask(makeQuery(Schema.Array(User.check(Schema.makeFilter(() => ++checks > 0))), [user]))
      assert.strictEqual(checks, 1)
    })
  )

  it.effect("reaches a web caller without the fields that its Schema does not name", () =>
    Effect.gen(function* () {
      const response = yield* askOverHttp(makeQuery(Schema.Array(User), [user]))
      assert.deepStrictEqual(response, { status: 200, text: '[{"id":1,"tags":["a"]}]' })
    })
  )

  it.effect("fails with the path if it violates its Schema, and with 500 on the web", () =>
    Effect.gen(function* () {
      const query = makeQuery(User, { ...user, id: "secret" })
      assert.match((yield* Effect.flip(ask(query))).message, /Expected number.*\["id"\]/s)
      const { status, text } = yield* askOverHttp(query)
      assert.strictEqual(status, 500)
      assert.notInclude(text, "secret")
    })
  )

  it.effect("fails the call if it is a declared error", () =>
    Effect.gen(function* () {
      assert.instanceOf(yield* Effect.flip(ask(makeQuery(User, { error: new Missing() }))), Missing)
    })
  )

  it.effect("is refused to a query above maxCommandBytes", () =>
    Effect.gen(function* () {
      const error = yield* Effect.flip(ask(makeQuery(User, user), "x".repeat(2 ** 21)))
      assert.include(error.message, "maxCommandBytes")
    })
  )
})

it.effect("a node does not start with an answer that no remote client could get", () => {
  const Answers = inMemory(makeQuery(Schema.Union([Schema.Struct({ id: Schema.Int }), User]), user))
  return Effect.exit(Effect.provide(Effect.void, Answers.layerMemory)).pipe(
    Effect.map((exit) => assert.include(String(exit), "not uniquely identifiable"))
  )
})
