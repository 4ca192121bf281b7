/** A version whose state only gains top-level fields, and a handler that calls the one that it replaces. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Caller from "../../../src/Caller.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const name = "test/AddedFields"
const define = StateMachine.Service<never>()

class Negative extends Schema.TaggedError<Negative>()("Negative", {}) {}

const fields = { total: Schema.Int, note: Schema.optionalKey(Schema.String) }
const payload = { by: Schema.Int }
const hasOnlyOldFields = (state: object) => Object.keys(state).every((field) => field in fields)

const V0 = define(name, {
  state: Schema.Struct(fields),
  initial: { total: 0, note: "first" },
  allow: { operate: hasOnlyOldFields, session: hasOnlyOldFields },
  commands: {
    Add: {
      payload,
      success: Schema.Int,
      error: Negative,
      allow: hasOnlyOldFields,
      // It leaves out `note`, which removes it.
      apply: ({ total }, { by }) =>
        by < 0 ? { error: new Negative() } : { state: { total: total + by }, success: total + by }
    },
    Nothing: { apply: (state) => ({ state }) },
    Smuggle: { apply: (state) => ({ state: { ...state, calls: -1 } as typeof state }) },
    Broken: { apply: () => ({ state: 5 as never }) }
  },
  queries: {
    Fields: {
      success: Schema.Array(Schema.String),
      allow: hasOnlyOldFields,
      read: (state) => Object.keys(state)
    }
  }
})

const V1 = define(name, {
  previous: V0,
  state: Schema.Struct({ calls: Schema.Int, ...fields }),
  migrate: (state) => ({ ...state, calls: 7 })
})

const V2 = define(name, {
  previous: V1,
  state: Schema.Struct({ ...fields, calls: Schema.Int, last: Schema.Int }),
  migrate: (state) => ({ ...state, last: 0 }),
  commands: {
    Add: {
      payload,
      success: Schema.Int,
      error: Negative,
      allow: () => true,
      apply: (state, { by }, meta, previous) => previous({ ...state, last: by }, { by: 2 * by }, meta)
    }
  }
})

it.effect("the old fields come only from an inherited handler, and the new ones from the state before", () =>
  Effect.gen(function* () {
    const machine = yield* V1
    yield* machine.Smuggle()
    assert.deepStrictEqual(yield* machine.state(), { total: 0, note: "first", calls: 7 })
    assert.strictEqual(yield* machine.Add({ by: 2 }), 2)
    assert.instanceOf(yield* Effect.flip(machine.Add({ by: -1 })), Negative)
    assert.include((yield* Effect.flip(machine.Broken())).message, "Put the whole next state there")
    assert.deepStrictEqual(yield* machine.state(), { total: 2, calls: 7 })
  }).pipe(Effect.provide(V1.layerMemory))
)

it.effect("inherited queries and rules see only the old fields", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(V1, { size: 1 })
    yield* cluster.advance("2 seconds")
    const asUser = Effect.provideService(Caller.Current, Caller.web("ann"))
    const remote = cluster.remote(V1, "n1")
    assert.deepStrictEqual(yield* asUser(remote.Fields()), ["total", "note"])
    assert.strictEqual(yield* asUser(remote.Add({ by: 1 })), 1)
    assert.deepStrictEqual(yield* remote.state(), { total: 1, calls: 7 })
  })
)

it("an inherited handler that changes nothing returns the same state", () => {
  const state = { total: 0, calls: 0, last: 0 }
  const { apply } = V2.internals.machine.definition.commands["Nothing"]!
  assert.strictEqual(apply(state, {}, undefined as never).state, state)
})

it.effect("a handler calls the previous one across several versions, with and without new fields", () => {
  const V3 = define(name, {
    previous: V2,
    commands: {
      Add: {
        payload,
        success: Schema.Int,
        error: Negative,
        allow: () => true,
        apply: (state, { by }, meta, previous) => previous(state, { by: by + 1 }, meta)
      }
    }
  })
  return Effect.gen(function* () {
    const machine = yield* V3
    assert.strictEqual(yield* machine.Add({ by: 2 }), 6)
    assert.instanceOf(yield* Effect.flip(machine.Add({ by: -5 })), Negative)
    assert.deepStrictEqual(yield* machine.state(), { total: 6, calls: 7, last: 3 })
  }).pipe(Effect.provide(V3.layerMemory))
})

it.effect("if the states are classes, each handler gets an instance of its own", () => {
  class Old extends Schema.Class<Old>("Old")({ total: Schema.Int }) {
    double() {
      return new Old({ total: 2 * this.total })
    }
  }
  class New extends Schema.Class<New>("New")({ total: Schema.Int, calls: Schema.Int }) {}
  const previous = define(name, {
    state: Old,
    initial: new Old({ total: 1 }),
    commands: { Double: { apply: (state) => ({ state: state.double() }) } }
  })
  const Next = define(name, { previous, state: New, migrate: ({ total }) => new New({ total, calls: 7 }) })
  return Next.use((machine) => Effect.andThen(machine.Double(), machine.state())).pipe(
    Effect.map((state) => assert.deepStrictEqual(state, new New({ total: 2, calls: 7 }))),
    Effect.provide(Next.layerMemory)
  )
})

type Mutable = { total: number; note?: string }

it.effect.each<readonly [string, (state: Mutable) => object]>([
  ["sets a field", (state) => (state.total++, { state })],
  ["deletes a field", (state) => (delete state.note, { state })],
  ["sets a field and fails", (state) => (state.total++, { error: new Negative() })]
])("an inherited or previous handler that %s in place is reported", ([, mutate]) =>
  Effect.gen(function* () {
    const apply = (state: Mutable) => mutate(state) as { readonly state: Mutable }
    const previous = define(name, {
      state: Schema.Struct(fields),
      initial: { total: 0, note: "first" },
      commands: { Inherited: { error: Negative, apply }, Replaced: { error: Negative, apply } }
    })
    const Next = define(name, {
      previous,
      state: Schema.Struct({ ...fields, calls: Schema.Int }),
      migrate: (state) => ({ ...state, calls: 0 }),
      commands: { Replaced: { error: Negative, apply: (state, none, meta, old) => old(state, none, meta) } }
    })
    for (const tag of ["Inherited", "Replaced"] as const) {
      const call = Next.use((machine) => machine[tag]()).pipe(Effect.provide(Next.layerMemory))
      const cause = yield* Effect.flip(Effect.sandbox(call))
      assert.include(Cause.pretty(cause), `the handler of ${tag} changed its state in place`)
    }
  })
)

const makeItem = () => Schema.Class<object>("Item")({ id: Schema.Int }) as Schema.Top
const Item = makeItem()
const oldFields = { count: Schema.Int, items: Schema.Array(Item) }
const defineAfterItems = (definition: object) => () =>
  define(name, {
    previous: define(name, {
      state: Schema.Struct(oldFields),
      initial: { count: 0, items: [] },
      commands: { Touch: { apply: (state: object) => ({ state }) } }
    } as never),
    migrate: (state: object) => state,
    ...definition
  } as never)

it.each<readonly [message: string, state: Schema.Top]>([
  ["state.count has a different Schema", Schema.Struct({ ...oldFields, count: Schema.Finite })],
  ["state.count has a different Schema", Schema.Struct({ items: oldFields.items })],
  ["state.items[] has a different Schema", Schema.Struct({ ...oldFields, items: Schema.Array(makeItem()) })],
  ["state has a different Schema", Schema.Struct(oldFields).check(Schema.makeFilter(() => true))],
  ["is not a Schema.Struct or Schema.Class", Schema.NullOr(Schema.Struct(oldFields))]
])("after any other change, no handler is inherited or can be called: %s", (message, state) => {
  assert.throws(defineAfterItems({ state }), "would lose Touch")
  assert.throws(defineAfterItems({ state }), message)
  const Touch = {
    apply: (_state: object, _payload: object, _meta: object, previous: () => object) => previous()
  }
  assert.throws(defineAfterItems({ state, commands: { Touch } }), "fourth argument, but there is none")
})
