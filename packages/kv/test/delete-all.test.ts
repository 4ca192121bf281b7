/**
 * Tests how `deleteAll` reports a failure in the middle of its work. It deletes a range in steps, and each
 * step reads a page of keys and then deletes them. The state machine runs in memory, and the test makes one
 * of these reads fail.
 */
import { fromReason, Unreachable } from "@effect-raft/core/RaftError"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { KvMachine } from "../src/KvMachine.ts"
import * as KvService from "../src/internal/KvService.ts"
import * as Txn from "../src/Txn.ts"
import type { RangeQuery } from "../src/internal/machine/RangeRequest.ts"

/** `maxKeysPerStep` of `KvService.ts`. */
const keysPerStep = 2048
/** Enough keys for a second step. */
const keyCount = 3000
/** How many keys each transaction of the set-up writes. */
const keysPerTxn = 100
/** Any limit would do, because the values are empty. */
const maxValueBytes = 1000

/** Wraps the state machine's methods so that the second range query, and only that one, fails. */
const withFailingSecondRead = (machine: KvMachine["Service"]): KvMachine["Service"] => {
  const noLeader = Effect.fail(fromReason(new Unreachable({ waitedMillis: 1, detail: "no leader" })))
  let reads = 0
  const range = (query: RangeQuery) => {
    reads += 1
    return reads === 2 ? noLeader : machine.Range(query)
  }
  // A query's method is a function that also has properties, which the replacement needs too.
  return { ...machine, Range: Object.assign(range, machine.Range) }
}

it.effect("if deleteAll fails after its first step, its outcome is unknown and it says how far it got", () =>
  Effect.gen(function* () {
    const kv = KvService.make(withFailingSecondRead(yield* KvMachine), maxValueBytes)
    for (let first = 0; first < keyCount; first += keysPerTxn) {
      const keys = Array.from({ length: keysPerTxn }, (_, offset) => `${first + offset}`)
      yield* kv.txn({ then: keys.map((key) => Txn.put(key, new Uint8Array())) })
    }

    const error = yield* Effect.flip(kv.deleteAll({ prefix: "" }))
    assert.strictEqual(error.outcome, "unknown")
    assert.match(error.message, /2048 keys were removed, and then: .*no leader/)

    // A second call finds exactly the keys that the first one has left.
    assert.strictEqual(yield* kv.deleteAll({ prefix: "" }), keyCount - keysPerStep)
  }).pipe(Effect.provide(KvMachine.layerMemory))
)
