/**
 * The cases of `ServiceSuite.ts` for writing, reading and deleting keys and ranges of keys.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { getText, Kv, putText } from "../../../src/Kv.ts"
import * as Txn from "../../../src/Txn.ts"
import type { KeyRange } from "../../../src/internal/store/KeyRange.ts"
import { bytes, type Case, failureOf, pairs, putAll } from "./Case.ts"

export const cases: ReadonlyArray<Case> = [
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
  }
]
