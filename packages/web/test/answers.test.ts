/**
 * Tests the answer of a query that is called in the process of its node, as a web server calls it. Such an
 * answer is copied, whereas the answer for a remote client is encoded and decoded (see `AnswerCodec` in the
 * core). The caller must not notice the difference.
 *
 * Each test defines a state machine with one query, `Get`, which returns a fixed value, and runs it on a
 * single node without files or sockets.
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
/** Turns text into lower case when it is encoded, so a mere copy would differ from a decoded answer. */
const Lowercase = Schema.String.pipe(Schema.decode(SchemaTransformation.toLowerCase().flip()))

/** The Schema `User` has no `password`, so that field must not reach any caller. */
const user = { id: 1, tags: ["a"], password: "secret" }

/** Each sample is a `success` Schema and a value of it, under a description for the test's title. */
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

/** Lists the value and all objects nested in it, leaving out primitives. */
const listObjects = (value: unknown): ReadonlyArray<object> =>
  typeof value === "object" && value !== null ? [value, ...Object.values(value).flatMap(listObjects)] : []

/** A query that always returns `answer`. Its `text` only serves to make a request large. */
const makeQuery = (success: Schema.Codec<unknown, unknown>, answer: unknown) => ({
  payload: { text: Schema.optionalKey(Schema.String) },
  success,
  error: Missing,
  allow: () => true,
  read: () => answer
})
type Query = ReturnType<typeof makeQuery>

const defineInMemory = (Get: Query) => {
  class Answers extends StateMachine.Service<Answers>()("test/Answers", {
    state: Schema.Int,
    initial: 0,
    commands: { Do: { apply: (state) => ({ state }) } },
    queries: { Get }
  }) {}
  return Answers
}

/** The cast lets the tests treat both kinds of state machine alike. */
const defineInSqlite = (Get: Query) =>
  SqlMachine.Service()("test/Answers", {
    migrations: ["CREATE TABLE t (a)"],
    commands: { Do: { apply: () => {} } },
    queries: { Get }
  }) as unknown as ReturnType<typeof defineInMemory>

describe.each([
  ["an in-memory state machine", defineInMemory],
  ["a SQL state machine", defineInSqlite]
])("a query of %s", (_, define) => {
  /** Calls the query in the node's process. */
  const ask = (query: Query, text = "") => {
    const Answers = define(query)
    return Effect.provide(Caller.asServer(Answers.use(({ Get }) => Get({ text }))), Answers.layerMemory)
  }

  /** Calls the query through its HTTP handler, and returns the raw response. */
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
    it.effect(`returns a deep copy that equals what a remote client would get: ${title}`, () =>
      Effect.gen(function* () {
        const query = makeQuery(success, value)
        const { decodeAnswer, encodeAnswer } = define(query).internals.machine
        const answer = yield* ask(query)
        const remoteAnswer = decodeAnswer("Get", encodeAnswer("Get", value)).value
        assert.deepStrictEqual(answer, remoteAnswer)
        const sharedObjects = listObjects(answer).filter((object) => listObjects(value).includes(object))
        assert.isEmpty(sharedObjects)
      })
    )

  it.effect("checks an answer of plain structs and arrays against its Schema only once", () =>
    Effect.gen(function* () {
      let checks = 0
      const countChecks = Schema.makeFilter(() => {
        checks++
        return true
      })
      yield* ask(makeQuery(Schema.Array(User.check(countChecks)), [user]))
      // Encoding and then decoding the answer would check it twice.
      assert.strictEqual(checks, 1)
    })
  )

  it.effect("does not send a web caller the fields that its Schema does not name", () =>
    Effect.gen(function* () {
      const response = yield* askOverHttp(makeQuery(Schema.Array(User), [user]))
      assert.deepStrictEqual(response, { status: 200, text: '[{"id":1,"tags":["a"]}]' })
    })
  )

  it.effect("names the field of an answer that violates its Schema, but gives a web caller a bare 500", () =>
    Effect.gen(function* () {
      const query = makeQuery(User, { ...user, id: "secret" })
      assert.match((yield* Effect.flip(ask(query))).message, /Expected number.*\["id"\]/s)
      const { status, text } = yield* askOverHttp(query)
      assert.strictEqual(status, 500)
      assert.notInclude(text, "secret")
    })
  )

  it.effect("fails if its handler returns a declared error", () =>
    Effect.gen(function* () {
      assert.instanceOf(yield* Effect.flip(ask(makeQuery(User, { error: new Missing() }))), Missing)
    })
  )

  it.effect("is refused if its payload exceeds maxCommandBytes", () =>
    Effect.gen(function* () {
      // This is 2 MiB, twice the default limit.
      const text = "x".repeat(2 ** 21)
      const error = yield* Effect.flip(ask(makeQuery(User, user), text))
      assert.include(error.message, "maxCommandBytes")
    })
  )
})

it.effect("a node does not start if the Schema of an answer cannot be encoded for remote clients", () => {
  // The binary encoding cannot tell these two structs apart. A copy would work, and so would hide the problem
  // until the first remote client calls.
  const Answers = defineInMemory(makeQuery(Schema.Union([Schema.Struct({ id: Schema.Int }), User]), user))
  return Effect.exit(Effect.provide(Effect.void, Answers.layerMemory)).pipe(
    Effect.map((exit) => assert.include(String(exit), "not uniquely identifiable"))
  )
})
