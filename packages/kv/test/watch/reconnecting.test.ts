/**
 * What the consumer of a stream receives if the connection breaks, or its node starts over, at a given item.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Changes, Reset } from "../../src/internal/Changes.ts"
import { KvState } from "../../src/internal/machine/KvState.ts"
import type { WatchRequest } from "../../src/internal/watch/WatchCodec.ts"
import * as WatchStreams from "../../src/internal/WatchStreams.ts"

const mebibyte = 1024 * 1024
const everything = { prefix: "" }

/** Writes the keys in one revision. */
const put = (state: KvState, keys: ReadonlyArray<string>, valueBytes = 1): void => {
  const revision = state.revision + 1
  for (const key of keys) state.store.put(key, new Uint8Array(valueBytes), revision)
}

interface Connection {
  /** Runs just before the node receives the request. */
  readonly before?: () => void
  readonly afterFirstItem?: () => void
  /** The connection breaks after this many items. Default: when the node has no more. */
  readonly items?: number
}

/** A client whose stream uses one connection after the other, and ends with the last one. */
const makeClient = (state: KvState, connections: ReadonlyArray<Connection>) => {
  function* serve(request: WatchRequest, { afterFirstItem, before, items = Infinity }: Connection) {
    before?.()
    let isReady = true
    const watch = state.watches.open(request, () => void (isReady = true))
    for (let sent = 0; isReady && sent < items;) {
      isReady = false
      const item = watch.next()
      if (item === undefined) continue
      isReady = true
      yield item
      if (++sent === 1) afterFirstItem?.()
    }
    watch.close()
  }
  return {
    Revision: () => Effect.succeed(state.revision),
    Watch: (subscribe: () => WatchRequest) =>
      Stream.flatMap(Stream.fromIterable(connections), (each) =>
        Stream.fromIterable(serve(subscribe(), each))
      )
  } as unknown as Parameters<typeof WatchStreams.watch>[0]
}

const describeEvent = (event: Reset | Changes): string => {
  const entries =
    event._tag === "Reset"
      ? event.entries
      : event.changes.map((each) => (each._tag === "Put" ? each.entry : each))
  return `${event._tag} ${entries.map(({ key }) => key).join()}`
}

const collect = <E>(stream: Stream.Stream<Reset | Changes, E>) =>
  Stream.runCollect(Stream.map(stream, describeEvent))

it.effect("a watch that reconnects within a large revision gets each change once", () =>
  Effect.gen(function* () {
    const state = new KvState(16 * mebibyte)
    put(state, ["a", "b", "c"], mebibyte / 2)
    const client = makeClient(state, [{ items: 1 }, {}])
    assert.deepEqual(yield* collect(WatchStreams.watch(client, everything, { after: 0 })), ["Changes a,b,c"])
  })
)

it.effect("a subscriber that reconnects after its Reset gets only the later changes, each once", () =>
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

it.effect("a subscriber that reconnects within its Reset gets each entry once", () =>
  Effect.gen(function* () {
    const state = new KvState(16 * mebibyte)
    put(state, ["a", "b", "c"], mebibyte / 2)
    const client = makeClient(state, [{ items: 1 }, {}])
    assert.deepEqual(yield* collect(WatchStreams.follow(client, everything)), ["Reset a,b,c"])
  })
)

it.effect("a listing that reconnects continues at its own revision, without the later writes", () =>
  Effect.gen(function* () {
    const state = new KvState(16 * mebibyte)
    put(state, ["a", "b", "d"], mebibyte / 2)
    const client = makeClient(state, [{ items: 1 }, { before: () => put(state, ["c"]) }])
    const entries = yield* Stream.runCollect(WatchStreams.entries(client, everything))
    assert.deepEqual(
      entries.map(({ key }) => key),
      ["a", "b", "d"]
    )
  })
)

it.effect.each([
  ["on its connection", (overwrite: () => void) => [{ afterFirstItem: overwrite }]],
  ["while it reconnects", (overwrite: () => void) => [{ items: 1 }, { before: overwrite }]]
] as const)(
  "a listing whose revision leaves the history %s fails, and does not mix revisions",
  ([, connect]) =>
    Effect.gen(function* () {
      const state = new KvState(20_000)
      put(state, ["a", "b", "c"], mebibyte / 2)
      const connections = connect(() => {
        for (let round = 0; round < 100; round++) put(state, ["c"], 1000)
      })
      const listing = WatchStreams.entries(makeClient(state, connections), everything)
      assert.strictEqual((yield* Effect.flip(Stream.runDrain(listing))).reason._tag, "Compacted")
    })
)

it.effect("a consumer that has not asked for progress gets no empty event when it reconnects", () =>
  Effect.gen(function* () {
    const state = new KvState(mebibyte)
    put(state, ["quiet"])
    const client = makeClient(state, [{}, { before: () => put(state, ["other"]) }])
    assert.deepEqual(yield* collect(WatchStreams.watch(client, "quiet")), [])
    assert.deepEqual(yield* collect(WatchStreams.follow(client, "quiet")), ["Reset quiet"])
  })
)
