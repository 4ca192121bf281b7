/**
 * Tests the search for what a snapshot would lose of a state, and that `layerMemory` fails the command that
 * causes such a loss. packages/node/test/dev.process.test.ts tests the same for `layerDev`.
 */
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Chunk from "effect/Chunk"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as ChangedKeys from "../../../src/internal/machines/state/ChangedKeys.ts"
import * as SnapshotLoss from "../../../src/internal/machines/state/SnapshotLoss.ts"

const Payment = Schema.Struct({ cents: Schema.Int })
const first = { cents: 1 }

/** Each container has a Schema, and a function that puts a payment into it, beside `first` if both fit. */
const containers: ReadonlyArray<readonly [string, Schema.Top, (payment: object) => unknown]> = [
  ["Struct", Schema.Struct({ a: Payment, b: Payment }), (b) => ({ a: first, b })],
  ["Record", Schema.Record(Schema.String, Payment), (b) => ({ a: first, b })],
  ["Array", Schema.Array(Payment), (b) => [b, first]],
  ["Tuple", Schema.Tuple([Payment, Payment]), (b) => [first, b]],
  ["Union", Schema.NullOr(Payment), (b) => b],
  ["Option", Schema.Option(Payment), Option.some],
  ["Chunk", Schema.Chunk(Payment), (b) => Chunk.make(first, b)],
  ["HashMap", Schema.HashMap(Schema.String, Payment), (b) => HashMap.make(["a", first], ["b", b])],
  ["Map", Schema.ReadonlyMap(Schema.String, Payment), (b) => new Map(Object.entries({ a: first, b }))],
  ["HashSet", Schema.HashSet(Payment), (b) => HashSet.make(first, b)]
]

for (const [name, schema, wrap] of containers)
  it(`in a changed ${name}, only an undeclared field is a loss`, () => {
    const earlier = { state: wrap({ cents: 2 }) }
    const describe = (payment: object) => SnapshotLoss.describe(schema, wrap(payment), () => "now", earlier)
    assert.isUndefined(describe({ cents: 3 }))
    assert.isUndefined(describe({ cents: 3, currency: undefined }))
    assert.include(describe({ cents: 3, currency: "JPY" }), "currency")
  })

class Invoice extends Schema.Class<Invoice>("Invoice")({ cents: Schema.Int }) {
  readonly euros = this.cents / 100
  readonly isFree = () => this.cents === 0
}

/** Each Schema is followed by two values that a snapshot keeps. */
const keptValues: ReadonlyArray<readonly [string, Schema.Top, unknown, unknown]> = [
  [
    "an Option that is stored as an optional key",
    Schema.Struct({ payment: Schema.OptionFromOptionalKey(Payment) }),
    { payment: Option.some(first) },
    { payment: Option.none() }
  ],
  [
    "a Map whose keys are objects",
    Schema.Array(Schema.ReadonlyMap(Schema.Date, Payment)),
    [],
    [new Map([[new Date(0), first]])]
  ],
  ["a class that computes some fields", Invoice, new Invoice({ cents: 1 }), new Invoice({ cents: 2 })]
]

for (const [name, schema, one, other] of keptValues)
  it(`${name} is no loss`, () => {
    assert.isUndefined(SnapshotLoss.describe(schema, other, () => "now"))
    assert.isUndefined(SnapshotLoss.describe(schema, other, () => "now", { state: one }))
    assert.isUndefined(SnapshotLoss.describe(schema, one, () => "now", { state: other }))
  })

it("a field that was added to an instance of a class is a loss", () => {
  const state = Object.assign(new Invoice({ cents: 2 }), { currency: "JPY" })
  const earlier = { state: new Invoice({ cents: 1 }) }
  assert.include(
    SnapshotLoss.describe(Invoice, state, () => "now", earlier),
    `state.currency is "JPY"`
  )
})

it("in a Map whose keys are objects, an undeclared field is a loss", () => {
  const state = new Map([[new Date(0), { cents: 1, currency: "JPY" }]])
  const loss = SnapshotLoss.describe(Schema.ReadonlyMap(Schema.Date, Payment), state, () => "now")
  assert.include(loss, `.currency is "JPY"`)
})

// This fails if an update of Effect changes the private tree of a `HashMap`.
it("after one change to a large HashMap, only a few keys are checked", () => {
  const earlier = HashMap.fromIterable(Array.from({ length: 5000 }, (_, key) => [key, key] as const))
  for (const key of [7, 5000]) {
    const keys = Array.from(ChangedKeys.list(HashMap.set(earlier, key, -1), earlier))
    assert.include(keys, key)
    assert.isBelow(keys.length, 10)
  }
})

class Ledger extends StateMachine.Service<Ledger>()("test/Ledger", {
  state: Schema.Record(Schema.String, Payment),
  initial: {},
  commands: {
    Pay: {
      payload: { id: Schema.String, cents: Schema.Int, currency: Schema.optional(Schema.String) },
      apply: (payments, { id, ...payment }) => ({ state: { ...payments, [id]: payment } })
    }
  }
}) {}

it.effect("with layerMemory, the command that stores an undeclared field dies, and names the field", () =>
  Effect.gen(function* () {
    const ledger = yield* Ledger
    yield* ledger.Pay({ id: "a", cents: 1 })
    const cause = yield* Effect.flip(Effect.sandbox(ledger.Pay({ id: "b", cents: 2, currency: "JPY" })))
    assert.include(Cause.pretty(cause), `test/Ledger: state.b.currency is "JPY" after Pay, but undefined`)
    yield* ledger.Pay({ id: "c", cents: 3 })
  }).pipe(Effect.provide(Ledger.layerMemory))
)
