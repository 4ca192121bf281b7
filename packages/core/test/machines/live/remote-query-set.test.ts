/**
 * Tests both ends of the protocol that carries a _query set_, the live queries of one web page, over a
 * client's connection. Each end runs alone, against a scripted other side.
 *
 * A _transition_ has the results that have changed from one state to the next. The node sends it as one or
 * more _parts_, which are _items_ of a stream. Only the last part has a log index.
 *
 * A client can _watch_ the idempotency key of its command, to learn which transition first shows that
 * command. It then holds transitions back until the node has mentioned the key, either as still unused or as
 * included in a transition. `RemoteQuerySet.ts` explains why.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import * as Stream from "effect/Stream"
import * as QuerySetReceiver from "../../../src/internal/machines/live/QuerySetReceiver.ts"
import * as QuerySetSender from "../../../src/internal/machines/live/QuerySetSender.ts"
import * as RemoteQuerySet from "../../../src/internal/machines/live/RemoteQuerySet.ts"
import type { QueryResult, SetChange } from "../../../src/internal/machines/model/QuerySet.ts"
import type { Channel } from "../../../src/internal/machines/sessions/Channel.ts"

/**
 * A part with the one-byte answer of the query `id`. With an `index`, it is the last part of its transition.
 */
const part = (
  id: number,
  answer: number,
  fields: { readonly index?: number; readonly includedKey?: string } = {}
) =>
  RemoteQuerySet.item.encode({
    _tag: "Part",
    answers: [{ id, answer: Uint8Array.of(answer) }],
    failures: [],
    ...fields
  })

const keyUnused = (key: string) => RemoteQuerySet.item.encode({ _tag: "KeyUnused", key })

/** Returns the transitions that a client shows if it watches `keys`, and gets these items one by one. */
const receive = (keys: ReadonlyArray<string>, items: ReadonlyArray<Uint8Array>) => {
  const subscribe: Channel["subscribe"] = ({ onOpen }) =>
    Stream.suspend(() => {
      onOpen?.(constVoid)
      // The client would subscribe again if the stream just ended, so a defect ends it, which is caught
      // below.
      return Stream.concat(Stream.rechunk(Stream.fromArray(items), 1), Stream.die("end"))
    })
  const onOpen = (change: (change: SetChange) => void) =>
    keys.forEach((key) => change({ _tag: "WatchKey", key }))
  return QuerySetReceiver.follow({ subscribe } as Channel, { after: 0, onOpen }).pipe(
    Stream.catchDefect(() => Stream.empty),
    Stream.map(({ includedKeys, results }) => ({
      answers: Array.from(results.values()).flatMap<unknown>((result) =>
        result instanceof Uint8Array ? Array.from(result) : [result]
      ),
      includedKeys
    })),
    Stream.runCollect
  )
}

it.effect("a client shows no transition before its last part", () =>
  Effect.gen(function* () {
    const complete = [part(1, 7), part(2, 7, { index: 1 })]
    const incomplete = part(1, 8)
    assert.deepEqual(yield* receive([], [...complete, incomplete]), [{ answers: [7, 7], includedKeys: [] }])
  })
)

describe("a client that watches the keys of its commands", () => {
  /** A whole transition that arrives before the node has mentioned any key, and so may include a command. */
  const early = part(1, 7, { index: 1 })

  it.effect("holds a transition back until the node says that the watched key is unused", () =>
    Effect.gen(function* () {
      assert.deepEqual(yield* receive(["a"], [early, keyUnused("earlier")]), [])
      assert.deepEqual(yield* receive(["a"], [early, keyUnused("a")]), [{ answers: [7], includedKeys: [] }])
    })
  )

  it.effect("merges a held transition with the one that includes the key", () =>
    Effect.gen(function* () {
      const withKey = part(2, 8, { index: 1, includedKey: "a" })
      assert.deepEqual(yield* receive(["a"], [early, withKey]), [{ answers: [7, 8], includedKeys: ["a"] }])
    })
  )

  it.effect("holds a transition back while the node has mentioned only one of two keys", () =>
    Effect.gen(function* () {
      assert.deepEqual(yield* receive(["a", "b"], [early, keyUnused("b")]), [])
    })
  )

  it.effect("counts an included key only once the last part of its transition has arrived", () =>
    Effect.gen(function* () {
      const withoutLastPart = [early, keyUnused("b"), part(2, 8, { includedKey: "a" })]
      assert.deepEqual(yield* receive(["a", "b"], withoutLastPart), [])
      const lastPart = part(3, 9, { index: 2, includedKey: "b" })
      assert.deepEqual(yield* receive(["a", "b"], [...withoutLastPart, lastPart]), [
        { answers: [7, 8, 9], includedKeys: ["a", "b"] }
      ])
    })
  )
})

/** Names the first result of a part, and says whether the part is the last of its transition. */
const describePart = ({ answers: [answer], failures: [failure], index }: RemoteQuerySet.Part): string => {
  const suffix = index === undefined ? "" : ", last"
  if (answer !== undefined) return `answer ${answer.id}${suffix}`
  if (failure !== undefined) return `${failure.reason._tag}${suffix}`
  return `no result${suffix}`
}

it("a node splits a large transition into items that fit, and fails only the answer that fits into none", () => {
  const maxItemBytes = 40_000
  // The answers of the queries 0 to 4. Answers are combined into parts of up to 16 KiB, so the first two do
  // not share one. The third just fits into an item, and the fourth does not.
  const answerSizes = [10_000, 10_000, 39_000, 50_000, 10]
  const maxKeyLength = 255
  const transitions = [
    {
      index: 5,
      isSlow: false,
      includedKeys: ["j", "k"].map((letter) => letter.repeat(maxKeyLength)),
      results: new Map<number, QueryResult>(answerSizes.map((size, id) => [id, new Uint8Array(size)]))
    }
  ]
  const changes: Array<SetChange> = []
  // A scripted set, which has that one transition, and records how the sender changes it.
  const set = {
    next: () => transitions.pop(),
    change: (change: SetChange) => {
      changes.push(change)
    },
    refuse: constVoid,
    isKeyIncluded: () => false,
    close: constVoid
  }
  const served = QuerySetSender.serve(set, { checkExact: () => undefined, maxItemBytes, onReady: constVoid })

  const contents: Array<string> = []
  for (let bytes = served.next(); bytes !== undefined; bytes = served.next()) {
    assert.isAtMost(bytes.byteLength, maxItemBytes)
    const item = RemoteQuerySet.item.decode(bytes)
    assert(item._tag === "Part")
    contents.push(describePart(item))
  }
  // A part carries at most one key, so the second key needs a part of its own.
  assert.deepEqual(contents, [
    "no result",
    "answer 0",
    "answer 1",
    "answer 2",
    "AnswerTooLarge",
    "answer 4, last"
  ])
  assert.deepEqual(changes, [{ _tag: "Remove", id: 3 }])
})
