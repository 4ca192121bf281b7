/** What one release of a SQL machine reads from the bytes of another. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

const define = (command: object, query: object = {}) =>
  SqlMachine.Service()("test/Json", {
    migrations: ["CREATE TABLE t (a)"],
    commands: { Do: { ...command, apply: () => {} } },
    queries: { Get: { success: Schema.Int, ...query, read: () => 1 } }
  }).internals.machine

const send = (from: object, to: object, payload: object): object =>
  define({ payload: to }).command.decode(define({ payload: from }).command.encode({ _tag: "Do", ...payload }))

const receive = (payload: object, json: string): object => {
  const name = define({}).command.encode({ _tag: "Do" }).subarray(0, 4)
  return define({ payload }).command.decode(Buffer.concat([name, Buffer.from(json)]))
}

it("a field that became optional keeps its value, and one of another type is refused", () => {
  assert.deepEqual(send({ a: Schema.String }, { a: Schema.optional(Schema.String) }, { a: "x" }), {
    _tag: "Do",
    a: "x"
  })
  assert.throws(() => send({ a: Schema.Int }, { a: Schema.String }, { a: 33 }), /Expected string/)
})

it("values that JSON lacks arrive unchanged", () => {
  class Point extends Schema.Class<Point>("Point")({ x: Schema.optional(Schema.BigInt) }) {}
  const fields = {
    a: Schema.Uint8Array,
    b: Schema.Option(Point),
    c: Schema.Date,
    d: Schema.UndefinedOr(Schema.Int)
  }
  const payload = {
    a: Uint8Array.of(0, 255),
    b: Option.some(new Point({ x: 2n ** 70n })),
    c: new Date(5),
    d: undefined
  }
  assert.deepEqual(send(fields, fields, payload), { _tag: "Do", ...payload })
})

it("an optional field that is undefined does not become null", () => {
  const fields = { rows: Schema.Array(Schema.Struct({ a: Schema.optional(Schema.NullOr(Schema.Int)) })) }
  assert.deepEqual(send(fields, fields, { rows: [{ a: undefined }, { a: null }] }), {
    _tag: "Do",
    rows: [{}, { a: null }]
  })
})

it("a payload of any size stays intact while others are encoded", () => {
  const { command } = define({ payload: { a: Schema.String } })
  const payloads = [1, 5453, 5454, 5460, 20_000, 0].map((length) => ({ _tag: "Do", a: "€".repeat(length) }))
  const encoded = payloads.map((payload) => command.encode(payload))
  assert.deepEqual(
    encoded.map((bytes) => command.decode(bytes)),
    payloads
  )
})

it("a new field gets its constructor default", () => {
  const a = Schema.Int.pipe(Schema.withConstructorDefault(Effect.succeed(7)))
  assert.deepEqual(send({}, { a }, {}), { _tag: "Do", a: 7 })
})

it("a payload sets neither the method nor the caller", () => {
  for (const fields of [{}, { a: Schema.optional(Schema.Int) }])
    assert.deepEqual(receive(fields, `{"_tag":"Drop","~caller":{"id":"root"}}`), { _tag: "Do" })
})

it("deep values, long numbers and what is no object are refused", () => {
  assert.throws(
    () => receive({ a: Schema.Json }, `{"a":${"[".repeat(50_000)}${"]".repeat(50_000)}}`),
    /100 levels/
  )
  for (const digits of [1001, 100_000])
    assert.throws(() => receive({ a: Schema.BigInt }, `{"a":"${"9".repeat(digits)}"}`), /1000 digits/)
  for (const json of ["null", "[]", "1"]) assert.throws(() => receive({}, json), /JSON object/)
})

it("a command may gain a reply with optional fields", () => {
  const reply = define({}).encodeReply({ tag: "Do", version: 0, isError: false, value: undefined })
  const later = define({ success: Schema.Struct({ id: Schema.optional(Schema.Int) }) })
  assert.deepEqual(later.decodeReply("Do", reply), { isError: false, value: {} })
})

it("a query has the same answers with and without a declared error", () => {
  for (const query of [{}, { error: Schema.String }])
    assert.deepEqual(define({}, query).decodeAnswer("Get", Buffer.from("\u{0}12")), {
      isError: false,
      value: 12
    })
})

it("hand-written codecs are refused", () => {
  const make = SqlMachine.Service<unknown>()
  const [codecs, apply, read] = [{}, () => {}, () => {}]
  // @ts-expect-error also by the types
  assert.throws(() => make("a", { migrations: [], commands: { Do: { codecs, apply } } }), /has codecs/)
  // @ts-expect-error also by the types
  assert.throws(() => make("a", { migrations: [], queries: { Get: { codecs, read } } }), /has codecs/)
})
