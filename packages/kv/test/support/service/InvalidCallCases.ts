/**
 * The cases of `ServiceSuite.ts` for calls that the store must refuse, and the reason that it gives for each.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { KvError } from "../../../src/KvError.ts"
import * as Txn from "../../../src/Txn.ts"
import { assertRefused, bytes, type Case, failureOf, maxLeaseId } from "./Case.ts"

/** Numbers that can be neither a limit nor a revision. `2 ** 53` is the first integer that is not safe. */
const invalidNumbers = [-1, 1.5, NaN, Infinity, 2 ** 53]

export const cases: ReadonlyArray<Case> = [
  {
    name: "each invalid call fails with its specific reason, and writes nothing",
    program: (kv) =>
      Effect.gen(function* () {
        // This surrogate stands neither for a character nor for a byte.
        const invalidKey = "\ud800"
        // A transaction may have 128 operations in each branch.
        const tooManyReads = Array.from({ length: 129 }, (_, at) => Txn.get(`${at}`))
        // This put is valid, but must not take effect if another operation of its transaction fails.
        const put = Txn.put("a", bytes("1"))
        const refused: ReadonlyArray<readonly [string, Effect.Effect<unknown, KvError>]> = [
          ["InvalidKey", kv.get("")],
          ["InvalidKey", kv.put(invalidKey, bytes("1"))],
          ["InvalidArgument", kv.put("a", bytes("1"), { ifMatch: 0 })],
          ["InvalidArgument", kv.put("a", bytes("1"), { lease: maxLeaseId + 1n })],
          ["InvalidArgument", kv.delete("a", { ifMatch: 2 ** 53 })],
          ["InvalidArgument", kv.compareAndSet("a", { expected: 0, value: bytes("1") })],
          ["InvalidKey", kv.range({ prefix: invalidKey })],
          ["InvalidKey", kv.txn({ then: [Txn.put("", bytes("1"))] })],
          ["InvalidKey", Stream.runDrain(kv.watch(""))],
          ["InvalidKey", Stream.runDrain(kv.follow({ prefix: invalidKey }))],
          ["InvalidKey", Stream.runDrain(kv.entries({ from: invalidKey }))],
          ["FutureRevision", kv.range({}, { revision: 999_999 })],
          ["FutureRevision", kv.compact(999_999)],
          ["InvalidArgument", kv.leases.grant("1 minute", { id: 0n })],
          ["InvalidRevision", kv.compact(-1)],
          ["ValueTooLarge", kv.put("a", new Uint8Array(kv.maxValueBytes + 1))],
          ["DuplicateKey", kv.txn({ then: [put, put] })],
          ["TooManyOperations", kv.txn({ then: tooManyReads })],
          ["KeyNotFound", kv.txn({ then: [put, Txn.put("b", "keep")] })],
          ["InvalidLeaseId", kv.txn({ then: [put, Txn.put("b", bytes("1"), { lease: 0n })] })],
          ["InvalidRevision", kv.txn({ then: [Txn.txn({ if: [Txn.hasRevision("a", 1.5)] })] })],
          ["LeaseNotFound", kv.txn({ then: [put, Txn.put("b", bytes("1"), { lease: 999_999n })] })]
        ]
        for (const [reason, call] of refused) assert.strictEqual((yield* failureOf(call)).tag, reason)
        assert.strictEqual((yield* kv.range({})).count, 0)
      })
  },
  {
    name: "a limit that is negative or not a safe integer is refused, also in a transaction",
    program: (kv) =>
      Effect.forEach(
        invalidNumbers,
        (limit) =>
          assertRefused("InvalidLimit", `Invalid limit ${limit}: expected an integer of 0 or more`, [
            kv.range({}, { limit }),
            kv.txn({ then: [Txn.range({}, { limit })] }),
            kv.txn({ else: [Txn.txn({ then: [Txn.range({}, { limit })] })] })
          ]),
        { discard: true }
      )
  },
  {
    name: "a range or a watch at a revision that is negative or not a safe integer is refused",
    program: (kv) =>
      Effect.gen(function* () {
        yield* kv.put("a", bytes("1"))
        for (const revision of invalidNumbers)
          yield* assertRefused(
            "InvalidArgument",
            `invalid value ${revision}: expected a positive integer, or 0`,
            [kv.range({}, { revision }), Stream.runHead(kv.watch({}, { after: revision }))]
          )
      })
  },
  {
    name: "a range bound of more than 8,192 bytes is refused, but one just above the longest key is accepted",
    program: (kv) =>
      Effect.gen(function* () {
        // The limit is in bytes, and "ü" has two.
        for (const long of ["x".repeat(2_000_000), "ü".repeat(4097)])
          yield* assertRefused("InvalidKey", "at most 8192 are allowed", [
            kv.range({ prefix: long }),
            kv.deleteAll({ from: long }),
            Stream.runHead(kv.entries({ to: long })),
            Stream.runHead(kv.follow({ prefix: long })),
            Stream.runHead(kv.watch({ prefix: long }))
          ])
        const longestKey = "x".repeat(4096)
        yield* kv.put(longestKey, bytes("1"))
        assert.strictEqual(yield* kv.deleteAll({ from: longestKey, to: `${longestKey}\u{10ffff}` }), 1)
      })
  }
]
