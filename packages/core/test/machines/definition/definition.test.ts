/**
 * Tests forms that the definition of a state machine accepts, such as a command without Schemas. The machines
 * run in `layerMemory`. The type annotations are part of the tests, and the compiler checks them.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as StateMachine from "../../../src/StateMachine.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"
import { specificOf } from "../../../src/RaftError.ts"

/** Its state is the log index of the latest `Touch`, a command that has no Schemas. */
class LastSeen extends StateMachine.Service<LastSeen>()("test/LastSeen", {
  state: Schema.Int,
  initial: 0,
  commands: { Touch: { apply: (_state, _payload, meta) => ({ state: meta.index }) } }
}) {}

it.effect("a command that is defined with only a handler becomes a method, and has a type", () =>
  Effect.gen(function* () {
    const seen = yield* LastSeen
    const command: StateMachine.CommandOf<typeof LastSeen> = { _tag: "Touch" }
    yield* seen[command._tag]()
    const state: StateMachine.StateOf<typeof LastSeen> = yield* seen.state()
    // The command has index 2, because the log begins with the leader's no-op entry.
    assert.strictEqual(state, 2)
  }).pipe(Effect.provide(LastSeen.layerMemory))
)

class Empty extends Schema.TaggedError<Empty>()("Empty", { at: Schema.Int }) {}

const Bounds = Schema.Struct({ from: Schema.Int, to: Schema.Int }).check(
  Schema.makeFilter(({ from, to }) => from <= to || "expected from <= to")
)

/**
 * The payload of `Set` is a whole Struct with a check, instead of fields. `Width` fails for an empty range.
 */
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

it.effect("a payload that fails the check of its Struct is rejected, and leaves the state unchanged", () =>
  Effect.gen(function* () {
    const range = yield* Range
    yield* range.Set({ from: 1, to: 3 })
    const error = yield* Effect.flip(range.Set({ from: 3, to: 1 }))
    assert.strictEqual(specificOf(error.reason)._tag, "InvalidCommand")
    assert.deepStrictEqual(yield* range.state(), { from: 1, to: 3 })
  }).pipe(Effect.provide(Range.layerMemory))
)

it.effect(
  "a query that returns its declared error fails with it, and so does the stream of its changes",
  () =>
    Effect.gen(function* () {
      const range = yield* Range
      // The initial range is empty, and is at 0.
      const recovered = yield* Effect.catchTag(range.Width(), "Empty", ({ at }) => Effect.succeed(at - 1))
      assert.strictEqual(recovered, -1)
      assert.instanceOf(yield* Effect.flip(Stream.runDrain(range.Width.changes())), Empty)

      yield* range.Set({ from: 1, to: 3 })
      assert.strictEqual(yield* range.Width(), 2)
    }).pipe(Effect.provide(Range.layerMemory))
)

it("the bytes of a command do not change when another one is encoded", () => {
  // `encodeText` encodes a command of a test machine. The encoder reuses its buffer, so it must return a
  // copy.
  const first = encodeText("one")
  const copy = first.slice()
  encodeText("another")
  assert.deepStrictEqual(first, copy)
})
