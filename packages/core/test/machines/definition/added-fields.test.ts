/**
 * Tests what a new version of a state machine inherits if its state only gains top-level fields.
 *
 * Such a version keeps the handlers, queries and `allow` rules of the previous one, and they see only the old
 * fields. A handler that it replaces gets the previous handler as its fourth argument. After any other change
 * of the state, neither is possible.
 */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Caller from "../../../src/Caller.ts"
import * as StateMachine from "../../../src/StateMachine.ts"

const name = "test/AddedFields"
const define = StateMachine.Service<never>()

class Negative extends Schema.TaggedError<Negative>()("Negative", {}) {}

/** The fields of the state in version 0. */
const fields = { total: Schema.Int, note: Schema.optionalKey(Schema.String) }
const payload = { by: Schema.Int }
/** An `allow` rule that denies the call if it is shown a field of a later version. */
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
    // It tries to set a field that only the next version has.
    SetNewField: { apply: (state) => ({ state: { ...state, calls: -1 } as typeof state }) },
    // It returns an invalid state, which the types would refuse.
    ReturnNumber: { apply: () => ({ state: 5 as never }) }
  },
  queries: {
    Fields: {
      success: Schema.Array(Schema.String),
      allow: hasOnlyOldFields,
      read: (state) => Object.keys(state)
    }
  }
})

/** The value that a migration gives the new field `calls`. No inherited handler may change it. */
const migratedCalls = 7

/** Adds the field `calls`, and inherits everything. */
const V1 = define(name, {
  previous: V0,
  state: Schema.Struct({ calls: Schema.Int, ...fields }),
  migrate: (state) => ({ ...state, calls: migratedCalls })
})

/**
 * Adds the field `last`. Its `Add` stores the amount there, and calls the previous handler with twice as
 * much.
 */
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

describe("a version whose state only gains fields", () => {
  it.effect(
    "an inherited handler determines the old fields, and can neither change nor lose the new ones",
    () =>
      Effect.gen(function* () {
        const machine = yield* V1
        yield* machine.SetNewField()
        assert.deepStrictEqual(yield* machine.state(), { total: 0, note: "first", calls: migratedCalls })

        // `Add` returns only `total`, which removes `note` and keeps `calls`. The two failures change
        // nothing.
        assert.strictEqual(yield* machine.Add({ by: 2 }), 2)
        assert.instanceOf(yield* Effect.flip(machine.Add({ by: -1 })), Negative)
        assert.include((yield* Effect.flip(machine.ReturnNumber())).message, "Put the whole next state there")
        assert.deepStrictEqual(yield* machine.state(), { total: 2, calls: migratedCalls })
      }).pipe(Caller.asServer, Effect.provide(V1.layerMemory))
  )

  it.effect("inherited queries and rules see only the old fields", () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(V1, { size: 1 })
      // Give the node time to elect itself, and to switch to version 1.
      yield* cluster.advance("2 seconds")
      const asUser = Effect.provideService(Caller.Current, Caller.web("ann"))
      const remote = cluster.remote(V1, "n1")
      // These calls are allowed only if `hasOnlyOldFields` holds for the state that the rules get.
      assert.deepStrictEqual(yield* asUser(remote.Fields()), ["total", "note"])
      assert.strictEqual(yield* asUser(remote.Add({ by: 1 })), 1)
      assert.deepStrictEqual(yield* remote.state(), { total: 1, calls: migratedCalls })
    })
  )

  it("an inherited handler that changes nothing returns the same state object", () => {
    const state = { total: 0, calls: 0, last: 0 }
    const { apply } = V2.internals.machine.definition.commands["Nothing"]!
    const unusedMeta = undefined as never
    assert.strictEqual(apply(state, {}, unusedMeta).state, state)
  })

  it.effect("a handler calls the previous one across several versions, with and without new fields", () => {
    // This version adds no field.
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
      // V3 turns the amount 2 into 3, V2 stores that in `last` and doubles it, and V0 adds the 6.
      assert.strictEqual(yield* machine.Add({ by: 2 }), 6)
      assert.instanceOf(yield* Effect.flip(machine.Add({ by: -5 })), Negative)
      assert.deepStrictEqual(yield* machine.state(), { total: 6, calls: migratedCalls, last: 3 })
    }).pipe(Caller.asServer, Effect.provide(V3.layerMemory))
  })

  it.effect(
    "if the states are classes, an inherited handler gets the old class, and the state keeps the new one",
    () => {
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
      const Next = define(name, {
        previous,
        state: New,
        migrate: ({ total }) => new New({ total, calls: migratedCalls })
      })
      return Next.use((machine) => Effect.andThen(machine.Double(), machine.state())).pipe(
        Effect.map((state) => {
          assert.deepStrictEqual(state, new New({ total: 2, calls: migratedCalls }))
          assert.instanceOf(state, New)
        }),
        Effect.provide(Next.layerMemory)
      )
    }
  )

  type Mutable = { total: number; note?: string }

  // A handler must not change its state in place, and `layerMemory` reports one that does. An old handler
  // gets a copy with only the old fields, which must not hide that bug.
  it.effect.each<readonly [string, (state: Mutable) => object]>([
    [
      "sets a field",
      (state) => {
        state.total++
        return { state }
      }
    ],
    [
      "deletes a field",
      (state) => {
        delete state.note
        return { state }
      }
    ],
    [
      "sets a field and fails",
      (state) => {
        state.total++
        return { error: new Negative() }
      }
    ]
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
        commands: {
          Replaced: {
            error: Negative,
            apply: (state, noPayload, meta, previousHandler) => previousHandler(state, noPayload, meta)
          }
        }
      })
      for (const tag of ["Inherited", "Replaced"] as const) {
        const call = Next.use((machine) => machine[tag]()).pipe(Effect.provide(Next.layerMemory))
        const cause = yield* Effect.flip(Effect.sandbox(call))
        assert.include(Cause.pretty(cause), `the handler of ${tag} changed its state in place`)
      }
    })
  )
})

describe("a version whose state changes in another way", () => {
  /** Each call creates a new class with the same name and fields. */
  const makeItem = () => Schema.Class<object>("Item")({ id: Schema.Int }) as Schema.Top
  const Item = makeItem()
  const oldFields = { count: Schema.Int, items: Schema.Array(Item) }
  /**
   * Returns a function for `assert.throws`, which defines the successor of a version with `oldFields` and the
   * command `Touch`. The casts let it pass definitions that the types would refuse.
   */
  const defineSuccessor = (definition: object) => () =>
    define(name, {
      previous: define(name, {
        state: Schema.Struct(oldFields),
        initial: { count: 0, items: [] },
        commands: { Touch: { apply: (state: object) => ({ state }) } }
      } as never),
      migrate: (state: object) => state,
      ...definition
    } as never)

  it.each<{ change: string; message: string; state: Schema.Top }>([
    {
      change: "a field changes its Schema",
      message: "state.count has a different Schema",
      state: Schema.Struct({ ...oldFields, count: Schema.Finite })
    },
    {
      change: "a field is removed",
      message: "state.count has a different Schema",
      state: Schema.Struct({ items: oldFields.items })
    },
    {
      change: "a class is replaced by an equal one",
      message: "state.items[] has a different Schema",
      state: Schema.Struct({ ...oldFields, items: Schema.Array(makeItem()) })
    },
    {
      change: "the state gains a check",
      message: "state has a different Schema",
      state: Schema.Struct(oldFields).check(Schema.makeFilter(() => true))
    },
    {
      change: "the state becomes a union",
      message: "is not a Schema.Struct or Schema.Class",
      state: Schema.NullOr(Schema.Struct(oldFields))
    }
  ])("if $change, a version can neither inherit nor call the previous handler", ({ message, state }) => {
    assert.throws(defineSuccessor({ state }), "would lose Touch")
    assert.throws(defineSuccessor({ state }), message)

    const Touch = {
      apply: (_state: object, _payload: object, _meta: object, previous: () => object) => previous()
    }
    assert.throws(defineSuccessor({ state, commands: { Touch } }), "fourth argument, but there is none")
  })
})
