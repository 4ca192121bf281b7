/**
 * Tests that the key-value store checks its arguments at run time. Without that, a misspelled option could
 * silently turn a conditional write into an unconditional one, or delete every key. The store runs in memory,
 * and the casts play a caller who has no type checks.
 */
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { Kv, putText } from "../src/Kv.ts"
import type { KvError } from "../src/KvError.ts"
import * as Index from "../src/index.ts"
import * as Lock from "../src/Lock.ts"
import * as Txn from "../src/Txn.ts"

const value = Uint8Array.of(1)

/** Calls with an invalid argument. The key of each is a part of the error message that it must get. */
const invalidCalls: Record<string, (kv: Kv["Service"]) => Effect.Effect<unknown, KvError, Kv>> = {
  "options.ifabsent: unknown option; did you mean ifAbsent?": (kv) =>
    kv.put("a", value, { ifabsent: true } as never),
  'options.ifAbsent: invalid value "true": expected boolean': (kv) =>
    kv.put("a", value, { ifAbsent: "true" } as never),
  "pass either ifAbsent or ifMatch": (kv) => kv.put("b", value, { ifAbsent: true, ifMatch: 2 } as never),
  "For a key that does not exist, use ifAbsent": (kv) => kv.put("a", value, { ifMatch: 0 }),
  "options.lease: invalid value 5: expected a signed 64-bit bigint": (kv) =>
    kv.put("a", value, { lease: 5 } as never),
  "options.expected: missing": (kv) => kv.compareAndSet("a", { value } as never),
  "range.prefx: unknown option; did you mean prefix?": (kv) => kv.deleteAll({ prefx: "b" } as never),
  "range.prefix: invalid value undefined": (kv) => kv.deleteAll({ prefix: undefined } as never),
  "range: invalid value": (kv) => kv.deleteAll([] as never),
  "range: invalid value: expected a key, { prefix } or { from, to }": (kv) => kv.deleteAll(/^b/ as never),
  // The message must not quote the value, which may be a secret.
  "options.value: invalid value: expected Uint8Array": (kv) =>
    kv.compareAndSet("a", { expected: null, value: "secret" as never }),
  "pass either prefix, or from and to": (kv) => kv.deleteAll({ prefix: "a", from: "ab" }),
  "txn.iff: unknown option; did you mean if?": (kv) =>
    kv.txn({ iff: [Txn.isMissing("a")], then: [Txn.delete("a")] } as {}),
  "text: invalid value": () => putText("a", { x: 1 } as never),
  // A number is a duration in milliseconds.
  "options.ttl: invalid value 10: expected a duration from 1 second": () =>
    Lock.withLock("l", { ttl: 10 })(() => Effect.void)
}

it.effect.each(Object.keys(invalidCalls))(
  "an invalid call changes nothing, and its error says: %s",
  (message) =>
    Effect.gen(function* () {
      const kv = yield* Kv
      const revision = yield* kv.put("a", value)
      const error = yield* Effect.flip(invalidCalls[message]!(kv))
      assert.strictEqual(error.reason._tag, "InvalidInput")
      assert.include(error.message, message)
      // Any write or deletion would have raised the store's revision.
      assert.strictEqual((yield* kv.range({})).revision, revision)
    }).pipe(Effect.provide(Kv.layerMemory))
)

it("Txn.delete throws if its range has a misspelled option", () => {
  assert.throws(() => Txn.delete({ prefx: "b" } as never), /did you mean prefix/)
})

it.effect("Kv and Lock from the package's index can be combined in one pipe", () =>
  Index.Kv.putText("a", "b").pipe(
    // This read runs under the lock, so it finds the key that represents the holder.
    Effect.andThen(Kv.use((kv) => kv.range({ prefix: "deploy/" }))),
    Index.Lock.withLock("deploy"),
    Effect.map(({ entries }) => assert.lengthOf(entries, 1)),
    Effect.provide(Index.Kv.layerMemory)
  )
)
