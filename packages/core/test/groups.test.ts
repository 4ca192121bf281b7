/**
 * Tests `Groups`, which shards a state machine over several Raft groups. A key belongs to the group whose
 * index is the key's CRC-32 modulo the number of groups. The Node package tests this routing over TCP.
 */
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

/** With this many groups, the index of a key is its whole 32-bit hash. */
const hashRange = 2 ** 32

describe("Groups", () => {
  // If these CRC-32 values changed, keys would be routed to groups that do not have their data.
  it.each([
    ["", 0],
    ["a", 0xe8_b7_be_43],
    ["123456789", 0xcb_f4_39_26],
    ["The quick brown fox jumps over the lazy dog", 0x41_4f_a3_39]
  ])("the key %j has a fixed hash, which selects its group", (key, hash) => {
    assert.strictEqual(Groups.indexOf(key, hashRange), hash)
    assert.strictEqual(Groups.indexOf(key, 7), hash % 7)
  })

  it("a string is hashed as its UTF-8 bytes, as zlib does", () => {
    const bytes = new TextEncoder().encode("Grüße 🙂")
    for (const key of ["Grüße 🙂", bytes]) assert.strictEqual(Groups.indexOf(key, hashRange), crc32(bytes))
  })

  it("groups get their preferred leaders round-robin, in the order of the sorted node ids", () => {
    const leaders = [0, 1, 2, 3].map((index) => Groups.preferredLeaderOf(index, ["n3", "n1", "n2"]))
    assert.deepStrictEqual(leaders, ["n1", "n2", "n3", "n1"])
  })

  // The count must be an integer from 1 to 1024.
  it.each([0, 1.5, 1025])("a definition with %d groups is refused", (count) => {
    assert.throws(() => Groups.Service()("test/Bad", { machine: Counter, count }), /invalid count/)
  })

  it.effect("in memory, a command changes only the group of its key", () =>
    Effect.gen(function* () {
      const counters = yield* Counters
      // By the hashes above, "a" belongs to group 3 and "123456789" to group 2.
      for (const key of ["a", "a", "123456789"]) yield* counters.forKey(key).Increment()
      assert.deepStrictEqual(yield* Effect.forEach(counters.all, ({ state }) => state()), [0, 0, 1, 2])
    }).pipe(Effect.provide(Counters.layerMemory))
  )
})
