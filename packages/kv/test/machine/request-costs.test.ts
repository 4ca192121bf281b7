/**
 * Limits that keep a single request cheap are checked by the node, whichever API the request has come
 * through.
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

const range = { from: "\uffff".repeat(2731), to: null }
const tooLong = /a range bound is 8193 bytes/

it("a bound that is too long is refused in a transaction, a query and a watch", () => {
  const txn = { _tag: "Txn", if: [], then: [{ _tag: "Delete", range, previous: false }], else: [] } as const
  const { command } = Fixture.machine
  assert.throws(() => command.encode(txn), tooLong)
  const query = { _tag: "Range", range }
  assert.throws(() => Fixture.machine.query.encode(query), tooLong)
  // As a client without these checks encodes it.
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

it("a command with many changes wakes a watch a bounded number of times, and each watch gets its changes once", () => {
  const store = new KvStore()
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
      () => void (wakeUps += 1)
    )
  )
  for (const revision of [1, 2])
    for (let at = 0; at < 1000; at++) store.put(keyOf(at), Uint8Array.of(1), revision)
  assert.isBelow(wakeUps, 400)

  const received = subscriptions.map((subscription) =>
    Array.from({ length: 10 }, () => subscription.next()).flatMap((bytes) => {
      const item = bytes && WatchCodec.decode(bytes)
      return item?._tag === "Changes" && item.changes.length > 0 ? [item.changes.length] : []
    })
  )
  assert.deepStrictEqual(received, [[1000, 1000], [1, 1], [1, 1], [1, 1], [100, 100], []])
})

it("a history that could not be allocated is refused before a node starts", () => {
  assert.throws(() => KvMachine.withHistory(Number.MAX_SAFE_INTEGER), /expected 0 to 1 GiB/)
})
