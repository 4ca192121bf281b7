/** `deleteAll` works in steps. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { KvMachine } from "../src/KvMachine.ts"
import * as KvService from "../src/internal/KvService.ts"
import * as Txn from "../src/Txn.ts"
import { fromReason, Unreachable } from "@effect-raft/core/RaftError"
import type { RangeQuery } from "../src/internal/machine/RangeRequest.ts"

it.effect("a deletion that fails after its first step says that keys may be gone", () =>
  Effect.gen(function* () {
    const machine = yield* KvMachine
    let steps = 0
    const noLeader = Effect.fail(fromReason(new Unreachable({ waitedMillis: 1, detail: "no leader" })))
    const kv = KvService.make(
      {
        ...machine,
        Range: Object.assign(
          (query: RangeQuery) => (++steps === 2 ? noLeader : machine.Range(query)),
          machine.Range
        )
      },
      1000
    )
    for (let first = 0; first < 3000; first += 100) {
      const keys = Array.from({ length: 100 }, (_, at) => `${first + at}`)
      yield* kv.txn({ then: keys.map((key) => Txn.put(key, new Uint8Array())) })
    }
    const error = yield* Effect.flip(kv.deleteAll({ prefix: "" }))
    assert.strictEqual(error.outcome, "unknown")
    assert.match(error.message, /2048 keys were removed, and then: .*no leader/)
    assert.strictEqual(yield* kv.deleteAll({ prefix: "" }), 3000 - 2048)
  }).pipe(Effect.provide(KvMachine.layerMemory))
)
