/**
 * The archiver's requests to its store. Each one ends, also if the store hangs.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import { ObjectStoreError, type Service } from "../../ObjectStore.ts"
import type { SegmentObject } from "../Catalog.ts"
import * as Reader from "../reading/Reader.ts"

const requestMillis = 20_000
/** A listing has many pages, and a backup is sent in large parts. */
const longRequestMillis = 120_000

export type Requests = ReturnType<typeof make>

export const make = (store: Service) => {
  const within = <A, E>(millis: number, request: Effect.Effect<A, E>) =>
    Effect.timeoutOrElse(request, {
      duration: millis,
      orElse: () =>
        Effect.fail(
          new ObjectStoreError({
            reason: "Unavailable",
            message: `The archive ${store.url} did not answer within ${millis} ms.`
          })
        )
    })
  return {
    within,
    put: (key: string, bytes: Uint8Array) => within(requestMillis, store.put(key, Stream.succeed(bytes))),
    readSegment: (object: SegmentObject) => within(requestMillis, Reader.readSegment(store, object)),
    delete: (key: string) => within(requestMillis, store.delete(key)),
    list: (prefix: string) => within(requestMillis, store.list(prefix)),
    listRange: (prefix: string, range: Parameters<Service["list"]>[1]) =>
      within(longRequestMillis, store.list(prefix, range)),
    /** May take any time while the store keeps taking bytes. Returns their number. */
    putStream: Effect.fnUntraced(function* <E>(key: string, content: Stream.Stream<Uint8Array, E>) {
      const progress = yield* Queue.dropping<void>(1)
      let sizeBytes = 0
      const counted = Stream.tap(content, ({ byteLength }) => {
        sizeBytes += byteLength
        return Queue.offer(progress, undefined)
      })
      yield* Effect.raceFirst(
        store.put(key, counted),
        Effect.forever(within(longRequestMillis, Queue.take(progress)))
      )
      return sizeBytes
    })
  }
}
