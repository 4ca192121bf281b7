/**
 * When a version replaces a command, the new handler can call the one that it replaces, as `previous`. These
 * tests check that the previous handler gets a payload of its own Schema, without new fields or classes. If
 * it stored those in the state, a snapshot would drop them, and the nodes' states would differ.
 *
 * The first two tests run a machine in `layerMemory`, and the others call the converter directly.
 */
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
/** A later version of `Item`, with a new field. */
class NotedItem extends Schema.Class<NotedItem>("NotedItem")({ id, note }) {}
/** Has the same name and fields as `Item`, but is another class. */
class RedeclaredItem extends Schema.Class<RedeclaredItem>("Item")({ id }) {}

/** `Add` stores its payload in the state as it is. */
const V0 = define(name, {
  state: Schema.Array(Schema.Struct({ id })),
  initial: [],
  commands: { Add: { payload: { id }, apply: (items, item) => ({ state: [...items, item] }) } }
})

/** `Add` also accepts a note and a longer id, and passes its whole payload on to the handler of `V0`. */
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

type AnyCodec = Schema.Codec<unknown, unknown>

const treeOf = (item: AnyCodec): AnyCodec => {
  const tree: AnyCodec = Schema.Struct({ item, children: Schema.Array(Schema.suspend(() => tree)) })
  return tree
}

/**
 * How the Schema of an item changes, the item that the new handler passes on, and what the previous one gets.
 */
const itemChanges = [
  {
    earlier: Schema.Struct({ id }),
    later: Schema.Struct({ id, note }),
    given: { id: "a", note: "new" },
    expected: { id: "a" }
  },
  { earlier: Schema.Struct({}), later: Schema.Struct({ note }), given: { note: "new" }, expected: {} },
  {
    earlier: Item,
    later: NotedItem,
    given: new NotedItem({ id: "a", note: "new" }),
    expected: new Item({ id: "a" })
  },
  {
    earlier: Item,
    later: RedeclaredItem,
    given: new RedeclaredItem({ id: "a" }),
    expected: new Item({ id: "a" })
  }
]

it.each<
  readonly [container: string, wrapSchema: (item: AnyCodec) => AnyCodec, wrapValue: (item: object) => unknown]
>([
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
])(
  "an item in %s reaches the previous handler with the previous fields and class",
  (_, wrapSchema, wrapValue) => {
    for (const { earlier, expected, given, later } of itemChanges) {
      const convert = PreviousPayload.makeConverter(
        "Add",
        { payload: { value: wrapSchema(earlier) } },
        { payload: { value: wrapSchema(later) } }
      )
      const converted = convert({ value: wrapValue(given) })
      // Unlike Vitest's `assert`, Node's also compares prototypes.
      deepStrictEqual(converted, { value: wrapValue(expected) })
    }
  }
)

it("a previous handler without a payload gets no fields", () => {
  const convert = PreviousPayload.makeConverter("Add", {}, { payload: { note } })
  assert.deepStrictEqual(convert({ note: "new" }), {})
})

it("a payload is not copied if both versions have equal Schemas", () => {
  const payload = { items: [new Item({ id: "a" })] }
  const makeSchemas = () => ({ payload: { items: Schema.Array(Item) } })
  const convert = PreviousPayload.makeConverter("Add", makeSchemas(), makeSchemas())
  assert.strictEqual(convert(payload), payload)
})
