/**
 * The archiver's requests to its store. Each one ends, also if the store hangs.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import { ObjectStoreError, type Service } from "../../ObjectStore.ts"
import type { SegmentObject } from "../Catalog.ts"
import * as Listing from "../Listing.ts"
import * as Reader from "../reading/Reader.ts"

const requestMillis = 20_000
/** A backup is sent in large parts, and a listing of segments may have to pass many that were deleted. */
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
  const put = (key: string, bytes: Uint8Array) => within(requestMillis, store.put(key, Stream.succeed(bytes)))
  const remove = (key: string) => within(requestMillis, store.delete(key))
  /** May take any time while pages keep arriving. */
  const list: Service["list"] = (prefix, after) =>
    Stream.transformPull(store.list(prefix, after), (pull) =>
      Effect.succeed(within(after === undefined ? requestMillis : longRequestMillis, pull))
    )
  const has = (key: string) => Effect.map(Stream.runHead(list(key)), Option.isSome)
  return {
    within,
    put,
    delete: remove,
    list,
    has,
    /**
     * Writes an object, and returns the outline of `prefix`, which must have it. That shows that the write
     * and the listing are real.
     */
    putAndList: Effect.fnUntraced(function* (key: string, bytes: Uint8Array, prefix: string) {
      yield* put(key, bytes)
      const objects = yield* Listing.listOutline(store, prefix)
      if (objects.some((object) => object.key === key)) return objects
      const message = `The archive ${store.url} has accepted ${key}, but does not list it. Check its URL, and any proxy in front of it.`
      return yield* new ObjectStoreError({ reason: "Unavailable", message })
    }),
    /** Tries the kinds of requests that a leader needs. */
    probe: (nodeId: string) => {
      const key = `probe-${nodeId}`
      return Effect.all([put(key, new Uint8Array(1)), has(key), remove(key)])
    },
    readSegment: (object: SegmentObject) => within(requestMillis, Reader.readSegment(store, object)),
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
