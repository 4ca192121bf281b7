/** Routing by key. The Node package tests it over TCP. */
import { crc32 } from "node:zlib"
import { Groups, StateMachine } from "@effect-raft/core"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"

class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
}) {}

class Counters extends Groups.Service<Counters>()("test/Counters", { machine: Counter, count: 4 }) {}

describe("Groups", () => {
  // Stored data depends on these values.
  it.each([
    ["", 0],
    ["a", 0xe8_b7_be_43],
    ["123456789", 0xcb_f4_39_26],
    ["The quick brown fox jumps over the lazy dog", 0x41_4f_a3_39]
  ])("the hash of %j is pinned", (key, hash) => {
    assert.strictEqual(Groups.indexOf(key, 2 ** 32), hash)
    assert.strictEqual(Groups.indexOf(key, 7), hash % 7)
  })

  it("a string is hashed as its UTF-8 bytes, as zlib does", () => {
    const bytes = new TextEncoder().encode("Grüße 🙂")
    for (const key of ["Grüße 🙂", bytes]) assert.strictEqual(Groups.indexOf(key, 2 ** 32), crc32(bytes))
  })

  it("preferred leaders take turns, in whichever order the members are listed", () => {
    const leaders = [0, 1, 2, 3].map((index) => Groups.preferredLeaderOf(index, ["n3", "n1", "n2"]))
    assert.deepStrictEqual(leaders, ["n1", "n2", "n3", "n1"])
  })

  it.each([0, 1.5, 1025])("the count %d is refused", (count) => {
    assert.throws(() => Groups.Service()("test/Bad", { machine: Counter, count }), /invalid count/)
  })

  it.effect("in memory, a command changes only the group of its key", () =>
    Effect.gen(function* () {
      const counters = yield* Counters
      for (const key of ["a", "a", "123456789"]) yield* counters.forKey(key).Increment()
      assert.deepStrictEqual(yield* Effect.forEach(counters.all, ({ state }) => state()), [0, 0, 1, 2])
    }).pipe(Effect.provide(Counters.layerMemory))
  )
})
