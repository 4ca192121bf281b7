/**
 * The behaviour of the `Kv` service that must be the same however it is provided. `service.test.ts` runs
 * these cases in memory, on a node of a test cluster, and through a remote client. Each case gets a new,
 * empty store.
 *
 * A _revision_ is the log index of a write. The cases take revisions from the replies, because a cluster's
 * log also has entries of its own.
 */
import { specificOf } from "@effect-raft/core/RaftError"
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { getText, Kv, putText } from "../../src/Kv.ts"
import type { KvError } from "../../src/KvError.ts"
import * as Lock from "../../src/Lock.ts"
import * as Txn from "../../src/Txn.ts"
import * as Lease from "../../src/Lease.ts"
import type { Change } from "../../src/internal/Changes.ts"
import type { Entry } from "../../src/internal/store/Entry.ts"
import type { KeyRange } from "../../src/internal/store/KeyRange.ts"

type Store = Kv["Service"]

const encoder = new TextEncoder()
const decoder = new TextDecoder()
const bytes = (text: string): Uint8Array => encoder.encode(text)
/** Entries as `[key, text of the value]`, which is easy to compare. */
const pairs = (entries: ReadonlyArray<{ readonly key: string; readonly value: Uint8Array }>) =>
  entries.map(({ key, value }) => [key, decoder.decode(value)] as const)

const describeEntry = ({ key, value }: Entry): string => `${key}=${decoder.decode(value)}`

/** A change as text, such as "put a=2, was a=1" or "delete a". */
const describeChange = (change: Change): string => {
  const action = change._tag === "Put" ? `put ${describeEntry(change.entry)}` : `delete ${change.key}`
  return change.previous === undefined ? action : `${action}, was ${describeEntry(change.previous)}`
}

/** Runs a call that should fail, and returns the tag of its most specific reason, and its message. */
const failureOf = (call: Effect.Effect<unknown, KvError>) =>
  Effect.match(call, {
    onFailure: ({ message, reason }) => ({ tag: specificOf(reason)._tag, message }),
    onSuccess: () => ({ tag: "None", message: "the call has succeeded" })
  })

/** Asserts that each call fails with this reason, and with a message that contains `text`. */
const assertRefused = Effect.fnUntraced(function* (
  reason: string,
  text: string,
  calls: ReadonlyArray<Effect.Effect<unknown, KvError>>
) {
  for (const call of calls) {
    const { message, tag } = yield* failureOf(call)
    assert.strictEqual(tag, reason)
    assert.include(message, text)
  }
})

/** Numbers that can be neither a limit nor a revision. `2 ** 53` is the first integer that is not safe. */
const invalidNumbers = [-1, 1.5, NaN, Infinity, 2 ** 53]

/** A lease id is a signed 64-bit integer other than 0. */
const minLeaseId = -(2n ** 63n)
const maxLeaseId = 2n ** 63n - 1n

/** Writes the texts in one transaction, and so in one revision. */
const putAll = (kv: Store, texts: Readonly<Record<string, string>>) =>
  kv.txn({ then: Object.entries(texts).map(([key, text]) => Txn.put(key, bytes(text))) })

interface Case {
  readonly name: string
  readonly program: (kv: Store) => Effect.Effect<void, KvError>
}

const cases: ReadonlyArray<Case> = [
  {
    name: "an entry has the revisions of its first and last write and counts its writes, until it is deleted",
    program: (kv) =>
      Effect.gen(function* () {
        const first = yield* kv.put("a", bytes("1"))
        const second = yield* kv.put("a", bytes("2"))
        assert.deepStrictEqual(
          yield* kv.get("a"),
          Option.some({
            key: "a",
            value: bytes("2"),
            revision: second,
            createRevision: first,
            version: 2,
            lease: null
          })
        )
        assert.isTrue(yield* kv.delete("a"))
        assert.isTrue(Option.isNone(yield* kv.get("a")))
        assert.isFalse(yield* kv.delete("a"))
      })
  },
  {
    name: "getText returns what putText has written, even a leading byte order mark",
    program: (kv) =>
      Effect.gen(function* () {
        const text = "\ufeffgrün"
        yield* putText("a", text)
        assert.deepStrictEqual(yield* getText("a"), Option.some(text))
      }).pipe(Effect.provideService(Kv, kv))
  },
  {
    name: "a write with a condition changes nothing if the condition does not hold",
    program: (kv) =>
      Effect.gen(function* () {
        const revision = yield* kv.put("a", bytes("1"), { ifAbsent: true })
        const refused = [
          kv.put("a", bytes("2"), { ifAbsent: true }),
          kv.put("a", bytes("2"), { ifMatch: revision + 1 }),
          kv.delete("a", { ifMatch: revision + 1 })
        ]
        for (const write of refused) assert.strictEqual((yield* failureOf(write)).tag, "ConditionFailed")
        // This condition holds only if the entry is still that of the first write.
        assert.isAbove(yield* kv.put("a", bytes("3"), { ifMatch: revision }), revision)
      })
  },
  {
    name: "a range is returned in the byte order of its keys, and in pages if there is a limit",
    program: (kv) =>
      Effect.gen(function* () {
        yield* putAll(kv, {
          "b/2": "two",
          "b/\u{1f511}": "key",
          "b/\uffff": "last",
          a: "no",
          "b/1": "one",
          c: "no"
        })
        const all = yield* kv.range({ prefix: "b/" })
        // As JavaScript strings, the last two keys would sort the other way round.
        const expected: ReadonlyArray<readonly [string, string]> = [
          ["b/1", "one"],
          ["b/2", "two"],
          ["b/\uffff", "last"],
          ["b/\u{1f511}", "key"]
        ]
        assert.deepStrictEqual(pairs(all.entries), expected.slice())
        assert.deepStrictEqual([all.count, all.next], [4, null])

        // The field `next` of a page is the range that is left to read.
        const first = yield* kv.range({ prefix: "b/" }, { limit: 3 })
        assert.deepStrictEqual(pairs(first.entries), expected.slice(0, 3))
        const rest = yield* kv.range(first.next!, { limit: 3 })
        assert.deepStrictEqual([pairs(rest.entries), rest.next], [expected.slice(3), null])

        // In reverse, the limit keeps the last keys.
        const last = yield* kv.range({ from: "b/", to: "c" }, { limit: 2, reverse: true, keysOnly: true })
        assert.deepStrictEqual(pairs(last.entries), [
          ["b/\u{1f511}", ""],
          ["b/\uffff", ""]
        ])

        // A read with a limit of 0 still counts all keys.
        assert.deepStrictEqual((yield* kv.range({}, { limit: 0 })).count, 6)
      })
  },
  {
    name: "a range at an older revision has the entries of that time",
    program: (kv) =>
      Effect.gen(function* () {
        yield* putAll(kv, { a: "1", b: "1" })
        const { revision } = yield* kv.range({})
        yield* kv.txn({ then: [Txn.put("a", bytes("2")), Txn.delete("b"), Txn.put("c", bytes("2"))] })
        assert.deepStrictEqual(pairs((yield* kv.range({}, { revision })).entries), [
          ["a", "1"],
          ["b", "1"]
        ])
        assert.deepStrictEqual(pairs((yield* kv.range({})).entries), [
          ["a", "2"],
          ["c", "2"]
        ])
      })
  },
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
    name: "deleteAll removes thousands of keys in several steps, and leaves the keys outside its range",
    program: (kv) =>
      Effect.gen(function* () {
        // One step removes at most 2,048 keys (`maxKeysPerStep` in `KvService.ts`).
        const keyCount = 4200
        const keysPerTxn = 100
        for (let first = 0; first < keyCount; first += keysPerTxn)
          yield* kv.txn({
            then: Array.from({ length: keysPerTxn }, (_, at) =>
              Txn.put(`k${10_000 + first + at}`, bytes("v"))
            )
          })
        const after = yield* kv.put("other", bytes("v"))
        assert.strictEqual(yield* kv.deleteAll({ prefix: "k" }), keyCount)
        const firstStep = Option.getOrThrow(yield* Stream.runHead(kv.watch({ prefix: "k" }, { after })))
        assert.isBelow(firstStep.changes.length, keyCount)
        const left = yield* Stream.runCollect(kv.entries({}))
        assert.deepStrictEqual(pairs(Array.from(left)), [["other", "v"]])
      })
  },
  {
    name: "keys that are not valid UTF-8 can be written, listed in byte order, deleted and watched",
    program: (kv) =>
      Effect.gen(function* () {
        // The keys are in byte order. "\udc80" to "\udcff" stand for the single bytes 0x80 to 0xff (see
        // `Key.ts`).
        const keys = [".", "a\udc80", "a\udcc3", "aé", "a\udcff", "\udcff\udcff"]
        const after = yield* kv.put("z", bytes("v"))
        // Some are written in a transaction, and some with `put`.
        yield* kv.txn({ then: keys.slice(2).map((key) => Txn.put(key, bytes("v"))) })
        for (const key of keys.slice(0, 2)) yield* kv.put(key, bytes("v"))

        // Ranges compare bytes.
        const keysOf = (range: KeyRange) =>
          Effect.map(kv.range(range), ({ entries }) => entries.map(({ key }) => key))
        assert.deepStrictEqual(yield* keysOf({ to: "z" }), keys.slice(0, 5))
        // 0xc3 is the first byte of "é".
        assert.deepStrictEqual(yield* keysOf({ prefix: "a\udcc3" }), ["a\udcc3", "aé"])
        assert.deepStrictEqual((yield* kv.range({ from: "a\udcff" }, { limit: 1 })).next, {
          from: "a\udcff\0",
          to: null
        })

        // Calls on a single key find it, and an error message quotes it.
        assert.isTrue(Option.isSome(yield* kv.get("a\udc80")))
        const { message } = yield* failureOf(kv.put("a\udc80", bytes("v"), { ifAbsent: true }))
        assert.include(message, JSON.stringify("a\udc80"))
        assert.isTrue(yield* kv.delete("\udcff\udcff"))

        // A watch reports the put of that last key, and then its deletion.
        const seen = yield* Stream.runCollect(Stream.take(kv.watch({ prefix: "\udcff" }, { after }), 2))
        assert.deepStrictEqual(seen[1]!.changes, [{ _tag: "Delete", key: "\udcff\udcff" }])
      })
  },
  {
    name: "after a compaction, reads and watches that need an older revision fail with Compacted",
    program: (kv) =>
      Effect.gen(function* () {
        const first = yield* kv.put("a", bytes("1"))
        yield* kv.put("a", bytes("2"))
        const compacted = yield* kv.put("a", bytes("3"))
        const last = yield* kv.put("a", bytes("4"))
        yield* kv.compact(compacted)
        const refused: ReadonlyArray<Effect.Effect<unknown, KvError>> = [
          kv.compact(compacted),
          kv.range("a", { revision: compacted - 1 }),
          Stream.runDrain(kv.watch("a", { after: first }))
        ]
        for (const call of refused) assert.strictEqual((yield* failureOf(call)).tag, "Compacted")

        // The compacted revision itself can still be read, and a watch still gets its change.
        const { entries } = yield* kv.range("a", { revision: compacted })
        assert.deepStrictEqual(pairs(entries), [["a", "3"]])
        const seen = yield* Stream.runCollect(Stream.take(kv.watch("a", { after: compacted - 1 }), 2))
        assert.deepStrictEqual(
          seen.map(({ revision }) => revision),
          [compacted, last]
        )
      })
  },
  {
    name: "a watch gets a revision of several megabytes as one event",
    program: (kv) =>
      Effect.gen(function* () {
        // With the previous values, the deletion is over 5 MB, which a node sends in parts of about 1 MiB.
        const keyCount = 6
        const valueBytes = 900_000
        let after = 0
        for (let at = 0; at < keyCount; at++) after = yield* kv.put(`k${at}`, new Uint8Array(valueBytes))
        yield* kv.txn({ then: [Txn.delete({ prefix: "k" })] })
        const { changes } = Option.getOrThrow(yield* Stream.runHead(kv.watch({}, { after, previous: true })))
        assert.deepStrictEqual(
          changes.map(({ previous }) => previous?.value.byteLength),
          Array(keyCount).fill(valueBytes)
        )
      })
  },
  {
    name: "a watch from an older revision gets one event for each later revision that has changed its range",
    program: (kv) =>
      Effect.gen(function* () {
        const { revision: after } = yield* putAll(kv, { "a/1": "1", b: "1" })
        const { revision: putRevision } = yield* putAll(kv, { "a/1": "2", "a/2": "2", b: "2" })
        yield* kv.put("b", bytes("3"))
        yield* kv.delete("a/1")
        const deleteRevision = putRevision + 2

        const seen = yield* kv
          .watch({ prefix: "a/" }, { after, previous: true })
          .pipe(Stream.take(2), Stream.runCollect)
        assert.deepStrictEqual(
          seen.map(({ changes }) => changes.map(describeChange)),
          [["put a/1=2, was a/1=1", "put a/2=2"], ["delete a/1, was a/1=2"]]
        )
        assert.deepStrictEqual(
          seen.map((changes) => changes.revision),
          [putRevision, deleteRevision]
        )

        // A watch of an unchanged key that asks for progress gets an empty event with the current revision.
        const [notice] = yield* kv
          .watch("quiet", { after, progress: true })
          .pipe(Stream.take(1), Stream.runCollect)
        assert.deepStrictEqual(notice, { _tag: "Changes", revision: deleteRevision, changes: [] })
      })
  },
  {
    name: "a watch that is already waiting gets all changes of a transaction in one event",
    program: (kv) =>
      Effect.gen(function* () {
        const { revision: after } = yield* putAll(kv, { a: "1" })
        const next = kv.watch({}, { after }).pipe(Stream.runHead, Effect.map(Option.getOrThrow))
        const waiting = yield* Effect.forkChild(next, { startImmediately: true })
        yield* Effect.yieldNow
        const { revision } = yield* kv.txn({
          then: [Txn.delete("a"), Txn.put("b", bytes("2")), Txn.put("c", bytes("2"))]
        })
        const { changes, revision: seen } = yield* Fiber.join(waiting)
        assert.deepStrictEqual([seen, changes.length], [revision, 3])
      })
  },
  {
    name: "follow emits all entries in a Reset, and then the later changes",
    program: (kv) =>
      Effect.gen(function* () {
        yield* putAll(kv, { a: "1", b: "1" })
        const events = yield* kv.follow({}).pipe(
          Stream.tap((event) => (event._tag === "Reset" ? kv.delete("a") : Effect.void)),
          Stream.take(2),
          Stream.runCollect
        )
        const [reset, changes] = events
        assert.isTrue(reset?._tag === "Reset" && changes?._tag === "Changes")
        if (reset?._tag === "Reset")
          assert.deepStrictEqual(pairs(reset.entries), [
            ["a", "1"],
            ["b", "1"]
          ])
        if (changes?._tag === "Changes")
          assert.deepStrictEqual(changes.changes, [{ _tag: "Delete", key: "a" }])
      })
  },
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
    name: "revision 0 is the state before the first write, for a range and for a watch",
    program: (kv) =>
      Effect.gen(function* () {
        const first = yield* kv.put("a", bytes("1"))
        assert.strictEqual((yield* kv.range({}, { revision: 0 })).count, 0)
        assert.strictEqual(
          Option.getOrThrow(yield* Stream.runHead(kv.watch({}, { after: 0 }))).revision,
          first
        )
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
    name: "a range can be sorted and filtered, also in a transaction, which adds nothing to the log if it only reads",
    program: (kv) =>
      Effect.gen(function* () {
        // The keys have different orders by name (a, b, c), by creation (c, a, b) and by value (c, b, a).
        const revisionOfC = yield* kv.put("c", bytes("1"))
        const revisionOfA = yield* kv.put("a", bytes("3"))
        const revisionOfB = yield* kv.put("b", bytes("2"))
        const summarize = ({ count, entries, more }: Txn.RangeResult) => ({
          keys: entries.map(({ key }) => key).join(""),
          count,
          more
        })
        // `count` is the size of the whole range, whatever the filters and the limit.
        for (const [options, expected] of [
          [
            { sortBy: "createRevision", limit: 1 },
            { keys: "c", count: 3, more: true }
          ],
          [
            { sortBy: "createRevision", reverse: true, maxCreateRevision: revisionOfA, limit: 2 },
            { keys: "ac", count: 3, more: false }
          ],
          [
            { sortBy: "value", keysOnly: true, minRevision: revisionOfC },
            { keys: "cba", count: 3, more: false }
          ],
          // All versions are 1, and ties stay in the order of their keys, even in reverse.
          [
            { sortBy: "version", reverse: true, complete: true },
            { keys: "abc", count: 3, more: false }
          ]
        ] as const) {
          const { results, revision } = yield* kv.txn({ then: [Txn.range({}, options)] })
          assert.deepStrictEqual(summarize(yield* kv.range({}, options)), expected)
          assert.deepStrictEqual(summarize(results[0]!), expected)
          assert.strictEqual(revision, revisionOfB)
        }
        assert.strictEqual((yield* failureOf(kv.range({}, { minRevision: NaN }))).tag, "InvalidRevision")

        // The next write gets the next log index, so the transactions have taken none.
        assert.strictEqual(yield* kv.put("d", bytes("4")), revisionOfB + 1)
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

/**
 * Registers all cases for one way of providing the service, which `layer` describes in the titles. `test`
 * must register a test that runs `program` with a new, empty store.
 */
export const add = (
  layer: string,
  test: (name: string, program: (kv: Store) => Effect.Effect<void, KvError>) => void
): void => {
  describe(`the store, ${layer}`, () => {
    for (const { name, program } of cases) test(name, program)
  })
}
