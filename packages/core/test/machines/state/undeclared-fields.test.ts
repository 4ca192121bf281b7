/** Tests the search for the fields that a Schema lacks. `dropped-fields.test.ts` tests what nodes do then. */
import { assert, it } from "@effect/vitest"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SchemaGetter from "effect/SchemaGetter"
import * as UndeclaredFields from "../../../src/internal/machines/state/UndeclaredFields.ts"
import { stepUnits } from "../../../src/internal/machines/state/WorkUnits.ts"

const find = ({ ast }: Schema.Top, state: unknown) => UndeclaredFields.find(ast, state, "state")

const Payment = Schema.Struct({ cents: Schema.Int })

class Invoice extends Schema.Class<Invoice>("Invoice")({ cents: Schema.Int }) {
  readonly euros = this.cents / 100
}

/** Each Schema comes with the path of a payment in it, and a function that puts one there. */
const places: ReadonlyArray<readonly [string, Schema.Top, string, (payment: object) => unknown]> = [
  ["an optional field", Schema.Struct({ a: Schema.optional(Payment) }), ".a", (a) => ({ a })],
  ["a Record", Schema.Record(Schema.String, Payment), "[]", (ann) => ({ ann })],
  ["an Array", Schema.Array(Payment), "[]", (a) => [{ cents: 1 }, a]],
  [
    "the end of a Tuple",
    Schema.TupleWithRest(Schema.Tuple([Schema.Int]), [Schema.Int, Payment]),
    "[]",
    (a) => [1, 2, a]
  ],
  ["a HashMap", Schema.HashMap(Schema.String, Payment), "[]", (a) => HashMap.make(["ann", a])],
  ["the key of a Map", Schema.ReadonlyMap(Payment, Schema.Int), "[](key)", (a) => new Map([[a, 1]])],
  ["a HashSet", Schema.HashSet(Payment), "[]", (a) => HashSet.make(a)],
  ["a Redacted", Schema.Redacted(Payment), "", (a) => Redacted.make(a)],
  ["a Result", Schema.Result(Schema.Int, Payment), ".failure", Result.fail],
  ["a suspended Schema", Schema.suspend(() => Payment), "", (a) => a],
  ["a JSON string", Schema.fromJsonString(Payment), "", (a) => a],
  [
    "an Option that is stored as a key",
    Schema.Struct({ a: Schema.OptionFromOptionalKey(Payment) }),
    ".a[]",
    (a) => ({ a: Option.some(a) })
  ],
  ["a class that computes a field", Invoice, "", (a) => Object.assign(new Invoice({ cents: 1 }), a)]
]

for (const [name, schema, path, wrap] of places)
  it(`in ${name}, only an undeclared field with a value is found`, () => {
    assert.isEmpty(find(schema, wrap({ cents: 1 })))
    assert.isEmpty(find(schema, wrap({ cents: 1, currency: undefined })))
    assert.deepStrictEqual(find(schema, wrap({ cents: 1, currency: "JPY" })), [`state${path}.currency`])
  })

const Doubled = Payment.pipe(
  Schema.decodeTo(Schema.Struct({ cents: Schema.Int, twice: Schema.Int }), {
    decode: SchemaGetter.transform(({ cents }) => ({ cents, twice: 2 * cents })),
    encode: SchemaGetter.transform((doubled) => doubled)
  })
)

class Declined extends Schema.TaggedError<Declined>()("Declined", { cents: Schema.Int }) {}

const correctStates: ReadonlyArray<readonly [string, Schema.Top, unknown]> = [
  ["a field that a transformation computes", Doubled, { cents: 1, twice: 2 }],
  ["a field of an unknown value", Schema.Struct({ any: Schema.Unknown }), { any: { a: 1 } }],
  [
    "a field of a union's wider member",
    Schema.TaggedUnion({ A: {}, B: Payment.fields }),
    { _tag: "B", cents: 1 }
  ],
  [
    "a key beside a Struct's fields",
    Schema.StructWithRest(Payment, [Schema.Record(Schema.String, Schema.Int)]),
    { cents: 1, a: 2 }
  ],
  ["a key that a Record rejects", Schema.Record(Schema.NonEmptyString, Schema.Int), { "": 1 }],
  ["a numeric key of a Record", Schema.Record(Schema.Literals([1, 2]), Schema.Int), { 1: 5, 2: 7 }],
  ["a key from a numeric enum", Schema.Record(Schema.Enum({ Low: 0 }), Schema.Int), { 0: 5 }],
  [
    "a field that a JSON string keeps in an empty Struct",
    Schema.fromJsonString(Schema.Struct({ any: Schema.Struct({}) })),
    { any: { a: 1 } }
  ],
  ["a property of an error", Declined, new Declined({ cents: 1 })]
]

for (const [name, schema, state] of correctStates)
  it(`${name} is not reported`, () => {
    assert.isEmpty(find(schema, state))
  })

it("a field of an empty Struct is found, even after a JSON string", () => {
  const schema = Schema.Struct({ json: Schema.fromJsonString(Payment), empty: Schema.Struct({}) })
  assert.deepStrictEqual(find(schema, { json: { cents: 1 }, empty: { a: 1 } }), ["state.empty.a"])
})

it("a large state is searched in several steps", () => {
  const state = Array.from({ length: 3 * stepUnits }, (_, cents) => ({ cents }))
  assert.isAtLeast(Array.from(UndeclaredFields.search(Schema.Array(Payment).ast, state, "state")).length, 3)
})

it("the list stays short, however many fields a state has", () => {
  const names = Array.from({ length: 1000 }, (_, at) => [`${"x".repeat(1000)}${at}`, at] as const)
  assert.isBelow(find(Payment, { cents: 1, ...Object.fromEntries(names) }).join().length, 5000)
})
