/** The transitions of a query set over a client's connection. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Stream from "effect/Stream"
import * as QuerySetReceiver from "../../../src/internal/machines/live/QuerySetReceiver.ts"
import * as QuerySetSender from "../../../src/internal/machines/live/QuerySetSender.ts"
import * as RemoteQuerySet from "../../../src/internal/machines/live/RemoteQuerySet.ts"
import type { QueryResult, SetChange } from "../../../src/internal/machines/model/QuerySet.ts"
import type { Channel } from "../../../src/internal/machines/sessions/Channel.ts"

const toPart = (id: number, answer: number, more = {}) =>
  RemoteQuerySet.item.encode({
    _tag: "Part",
    answers: [{ id, answer: Uint8Array.of(answer) }],
    failures: [],
    ...more
  })

/** The transitions of a client that watches `keys`, and gets these items one by one. */
const receive = (keys: ReadonlyArray<string>, items: ReadonlyArray<Uint8Array>) => {
  const subscribe: Channel["subscribe"] = ({ onOpen }) =>
    Stream.suspend(() => {
      onOpen?.(constVoid)
      return Stream.concat(Stream.rechunk(Stream.fromArray(items), 1), Stream.die("end"))
    })
  const onOpen = (change: (change: SetChange) => void) =>
    keys.forEach((key) => change({ _tag: "WatchKey", key }))
  return QuerySetReceiver.follow({ subscribe } as Channel, { after: 0, onOpen }).pipe(
    Stream.catchDefect(() => Stream.empty),
    Stream.map(({ includedKeys, results }) =>
      `${Array.from(results.values() as Iterable<Uint8Array>).join()} ${includedKeys.join()}`.trim()
    ),
    Stream.runCollect
  )
}

it.effect("a client shows no transition before its last part", () =>
  Effect.gen(function* () {
    assert.deepEqual(yield* receive([], [toPart(1, 7), toPart(2, 7, { index: 1 }), toPart(1, 8)]), ["7,7"])
  })
)

it.effect("a client holds back a state that may include its command until the node has seen the key", () =>
  Effect.gen(function* () {
    const early = toPart(1, 7, { index: 1 })
    const toUnused = (key: string) => RemoteQuerySet.item.encode({ _tag: "KeyUnused", key })
    assert.deepEqual(yield* receive(["a"], [early, toUnused("earlier")]), [])
    assert.deepEqual(yield* receive(["a"], [early, toUnused("a")]), ["7"])
    assert.deepEqual(yield* receive(["a"], [early, toPart(2, 8, { index: 1, includedKey: "a" })]), ["7,8 a"])
    assert.deepEqual(yield* receive(["a", "b"], [early, toUnused("b")]), [])
    // A key counts only with the last part of its transition.
    const both = [early, toUnused("b"), toPart(2, 8, { includedKey: "a" })]
    assert.deepEqual(yield* receive(["a", "b"], both), [])
    assert.deepEqual(yield* receive(["a", "b"], [...both, toPart(3, 9, { index: 2, includedKey: "b" })]), [
      "7,8,9 a,b"
    ])
  })
)

it("a node splits a large transition into items that fit, and an answer that cannot fit fails alone", () => {
  const maxItemBytes = 40_000
  const sizes = [10_000, 10_000, 39_000, 50_000, 10]
  const transitions = [
    {
      index: 5,
      isSlow: false,
      includedKeys: ["j", "k"].map((letter) => letter.repeat(255)),
      results: new Map<number, QueryResult>(sizes.map((size, id) => [id, new Uint8Array(size)]))
    }
  ]
  const changes: Array<SetChange> = []
  const set = {
    next: () => transitions.pop(),
    change: (change: SetChange) => void changes.push(change),
    refuse: constVoid,
    isKeyIncluded: () => false,
    close: constVoid
  }
  const served = QuerySetSender.serve(set, { checkExact: () => undefined, maxItemBytes, onReady: constVoid })
  const parts: Array<string> = []
  for (let bytes = served.next(); bytes !== undefined; bytes = served.next()) {
    assert.isAtMost(bytes.byteLength, maxItemBytes)
    const part = RemoteQuerySet.item.decode(bytes)
    assert(part._tag === "Part")
    parts.push(
      `${part.answers[0]?.id ?? part.failures[0]?.reason._tag ?? "key"}${part.index === undefined ? "" : " last"}`
    )
  }
  assert.deepEqual(parts, ["key", "0", "1", "2", "AnswerTooLarge", "4 last"])
  assert.deepEqual(changes, [{ _tag: "Remove", id: 3 }])
})
