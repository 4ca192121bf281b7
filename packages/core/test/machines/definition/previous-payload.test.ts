/** What the handler that a version replaces sees of the payload that is passed to it. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { deepStrictEqual } from "node:assert"
import * as StateMachine from "../../../src/StateMachine.ts"
import * as PreviousPayload from "../../../src/internal/machines/definition/PreviousPayload.ts"

const name = "test/PreviousPayload"
const define = StateMachine.Service<never>()
const id = Schema.String.check(Schema.isMaxLength(3))
const note = Schema.optional(Schema.String)

class Item extends Schema.Class<Item>("Item")({ id }) {}
class NotedItem extends Schema.Class<NotedItem>("NotedItem")({ id, note }) {}

const V0 = define(name, {
  state: Schema.Array(Schema.Struct({ id })),
  initial: [],
  commands: { Add: { payload: { id }, apply: (items, item) => ({ state: [...items, item] }) } }
})

const V1 = define(name, {
  previous: V0,
  commands: {
    Add: {
      payload: { id: Schema.String, note },
      apply: (items, item, meta, previous) => previous(items, item, meta)
    }
  }
})

it.effect("a previous handler that stores its payload does not store a new field", () =>
  Effect.gen(function* () {
    const machine = yield* V1
    yield* machine.Add({ id: "a", note: "new" })
    assert.deepStrictEqual(yield* machine.state(), [{ id: "a" }])
  }).pipe(Effect.provide(V1.layerMemory))
)

it.effect("a payload that the previous Schema refuses fails the command, and leaves the state valid", () =>
  Effect.gen(function* () {
    const machine = yield* V1
    const error = yield* Effect.flip(machine.Add({ id: "too long" }))
    assert.strictEqual(error.reason._tag, "CommandFailed")
    assert.include(
      error.message,
      "the previous handler of Add was called with a payload that its Schema rejects"
    )
    assert.deepStrictEqual(yield* machine.state(), [])
  }).pipe(Effect.provide(V1.layerMemory))
)

type Plain = Schema.Codec<unknown, unknown>

const treeOf = (item: Plain): Plain => {
  const tree: Plain = Schema.Struct({ item, children: Schema.Array(Schema.suspend(() => tree)) })
  return tree
}

it.each<readonly [string, (item: Plain) => Plain, (item: object) => unknown]>([
  ["a field", (item) => item, (item) => item],
  [
    "an optional field",
    (item) => Schema.Struct({ a: Schema.optionalKey(item), b: Schema.optionalKey(item) }),
    (a) => ({ a })
  ],
  ["an array", Schema.Array, (item) => [item]],
  ["a union", Schema.NullOr, (item) => item],
  ["an Option", Schema.OptionFromNullOr, Option.some],
  ["a HashMap", (item) => Schema.HashMap(id, item), (item) => HashMap.make(["a", item])],
  ["a JSON string", Schema.fromJsonString, (item) => item],
  ["a tree", treeOf, (item) => ({ item, children: [{ item, children: [] }] })]
])("in %s, the previous handler gets its own fields and classes", (_, wrap, toValue) => {
  const noted = { id: "a", note: "new" }
  class Twin extends Schema.Class<Twin>("Item")({ id }) {}
  for (const [earlier, later, given, expected] of [
    [Schema.Struct({ id }), Schema.Struct({ id, note }), noted, { id: "a" }],
    [Schema.Struct({}), Schema.Struct({ note }), { note: "new" }, {}],
    [Item, NotedItem, new NotedItem(noted), new Item({ id: "a" })],
    [Item, Twin, new Twin({ id: "a" }), new Item({ id: "a" })]
  ] as const) {
    const convert = PreviousPayload.makeConverter(
      "Add",
      { payload: { value: wrap(earlier) } },
      { payload: { value: wrap(later) } }
    )
    const converted = convert({ value: toValue(given) })
    // Unlike `assert`, Node also compares prototypes.
    deepStrictEqual(converted, { value: toValue(expected) })
  }
})

it("a previous handler without a payload gets no fields", () =>
  assert.deepStrictEqual(
    PreviousPayload.makeConverter("Add", {}, { payload: { note } })({ note: "new" }),
    {}
  ))

it("an unchanged payload is not copied", () => {
  const payload = { items: [new Item({ id: "a" })] }
  const makeSchemas = () => ({ payload: { items: Schema.Array(Item) } })
  assert.strictEqual(PreviousPayload.makeConverter("Add", makeSchemas(), makeSchemas())(payload), payload)
})
