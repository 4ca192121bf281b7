/**
 * The cases of `ServiceSuite.ts` for the ids and TTLs of leases, and for locks, which are built on leases.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { Kv } from "../../../src/Kv.ts"
import * as Lock from "../../../src/Lock.ts"
import * as Txn from "../../../src/Txn.ts"
import * as Lease from "../../../src/Lease.ts"
import { assertRefused, bytes, type Case, failureOf, maxLeaseId, minLeaseId } from "./Case.ts"

export const cases: ReadonlyArray<Case> = [
  {
    name: "three callers hold a lock in turn, and a transaction on its condition succeeds only while it is held",
    program: (kv) =>
      Effect.gen(function* () {
        /** Each holder adds its fencing token when it begins, and again when it ends. */
        const tokens: Array<number> = []
        const writeWhileHeld = ({ condition, fencingToken }: Lock.Held) =>
          Effect.gen(function* () {
            tokens.push(fencingToken)
            const { succeeded } = yield* kv.txn({ if: [condition], then: [Txn.put("a", bytes("1"))] })
            assert.isTrue(succeeded)
            tokens.push(fencingToken)
            return condition
          })
        const caller = Effect.provideService(Lock.withLock("lock")(writeWhileHeld), Kv, kv)
        const conditions = yield* Effect.all([caller, caller, caller], { concurrency: "unbounded" })

        // The holders did not overlap, and each had a higher token than the one before.
        const [first, second, third] = Array.from(new Set(tokens)).toSorted((one, other) => one - other)
        assert.deepStrictEqual(tokens, [first, first, second, second, third, third])

        // All have released the lock, so none of their conditions holds any more.
        for (const condition of conditions)
          assert.isFalse((yield* kv.txn({ if: [condition], then: [Txn.delete("a")] })).succeeded)
      })
  },
  {
    name: "a lease id that is 0 or does not fit into 64 bits is refused",
    program: ({ leases }) =>
      Effect.forEach(
        [0n, maxLeaseId + 1n, minLeaseId - 1n],
        (id) =>
          assertRefused("InvalidLeaseId", `Invalid lease id ${id}`, [
            leases.renew(id),
            leases.revoke(id),
            leases.get(id)
          ]),
        { discard: true }
      )
  },
  {
    name: "a lease can have any id that is not in use, and a generated id avoids the chosen ones",
    program: (kv) =>
      Effect.gen(function* () {
        const generated = yield* kv.leases.grant("1 minute")
        // A generated id is a constant plus the log index of its grant. So the last three of these are ids
        // that the grants further below would get if they were still free.
        const chosen = [1n, minLeaseId, maxLeaseId, generated + 16n, generated + 17n, generated + 18n]
        for (const id of chosen) {
          assert.strictEqual(yield* kv.leases.grant("1 hour", { id }), id)
          assert.strictEqual(Lease.parseId(Lease.formatId(id)), id)
        }

        // Generate enough ids to get past those three. None may repeat a chosen one.
        const ids = [generated, ...chosen]
        while (ids.length < 20) ids.push(yield* kv.leases.grant("1 minute"))
        assert.strictEqual(new Set(ids).size, 20)
        assert.deepStrictEqual(yield* kv.leases.list, ids)

        // An id in use cannot be granted again, and its lease keeps its TTL of one hour.
        assert.strictEqual((yield* failureOf(kv.leases.grant("1 minute", { id: 1n }))).tag, "LeaseExists")
        assert.strictEqual(yield* kv.leases.renew(1n), 3_600_000)
      })
  },
  {
    name: "the largest lease id is stored with a key and compared without loss of precision",
    program: (kv) =>
      Effect.gen(function* () {
        const lease = yield* kv.leases.grant("1 hour", { id: maxLeaseId })
        yield* kv.put("a", bytes("1"), { lease })
        assert.strictEqual(Option.getOrThrow(yield* kv.get("a")).lease, lease)
        const comparisons = [
          Txn.compareLease("a", ">", lease - 1n),
          // The lease and the version of a key that does not exist count as 0.
          Txn.compareLease("b", "=", 0n),
          Txn.compare("b", "version", ">", -1)
        ]
        assert.isTrue((yield* kv.txn({ if: comparisons })).succeeded)
      })
  },
  {
    name: "a TTL that is not a valid duration is refused",
    program: (kv) =>
      Effect.forEach(
        ["1e3 seconds", NaN] as const,
        (ttl) =>
          assertRefused("InvalidTtl", 'expected one such as "10 seconds"', [
            kv.leases.grant(ttl),
            Effect.scoped(kv.lease(ttl))
          ]),
        { discard: true }
      )
  }
]
