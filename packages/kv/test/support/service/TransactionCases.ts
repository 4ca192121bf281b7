/**
 * The cases of `ServiceSuite.ts` for transactions: their branches and results, what a put can keep, and their
 * limits of depth and size.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Txn from "../../../src/Txn.ts"
import { assertRefused, bytes, type Case, decoder, pairs, putAll } from "./Case.ts"

export const cases: ReadonlyArray<Case> = [
  {
    name: "a transaction returns a result for each operation of the branch that was taken",
    program: (kv) =>
      Effect.gen(function* () {
        const runIfAIs = (expected: string) =>
          kv.txn({
            if: [
              Txn.compareValue("a", "=", bytes(expected)),
              Txn.exists("b"),
              Txn.isMissing({ prefix: "c" })
            ],
            then: [
              Txn.put("a", bytes("6"), { previous: true }),
              Txn.range({ prefix: "a" }),
              Txn.delete("b", { previous: true }),
              Txn.txn({ if: [Txn.exists("b")], then: [Txn.put("nested", bytes("n"))] })
            ],
            else: [Txn.get("a")]
          })
        yield* putAll(kv, { a: "5", b: "7" })

        // A comparison fails, so the `else` branch runs.
        const refused = yield* runIfAIs("4")
        assert.isFalse(refused.succeeded)
        if (!refused.succeeded) assert.deepStrictEqual(pairs(refused.results[0].entries), [["a", "5"]])

        // All comparisons hold, so the `then` branch runs.
        const done = yield* runIfAIs("5")
        if (!done.succeeded) return assert.fail("the comparisons should have held")
        const [put, range, removed, nested] = done.results
        assert.deepStrictEqual(pairs([put.previous!]), [["a", "5"]])
        assert.deepStrictEqual(pairs(range.entries), [["a", "6"]])
        assert.deepStrictEqual([removed.count, pairs(removed.previous)], [1, [["b", "7"]]])
        // The nested comparison still finds "b", because it sees the state before the whole transaction.
        assert.deepStrictEqual(nested, {
          succeeded: true,
          results: [{ revision: removed.revision, previous: null }]
        })

        // All writes have the revision of the transaction.
        const after = yield* kv.range({})
        assert.deepStrictEqual(
          after.entries.map(({ key, revision }) => [key, revision]),
          [
            ["a", done.revision],
            ["nested", done.revision]
          ]
        )
      })
  },
  {
    name: "a transaction can keep the value or the lease of a key",
    program: (kv) =>
      Effect.gen(function* () {
        const lease = yield* kv.leases.grant("1 minute")
        yield* kv.put("a", bytes("1"), { lease })
        yield* kv.txn({ then: [Txn.put("a", bytes("2"), { lease: "keep" })] })
        assert.strictEqual(Option.getOrThrow(yield* kv.get("a")).lease, lease)
        // This put keeps only the value. It names no lease, so the key loses the one that it had.
        yield* kv.txn({ then: [Txn.put("a", "keep")] })
        const entry = Option.getOrThrow(yield* kv.get("a"))
        assert.deepStrictEqual([decoder.decode(entry.value), entry.lease], ["2", null])
        yield* kv.leases.revoke(lease)
      })
  },
  {
    name: "a transaction that is nested 20,000 levels deep is refused, without a stack overflow",
    program: (kv) => {
      let nested: Txn.NestedTxn = Txn.txn({})
      for (let depth = 0; depth < 20_000; depth++) nested = Txn.txn({ then: [nested] })
      return assertRefused("TooManyOperations", "can be nested at most 8 levels deep", [kv.txn(nested)])
    }
  },
  {
    name: "a transaction whose values together exceed the size limit of a command is refused",
    program: (kv) => {
      const value = new Uint8Array(kv.maxValueBytes)
      return assertRefused("ValueTooLarge", "are allowed", [
        kv.txn({ then: [Txn.put("a", value), Txn.put("b", value)] })
      ])
    }
  }
]
