/**
 * The cases of `ServiceSuite.ts` for the change history: `watch`, `follow`, and which revisions a compaction
 * leaves readable.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { KvError } from "../../../src/KvError.ts"
import * as Txn from "../../../src/Txn.ts"
import type { Change } from "../../../src/internal/Changes.ts"
import type { Entry } from "../../../src/internal/store/Entry.ts"
import { bytes, type Case, decoder, failureOf, pairs, putAll } from "./Case.ts"

const describeEntry = ({ key, value }: Entry): string => `${key}=${decoder.decode(value)}`

/** A change as text, such as "put a=2, was a=1" or "delete a". */
const describeChange = (change: Change): string => {
  const action = change._tag === "Put" ? `put ${describeEntry(change.entry)}` : `delete ${change.key}`
  return change.previous === undefined ? action : `${action}, was ${describeEntry(change.previous)}`
}

export const cases: ReadonlyArray<Case> = [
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
  }
]
