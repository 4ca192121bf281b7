/** What every layer of the service does, as tests that run against each. */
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
import type { KeyRange } from "../../src/internal/store/KeyRange.ts"

type Store = Kv["Service"]

const encoder = new TextEncoder()
const decoder = new TextDecoder()
const bytes = (text: string): Uint8Array => encoder.encode(text)
const pairs = (entries: ReadonlyArray<{ readonly key: string; readonly value: Uint8Array }>) =>
  entries.map(({ key, value }) => [key, decoder.decode(value)] as const)

/** The tag and the message of the error with which a call fails. */
const failureOf = (call: Effect.Effect<unknown, KvError>) =>
  Effect.match(call, {
    onFailure: ({ message, reason }) => [specificOf(reason)._tag, message] as const,
    onSuccess: () => ["None", "the call has succeeded"] as const
  })

/** Each call fails with this reason, and with a message that has this text. */
const assertRefused = Effect.fnUntraced(function* (
  reason: string,
  text: string,
  calls: ReadonlyArray<Effect.Effect<unknown, KvError>>
) {
  for (const call of calls) {
    const [tag, message] = yield* failureOf(call)
    assert.strictEqual(tag, reason)
    assert.include(message, text)
  }
})

const invalidNumbers = [-1, 1.5, NaN, Infinity, 2 ** 53]

const putAll = (kv: Store, texts: Readonly<Record<string, string>>) =>
  kv.txn({ then: Object.entries(texts).map(([key, text]) => Txn.put(key, bytes(text))) })

interface Case {
  readonly name: string
  readonly program: (kv: Store) => Effect.Effect<void, KvError>
}

const cases: ReadonlyArray<Case> = [
  {
    name: "an entry has the revisions of its writes, and their number",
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
    name: "a text is returned as it was written",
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
        for (const write of refused) assert.strictEqual((yield* failureOf(write))[0], "ConditionFailed")
        assert.isAbove(yield* kv.put("a", bytes("3"), { ifMatch: revision }), revision)
      })
  },
  {
    name: "a range has its keys in the order of their bytes, in parts if there is a limit",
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
        const expected: ReadonlyArray<readonly [string, string]> = [
          ["b/1", "one"],
          ["b/2", "two"],
          ["b/\uffff", "last"],
          ["b/\u{1f511}", "key"]
        ]
        assert.deepStrictEqual(pairs(all.entries), expected.slice())
        assert.deepStrictEqual([all.count, all.next], [4, null])
        const first = yield* kv.range({ prefix: "b/" }, { limit: 3 })
        assert.deepStrictEqual(pairs(first.entries), expected.slice(0, 3))
        const rest = yield* kv.range(first.next!, { limit: 3 })
        assert.deepStrictEqual([pairs(rest.entries), rest.next], [expected.slice(3), null])
        const last = yield* kv.range({ from: "b/", to: "c" }, { limit: 2, reverse: true, keysOnly: true })
        assert.deepStrictEqual(pairs(last.entries), [
          ["b/\u{1f511}", ""],
          ["b/\uffff", ""]
        ])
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
        const transfer = (from: string) =>
          kv.txn({
            if: [Txn.compareValue("a", "=", bytes(from)), Txn.exists("b"), Txn.isMissing({ prefix: "c" })],
            then: [
              Txn.put("a", bytes("6"), { previous: true }),
              Txn.range({ prefix: "a" }),
              Txn.delete("b", { previous: true }),
              Txn.txn({ if: [Txn.exists("b")], then: [Txn.put("nested", bytes("n"))] })
            ],
            else: [Txn.get("a")]
          })
        yield* putAll(kv, { a: "5", b: "7" })
        const refused = yield* transfer("4")
        assert.isFalse(refused.succeeded)
        if (!refused.succeeded) assert.deepStrictEqual(pairs(refused.results[0].entries), [["a", "5"]])
        const done = yield* transfer("5")
        if (!done.succeeded) return assert.fail("the comparisons hold")
        const [put, range, removed, nested] = done.results
        assert.deepStrictEqual(pairs([put.previous!]), [["a", "5"]])
        assert.deepStrictEqual(pairs(range.entries), [["a", "6"]])
        assert.deepStrictEqual([removed.count, pairs(removed.previous)], [1, [["b", "7"]]])
        // The comparison sees the state before the transaction.
        assert.deepStrictEqual(nested, {
          succeeded: true,
          results: [{ revision: removed.revision, previous: null }]
        })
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
        yield* kv.txn({ then: [Txn.put("a", "keep")] })
        const entry = Option.getOrThrow(yield* kv.get("a"))
        assert.deepStrictEqual([decoder.decode(entry.value), entry.lease], ["2", null])
        yield* kv.leases.revoke(lease)
      })
  },
  {
    name: "a lock has one holder after the other, and transactions can depend on it",
    program: (kv) =>
      Effect.gen(function* () {
        const events: Array<number> = []
        const use = ({ condition, fencingToken }: Lock.Held) =>
          Effect.gen(function* () {
            events.push(fencingToken)
            const { succeeded } = yield* kv.txn({ if: [condition], then: [Txn.put("a", bytes("1"))] })
            assert.isTrue(succeeded)
            events.push(fencingToken)
            return condition
          })
        const program = Effect.provideService(Lock.withLock("lock")(use), Kv, kv)
        const conditions = yield* Effect.all([program, program, program], { concurrency: "unbounded" })
        const [first, second, third] = Array.from(new Set(events)).toSorted((one, other) => one - other)
        assert.deepStrictEqual(events, [first, first, second, second, third, third])
        for (const condition of conditions)
          assert.isFalse((yield* kv.txn({ if: [condition], then: [Txn.delete("a")] })).succeeded)
      })
  },
  {
    name: "thousands of keys are removed in several steps",
    program: (kv) =>
      Effect.gen(function* () {
        for (let first = 0; first < 4200; first += 100)
          yield* kv.txn({
            then: Array.from({ length: 100 }, (_, at) => Txn.put(`k${10_000 + first + at}`, bytes("v")))
          })
        yield* kv.put("other", bytes("v"))
        assert.strictEqual(yield* kv.deleteAll({ prefix: "k" }), 4200)
        const left = yield* Stream.runCollect(kv.entries({}))
        assert.deepStrictEqual(pairs(Array.from(left)), [["other", "v"]])
      })
  },
  {
    name: "keys are any bytes, in byte order",
    program: (kv) =>
      Effect.gen(function* () {
        const keys = [".", "a\udc80", "a\udcc3", "aé", "a\udcff", "\udcff\udcff"]
        const after = yield* kv.put("z", bytes("v"))
        yield* kv.txn({ then: keys.slice(2).map((key) => Txn.put(key, bytes("v"))) })
        for (const key of keys.slice(0, 2)) yield* kv.put(key, bytes("v"))
        const keysOf = (range: KeyRange) =>
          Effect.map(kv.range(range), ({ entries }) => entries.map(({ key }) => key))
        assert.deepStrictEqual(yield* keysOf({ to: "z" }), keys.slice(0, 5))
        // The first byte of "é".
        assert.deepStrictEqual(yield* keysOf({ prefix: "a\udcc3" }), ["a\udcc3", "aé"])
        assert.deepStrictEqual((yield* kv.range({ from: "a\udcff" }, { limit: 1 })).next, {
          from: "a\udcff\0",
          to: null
        })
        assert.isTrue(Option.isSome(yield* kv.get("a\udc80")))
        const [, message] = yield* failureOf(kv.put("a\udc80", bytes("v"), { ifAbsent: true }))
        assert.include(message, JSON.stringify("a\udc80"))
        assert.isTrue(yield* kv.delete("\udcff\udcff"))
        const seen = yield* Stream.runCollect(Stream.take(kv.watch({ prefix: "\udcff" }, { after }), 2))
        assert.deepStrictEqual(seen[1]!.changes, [{ _tag: "Delete", key: "\udcff\udcff" }])
      })
  },
  {
    name: "compaction ends reads before its revision, and watches that begin before it",
    program: (kv) =>
      Effect.gen(function* () {
        const first = yield* kv.put("a", bytes("1"))
        yield* kv.put("a", bytes("2"))
        const floor = yield* kv.put("a", bytes("3"))
        const last = yield* kv.put("a", bytes("4"))
        yield* kv.compact(floor)
        const refused: ReadonlyArray<Effect.Effect<unknown, KvError>> = [
          kv.compact(floor),
          kv.range("a", { revision: floor - 1 }),
          Stream.runDrain(kv.watch("a", { after: first }))
        ]
        for (const call of refused) assert.strictEqual((yield* failureOf(call))[0], "Compacted")
        const { entries } = yield* kv.range("a", { revision: floor })
        assert.deepStrictEqual(pairs(entries), [["a", "3"]])
        const seen = yield* Stream.runCollect(Stream.take(kv.watch("a", { after: floor - 1 }), 2))
        assert.deepStrictEqual(
          seen.map(({ revision }) => revision),
          [floor, last]
        )
      })
  },
  {
    name: "a watch gets a revision of several megabytes at once",
    program: (kv) =>
      Effect.gen(function* () {
        let after = 0
        for (let at = 0; at < 6; at++) after = yield* kv.put(`k${at}`, new Uint8Array(900_000))
        yield* kv.txn({ then: [Txn.delete({ prefix: "k" })] })
        const { changes } = Option.getOrThrow(yield* Stream.runHead(kv.watch({}, { after, previous: true })))
        assert.deepStrictEqual(
          changes.map(({ previous }) => previous?.value.byteLength),
          Array(6).fill(900_000)
        )
      })
  },
  {
    name: "a watch gets the changes after a revision, all of a transaction together",
    program: (kv) =>
      Effect.gen(function* () {
        const { revision: after } = yield* putAll(kv, { "a/1": "1", b: "1" })
        const { revision } = yield* putAll(kv, { "a/1": "2", "a/2": "2", b: "2" })
        yield* kv.put("b", bytes("3"))
        yield* kv.delete("a/1")
        const seen = yield* kv
          .watch({ prefix: "a/" }, { after, previous: true })
          .pipe(Stream.take(2), Stream.runCollect)
        assert.deepStrictEqual(
          seen.map(({ changes }) =>
            changes.map((change) =>
              change._tag === "Put"
                ? [...pairs([change.entry]), ...pairs(change.previous === undefined ? [] : [change.previous])]
                : [change.key, ...pairs([change.previous!])]
            )
          ),
          [
            [
              [
                ["a/1", "2"],
                ["a/1", "1"]
              ],
              [["a/2", "2"]]
            ],
            [["a/1", ["a/1", "2"]]]
          ]
        )
        assert.deepStrictEqual(
          seen.map((changes) => changes.revision),
          [revision, revision + 2]
        )
        const [notice] = yield* kv
          .watch("quiet", { after, progress: true })
          .pipe(Stream.take(1), Stream.runCollect)
        assert.deepStrictEqual(notice, { _tag: "Changes", revision: revision + 2, changes: [] })
      })
  },
  {
    name: "a watch that waits gets all changes of a transaction together",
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
    name: "a subscriber gets all entries, and then the changes",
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
    name: "what is invalid is refused with a reason, and changes nothing",
    program: (kv) =>
      Effect.gen(function* () {
        const put = Txn.put("a", bytes("1"))
        const refused: ReadonlyArray<readonly [string, Effect.Effect<unknown, KvError>]> = [
          ["InvalidKey", kv.get("")],
          ["InvalidKey", kv.put("\ud800", bytes("1"))],
          ["InvalidArgument", kv.put("a", bytes("1"), { ifMatch: 0 })],
          ["InvalidArgument", kv.put("a", bytes("1"), { lease: 2n ** 63n })],
          ["InvalidArgument", kv.delete("a", { ifMatch: 2 ** 53 })],
          ["InvalidArgument", kv.compareAndSet("a", { expected: 0, value: bytes("1") })],
          ["InvalidKey", kv.range({ prefix: "\ud800" })],
          ["InvalidKey", kv.txn({ then: [Txn.put("", bytes("1"))] })],
          ["InvalidKey", Stream.runDrain(kv.watch(""))],
          ["InvalidKey", Stream.runDrain(kv.follow({ prefix: "\ud800" }))],
          ["InvalidKey", Stream.runDrain(kv.entries({ from: "\ud800" }))],
          ["FutureRevision", kv.range({}, { revision: 999_999 })],
          ["FutureRevision", kv.compact(999_999)],
          ["InvalidArgument", kv.leases.grant("1 minute", { id: 0n })],
          ["InvalidRevision", kv.compact(-1)],
          ["ValueTooLarge", kv.put("a", new Uint8Array(kv.maxValueBytes + 1))],
          ["DuplicateKey", kv.txn({ then: [put, put] })],
          ["TooManyOperations", kv.txn({ then: Array.from({ length: 129 }, (_, at) => Txn.get(`${at}`)) })],
          ["KeyNotFound", kv.txn({ then: [put, Txn.put("b", "keep")] })],
          ["InvalidLeaseId", kv.txn({ then: [put, Txn.put("b", bytes("1"), { lease: 0n })] })],
          ["InvalidRevision", kv.txn({ then: [Txn.txn({ if: [Txn.hasRevision("a", 1.5)] })] })],
          ["LeaseNotFound", kv.txn({ then: [put, Txn.put("b", bytes("1"), { lease: 999_999n })] })]
        ]
        for (const [reason, call] of refused) assert.strictEqual((yield* failureOf(call))[0], reason)
        assert.strictEqual((yield* kv.range({})).count, 0)
      })
  },
  {
    name: "a limit that is not a whole number from 0 on is refused, also in a transaction",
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
    name: "a range or a watch at a number that is not a revision is refused, and 0 is the state before the first write",
    program: (kv) =>
      Effect.gen(function* () {
        const first = yield* kv.put("a", bytes("1"))
        for (const revision of invalidNumbers)
          yield* assertRefused(
            "InvalidArgument",
            `invalid value ${revision}: expected a positive integer, or 0`,
            [kv.range({}, { revision }), Stream.runHead(kv.watch({}, { after: revision }))]
          )
        assert.strictEqual((yield* kv.range({}, { revision: 0 })).count, 0)
        assert.strictEqual(
          Option.getOrThrow(yield* Stream.runHead(kv.watch({}, { after: 0 }))).revision,
          first
        )
      })
  },
  {
    name: "a number that cannot be the id of a lease is refused",
    program: ({ leases }) =>
      Effect.forEach(
        [0n, 2n ** 63n, -(2n ** 63n) - 1n],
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
        // Also the ids that the next entries of the log would generate.
        const chosen = [1n, -(2n ** 63n), 2n ** 63n - 1n, ...[16n, 17n, 18n].map((n) => generated + n)]
        for (const id of chosen) {
          assert.strictEqual(yield* kv.leases.grant("1 hour", { id }), id)
          assert.strictEqual(Lease.parseId(Lease.formatId(id)), id)
        }
        const ids = [generated, ...chosen]
        while (ids.length < 20) ids.push(yield* kv.leases.grant("1 minute"))
        assert.strictEqual(new Set(ids).size, 20)
        assert.deepStrictEqual(yield* kv.leases.list, ids)
        assert.strictEqual((yield* failureOf(kv.leases.grant("1 minute", { id: 1n })))[0], "LeaseExists")
        assert.strictEqual(yield* kv.leases.renew(1n), 3_600_000)

        const lease = 2n ** 63n - 1n
        yield* kv.put("a", bytes("1"), { lease })
        assert.strictEqual(Option.getOrThrow(yield* kv.get("a")).lease, lease)
        const holds = [Txn.compareLease("a", ">", lease - 1n), Txn.compareLease("b", "=", 0n)]
        assert.isTrue((yield* kv.txn({ if: [...holds, Txn.compare("b", "version", ">", -1)] })).succeeded)
      })
  },
  {
    name: "a range can be sorted and filtered, also in a transaction, which is a read if it has no writes",
    program: (kv) =>
      Effect.gen(function* () {
        const [c, a] = [yield* kv.put("c", bytes("1")), yield* kv.put("a", bytes("3"))]
        const b = yield* kv.put("b", bytes("2"))
        const keysOf = ({ count, entries, more }: Txn.RangeResult) => [
          entries.map(({ key }) => key).join(""),
          count,
          more
        ]
        for (const [options, expected] of [
          [{ sortBy: "createRevision", limit: 1 }, ["c", 3, true]],
          [{ sortBy: "createRevision", reverse: true, maxCreateRevision: a, limit: 2 }, ["ac", 3, false]],
          [{ sortBy: "value", keysOnly: true, minRevision: c }, ["cba", 3, false]],
          [{ sortBy: "version", reverse: true, complete: true }, ["abc", 3, false]]
        ] as const) {
          const { results, revision } = yield* kv.txn({ then: [Txn.range({}, options)] })
          assert.deepStrictEqual(keysOf(yield* kv.range({}, options)), [...expected])
          assert.deepStrictEqual([keysOf(results[0]!), revision], [[...expected], b])
        }
        assert.strictEqual((yield* failureOf(kv.range({}, { minRevision: NaN })))[0], "InvalidRevision")
      })
  },
  {
    name: "a ttl that is not a duration is refused",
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
    name: "a bound that is much longer than a key is refused, and one after the longest key is not",
    program: (kv) =>
      Effect.gen(function* () {
        for (const long of ["x".repeat(2_000_000), "ü".repeat(4097)])
          yield* assertRefused("InvalidKey", "at most 8192 are allowed", [
            kv.range({ prefix: long }),
            kv.deleteAll({ from: long }),
            Stream.runHead(kv.entries({ to: long })),
            Stream.runHead(kv.follow({ prefix: long })),
            Stream.runHead(kv.watch({ prefix: long }))
          ])
        const key = "x".repeat(4096)
        yield* kv.put(key, bytes("1"))
        assert.strictEqual(yield* kv.deleteAll({ from: key, to: `${key}\u{10ffff}` }), 1)
      })
  },
  {
    name: "a transaction that is nested deeper than the stack allows is refused",
    program: (kv) => {
      let nested: Txn.NestedTxn = Txn.txn({})
      for (let depth = 0; depth < 20_000; depth++) nested = Txn.txn({ then: [nested] })
      return assertRefused("TooManyOperations", "can be nested at most 8 levels deep", [kv.txn(nested)])
    }
  },
  {
    name: "a transaction that is larger than a command is refused",
    program: (kv) => {
      const value = new Uint8Array(kv.maxValueBytes)
      return assertRefused("ValueTooLarge", "are allowed", [
        kv.txn({ then: [Txn.put("a", value), Txn.put("b", value)] })
      ])
    }
  }
]

/** Adds the tests of a layer. `test` adds one that runs a program with a new, empty store. */
export const add = (
  layer: string,
  test: (name: string, program: (kv: Store) => Effect.Effect<void, KvError>) => void
): void => {
  describe(`the store, ${layer}`, () => {
    for (const { name, program } of cases) test(name, program)
  })
}
