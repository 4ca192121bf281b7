/** The forms that a definition accepts. These tests are also checked by the compiler. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as StateMachine from "../../../src/StateMachine.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"
import { specificOf } from "../../../src/RaftError.ts"

class LastSeen extends StateMachine.Service<LastSeen>()("test/LastSeen", {
  state: Schema.Int,
  initial: 0,
  commands: { Touch: { apply: (_state, _payload, meta) => ({ state: meta.index }) } }
}) {}

it.effect("a machine whose commands have only a handler has their methods", () =>
  Effect.gen(function* () {
    const seen = yield* LastSeen
    const command: StateMachine.CommandOf<typeof LastSeen> = { _tag: "Touch" }
    yield* seen[command._tag]()
    const state: StateMachine.StateOf<typeof LastSeen> = yield* seen.state()
    // The first entry is the no-op of the term.
    assert.strictEqual(state, 2)
  }).pipe(Effect.provide(LastSeen.layerMemory))
)

class Empty extends Schema.TaggedError<Empty>()("Empty", { at: Schema.Int }) {}

const Bounds = Schema.Struct({ from: Schema.Int, to: Schema.Int }).check(
  Schema.makeFilter(({ from, to }) => from <= to || "expected from <= to")
)

class Range extends StateMachine.Service<Range>()("test/Range", {
  state: Bounds,
  initial: { from: 0, to: 0 },
  commands: { Set: { payload: Bounds, apply: (_, bounds) => ({ state: bounds }) } },
  queries: {
    Width: {
      success: Schema.Int,
      error: Empty,
      read: ({ from, to }) => (from === to ? { error: new Empty({ at: from }) } : to - from)
    }
  }
}) {}

it.effect("a Struct as the payload keeps its checks", () =>
  Effect.gen(function* () {
    const range = yield* Range
    yield* range.Set({ from: 1, to: 3 })
    const error = yield* Effect.flip(range.Set({ from: 3, to: 1 }))
    assert.strictEqual(specificOf(error.reason)._tag, "InvalidCommand")
    assert.deepStrictEqual(yield* range.state(), { from: 1, to: 3 })
  }).pipe(Effect.provide(Range.layerMemory))
)

it.effect("a query and its stream fail with the query's error", () =>
  Effect.gen(function* () {
    const range = yield* Range
    assert.strictEqual(yield* Effect.catchTag(range.Width(), "Empty", ({ at }) => Effect.succeed(at - 1)), -1)
    assert.instanceOf(yield* Effect.flip(Stream.runDrain(range.Width.changes())), Empty)
    yield* range.Set({ from: 1, to: 3 })
    assert.strictEqual(yield* range.Width(), 2)
  }).pipe(Effect.provide(Range.layerMemory))
)

it("the bytes of a command do not change when another one is encoded", () => {
  const first = encodeText("one")
  const copy = first.slice()
  encodeText("another")
  assert.deepStrictEqual(first, copy)
})
