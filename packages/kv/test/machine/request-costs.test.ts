/**
 * Tests limits that keep a single request or option from making a node slow or exhausting its memory. They
 * are in the state machine and its codecs, so they hold whichever API a request comes through. The tests call
 * those directly, without a node.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { KvMachine } from "../../src/KvMachine.ts"
import * as KeyRange from "../../src/internal/store/KeyRange.ts"
import { Bound } from "../../src/internal/store/Entry.ts"
import { KvStore } from "../../src/internal/store/KvStore.ts"
import * as WatchCodec from "../../src/internal/watch/WatchCodec.ts"
import { Watches } from "../../src/internal/watch/Watches.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"
import { KvState, structure } from "../../src/internal/machine/KvState.ts"

/** 2731 characters of 3 bytes are 8193 bytes, which is one more than a bound may have. */
const range = { from: "\uffff".repeat(2731), to: null }
const tooLong = /a range bound is 8193 bytes/

it("a transaction or a query with a range bound that is too long cannot be encoded", () => {
  const { command, query } = Fixture.machine
  const txn = { _tag: "Txn", if: [], then: [{ _tag: "Delete", range, previous: false }], else: [] } as const
  assert.throws(() => command.encode(txn), tooLong)
  const rangeQuery = { _tag: "Range", range }
  assert.throws(() => query.encode(rangeQuery), tooLong)
})

it("the state machine refuses a watch with a range bound that is too long", () => {
  // The real client would refuse to encode the request. This one has the same `Watch`, but without the limit.
  class Unchecked extends StateMachine.Service<Unchecked>()("Unchecked", {
    state: structure,
    initial: () => new KvState(0),
    commands: {},
    streams: {
      Watch: {
        payload: {
          ...WatchCodec.WatchRequest.fields,
          range: Schema.Struct({ from: Bound, to: Schema.NullOr(Bound) })
        },
        success: Schema.Uint8Array,
        open: ({ watches }, request, onReady) => watches.open(request, onReady)
      }
    }
  }) {}
  const request = Fixture.watchRequest({ range, after: 0, entries: "None", previous: false }, Unchecked)
  assert.throws(() => Fixture.make().subscribe(request, () => {}), tooLong)
})

it("a command with many changes causes a bounded number of wake-ups, and each watch gets its changes once", () => {
  const store = new KvStore()
  // The change history is large enough for all changes of this test.
  const watches = new Watches(store, 8 * 1024 * 1024)
  const keyOf = (at: number) => `k/${String(at).padStart(4, "0")}`
  const ranges = [
    { prefix: "k/" },
    keyOf(5),
    keyOf(128),
    keyOf(999),
    { from: keyOf(100), to: keyOf(200) },
    "other"
  ]
  let wakeUps = 0
  const subscriptions = ranges.map((watched) =>
    watches.open(
      {
        range: KeyRange.from(watched),
        after: 0,
        entries: "None",
        previous: false
      },
      () => {
        wakeUps += 1
      }
    )
  )

  // Two commands write 1000 keys each. All writes of a command have the same revision.
  for (const revision of [1, 2])
    for (let at = 0; at < 1000; at++) store.put(keyOf(at), Uint8Array.of(1), revision)
  // One wake-up for each matching change would make more than 2000.
  assert.isBelow(wakeUps, 400)

  /** Reads a watch to its end, and returns the number of changes in each item that has any. */
  const readChangeCounts = (subscription: (typeof subscriptions)[number]) => {
    const counts: Array<number> = []
    // While a watch searches, it may return nothing although it has more. Ten calls are enough here.
    for (let call = 0; call < 10; call++) {
      const bytes = subscription.next()
      if (bytes === undefined) continue
      const item = WatchCodec.decode(bytes)
      if (item._tag === "Changes" && item.changes.length > 0) counts.push(item.changes.length)
    }
    return counts
  }
  // For each of `ranges`, there is one item per command, with all keys that the command wrote in the range.
  const received = subscriptions.map(readChangeCounts)
  assert.deepStrictEqual(received, [[1000, 1000], [1, 1], [1, 1], [1, 1], [100, 100], []])
})

/** Writes these keys in one revision. Returns how often that has woken the watch of each range. */
const countWakeUps = (
  ranges: ReadonlyArray<KeyRange.KeyRange>,
  keys: ReadonlyArray<string>
): ReadonlyArray<number> => {
  const store = new KvStore()
  // The change history is so large that these writes cause no progress notices.
  const watches = new Watches(store, 64 * 1024 * 1024)
  const wakeUps = ranges.map(() => 0)
  for (const [at, range] of ranges.entries())
    watches.open({ range: KeyRange.from(range), after: 0, entries: "None", previous: false }, () => {
      wakeUps[at]! += 1
    })
  for (const key of keys) store.put(key, Uint8Array.of(1), 1)
  return wakeUps
}

/** A folder with a long name, and 1000 keys in it, in ascending order. */
const folder = `${"k".repeat(500)}/`
const ascendingKeys = Array.from({ length: 1000 }, (_, at) => `${folder}${1000 + at}`)

it("a command that changes many long keys in ascending order wakes only their watches, and each of them once", () => {
  const changed = [
    { prefix: "" },
    { prefix: folder },
    { prefix: `${folder}19` },
    `${folder}1999`,
    { from: `${folder}1990`, to: "z" }
  ]
  const unchanged = [
    folder,
    { prefix: `${folder}2` },
    `${folder}15000`,
    { from: "a", to: "c" },
    { from: "x" }
  ]
  assert.deepStrictEqual(countWakeUps(changed, ascendingKeys), [1, 1, 1, 1, 1])
  assert.deepStrictEqual(countWakeUps(unchanged, ascendingKeys), [0, 0, 0, 0, 0])
})

it("a command that changes many keys in descending order wakes the watch of a range a bounded number of times", () => {
  // The node checks the watch for 128 keys (`maxChecksPerWatch`), and then wakes it to search the rest
  // itself.
  assert.deepStrictEqual(countWakeUps([{ from: "a", to: "z" }], ascendingKeys.toReversed()), [129])
})

it("a command wakes exactly the watches of its keys, in whichever order it writes them", () => {
  // Each text is a prefix of others, or a neighbour of them.
  const texts = ["a", "aa", "ab", "aba", "b", "ba"]
  const ranges = texts.flatMap((from) => [
    from,
    { prefix: from },
    { from },
    ...texts.map((to) => ({ from, to }))
  ])
  const commands = texts.flatMap((first) =>
    texts.flatMap((second) => texts.map((third) => [first, second, third]))
  )
  for (const keys of commands) {
    const expected = ranges.map((range) => keys.some((key) => KeyRange.contains(KeyRange.from(range), key)))
    const woken = countWakeUps(ranges, keys).map((count) => count > 0)
    assert.deepStrictEqual(woken, expected, keys.join())
  }
})

it("a change history that is too large to allocate is refused before a node starts", () => {
  assert.throws(() => KvMachine.withHistory(Number.MAX_SAFE_INTEGER), /expected 0 to 1 GiB/)
})
