/**
 * Tests `KvSchema`, which gives typed access to the keys under a prefix by encoding keys and values with
 * Schemas. The key-value store runs in memory. `putText` bypasses the Schemas.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { Kv, putText } from "../src/Kv.ts"
import * as KvSchema from "../src/KvSchema.ts"

/** Users by their id. Neither a number nor a `Date` is stored as it is, so both must be converted. */
const users = KvSchema.make({
  prefix: "users/",
  key: Schema.NumberFromString,
  value: Schema.Struct({ name: Schema.String, since: Schema.Date })
})
const ada = { name: "Ada", since: new Date(0) }

it.effect("a typed store returns what was written, and reads and deletes only under its prefix", () =>
  Effect.gen(function* () {
    const revision = yield* users.put(7, ada, { ifAbsent: true })
    yield* putText("other", "text")

    // All three ways to read return the decoded entry, and nothing else.
    const entry = { key: 7, value: ada, revision, createRevision: revision, version: 1, lease: null }
    assert.deepStrictEqual(yield* users.get(7), Option.some(entry))
    assert.deepStrictEqual(Array.from(yield* Stream.runCollect(users.entries)), [entry])
    assert.deepStrictEqual(Option.getOrThrow(yield* Stream.runHead(users.follow)), {
      _tag: "Reset",
      // `follow` begins with the current entries, at the store's latest revision. That is the write of
      // "other".
      revision: revision + 1,
      entries: [entry]
    })

    // After `deleteAll`, only the key "other" is left.
    assert.strictEqual(yield* users.deleteAll, 1)
    assert.isTrue(Option.isNone(yield* users.get(7)))
    assert.strictEqual((yield* Kv.use((kv) => kv.range({}))).count, 1)
  }).pipe(Effect.provide(Kv.layerMemory))
)

it.effect("a value that does not match the schema is an error that names its key", () =>
  Effect.gen(function* () {
    yield* putText("users/8", '{"name":8}')
    const error = yield* Effect.flip(users.get(8))
    assert.strictEqual(error.reason._tag, "SchemaMismatch")
    assert.match(error.message, /^The value of "users\/8" does not match the schema: /)
  }).pipe(Effect.provide(Kv.layerMemory))
)
