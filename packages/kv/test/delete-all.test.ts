/** `deleteAll` works in steps. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { fromAccess } from "../src/Kv.ts"
import { because, Unavailable } from "../src/KvError.ts"
import * as KvLocal from "../src/internal/KvLocal.ts"
import * as KvMemory from "../src/internal/KvMemory.ts"
import * as Txn from "../src/Txn.ts"

it.effect("a deletion that fails after its first step says that keys may be gone", () =>
  Effect.gen(function* () {
    const access = KvLocal.make(yield* KvMemory.make, 1000)
    let steps = 0
    const kv = fromAccess({
      ...access,
      range: (query, consistency) =>
        ++steps === 2
          ? Effect.fail(because(new Unavailable({ detail: "no leader" })))
          : access.range(query, consistency)
    })
    for (let first = 0; first < 3000; first += 100) {
      const keys = Array.from({ length: 100 }, (_, at) => `${first + at}`)
      yield* kv.txn({ then: keys.map((key) => Txn.put(key, new Uint8Array())) })
    }
    const error = yield* Effect.flip(kv.deleteAll({ prefix: "" }))
    assert.strictEqual(error.outcome, "unknown")
    assert.match(error.message, /2048 keys were removed, and then: Unavailable: no leader/)
    assert.strictEqual(yield* kv.deleteAll({ prefix: "" }), 3000 - 2048)
  })
)
