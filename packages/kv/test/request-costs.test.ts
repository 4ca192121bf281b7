/** Limits that keep a single request cheap are checked by the node, whichever API the request has come through. */
import * as BinaryCodec from "@effect-raft/core/BinaryCodec"
import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as KvCommand from "../src/internal/machine/KvCommand.ts"
import { KvMachine } from "../src/KvMachine.ts"
import * as KvQuery from "../src/internal/machine/KvQuery.ts"
import * as KeyRange from "../src/internal/store/KeyRange.ts"
import * as KvKey from "../src/internal/store/KvKey.ts"
import { KvStore } from "../src/internal/store/KvStore.ts"
import * as WatchCodec from "../src/internal/watch/WatchCodec.ts"
import { Watches } from "../src/internal/watch/Watches.ts"

const range = { from: "\uffff".repeat(683), to: null }
const tooLong = /the bound of a range takes 2049 bytes/

it("a bound that is too long is refused in a transaction, a query and a watch", () => {
  const txn = { _tag: "Txn", if: [], then: [{ _tag: "Delete", range, previous: false }], else: [] } as const
  assert.throws(() => KvCommand.commandCodec.encode(txn), tooLong)
  assert.throws(() => KvQuery.queryCodec.encode({ _tag: "Range", range }), tooLong)
  // As a client without these checks encodes it.
  const unchecked = Schema.Struct({
    ...WatchCodec.WatchRequest.fields,
    range: Schema.Struct({ from: Schema.String, to: Schema.NullOr(Schema.String) })
  })
  const request = BinaryCodec.fromSchema(unchecked).encode({
    range,
    after: 0,
    entries: "None",
    previous: false
  })
  assert.throws(() => KvMachine.machine.make().subscribe!(request, () => {}), tooLong)
})

it("keys are compared in the order of their UTF-8 bytes", () => {
  const texts = ["", "a", "ab", "b", "\ud7ff", "\ue000", "\uffff", "\uffffa", "😀", "😁", "😁a", "\u{10ffff}"]
  for (const [at, one] of texts.entries())
    for (const [otherAt, other] of texts.entries())
      assert.strictEqual(Math.sign(KvKey.compare(one, other)), Math.sign(at - otherAt), `${at}, ${otherAt}`)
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
    watches.subscribe(
      WatchCodec.request.encode({
        range: KeyRange.from(watched),
        after: 0,
        entries: "None",
        previous: false
      }),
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
  assert.throws(() => KvMachine.withHistory(Number.MAX_SAFE_INTEGER), /expected 0 to 1073741824 bytes/)
})
