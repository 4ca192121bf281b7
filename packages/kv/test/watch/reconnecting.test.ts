/**
 * What the streams `Kv.watch`, `Kv.follow` and `Kv.entries` emit if their connection breaks at an awkward
 * moment.
 *
 * The client's code (`WatchStreams`) and the node's state (`KvState`) are real, and the connections between
 * them are scripted. A node answers with _items_. Each has some entries of a listing, or the changes of one
 * revision, or a part of those. The argument of `new KvState` is the size of the node's change history in
 * bytes.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Changes, Reset } from "../../src/internal/Changes.ts"
import { KvState } from "../../src/internal/machine/KvState.ts"
import type { WatchRequest } from "../../src/internal/watch/WatchCodec.ts"
import * as WatchStreams from "../../src/internal/WatchStreams.ts"

const mebibyte = 1024 * 1024
/**
 * With values of this size, three keys do not fit into one item. An item is full at 64 KiB of entries, or at
 * 1 MiB of changes.
 */
const largeValueBytes = mebibyte / 2
const everything = { prefix: "" }

/** Writes the keys in one revision. */
const put = (state: KvState, keys: ReadonlyArray<string>, valueBytes = 1): void => {
  const revision = state.revision + 1
  for (const key of keys) state.store.put(key, new Uint8Array(valueBytes), revision)
}

/** The script of one connection. `{}` delivers everything that the node has. */
interface Connection {
  /** Runs just before the node receives the request. */
  readonly before?: () => void
  /** Runs after the node has sent its first item. */
  readonly afterFirstItem?: () => void
  /** The connection breaks after this many items. Default: when the node has no more. */
  readonly breakAfterItems?: number
}

/**
 * A fake of the state machine's client, with the two methods that `WatchStreams` uses. Its stream runs
 * through the connections in order, and ends after the last one. Like the real client, it asks for a new
 * request each time it connects.
 */
const makeClient = (state: KvState, connections: ReadonlyArray<Connection>) => {
  /** Yields the items that the node sends on one connection. */
  function* serve(request: WatchRequest, { afterFirstItem, before, breakAfterItems = Infinity }: Connection) {
    before?.()
    /** Whether the watch may have an item: it is new, has just returned one, or has called back. */
    let isReady = true
    const watch = state.watches.open(request, () => {
      isReady = true
    })
    let sent = 0
    while (isReady && sent < breakAfterItems) {
      isReady = false
      const item = watch.next()
      if (item === undefined) continue
      isReady = true
      yield item
      sent += 1
      if (sent === 1) afterFirstItem?.()
    }
    watch.close()
  }
  return {
    Revision: () => Effect.succeed(state.revision),
    Watch: (makeRequest: () => WatchRequest) =>
      Stream.flatMap(Stream.fromIterable(connections), (connection) =>
        Stream.fromIterable(serve(makeRequest(), connection))
      )
  } as unknown as Parameters<typeof WatchStreams.watch>[0]
}

/** An event as its tag and its keys, such as "Changes a,b". A `Reset` has all entries of the range. */
const describeEvent = (event: Reset | Changes): string => {
  const entries =
    event._tag === "Reset"
      ? event.entries
      : event.changes.map((change) => (change._tag === "Put" ? change.entry : change))
  return `${event._tag} ${entries.map(({ key }) => key).join()}`
}

const collect = <E>(stream: Stream.Stream<Reset | Changes, E>) =>
  Stream.runCollect(Stream.map(stream, describeEvent))

it.effect("a watch that reconnects in the middle of a large revision emits each change once", () =>
  Effect.gen(function* () {
    const state = new KvState(16 * mebibyte)
    put(state, ["a", "b", "c"], largeValueBytes)
    const client = makeClient(state, [{ breakAfterItems: 1 }, {}])
    assert.deepEqual(yield* collect(WatchStreams.watch(client, everything, { after: 0 })), ["Changes a,b,c"])
  })
)

it.effect("follow, if it reconnects after its Reset, emits only the later changes, each once", () =>
  Effect.gen(function* () {
    const state = new KvState(mebibyte)
    const client = makeClient(
      state,
      ["a", "b", "c"].map((key) => ({ before: () => put(state, [key]) }))
    )
    assert.deepEqual(yield* collect(WatchStreams.follow(client, everything)), [
      "Reset a",
      "Changes b",
      "Changes c"
    ])
  })
)

it.effect("follow, if it reconnects in the middle of its Reset, emits each entry once", () =>
  Effect.gen(function* () {
    const state = new KvState(16 * mebibyte)
    put(state, ["a", "b", "c"], largeValueBytes)
    const client = makeClient(state, [{ breakAfterItems: 1 }, {}])
    assert.deepEqual(yield* collect(WatchStreams.follow(client, everything)), ["Reset a,b,c"])
  })
)

it.effect("a listing that reconnects continues at its own revision, without the later writes", () =>
  Effect.gen(function* () {
    const state = new KvState(16 * mebibyte)
    put(state, ["a", "b", "d"], largeValueBytes)
    const client = makeClient(state, [{ breakAfterItems: 1 }, { before: () => put(state, ["c"]) }])
    const entries = yield* Stream.runCollect(WatchStreams.entries(client, everything))
    assert.deepEqual(
      entries.map(({ key }) => key),
      ["a", "b", "d"]
    )
  })
)

it.effect.each([
  {
    when: "while it is connected",
    script: (overflowHistory: () => void) => [{ afterFirstItem: overflowHistory }]
  },
  {
    when: "while it reconnects",
    script: (overflowHistory: () => void) => [{ breakAfterItems: 1 }, { before: overflowHistory }]
  }
])(
  "a listing fails with Compacted, instead of mixing revisions, if the node loses its revision $when",
  ({ script }) =>
    Effect.gen(function* () {
      const state = new KvState(20_000)
      put(state, ["a", "b", "c"], largeValueBytes)
      // This writes five times the size of the history. A node keeps the state for a connected listing only
      // until its client has been idle for twice that size (`maxIdleQuarters` in `Listing.ts`).
      const overflowHistory = () => {
        for (let round = 0; round < 100; round++) put(state, ["c"], 1000)
      }
      const listing = WatchStreams.entries(makeClient(state, script(overflowHistory)), everything)
      assert.strictEqual((yield* Effect.flip(Stream.runDrain(listing))).reason._tag, "Compacted")
    })
)

it.effect("a consumer that has not asked for progress gets no empty event when it reconnects", () =>
  Effect.gen(function* () {
    const state = new KvState(mebibyte)
    put(state, ["quiet"])
    // After the write to another key, the node sends an item without changes, which only reports progress.
    const client = makeClient(state, [{}, { before: () => put(state, ["other"]) }])
    assert.deepEqual(yield* collect(WatchStreams.watch(client, "quiet")), [])
    assert.deepEqual(yield* collect(WatchStreams.follow(client, "quiet")), ["Reset quiet"])
  })
)
